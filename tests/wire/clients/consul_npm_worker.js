// The npm client "consul" at one node, for as long as it may run (tests/witness/with_npm.py): counts up under a lock, beats for a service, and
// prints what it has counted and what its watches see. While its node is dead it tries again.
// usage: consul_npm_worker.js PORT
"use strict";

const Consul = require("consul");

const port = Number(process.argv[2]);
const consul = new Consul({ host: "127.0.0.1", port });
const pause = (ms) => new Promise((done) => setTimeout(done, ms));

function watch(method, options, say) {
  consul.watch({ method, options, backoffMax: 500 }).on("change", (data) => console.log(say(data))).on("error", () => {});
}

// The transaction fails when the lock was lost meanwhile.
async function count(Session) {
  if (!(await consul.kv.set({ key: "lock", value: "", acquire: Session }))) return;
  const next = Number((await consul.kv.get("count"))?.Value ?? 0) + 1;
  const Value = Buffer.from(String(next)).toString("base64");
  await consul.transaction.create([{ KV: { Verb: "unlock", Key: "lock", Session } }, { KV: { Verb: "set", Key: "count", Value } }]);
  console.log(`counted ${next}`);
}

async function main() {
  const check = { ttl: "1m", status: "passing" };
  await consul.agent.service.register({ name: "worker", id: `w${port}`, address: "127.0.0.1", port, check });
  watch(consul.kv.get, { key: "count" }, (row) => `saw ${row?.Value ?? 0}`);
  watch(consul.health.service, { service: "worker", passing: true }, (rows) => `workers ${rows.length}`);
  for (let session = null; ; await pause(50)) {
    try {
      await consul.agent.check.pass(`service:w${port}`);
      session ??= (await consul.session.create({ lockdelay: "1ms" })).ID;
      await count(session);
    } catch (error) {
      if (/invalid session/.test(error.message)) session = null; // it has ended with its node
    }
  }
}

main();
