#!/usr/bin/env python3
"""Help, man pages, completion by the real bash, zsh and fish, and messages that name the next command.

help_test.py FLOTILLA [CASE...]: prints TAP. Every command is given the address of a node or a port of this test.
"""

import contextlib
import http.server
import json
import os
import pathlib
import pty
import re
import select
import shutil
import socket
import subprocess
import sys
import threading

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
import crashes  # noqa: E402
import nats_rig  # noqa: E402
import rig  # noqa: E402
from rig import check, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
SOURCE = pathlib.Path(__file__).resolve().parents[3]
ODD = ["odd$(touch ran)", "odd`touch ran`", "odd a:b", "odd'\"\\*"]


class World:
    """One node with a few things in it, a port where nobody listens, and a directory to work in."""

    def __init__(self, cluster):
        cluster.wait_ready()
        self.node, self.home = cluster.nodes[0], cluster.root / "home"
        self.addr, self.nobody = f"127.0.0.1:{self.node.http}", f"127.0.0.1:{rig.free_ports(1)[0]}"
        (self.home / "bin").mkdir(parents=True)
        (self.home / "bin" / "flotilla").symlink_to(PROGRAM)
        (self.home / "store").mkdir()
        (self.home / "shop.yaml").write_text("name: shop\nrun: sleep 60\n")
        self.env = {"PATH": f"{self.home}/bin:/usr/bin:/bin", "HOME": str(self.home), "TERM": "dumb", "LANG": "C.UTF-8",
                    "FLOTILLA_ADDR": self.addr, "FLOTILLA_ZOOKEEPER": self.nobody,
                    **crashes.environment(), "ASAN_OPTIONS": f"detect_leaks=0:{os.environ['ASAN_OPTIONS']}"}
        for number, name in enumerate(["orders", *(f"{n}{odd}" for n, odd in enumerate(ODD)), "9odd\x1b[2J"]):
            body = json.dumps({"ID": f"i{number}", "Name": name, "Port": self.node.http})
            answer = rig.ask(self.node.http, "PUT", "/v1/agent/service/register", body)
            check(answer.status == 200 or "\x1b" in name, answer.text())
        self.run("route", "add", "--service", "orders", "--id", "cart", "--host", "cart.example")
        with nats_rig.Link(self.node.nats) as link:
            check("config" in link.api("STREAM.CREATE.ORDERS", {"name": "ORDERS"}), "no stream")

    def run(self, *args, code=0, prefix=(), **env):
        done = subprocess.run([*prefix, PROGRAM, *map(str, args)], capture_output=True, text=True, timeout=90, cwd=self.home,
                              stdin=subprocess.DEVNULL, env={**self.env, "ASAN_OPTIONS": os.environ.get("ASAN_OPTIONS", ""), **env})
        check(done.returncode == code, f"{args}: exit code {done.returncode}, not {code}: {done.stdout}{done.stderr}")
        return done

    def offers(self, line, **env):
        return [row.split("\t")[0] for row in self.run("completion", "next", line, **env).stdout.splitlines()[1:]]


class Elsewhere(http.server.BaseHTTPRequestHandler):
    """A program that is no node."""

    def do_GET(self):
        self.send_response(404)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def log_message(self, *_):
        pass


def lacks(*programs):
    return next((f"needs {name}" for name in programs if shutil.which(name) is None), None)


# ---- help and man pages ----------------------------------------------------------------------------------------------------------


def help_is_short_and_leads_to_everything():
    overview = WORLD.run("help").stdout
    check(len(overview.splitlines()) <= 40 and max(map(len, overview.splitlines())) <= 100, overview)
    everyday = re.findall(r"^  ([a-z]+(?: [a-z]+)?)", overview.split("\n\n")[2], re.M)
    check(len(everyday) == 12, f"{everyday}")
    for command in everyday:
        check(f"Usage: flotilla {command}" in WORLD.run(*command.split(), "--help").stdout, command)
    for command_line, expected in [("all", "access policy show"), ("ports", "8500  --http"), ("exit codes", "4  Partial result"), ("access token", "access token add"),
                                   ("service-file", "Timeout of each attempt (default 1h)"), ("no_endpoint", "flotilla discovery show NAME"), ("kv get --json", "--stale"),
                                   ("gateway", "Usage: flotilla gateway"), ("migration", "import consul"), ("moving", "import consul")]:
        check(expected in WORLD.run("help", *command_line.split()).stdout, f"help {command_line} does not say {expected}")


