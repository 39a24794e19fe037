// The npm client "consul", unmodified, watches a folder as Spring Cloud Consul does: a line whenever its index has moved.
// usage: config_npm.js PORT PREFIX
"use strict";

const Consul = require("consul");

const consul = new Consul({ host: "127.0.0.1", port: Number(process.argv[2]) });
let first = true;

consul.watch({ method: consul.kv.get, options: { key: process.argv[3], recurse: true } })
  .on("change", (rows) => {
    console.log(first ? "ready" : (rows || []).map((row) => `/${row.Key}=${row.Value}`).join(" "));
    first = false;
  })
  .on("error", (error) => console.log(`error ${error.message}`));
process.stdin.on("end", () => process.exit(0)).resume();
