"""Random stories for Consul's HTTP API: lists of steps (method, path below /v1/, body), of few names so that they meet.

What each side knows by another name stands in angle brackets: <root> begins this telling's keys and <name> its events, <session 1> and <query 1> are the IDs of the
second of their kind, <index KEY> is that key's ModifyIndex now.

Left out, because two Consuls would not agree either: whatever ends with time, and checks that are really run. And what Consul's agent undoes
by itself a moment later: writes to the catalog that name its own node. An ID keeps its service's name and tags: Consul's checks go on showing the
old ones, ours follow. A check keeps its service: one that moves keeps its status there, and is a new one here.
"""

import json
import urllib.parse

SERVICES = ["web", "db", "cache"]
IDS = ["web", "w2", "db", "x.1"]
CHECKS = ["c1", "c2", "service:web", "service:w2", "service:db", "service:w2:1"]
TAGS = ["a", "b", "v1.2", "two words"]
KEYS = ["a", "a/b", "a/c", "a/b/d", "b", "é"]
OUTSIDE = ["ext1", "ext2"]
STATES = ["passing", "warning", "critical"]
TEXTS = ["", "x", "y", "a \"b\"\n"]
THEMES = {}


def theme(function):
    THEMES[function.__name__] = function
    return function


def some(rnd, fields, share=0.5):
    return {name: value for name, value in fields.items() if rnd.random() < share}


def with_query(path, parameters):
    return path + ("?" + urllib.parse.urlencode(parameters, doseq=True, safe="<>/") if parameters else "")


# ---- filters ---------------------------------------------------------------------------------------------------------

def of_service(prefix, name="Service"):
    return {prefix + "ID": IDS, prefix + name: SERVICES, prefix + "Address": ["10.0.0.1", "", "::1"], prefix + "Port": 0, prefix + "Tags": TAGS,
            prefix + "Meta": ["k", "l-m"], prefix + "Meta.k": TEXTS, prefix + 'Meta["l-m"]': TEXTS, prefix + "EnableTagOverride": False,
            prefix + "Weights.Passing": 0, prefix + "TaggedAddresses": ["wan", "lan_ipv4"], prefix + "TaggedAddresses.wan.Port": 0,
            prefix + "Connect.Native": False}


def of_check(prefix):
    return {prefix + "CheckID": CHECKS, prefix + "Status": STATES, prefix + "ServiceName": SERVICES, prefix + "ServiceTags": TAGS,
            prefix + "Notes": TEXTS, prefix + "Node": ["n1", *OUTSIDE]}


def of_node(prefix, meta="Meta"):
    return {prefix + "Node": ["n1", *OUTSIDE], prefix + "Address": ["127.0.0.1", "10.1.0.1"], prefix + meta + ".rack": ["1", "2"]}


SELECTORS = {"service": of_service(""), "check": of_check(""), "node": of_node(""), "row": {**of_service("Service", "Name"), **of_node("", "NodeMeta")},
             "health": {**of_service("Service."), **of_check("Checks."), **of_node("Node.")}}


def comparison(rnd, selectors):
    selector, values = rnd.choice(list(selectors.items()))
    no = rnd.choice(["", "not "])
    if rnd.random() < 0.04:
        return rnd.choice([f"{selector}.No.Such == 1", "Nothing is empty", f"{selector} ==", f"({selector} == 1", f"{selector} == 1x"])
    if not isinstance(values, list):
        return f"{selector} {rnd.choice(['==', '!='])} {rnd.choice(['true', 'F', 'no'] if values is False else [0, 1, 5, 80, 81, 'x'])}"
    value = rnd.choice(values)
    value = value if value.isalpha() and rnd.random() < 0.5 else f"`{value}`" if rnd.random() < 0.5 or '"' in value else json.dumps(value)
    forms = [f"{value} {no}in {selector}", f"{selector} {no}contains {value}"]
    if selector.endswith(("Tags", "Meta", "Addresses")):  # the service "consul" has metadata there, and none here
        return rnd.choice(forms + [f"{selector} is {no}empty"] * 2 * (selector != "Meta") + [f"{selector} == {value}"] * (rnd.random() < 0.1))
    # Of a key that is missing, 1.7.3 says that it matches anything; later ones, and we, that it does not.
    pattern = rnd.choice(["^w", "[0-9]$", "(?i)B|c.*e", "^$", r"\d\.\d"])
    return rnd.choice(forms + [f"{selector} == {value}", f"{selector}!={value}"] + [f"{selector} {no}matches `{pattern}`"] * ("Meta" not in selector))