def older_backup_commands_work_but_are_not_listed() -> None:
    listed = WORLD.run("help").stdout + WORLD.run("help", "all").stdout + " ".join(WORLD.offers("flotilla ") + WORLD.offers("flotilla help "))
    check("offsite" not in listed and "backups init" in listed and "backups restore-cluster" in listed, listed)
    for args in (["offsite", "--help"], ["help", "offsite"], ["offsite", "restore-volume", "--help"]):
        check("offsite restore-volume" in WORLD.run(*args).stdout, args)
    for name in "cluster backup", "cluster snapshot save", "cluster snapshot verify", "volume backup":  # the manual and messages name these
        check(f"\n  {name}  " in listed, f"{name} is not listed")
    check("Usage: flotilla queue [" not in WORLD.run("help", "queue").stdout, "a topic shows an unlisted command")


def a_group_below_a_command_lists_its_subcommands() -> None:
    for line, code in ("gateway route", 2), ("gateway route --help", 0), ("help gateway route", 0):
        check(WORLD.run(*line.split(), code=code).stdout == WORLD.run("help", "route").stdout, line)
    check(WORLD.run("logs", "deletions", "--help").stdout.startswith("Commands:\n  logs deletions add"), "logs deletions")
    all_say([("gateway rotue --help", 2, 'did you mean "gateway route"?', "flotilla help gateway"),
             ("help gateway nosuch", 2, "unknown command", "flotilla help gateway"),
             ("gateway route nosuch", 2, 'unknown command "gateway route nosuch"', "flotilla help gateway")])


def older_spellings_have_help_that_presents_the_current_ones() -> None:
    top_level = WORLD.offers("flotilla ")
    check(WORLD.run("help").stdout.split("All commands:")[1].split("\n\n")[0].split() == top_level, "the overview omits a first word")
    check("route" not in top_level and WORLD.offers("flotilla route ") == WORLD.offers("flotilla gateway route "), f"{top_level}")
    check("Usage: flotilla node allow-joins" in WORLD.run("invite", "--help").stdout, "invite")
    check("gateway route explain" in WORLD.run("help", "route").stdout and "node doctor" in WORLD.run("help", "node").stdout, "a family")
    check(WORLD.run("route", "ls").stdout == WORLD.run("gateway", "route", "ls").stdout, "the two spellings differ")


def the_help_of_service_files_is_plain_text_and_has_the_real_defaults():
    def flatten(value, key):
        return [pair for name in value for pair in flatten(value[name], [*key, name])] if isinstance(value, dict) else [(".".join(key), value)]

    text = WORLD.run("help", "service-file").stdout
    check("`" not in text and "](" not in text and "NAME[/SUBPATH]" in text, text)
    rows = {row.split(":")[0]: " ".join(row.split()) for row in re.split(r"\n  (?=\S)|\n\n", text)}
    stated = {key: found[1] for key, row in rows.items() if (found := re.search(r"\(default (\d\w*%?|[\w-]+)\)$", row))}
    (WORLD.home / "job.json").write_text('{"name": "a", "run": "true", "job": {}}')
    real = {key: str(value).lower() for file in ("job.json", "shop.yaml")
            for key, value in flatten(json.loads(WORLD.run("deploy", file, "--check", "--json").stdout), [])}
    wrong = {key: (stated[key], real[key]) for key in stated if key in real and stated[key].lower() != real[key]}
    check(len(stated.keys() & real.keys()) > 20 and not wrong, f"{wrong or real}")


def reasons_and_variables_of_the_source_are_explained():
    code = "".join(path.read_text() for path in sorted(SOURCE.glob("src/**/*.c")))
    reasons = set(re.findall(r'(?:web_refuse_status|agent_sync_refuse)\([^;"]*?\d{3},\s*"([a-z_]+)",', code))
    variables = set(re.findall(r'getenv\("(FLOTILLA_\w+)"\)', code))
    for topic, names, place in [("reasons", reasons, "REASONS in src/*/cli/*_cli/*_cli.c"), ("environment", variables, "src/app/tools/cli/cli_topics.c")]:
        missing = names - set(WORLD.run("help", topic).stdout.split())
        check(len(names) > 5 and not missing, f"{place} lacks {missing}")


