// The package nats, unmodified, in ordinary programs. usage: nats_npm.js HOST:PORT,... [CASE...]   (run by nats_clients_test.py)
"use strict";

const assert = require("assert");
const crypto = require("crypto");
const readline = require("readline");
const { connect, createInbox, headers, nanos } = require("nats");
const { run, until } = require("./cases.js");

const servers = process.argv[2].split(",");
const answers = readline.createInterface({ input: process.stdin })[Symbol.asyncIterator]();
const LONG = { timeout: 20000 };
const same = assert.deepStrictEqual;
const count = (n) => Array.from({ length: n }, (_, i) => i + 1);
const open = [];

async function fault(words) {
  console.log(`! ${words}`);
  await answers.next();
}

// A connection to each node, that goes on to the next one.
async function clients(options) {
  const made = await Promise.all(servers.map((_, i) => connect({
    servers: [...servers.slice(i), ...servers.slice(0, i)], noRandomize: true, reconnectTimeWait: 50, reconnectJitter: 0,
    maxReconnectAttempts: -1, ...options })));
  open.push(...made);
  return made;
}

// With a stream of three replicas.
async function stream(name, config) {
  const all = await clients();
  const jsm = await all[0].jetstreamManager(LONG);
  await jsm.streams.add({ name, subjects: [`${name}.>`], num_replicas: 3, ...config });
  const js = all.map((nc) => nc.jetstream(LONG));
  await Promise.all(js.map((one) => one.streams.get(name))); // now each node knows its subjects
  return { all, jsm, js };
}

async function take(source, n, each = (m) => m.string()) {
  const got = [];
  for await (const m of source) {
    got.push(await each(m));
    if (got.length === n) break;
  }
  return got;
}

const acked = async (m) => (await m.ackAck(LONG)) && m.string();

async function again(attempt) {
  let result;
  await until(() => attempt().then((value) => { result = value; return true; }, () => false), String(attempt));
  return result;
}

// A responder answers at every node.
async function settled(all, subject) {
  for (const nc of all) await again(() => nc.request(subject, ""));
}