def expression(rnd, selectors, depth=2):
    if depth == 0 or rnd.random() < 0.5:
        return rnd.choice(["", "", "not "]) + comparison(rnd, selectors)
    both = f"{expression(rnd, selectors, depth - 1)} {rnd.choice(['and', 'or'])} {expression(rnd, selectors, depth - 1)}"
    return rnd.choice(["{}", "({})", "not ( {} )"]).format(both)


# ---- what is looked at -----------------------------------------------------------------------------------------------

def catalog_query(rnd):
    service, node = rnd.choice(SERVICES + ["WEB", "none"]), rnd.choice(["n1", "n1", "nobody", *OUTSIDE])
    by_node = some(rnd, {"node-meta": rnd.choice(["rack:1", "rack", ["rack:1", "k:x"]])}, 0.15)
    tags = some(rnd, {"tag": rnd.sample(TAGS + ["A"], rnd.randint(1, 2))}, 0.25)
    path, kind, parameters = rnd.choice([
        (f"health/service/{service}", "health", {**by_node, **tags, **some(rnd, {"passing": rnd.choice(["", "1", "false"])}, 0.3)}),
        (f"health/service/{service}", "health", {}), (f"health/checks/{service}", "check", by_node), (f"health/node/{node}", "check", {}),
        (f"health/state/{rnd.choice(STATES + ['any', 'odd'])}", "check", by_node), (f"catalog/service/{service}", "row", {**by_node, **tags}),
        ("catalog/services", None, by_node), ("catalog/nodes", "node", by_node), (f"catalog/node/{node}", "service", {}),
        (f"catalog/node-services/{node}", "service", {}), ("agent/services", "service", {}), ("agent/checks", "check", {}),
        (f"agent/service/{rnd.choice(IDS)}", None, {}),
        (rnd.choice([f"health/connect/{service}", f"catalog/connect/{service}", "catalog/datacenters", "health/state/", "catalog/service/"]), None, {})])
    if kind and rnd.random() < 0.5:
        parameters = {**parameters, "filter": expression(rnd, SELECTORS[kind])}
    if not path.startswith(("agent", "catalog/datacenters")):
        parameters = {**parameters, **some(rnd, {"consistent": "", "pretty": "", "near": "n1"}, 0.1)}
    if kind == "health" and rnd.random() < 0.1:
        parameters = rnd.choice([{"dc": "dc1"}, {"dc": "far"}, {"index": "x"}, {"wait": "soon"}, {"passing": "x"}, {"stale": "", "consistent": ""}])
    return "GET", with_query(path, parameters), None


# ---- what is done ----------------------------------------------------------------------------------------------------

def name_of(id):
    return id if id in SERVICES else "web" if id == "w2" else "cache"


def service_fields(rnd, id):
    usual = {"Address": rnd.choice(["10.0.0.1", "::1", "db.example"]), "Port": rnd.choice([80, 81]), "Meta": some(rnd, {"k": rnd.choice(TEXTS), "l-m": "x"})}
    rare = {"Weights": {"Passing": 5, "Warning": rnd.choice([0, 2])}, "TaggedAddresses": {"wan": {"Address": "192.0.2.1", "Port": 80}}}
    return {**({} if id == "x.1" else {"Tags": TAGS[IDS.index(id):][:3]}), **some(rnd, usual, 0.6), **some(rnd, rare, 0.2)}


def ttl_check(rnd):
    return {"TTL": "1h", **some(rnd, {"Status": rnd.choice(STATES), "Notes": rnd.choice(TEXTS)})}