def man_pages_are_clean_and_print_what_the_help_says():
    if lacks("mandoc", "groff"):
        return lacks("mandoc", "groff")
    WORLD.run("help", "--man", "man", SOURCE_DATE_EPOCH="1700000000")
    pages = sorted(WORLD.home.glob("man/man?/*"))
    check({page.name for page in pages} == {"flotilla.1", "flotilla.yaml.5", *(f"flotilla-{word}.1" for word in WORLD.offers("flotilla "))}, str(pages))
    check(" 2023-11-14 " in pages[0].read_text(), "SOURCE_DATE_EPOCH is not the date")
    for command in (["mandoc", "-Tlint", "-Wstyle"], ["groff", "-man", "-ww", "-z", "-Tutf8"]):
        done = subprocess.run([*command, *pages], capture_output=True, text=True, timeout=60)
        output = [line for line in (done.stdout + done.stderr).splitlines() if "referenced manual not found" not in line]
        check(not output, "\n".join(output))
    for page, command_line in [("man1/flotilla-logs.1", "logs query"), ("man1/flotilla-server.1", "server"), ("man1/flotilla.1", "services")]:
        printed = subprocess.run(["mandoc", "-Tutf8", WORLD.home / "man" / page], capture_output=True, text=True, timeout=60).stdout
        examples = [line.strip() for line in WORLD.run("help", *command_line.split()).stdout.splitlines() if re.match("  (flotilla|curl) .*[\\\\']", line)]
        check(examples and all(example in printed for example in examples), f"{page} lacks one of {examples}")


# ---- completion ------------------------------------------------------------------------------------------------------------------

# What is typed, with Tabs, and the words that the program gets then.
TYPED = [
    ("acc\ttok\tad\t--po\tx", "access|token|add|--policy|x"),
    ("server --log-level wa\t--loop=ep\t", "server|--log-level|warn|--loop=epoll"),
    ("service mode ord\tde\t", "service|mode|orders|default"),
    ("deploy sh\t", "deploy|shop.yaml"),
    ("status --token-file=sh\t", "status|--token-file=shop.yaml"),
    ("wal dump --data s\tx", "wal|dump|--data|store/x"),
    ("queue info OR\t", "queue|info|ORDERS"),
    ("route rm ca\t", "route|rm|cart"),
    ("kv get sh\t", "kv|get|sh"),
    ("help no_lea\t", "help|no_leader"),
    *((f"service {n}\t", f"service|{n}{odd}") for n, odd in enumerate(ODD)),
    ("service 2odd\\ a:\t", "service|2odd a:b"),
    ("service 9\t", "service|9"),
]


def typed_into(shell, setup):
    """Each line is completed in a terminal; a wrapper notes the words of all commands but the scripts' own."""
    noted, wrapper = WORLD.home / f"{shell[0]}.words", WORLD.home / shell[0] / "flotilla"
    wrapper.parent.mkdir()
    wrapper.write_text(f'#!/bin/sh\n[ "$1" = completion ] && exec "{PROGRAM}" "$@"\nIFS="|"\nprintf "%s\\n" "$*" >>"{noted}"\n')
    wrapper.chmod(0o755)
    noted.touch()
    ours, theirs = pty.openpty()
    process = subprocess.Popen(["setsid", "--ctty", *shell], stdin=theirs, stdout=theirs, stderr=theirs, cwd=WORLD.home, preexec_fn=rig.die_with_parent,
                               env={**WORLD.env, "PATH": f"{wrapper.parent}:{WORLD.env['PATH']}"})
    screen = bytearray()

    def enter(text):
        def prompts():
            has_run = len(noted.read_text().splitlines()) > before
            while select.select([ours], [], [], 0)[0]:
                screen.extend(os.read(ours, 65536))
            return has_run and b"ready>" in screen.rpartition(b"\n")[2]

        before = len(noted.read_text().splitlines())
        os.write(ours, text.encode() + b"\n")
        try:
            wait_until(f"{shell[0]} runs {text!r}", prompts, 60)
        except rig.Failure as failure:
            raise rig.Failure(f"{failure}\n{screen[-1000:].decode(errors='replace')}") from None
        return noted.read_text().splitlines()[-1]

    try:
        enter(f"{setup}; flotilla begun")
        for typed, expected in TYPED:
            # A node gets a second for its names, which may be too little on a busy machine.
            for _ in range(5):
                if (got := enter(f"flotilla {typed}")) == expected:
                    break
            check(got == expected, f"{shell[0]}: {typed!r} became {got!r}")
        check(not (WORLD.home / "ran").exists(), f"{shell[0]} has run a name")
    finally:
        process.kill()
        process.wait()
        os.close(ours)
        os.close(theirs)


