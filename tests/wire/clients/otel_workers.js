// Three cluster workers that count their requests with OpenTelemetry's SDK, which OTEL_* variables configure
// (tests/witness/otel_witness.py). The first argument is the port.
'use strict';
const cluster = require('node:cluster');
const http = require('node:http');

if (cluster.isPrimary) {
  [1, 2, 3].forEach(() => cluster.fork());
} else {
  const { NodeSDK } = require('@opentelemetry/sdk-node');
  const { metrics } = require('@opentelemetry/api');
  new NodeSDK({}).start();
  const meter = metrics.getMeter('shop');
  const orders = meter.createCounter('orders');
  const duration = meter.createHistogram('duration');
  http.createServer((request, response) => {
    orders.add(1);
    duration.record(7);
    response.end(String(process.pid));
  }).listen(Number(process.argv[2]), '127.0.0.1');
}
