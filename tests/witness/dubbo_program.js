// Apache's Dubbo for Node.js, unmodified, with its ZooKeeper registry. It ends with its standard input.
// usage: dubbo_program.js HOSTS provider NAME   answers with its name
//        dubbo_program.js HOSTS consumer        calls all the time, and prints who has answered, or why nobody has
const { Dubbo } = require("apache-dubbo-consumer");
const { Zk } = require("apache-dubbo-registry");
const { DubboService } = require("apache-dubbo-service");

const [hosts, role, name] = process.argv.slice(2);
const dubboInterface = "com.shop.Greeter";
const registry = Zk({ connect: hosts, timeout: 6000 });

async function provide() {
  await new DubboService({ registry, services: { greeter: { dubboInterface, methods: { who: () => name } } } }).ready();
  console.log("ready");
}

async function consume() {
  const services = { greeter: (dubbo) => dubbo.proxyService({ dubboInterface, methods: { who: () => [] } }) };
  const dubbo = new Dubbo({ application: { name: "front" }, registry, services });
  await dubbo.ready();
  console.log("ready");
  for (;;) {
    const { res, err } = await dubbo.service.greeter.who();
    console.log(err ? `failed: ${err.message}` : res);
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}

process.stdin.on("end", () => process.exit(0)).resume();
(role === "provider" ? provide : consume)();