def bash_completes():
    typed_into(["bash", "--norc", "--noprofile", "-i"], "PS1='rea''dy>'; source <(flotilla completion bash)")


def zsh_completes():
    return lacks("zsh") or typed_into(["zsh", "-f", "-i"], "PS1='rea''dy>'; mkdir functions; flotilla completion zsh >functions/_flotilla; "
                                      "fpath=(~/functions $fpath); autoload -U compinit; compinit -u -D")


def fish_completes():
    return lacks("fish") or typed_into(["fish", "--no-config", "-i"], "function fish_prompt; echo -n 'rea''dy>'; end; "
                                       "set fish_autosuggestion_enabled 0; flotilla completion fish | source")


def completion_queries_the_node_on_the_command_line_and_works_without_one():
    wait_until("the node of --addr is asked", lambda: WORLD.offers(f"flotilla cluster drain --addr {WORLD.addr} ", FLOTILLA_ADDR=WORLD.nobody) == ["n1"])
    check(WORLD.offers("flotilla discovery ", FLOTILLA_ADDR=WORLD.nobody) == ["ls", "mode", "rm", "history", "show"], "no commands without a node")
    with socket.create_server(("127.0.0.1", 0)) as silent:
        check(WORLD.offers("flotilla app scale ", FLOTILLA_ADDR=f"127.0.0.1:{silent.getsockname()[1]}") == [], "names from a silent port")
    for line in ("", "flotilla", "flotilla nothing ", "flotilla kv get 'open", "flotilla kv get \\", "flotilla " + "a " * 100, "flotilla " + "a" * 5000):
        check(WORLD.offers(line) == [], line)


# ---- conventions -----------------------------------------------------------------------------------------------------------------


def global_flags_may_precede_the_command() -> None:
    WORLD.run("--addr", WORLD.addr, "--timeout=1m", "kv", "put", "--", "early", "--json", FLOTILLA_ADDR=WORLD.nobody)
    check(WORLD.run("--addr", WORLD.nobody, "kv", "get", "early", "--addr", WORLD.addr).stdout == "--json", "the later flag wins")
    check(json.loads(WORLD.run("--json", "route", "list").stdout) == json.loads(WORLD.run("route", "ls", "--json").stdout), "route list")
    check(WORLD.run("--addr", WORLD.addr, "help", "kv").stdout == WORLD.run("help", "kv").stdout, "help ignores them")
    WORLD.run("kv", "rm", "early", "--timeout", "30")
    WORLD.run("kv", "get", "early", code=1)
    wait_until("completion skips them", lambda: WORLD.offers(f"flotilla --addr {WORLD.addr} drain ", FLOTILLA_ADDR=WORLD.nobody) == ["n1"])


def version_prints_the_commit() -> None:
    fields = json.loads(WORLD.run("version", "--json").stdout)
    check(re.fullmatch("[0-9a-f]{8}" if (SOURCE / ".git").exists() else "[0-9a-f]{8}|unknown", fields["commit"]), str(fields))
    for spelling in ("version", "--version", "-v"):
        check(WORLD.run(spelling).stdout == f"flotilla {fields['version']} (commit {fields['commit']})\n", spelling)
    # A source archive has no repository.
    tools = WORLD.home / "archive" / "tools"
    tools.mkdir(parents=True)
    shutil.copy(SOURCE / "tools" / "commit", tools)
    for recorded, expected in (("$Format:%H$", "unknown"), ("0123abcd" * 5, "0123abcd")):
        (tools / "commit.txt").write_text(recorded + "\n")
        check(subprocess.run([tools / "commit"], capture_output=True, text=True, check=True).stdout == expected + "\n", recorded)