const cases = {
  async a_nak_counts_after_in_progress_at_every_node() {
    const { jsm, js } = await stream("order");
    const jobs = count(50);
    await Promise.all(jobs.map((i) => js[0].publish("order.job", `${i}`)));
    for (const [node, client] of js.entries()) {
      await jsm.consumers.add("order", { durable_name: `w${node}`, ack_policy: "explicit", ack_wait: nanos(3600000) });
      const repeated = new Set();
      const worker = await (await client.consumers.get("order", `w${node}`)).consume({ callback: (m) => {
        m.working();
        if (m.redelivered) {
          repeated.add(m.seq);
          m.ack();
        } else {
          m.nak();
        }
      } });
      await until(() => repeated.size === jobs.length, `all jobs of node ${node + 1} are delivered again`);
      worker.stop();
    }
  },

  // nats-io/nats-server#4956
  async a_delayed_nak_of_the_last_delivery_gives_up_at_once() {
    const { all, jsm, js } = await stream("spent", { retention: "workqueue" });
    await jsm.consumers.add("spent", { durable_name: "w", ack_policy: "explicit", max_deliver: 3, max_ack_pending: -1 });
    for (const [node, client] of js.entries()) {
      const advisories = all[node].subscribe("$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.spent.w", { max: 1, ...LONG });
      const { seq } = await client.publish("spent.job");
      const consumer = await client.consumers.get("spent", "w");
      for (const delay of [20, 20, 3600000]) (await consumer.next({ expires: 20000 })).nak(delay);
      for await (const advisory of advisories) same(advisory.json().stream_seq, seq);
      same((await consumer.info()).num_ack_pending, 0);
    }
  },

  // nats-io/nats.net#860
  async acks_count_when_only_the_last_message_of_each_subject_is_delivered() {
    const { jsm, js } = await stream("lasts", { max_msgs_per_subject: 5 });
    await Promise.all(count(1400).map((i) => js[0].publish(`lasts.${Math.ceil(i / 7)}`)));
    for (const [node, client] of js.entries()) {
      await jsm.consumers.add("lasts", { durable_name: `w${node}`, ack_policy: "explicit", deliver_policy: "last_per_subject",
        filter_subject: "lasts.>", max_ack_pending: 10, ack_wait: nanos(3600000) });
      const seen = [];
      const consumer = await client.consumers.get("lasts", `w${node}`);
      const worker = await consumer.consume({ callback: (m) => { seen.push(m.seq); m.ack(); } });
      await until(() => seen.length === 200, `node ${node + 1} has delivered every subject`);
      worker.stop();
      same(seen, count(200).map((i) => 7 * i));
      same((await consumer.info()).num_ack_pending, 0);
    }
  },

  async messages_reach_other_nodes_in_order_with_headers() {
    const [a, b, c] = await clients();
    const subs = [b.subscribe("news.*.eu"), c.subscribe("news.>")];
    for (const nc of [b, c]) nc.subscribe(`ready.${nc.info.server_name}`, { callback: (_, m) => m.respond() });
    for (const nc of [b, c]) await settled([a], `ready.${nc.info.server_name}`);
    const h = headers();
    h.append("Tag", "x");
    h.append("Tag", "y");
    const large = crypto.randomBytes(a.info.max_payload);
    for (const i of count(500)) a.publish(`news.${i}.eu`, `${i}`, { headers: h });
    a.publish("news.large.eu", large);
    for (const sub of subs) {
      const got = await take(sub, 501, (m) => m);
      assert(large.equals(got.pop().data));
      same(got.map((m) => Number(m.string())), count(500));
      same(got[7].headers.values("Tag"), ["x", "y"]);
    }
  },

  async requests_are_answered_also_by_a_third_node() {
    const [a, b, c] = await clients();
    c.subscribe("back", { callback: (_, m) => m.respond(`${m.string()}!`) });
    b.subscribe("front", { callback: (_, m) => b.publish("back", m.data, { reply: m.reply }) });
    await settled([b], "back");
    await settled([a], "front");
    for (const i of count(100)) same((await a.request("front", `${i}`, { ...LONG, noMux: i % 2 === 0 })).string(), `${i}!`);
    await assert.rejects(a.request("nobody", "", LONG), { code: "503" });
  },

  async a_service_is_found_and_its_instances_share_the_work() {
    const all = await clients();
    const services = [];
    for (const nc of all) {
      const service = await nc.services.add({ name: "adder", version: "1.0.0" });
      service.addGroup("calc").addEndpoint("add", (_, m) => m.respond(`${m.json().a + 1}`));
      services.push(service);
    }
    await until(async () => (await take(await all[0].services.client({ strategy: "count", maxMessages: 3, maxWait: 1000 }).ping("adder"), 3, (p) => p)).length === 3, "all are found");
    const sums = await Promise.all(count(300).map((a) => all[a % 3].request("calc.add", JSON.stringify({ a: a - 1 }), LONG)));
    same(sums.map((m) => m.json()), count(300));
    const shares = await Promise.all(services.map(async (service) => (await service.stats()).endpoints[0].num_requests));
    assert(shares.every((n) => n > 30) && shares[0] + shares[1] + shares[2] === 300, `${shares}`);
  },

  async streams_are_managed_and_publishes_judged() {
    const { jsm, js } = await stream("orders", { max_msgs_per_subject: 2, allow_direct: true });
    same((await js[1].publish("orders.a", "1", { msgID: "x" })).seq, 1);
    same((await js[2].publish("orders.a", "1", { msgID: "x" })).duplicate, true);
    await assert.rejects(js[0].publish("orders.a", "", { expect: { lastSequence: 7 } }), /wrong last sequence: 1/);
    await assert.rejects(js[0].publish("elsewhere", ""), { code: "503" });
    await assert.rejects(jsm.streams.add({ name: "other", subjects: ["orders.a"] }), /subjects overlap/);
    const acks = await Promise.all(count(500).map((i) => js[1].publish(`orders.k${i % 10}`, `${i}`)));
    same(acks.map((ack) => ack.seq - 1), count(500));
    const info = await jsm.streams.info("orders", { subjects_filter: "orders.k1" });
    same([info.state.messages, info.state.subjects, info.cluster.replicas.length], [21, { "orders.k1": 2 }, 2]);
    same((await jsm.streams.getMessage("orders", { last_by_subj: "orders.k3" })).string(), "493");
    same((await jsm.direct.getMessage("orders", { seq: 1 })).subject, "orders.a");
    assert(await jsm.streams.deleteMessage("orders", 1));
    same((await jsm.streams.purge("orders", { filter: "orders.k0" })).purged, 2);
    same((await jsm.streams.update("orders", { max_msgs: 5 })).state.messages, 5);
    same(await jsm.streams.find("orders.z"), "orders");
    assert((await jsm.streams.list().next()).some((one) => one.config.name === "orders"));
    assert((await jsm.getAccountInfo()).streams >= 1);
    assert(await jsm.streams.delete("orders"));
    await assert.rejects(jsm.streams.info("orders"), /stream not found/);
  },

  async counts_and_details_of_many_subjects_take_several_steps() {
    const { all, jsm, js } = await stream("wide", { max_msgs_per_subject: 1 });
    for (const i of count(10000)) all[0].publish(`wide.${i}.${i % 4}`);
    for (const i of [4, 9000]) await js[0].publish(`wide.${i}.0`);
    const { state } = await jsm.streams.info("wide", { subjects_filter: "wide.*.1", deleted_details: true });
    same([Object.keys(state.subjects).length, state.subjects["wide.9997.1"], state.deleted], [2500, 1, [4, 9000]]);
    for (const n of [1, 2]) await jsm.consumers.add("wide", { durable_name: `c${n}`, ack_policy: "explicit", filter_subject: `wide.*.${n}` });
    await jsm.streams.deleteMessage("wide", 1);
    // A loaded machine may respond with an estimate first.
    await until(async () => `${(await jsm.consumers.list("wide").next()).map((one) => one.num_pending)}` === "2499,2500", "both are counted");
    await jsm.streams.deleteMessage("wide", 5);
    same((await (await js[1].consumers.get("wide", "c1")).next({ expires: 20000 })).seq, 9);
    const ordered = await js[2].consumers.get("wide", { filterSubjects: "wide.*.3" });
    same(await take(await ordered.consume(), 2500, (m) => m.info.pending), count(2500).map((i) => 2500 - i));
  },

  async workers_pull_refuse_and_acknowledge() {
    const { jsm, js } = await stream("jobs", { retention: "workqueue" });
    await jsm.consumers.add("jobs", { durable_name: "w", ack_policy: "explicit", ack_wait: nanos(60000) });
    const [one, other] = await Promise.all([1, 2].map((i) => js[i].consumers.get("jobs", "w")));
    const waiting = one.next({ expires: 20000 });
    await js[0].publish("jobs.new", "first");
    (await waiting).nak(50);
    const back = await other.next({ expires: 20000 });
    same([back.string(), back.info.redeliveryCount, back.subject], ["first", 2, "jobs.new"]);
    back.working();
    await back.ackAck(LONG);
    await Promise.all(count(300).map((i) => js[0].publish("jobs.new", `${i}`)));
    const got = await take(await one.fetch({ max_messages: 10 }), 10, acked);
    got.push(...await take(await other.consume({ max_messages: 100 }), 290, (m) => m.ack() || m.string()));
    same(got.map(Number), count(300));
    await until(async () => (await jsm.streams.info("jobs")).state.messages === 0, "the queue is empty");
    const info = await one.info();
    same([info.num_pending, info.num_ack_pending, info.delivered.consumer_seq], [0, 0, 302]);
  },

  async what_is_not_acknowledged_comes_again_until_it_is_given_up() {
    const { all, jsm, js } = await stream("slow");
    const advisories = all[0].subscribe("$JS.EVENT.ADVISORY.CONSUMER.MAX_DELIVERIES.slow.>");
    await jsm.consumers.add("slow", { durable_name: "w", ack_policy: "explicit", ack_wait: nanos(100), max_deliver: 3 });
    await js[0].publish("slow.a", "x");
    const messages = await (await js[1].consumers.get("slow", "w")).consume();
    const counts = [];
    const reading = take(messages, 4, (m) => counts.push(m.info.redeliveryCount));
    same(await take(advisories, 1, (m) => [m.json().stream_seq, m.json().deliveries]), [[1, 3]]);
    await until(() => counts.length === 3, "three deliveries");
    await messages.close();
    await reading;
    same(counts, [1, 2, 3]);
  },

  async a_paused_consumer_delivers_nothing_also_after_a_failover() {
    const { all, jsm, js } = await stream("rest");
    const advisories = all[0].subscribe("$JS.EVENT.ADVISORY.CONSUMER.PAUSE.rest.w");
    await all[0].flush();
    await js[0].publish("rest.a", "x");
    const made = await jsm.consumers.add("rest", { durable_name: "w", ack_policy: "explicit", pause_until: "9999-01-01T00:00:00Z" });
    same([made.paused, made.pause_remaining > 0, made.config.pause_until.slice(0, 4)], [true, true, "2262"]);
    same(await take(advisories, 1, (m) => m.json().paused), [true]);
    same((await jsm.consumers.add("rest", { durable_name: "w", ack_policy: "explicit" })).paused, true);
    await assert.rejects(jsm.consumers.pause("rest", "nobody", new Date()), /consumer not found/);
    await fault(`kill ${made.cluster.leader}`);
    const quick = all[0].jetstream({ timeout: 1000 });
    const worker = await again(() => quick.consumers.get("rest", "w"));
    same(await again(() => worker.next({ expires: 1000 })), null);
    await fault("heal");
    const info = await again(() => worker.info());
    same([info.paused, info.num_pending, info.delivered.consumer_seq], [true, 1, 0]);
    const messages = await worker.consume({ expires: 2000, idle_heartbeat: 500 });
    const deadline = new Date(Date.now() + 300);
    await again(() => jsm.consumers.pause("rest", "w", deadline));
    same(await take(messages, 1), ["x"]);
    same((await again(() => jsm.consumers.pause("rest", "w", new Date(Date.now() + 3600000)))).paused, true);
    same((await again(() => jsm.consumers.resume("rest", "w"))).paused, false);
    same((await again(() => worker.info())).paused, undefined);
  },

  async push_consumers_deliver_under_flow_control_and_to_groups() {
    const { jsm, js } = await stream("feed");
    // With ThreadSanitizer, a larger burst causes elections, after which a consumer without acks gets messages twice.
    const large = process.env.FLOTILLA_TEST_PROFILE === "tsan" ? 15 : 60;
    await Promise.all(count(large).map(() => js[0].publish("feed.large", Buffer.alloc(100000))));
    const flowing = await js[1].subscribe("feed.large", { config: {
      deliver_subject: createInbox(), ack_policy: "none", flow_control: true, idle_heartbeat: nanos(5000) } });
    same(await take(flowing, large, (m) => m.seq), count(large));
    const got = [];
    for (const one of js) {
      await one.subscribe("feed.small", { queue: "g", mack: true, callbackFn: (_, m) => m && got.push(Number(m.string())) && m.ack(), config: {
        durable_name: "g", deliver_group: "g", deliver_subject: "to.g", ack_policy: "explicit" } });
    }
    await Promise.all(count(200).map((i) => js[2].publish("feed.small", `${i}`)));
    await until(async () => got.length >= 200 && (await jsm.consumers.info("feed", "g")).num_ack_pending === 0, "all are acknowledged");
    same(got.sort((x, y) => x - y), count(200));
  },

  async buckets_keep_values_with_history_and_tell_watchers() {
    const js = (await clients()).map((nc) => nc.jetstream(LONG));
    const kv = await js[0].views.kv("conf", { history: 3, replicas: 3 });
    const far = await js[1].views.kv("conf");
    same(await kv.create("db.host", "a"), 1);
    await assert.rejects(far.create("db.host", "b"), /wrong last sequence/);
    const watch = await far.watch({ key: "db.>" });
    same(await far.update("db.host", "b", 1), 2);
    await assert.rejects(kv.update("db.host", "c", 1), /wrong last sequence: 2/);
    await kv.put("db.port", "1");
    await kv.put("other", "x");
    await kv.delete("db.port");
    same(await take(watch, 4, (e) => `${e.operation} ${e.key} ${e.string()}`), ["PUT db.host a", "PUT db.host b", "PUT db.port 1", "DEL db.port "]);
    await until(async () => (await far.get("db.host")).string() === "b", "the value is read");
    same(await far.get("none"), null);
    same(await take(await kv.history({ key: "db.host" }), 9), ["a", "b"]);
    same((await take(await far.keys(), 9, (key) => key)).sort(), ["db.host", "other"]);
    await kv.purge("db.host");
    same(await take(await kv.history({ key: "db.host" }), 9, (e) => e.operation), ["PURGE"]);
    assert(await far.create("db.port", "2"));
    same((await kv.status()).history, 3);
    assert(await kv.destroy());
  },

  async a_watcher_gets_a_marker_for_an_expired_key() {
    const { jsm, js } = await stream("KV_alive", { subjects: ["$KV.alive.>"], max_msgs_per_subject: 1, max_age: nanos(300),
      subject_delete_marker_ttl: nanos(90000) });
    const { config } = await jsm.streams.info("KV_alive");
    same([config.subject_delete_marker_ttl, config.allow_rollup_hdrs, (await jsm.getAccountInfo()).api.level], [nanos(90000), true, 1]);
    await assert.rejects(jsm.streams.update("KV_alive", { subject_delete_marker_ttl: 5 }), /at least 1 second/);
    await assert.rejects(jsm.streams.update("KV_alive", { subject_delete_marker_ttl: -1 }), /must not be negative/);
    const kv = await js[1].views.kv("alive", { bindOnly: true });
    const watch = await kv.watch();
    await kv.put("worker", "yes");
    for await (const entry of watch) if (entry.revision === 2) break;
    const marker = await jsm.streams.getMessage("KV_alive", { last_by_subj: "$KV.alive.worker" });
    same([marker.seq, marker.string(), ...["Nats-Marker-Reason", "Nats-TTL", "Nats-Rollup"].map((name) => marker.header.get(name))],
      [2, "", "MaxAge", "1m30s", "sub"]);
    await jsm.streams.update("KV_alive", { subject_delete_marker_ttl: nanos(1000) });
    await until(async () => (await jsm.streams.info("KV_alive")).state.first_seq === 3, "the marker expires");
    same((await jsm.streams.info("KV_alive")).state.last_seq, 2);
  },

  async objects_are_stored_in_chunks_replaced_and_sealed() {
    const js = (await clients()).map((nc) => nc.jetstream(LONG));
    const store = await js[0].views.os("files", { replicas: 3 });
    const far = await js[2].views.os("files");
    const blob = crypto.randomBytes(3000000);
    await store.putBlob({ name: "a" }, Buffer.from("old"));
    const info = await store.putBlob({ name: "a", options: { max_chunk_size: 128 * 1024 } }, blob);
    same(info.chunks, 23);
    await store.link("b", info);
    await store.putBlob({ name: "c" }, Buffer.from("c"));
    await store.delete("c");
    assert(blob.equals(await far.getBlob("b")));
    same((await far.list()).map((one) => one.name).sort(), ["a", "b"]);
    same((await far.status()).streamInfo.state.messages, 26);
    assert((await store.seal()).sealed);
    await assert.rejects(far.putBlob({ name: "d" }, Buffer.from("d")), /sealed/);
  },

  async nothing_acknowledged_is_lost_while_leaders_are_killed() {
    const { all, jsm } = await stream("life");
    await jsm.consumers.add("life", { durable_name: "w", ack_policy: "explicit", ack_wait: nanos(1000) });
    const js = all.map((nc) => nc.jetstream({ timeout: 1000 }));
    const [sent, done, confirmed, revived, read, watched] = [[0, 0, 0], new Map(), [], [], [], []];
    let going = true;
    const publishers = js.map(async (one, who) => {
      for (; going; sent[who] += 1) await again(() => one.publish(`life.${who}`, `${who} ${sent[who]}`, { msgID: `${who} ${sent[who]}` }));
    });
    const pulls = { expires: 2000, idle_heartbeat: 500 };
    const workers = await Promise.all([0, 1].map(async (i) => (await again(() => js[i].consumers.get("life", "w"))).consume({ ...pulls, callback: (m) => {
      // One that was on its way at the confirmation may still come: it is one that the server had counted by then.
      if (m.info.deliverySequence > done.get(m.seq)) revived.push(m.seq);
      m.ackAck({ timeout: 1000 }).then(() => confirmed.push(m.seq), () => {});
    } })));
    const reader = await (await js[2].consumers.get("life")).consume({ ...pulls, callback: (m) => read.push(m.string()) });
    const kv = await again(() => js[0].views.kv("life", { replicas: 3 }));
    take(await kv.watch(), Infinity, (e) => watched.push(e.string())).catch(() => {});
    const progress = async () => {
      const before = [...sent];
      await until(() => sent.every((n, who) => n > before[who] + 10), "all publish");
    };
    for (const name of ["life", "KV_life"]) {
      await progress();
      const before = confirmed.splice(0);
      const { delivered } = await again(() => jsm.consumers.info("life", "w"));
      for (const seq of before) done.set(seq, delivered.consumer_seq);
      await fault(`kill ${await again(async () => (await js[0].streams.get(name).then((s) => s.info())).cluster.leader.toString())}`);
      await progress();
      await again(() => kv.put("last", name));
      await fault("heal");
    }
    going = false;
    await Promise.all(publishers);
    const total = sent[0] + sent[1] + sent[2];
    await until(() => read.length >= total, "the ordered consumer has all");
    for (const who of [0, 1, 2]) same(read.filter((text) => text.startsWith(`${who} `)), count(sent[who]).map((i) => `${who} ${i - 1}`));
    await until(async () => (await jsm.consumers.info("life", "w")).ack_floor.stream_seq === total, "all are acknowledged");
    await until(() => watched.includes("KV_life"), "the watch goes on");
    same(revived, []);
    for (const one of [reader, ...workers]) one.stop();
  },
};

const wanted = process.argv.slice(3);
run(Object.fromEntries(Object.entries(cases).filter(([name]) => wanted.length === 0 || wanted.some((part) => name.includes(part)))
  .map(([name, one]) => [name, async () => {
    const late = new Promise((_, fail) => setTimeout(() => fail(new Error("not within 120 s")), 120000));
    await Promise.race([one(), late]).finally(() => Promise.all(open.splice(0).map((nc) => nc.close())));
  }])));