@theme
def agent(rnd):
    service, check, roll = rnd.choice(IDS), rnd.choice(CHECKS), rnd.random()
    if roll < 0.4:
        replace = some(rnd, {"replace-existing-checks": "true"}, 0.5 * (service in SERVICES))
        body = {"Name": name_of(service), **some(rnd, {"ID": service}, 0.5 if service in SERVICES else 1), **service_fields(rnd, service),
                **rnd.choice([{}, {"Check": ttl_check(rnd)}, {"Checks": [ttl_check(rnd), ttl_check(rnd)]}])}
        wrong = [{"Name": ""}, {"Address": "0.0.0.0"}, {"Meta": {"a b": ""}}, {"Port": "x"}, {"Weights": {"Passing": 0}}]
        body.update(rnd.choice(wrong) if rnd.random() < 0.1 else {})
        return "PUT", with_query("agent/service/register", replace), body
    enable = {"enable": rnd.choice(["true", "true", "false", "x"]), **some(rnd, {"reason": rnd.choice(TEXTS)})}
    return rnd.choice([
        ("PUT", f"agent/service/deregister/{service}", None), ("PUT", f"agent/check/deregister/{check}", None),
        ("PUT", "agent/check/register", {"Name": "own", **ttl_check(rnd), **rnd.choice([{"ID": "c1"}, {"ID": "c2", "ServiceID": "web"}])}),
        ("PUT", f"agent/check/{rnd.choice(['pass', 'warn', 'fail'])}/{check}", None),
        ("PUT", f"agent/check/update/{check}", {"Status": rnd.choice(STATES + ["odd"])}),
        ("PUT", with_query(f"agent/service/maintenance/{rnd.choice(['w2', 'x.1'])}", enable), None), ("PUT", with_query("agent/maintenance", enable), None)])


@theme
def keys(rnd):
    key = "<root>" + rnd.choice(KEYS)
    path, cas = "kv/" + urllib.parse.quote(key, safe="<>/"), some(rnd, {"cas": rnd.choice([0, 1, f"<index {key}>"])}, 0.3)
    folder = "kv/<root>" + rnd.choice(["", "a", "a/", "z"])
    return rnd.choice([
        ("PUT", with_query(path, {**cas, **some(rnd, {"flags": rnd.choice([7, 2 ** 64 - 1, "x"])}, 0.3)}), rnd.choice(TEXTS)),
        ("PUT", path, rnd.choice(TEXTS)), ("DELETE", with_query(path, cas), None), ("GET", with_query(path, some(rnd, {"raw": ""}, 0.3)), None),
        (rnd.choice(["GET"] * 5 + ["DELETE"]), folder + "?recurse", None),
        ("GET", with_query(folder, {"keys": "", **some(rnd, {"separator": rnd.choice("/b")})}), None)])


def session_of(rnd):
    return f"<session {rnd.randrange(4)}>"


@theme
def locks(rnd):
    """A lock's delay is none, or longer than the story."""
    session, key = session_of(rnd), "kv/<root>" + rnd.choice(KEYS[:3])
    body = {"LockDelay": rnd.choice(["0s", "60s", 50]),
            **some(rnd, {"Name": "job", "Behavior": rnd.choice(["release", "delete"]), "TTL": rnd.choice(["1h", "600s"])}),
            **some(rnd, {"Checks": rnd.choice([[], ["serfHealth", "c1"], ["service:web"]]), "Node": rnd.choice(["n1", *OUTSIDE])}, 0.15)}
    wrong = rnd.choice([{"TTL": "1s"}, {"TTL": "x"}, {"Behavior": "odd"}, {"LockDelay": "x"}]) if rnd.random() < 0.1 else {}
    lock = ("PUT", with_query(key, {"acquire": session, **some(rnd, {"flags": 3}, 0.2)}), rnd.choice(TEXTS))
    return rnd.choice([
        *[("PUT", "session/create", {**body, **wrong}), lock] * 3, ("PUT", with_query(key, {"release": session}), rnd.choice(TEXTS)),
        ("PUT", f"session/destroy/{session}", None), ("PUT", f"session/renew/{session}", None), ("GET", f"session/info/{session}", None),
        ("GET", rnd.choice(["session/list", "session/node/n1", "session/node/ext1"]), None), ("GET", "kv/<root>?recurse", None)])


def node_fields(rnd):
    return {"Node": rnd.choice(OUTSIDE), "Address": rnd.choice(["10.1.0.1", "far.example"])}


def outside_service(rnd):
    id = rnd.choice(IDS)
    return {"ID": id, "Service": name_of(id), **service_fields(rnd, id)}


def outside_check(rnd):
    return {"CheckID": rnd.choice(CHECKS[:2]), "Name": "seen", **some(rnd, {"Status": rnd.choice(STATES), "ServiceID": rnd.choice(IDS), "Output": "said"})}