# ---- messages --------------------------------------------------------------------------------------------------------------------


def all_say(rows, **more):
    """rows: the command line, its exit code, a part of the cause, and a part of what is to be done next."""
    for line, code, cause, advice in rows:
        output = WORLD.run(*line.split(), code=code, **more).stderr.splitlines()
        check(len(output) >= 2 and output[-2].startswith("flotilla") and cause in output[-2] and output[-1].startswith("Next: ") and advice in output[-1],
              f"flotilla {line}: {output}")


def a_wrong_command_line_names_the_right_one():
    all_say([("acess token ls", 2, 'did you mean "access token ls"?', "flotilla help"),
             ("kv create a b", 2, 'did you mean "kv set"?', "flotilla help kv"),
             ("members lst", 2, 'did you mean "cluster members ls"?', "flotilla members --help"),
             ("tokens", 2, "unknown command", "flotilla help tokens"),
             ("kv get a --jsno", 2, "did you mean --json?", "flotilla kv get --help"),
             ("kv get a b", 2, 'unexpected argument "b"', "flotilla kv get --help"),
             ("exec shop", 2, "specify a command", "flotilla exec --help"),
             ("--token abc status", 2, "did you mean --token-file?", "flotilla help"),
             ("--stale --addr", 2, "--addr needs a value", "flotilla help"),
             ("--recurse kv delete a", 2, "unknown flag --recurse", "put the command first"),
             ("--stale version", 2, "unknown flag --stale", "flotilla version --help"),
             ("status --timeout soon", 2, "is not a duration", "flotilla status --help"),
             ("help prots", 2, 'did you mean "ports"?', "flotilla help"),
             ("help no_leadr", 2, 'did you mean "no_leader"?', "flotilla help"),
             ("status --addr 8500", 2, "is not an address", "flotilla help ports")])


def a_missing_file_names_the_nearest():
    all_say([("deploy", 1, "flotilla.yaml: No such file", "flotilla init"),
             ("deploy shop.yml", 1, 'did you mean "shop.yaml"?', "flotilla init"),
             ("apply -f ./sohp.yaml", 1, 'did you mean "./shop.yaml"?', "flotilla gateway apply --help"),
             ("kv set a @nothing", 1, "nothing: No such file", "flotilla kv set --help"),
             (f"cluster snapshot restore nothing --addr {WORLD.addr}", 1, "nothing: No such file", "flotilla cluster snapshot restore --help"),
             ("kv import shop.yml", 1, 'did you mean "shop.yaml"?', "flotilla kv import --help"),
             ("kv import shop.yaml", 1, "line 1", "flotilla kv export"),
             ("snapshot inspect shop.yml", 1, 'did you mean "shop.yaml"?', "flotilla cluster snapshot save"),
             ("snapshot inspect store", 1, "no snapshot files", "flotilla cluster snapshot save"),
             ("wal dump --data nothing", 1, "No such file", "--data"),
             ("wal dump --data store", 1, "not a data directory", "--data"),
             ("snapshot save nothing/a", 1, "No such file", "ls -ld"),
             ("backup shop.yaml", 1, "Not a directory", "ls -ld"),
             (f"dev cut n1 --port-base {WORLD.nobody.partition(':')[2]}", 3, "no flotilla dev", "--port-base"),
             ("status --token-file nothing", 2, "nothing: No such file", "flotilla help tokens"),
             ("upgrade --data store", 3, "no server", "--data")])


