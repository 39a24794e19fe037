// The npm client "eureka-js-client", unmodified, against a cluster. Output is TAP.
// usage: eureka_npm.js PORT PORT PORT CONSUL_PORT FREE_PORT   (run by eureka_test.py, which installs the client beside this file)
"use strict";

const assert = require("node:assert");
const { once } = require("node:events");
const { promisify } = require("node:util");
const Consul = require("consul");
const { Eureka } = require("eureka-js-client");
const { run, until } = require("./cases.js");

const [first, second, third, consulPort, nobody] = process.argv.slice(2).map(Number);
const url = (port) => `http://127.0.0.1:${port}/eureka/apps/`;
const quiet = { debug() {}, info() {}, warn() {}, error() {} };

// With the least that its README asks for.
async function started(app, port, eureka, more = {}) {
  const client = new Eureka({
    logger: quiet,
    instance: { app, hostName: `host${port}`, ipAddr: "127.0.0.1", port, vipAddress: `${app}.test`, dataCenterInfo: { name: "MyOwn" } },
    eureka: { heartbeatInterval: 50, registryFetchInterval: 50, requestRetryDelay: 10, ...eureka },
    ...more,
  });
  await promisify(client.start).call(client);
  return client;
}

const at = (port) => ({ host: "127.0.0.1", port, servicePath: "/eureka/v2/apps/" });
const stop = (client) => promisify(client.stop).call(client);
const ports = (instances) => instances.map((one) => one.port.$).sort().join();

const cases = {
  async programs_find_each_other_in_their_first_list_and_miss_who_stops() {
    const one = await started("js", 1001, at(first));
    const other = await started("js", 1002, at(second));
    assert.strictEqual(ports(other.getInstancesByAppId("js")), "1001,1002");
    assert.strictEqual(ports(other.getInstancesByVipAddress("js.test")), "1001,1002");
    await stop(one);
    await until(() => ports(other.getInstancesByAppId("js")) === "1002", "it has gone");
    await stop(other);
  },

  async deltas_bring_what_comes_changes_and_goes() {
    const watcher = await started("watcher", 1003, at(third), { shouldUseDelta: true });
    const seen = () => watcher.getInstancesByVipAddress("late.test").map((one) => one.status).join();
    const late = await started("late", 1004, at(first));
    await until(() => seen() === "UP", "it comes");
    await fetch(`${url(second)}LATE/host1004/status?value=OUT_OF_SERVICE`, { method: "PUT" });
    await until(() => seen() === "OUT_OF_SERVICE", "it changes");
    await stop(late);
    await until(() => seen() === "", "it goes");
    await stop(watcher);
  },

  async who_was_removed_registers_again_at_the_next_server() {
    const serviceUrls = { default: [url(nobody), url(second)] };
    const client = await started("again", 1005, { serviceUrls });
    await once(client, "heartbeat");
    const registered = once(client, "registered");
    assert.strictEqual((await fetch(`${url(first)}AGAIN/host1005`, { method: "DELETE" })).status, 200);
    await registered;
    await stop(client);
  },

  async programs_of_consul_and_of_eureka_find_each_other() {
    const consul = new Consul({ host: "127.0.0.1", port: consulPort });
    await consul.agent.service.register({ name: "billing", address: "127.0.0.1", port: 1006 });
    const client = await started("orders", 1007, at(first));
    assert.strictEqual(ports(client.getInstancesByVipAddress("billing")), "1006");
    const found = await consul.health.service({ service: "orders", passing: true });
    assert.deepStrictEqual(found.map((row) => row.Service.Port), [1007]);
    await stop(client);
  },
};

run(cases);