@theme
def outside(rnd):
    if rnd.random() < 0.25:
        what = rnd.choice([{}, {"ServiceID": rnd.choice(IDS)}, {"CheckID": rnd.choice(CHECKS[:2])}])
        return "PUT", "catalog/deregister", {"Node": rnd.choice(OUTSIDE), **what}
    return "PUT", "catalog/register", {
        **node_fields(rnd), **some(rnd, {"Service": outside_service(rnd), "Check": outside_check(rnd), "NodeMeta": {"rack": rnd.choice("12")}}),
        **some(rnd, {"SkipNodeUpdate": True, "TaggedAddresses": {"wan": "192.0.2.9"}}, 0.15)}


def operation(rnd):
    """A service comes with its node: 1.7.3 says "done" of one whose node is missing, and drops it. It drops its tagged addresses, too."""
    key, node = "<root>" + rnd.choice(KEYS), rnd.choice(OUTSIDE)
    if rnd.random() < 0.75:
        verb = rnd.choice(["set"] * 5 + ["cas", "lock", "unlock", "get", "get-tree", "check-index", "check-session", "check-not-exists", "delete",
                                         "delete-tree", "delete-cas"])
        return [{"KV": {"Verb": verb, "Key": key, "Index": rnd.choice([0, f"<index {key}>"]), **some(rnd, {"Value": "eA==", "Flags": 2}),
                       **({"Session": session_of(rnd)} if "lock" in verb or "session" in verb else {})}}]
    verb = rnd.choice(["set", "set", "get", "delete"])
    its_node = [{"Node": {"Verb": "set", "Node": {**node_fields(rnd), "Node": node}}}] * (verb == "set")
    return rnd.choice([[{"Node": {"Verb": verb, "Node": node_fields(rnd)}}],
                       its_node + [{"Service": {"Verb": verb, "Node": node, "Service": {**outside_service(rnd), "TaggedAddresses": None}}}],
                       [{"Check": {"Verb": verb, "Check": {"Node": node, **outside_check(rnd)}}}]])


@theme
def transactions(rnd):
    return "PUT", "txn", [part for _ in range(rnd.choice([1, 1, 2, 4])) for part in operation(rnd)]


@theme
def events(rnd):
    name = "<name>" + rnd.choice("ab")
    return rnd.choice([("PUT", with_query(f"event/fire/{name}", some(rnd, {"node": rnd.choice(["^n1$", "other", "("])}, 0.3)), rnd.choice(TEXTS)),
                       ("GET", f"event/list?name={name}", None)])


@theme
def queries(rnd):
    query = f"<query {rnd.randrange(3)}>"
    service = {"Service": rnd.choice(SERVICES), **some(rnd, {"OnlyPassing": True, "Tags": [rnd.choice(["a", "!a", "B"])], "NodeMeta": {"rack": "1"},
                                                             "ServiceMeta": {"k": "x"}, "IgnoreCheckIDs": ["c1"]}, 0.25)}
    body = rnd.choice([{"Service": service, **some(rnd, {"Name": rnd.choice(["q1", "q2"]), "DNS": {"TTL": "10s"}}, 0.8)}] * 4 + [
        {"Name": "find-", "Template": {"Type": "name_prefix_match", "Regexp": "^find-(.*)$"}, "Service": {**service, "Service": "${match(1)}"}},
        {"Service": {}}])
    target = rnd.choice([query, "q1", "find-web"])
    return rnd.choice([("POST", "query", body), ("POST", "query", body), ("PUT", f"query/{query}", {"Name": rnd.choice(["q1", "q2"]), "Service": service}), ("DELETE", f"query/{query}", None),
                       ("GET", rnd.choice(["query", f"query/{query}"]), None), ("GET", f"query/{target}/execute", None),
                       ("GET", f"query/{target}/{rnd.choice(['execute', 'explain'])}", None)])


def generate(rnd, length, themes):
    """Some of the themes, and looks at the catalog in between."""
    chosen = [THEMES[name] for name in rnd.sample(themes, min(len(themes), rnd.randint(1, 3)))]
    return [catalog_query(rnd) if rnd.random() < 0.4 else rnd.choice(chosen)(rnd) for _ in range(length)]