def no_server_and_a_wrong_port_say_what_to_check():
    all_say([(line, 3, "refused", "--addr HOST:PORT") for line in ("status", "logs", "kv export", "kv watch", "snapshot save b", "deploy shop.yaml", "queue ls")] +
            [("zk ls", 3, "refused", "--zookeeper HOST:PORT"), (f"queue ls --nats {WORLD.nobody}", 3, "refused", "--nats URL")], FLOTILLA_ADDR=WORLD.nobody)
    all_say([(f"kv get a --addr 127.0.0.1:{WORLD.node.gateway}", 1, "a gateway", "flotilla help ports"),
             (f"status --addr 127.0.0.1:{WORLD.node.nats}", 3, str(WORLD.node.nats), "flotilla help ports"),
             (f"status --addr https://{WORLD.addr}", 3, WORLD.addr, "serves plain HTTP")])
    with http.server.HTTPServer(("127.0.0.1", 0), Elsewhere) as other:
        threading.Thread(target=other.serve_forever, args=(0.02,), daemon=True).start()
        try:
            all_say([(f"{line} --addr 127.0.0.1:{other.server_port}", 1, "responded with 404", "if this is not a Flotilla node")
                     for line in ("kv get a", "kv ls", "kv export", "kv watch", "service a")])
        finally:
            other.shutdown()


def with_the_package_no_server_names_its_unit():
    systemctl = WORLD.home / "systemd" / "systemctl"
    systemctl.parent.mkdir()
    unit = "ExecStart={ argv[]=/usr/local/bin/flotilla server --config /etc/flotilla/flotilla.yaml ; }"
    for shown, hint in ((unit, "systemctl status flotilla and flotilla node doctor"), ("", "start a local cluster with flotilla dev")):
        systemctl.write_text(f"#!/bin/sh\necho MainPID=0\necho '{shown}'\n")
        systemctl.chmod(0o755)
        all_say([("status", 3, "refused", hint)], PATH=str(systemctl.parent), FLOTILLA_ADDR=WORLD.nobody)


def what_is_not_there_names_its_list():
    all_say([("kv get x", 1, 'key "x" not found', "flotilla kv ls"),
             ("services x", 1, 'service "x" not found', "flotilla discovery ls"),
             ("service x", 1, 'service "x" not found', "flotilla discovery ls"),
             ("route rm x", 1, "no such route", "flotilla gateway route ls"),
             ("queue info X", 1, "stream not found", "flotilla queue ls"),
             ("drain n9", 1, 'no member "n9"', "flotilla cluster members ls"),
             ("why x", 1, "no such service or job", "flotilla ps"),
             ("exec x id", 1, "no such service or job", "flotilla ps"),
             ("job run x", 1, "no such service or job", "flotilla app job ls"),
             ("settings set x 1", 1, "unknown setting", "flotilla cluster settings ls"),
             ("rollback 99", 1, "is no longer retained", "flotilla gateway history"),
             ("access token ls", 1, "(acl_disabled)", "flotilla access init")])


def what_breaks_a_rule_names_the_rules():
    all_say([("cluster members rm n1", 1, "only voter", "flotilla cluster members rm --help; run flotilla cluster members ls"),
             ("settings set groups.patience_ms 1", 1, "out of the setting's range", "flotilla cluster settings ls"),
             ("kv cas a b --index 7", 1, "does not match --index", "flotilla kv get KEY --json")])


def a_server_that_cannot_start_says_what_to_do():
    node = WORLD.node
    ports = dict(zip(("http", "gateway", "peer_listen"), (f"127.0.0.1:{port}" for port in rig.free_ports(3))), nats="off", peers=None)
    all_say([(" ".join(node.arguments(data="other")[1:]), 1, "is in use", "flotilla help ports"),
             (" ".join(node.arguments(**ports)[1:]), 1, "is held by", "flotilla status")])
    # Root may everything, but not in a namespace in which it is nobody.
    stranger = ["unshare", "--user"] if os.geteuid() == 0 else []
    if subprocess.run([*stranger, "true"], capture_output=True).returncode != 0:
        return "needs namespaces of users"
    closed = WORLD.home / "closed"
    with contextlib.ExitStack() as undo:
        closed.mkdir(0)
        (node.directory / "fleet.key").chmod(0)
        undo.callback(closed.chmod, 0o700)
        undo.callback((node.directory / "fleet.key").chmod, 0o600)
        all_say([(" ".join(node.arguments(data=closed, **ports)[1:]), 1, "Permission denied", f"ls -ld {closed}"),
                 ("upgrade --data closed", 3, "Permission denied", "sudo"),
                 ("deploy shop.yaml", 1, "(may_not_deploy)", "sudo")], prefix=stranger)


def a_key_file_that_the_node_cannot_create_is_named_as_the_cause():
    with rig.Cluster(PROGRAM, 1) as cluster:
        node = cluster.nodes[0]
        (node.directory / "fleet.key").symlink_to("fleet.key")  # fails like a full disk, but does not stop the node
        (cluster.root / "one.yaml").write_text("name: one\nrun: sleep 9\n")
        all_say([(f"deploy {cluster.root}/one.yaml --addr 127.0.0.1:{node.http}", 1, "fleet.key: Too many levels", "df -i")])


def a_node_without_a_leader_says_who_is_missing():
    with rig.Cluster(PROGRAM, 3, start=False) as cluster:
        cluster.nodes[0].start()
        cluster.nodes[0].wait_status()
        all_say([("status", 1, "waiting for node 2", "flotilla server"), ("kv get a --timeout 60", 1, "(no_leader)", "flotilla status")],
                FLOTILLA_ADDR=f"127.0.0.1:{cluster.nodes[0].http}")


def a_missing_or_wrong_token_says_how_to_show_one():
    check("only checked locally" in WORLD.run("deploy", "shop.yaml", "--check", FLOTILLA_ADDR=WORLD.nobody).stderr, "a check without a node")
    WORLD.run("access", "init", "--save", "root.token")
    all_say([("deploy shop.yaml --check", 1, "403", "token")])
    WORLD.run("deploy", "shop.yaml", "--check", "--token-file", "root.token")
    wait_until("the queue asks for tokens", lambda: subprocess.run([PROGRAM, "queue", "ls"], env=WORLD.env, capture_output=True).returncode == 1)
    (WORLD.home / "keys.json").write_text('[{"key": "a", "flags": 0, "value": ""}]')
    all_say([("kv get a", 1, "(denied)", "provide a token"), ("kv import keys.json", 1, "403", "provide a token"), ("queue ls", 1, "Violation", "provide a token")])
    all_say([("kv get a", 1, "(unknown_token)", "FLOTILLA_TOKEN"), ("queue ls", 1, "Violation", "FLOTILLA_TOKEN")], FLOTILLA_TOKEN="wrong")
    all_say([("access role rm x --token-file root.token", 1, 'no role "x"', "flotilla access role ls")])
    all_say([("access policy rm global-management --token-file root.token", 1, "(denied)", "flotilla access policy rm --help"),
             ("access policy rm global-management", 1, "(denied)", "provide a token")])
    check(WORLD.run("kv", "import", "keys.json", "--token-file", "root.token").stdout == "1 key imported\n", "one is no plural")
    WORLD.run("--token-file", "root.token", "access", "token", "add", "--service", "orders", "--ttl", "7d")
    WORLD.run("snapshot", "save", "by-token.snap", "--token-file", "root.token")
    wait_until("completion shows the token of the line", lambda: WORLD.offers("flotilla discovery show --token-file root.token or") == ["orders"])


CASES = [help_is_short_and_leads_to_everything, older_backup_commands_work_but_are_not_listed,
         a_group_below_a_command_lists_its_subcommands,
         older_spellings_have_help_that_presents_the_current_ones, the_help_of_service_files_is_plain_text_and_has_the_real_defaults,
         reasons_and_variables_of_the_source_are_explained, man_pages_are_clean_and_print_what_the_help_says,
         bash_completes, zsh_completes, fish_completes, completion_queries_the_node_on_the_command_line_and_works_without_one,
         global_flags_may_precede_the_command, version_prints_the_commit,
         a_wrong_command_line_names_the_right_one, a_missing_file_names_the_nearest, no_server_and_a_wrong_port_say_what_to_check,
         with_the_package_no_server_names_its_unit, what_is_not_there_names_its_list, what_breaks_a_rule_names_the_rules,
         a_server_that_cannot_start_says_what_to_do, a_key_file_that_the_node_cannot_create_is_named_as_the_cause,
         a_node_without_a_leader_says_who_is_missing,
         a_missing_or_wrong_token_says_how_to_show_one]  # the last: from then on the node asks for tokens

if __name__ == "__main__":
    with nats_rig.Cluster(PROGRAM, 1, edges=1) as one:
        WORLD = World(one)
        sys.exit(rig.run_cases([case for case in CASES if case.__name__ in sys.argv[2:]] or CASES))
