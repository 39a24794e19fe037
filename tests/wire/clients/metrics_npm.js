// Records one metric of each kind with OpenTelemetry's Node.js SDK, exports them and exits. The SDK is configured only
// by OTEL_* variables (tests/wire/metrics/metrics_test.py).
'use strict';
const { NodeSDK } = require('@opentelemetry/sdk-node');
const { metrics, ValueType } = require('@opentelemetry/api');

const sdk = new NodeSDK({});
sdk.start();

const meter = metrics.getMeter('checkout');
meter.createCounter('shop.orders', { unit: '{order}', valueType: ValueType.INT }).add(3, { 'pay.method': 'card', gift: true });
meter.createCounter('shop.sent', { unit: 'By' }).add(0.5, { job: 'own' });
meter.createUpDownCounter('shop.carts', { valueType: ValueType.INT }).add(-2);
meter.createGauge('shop.cache.hit', { unit: '1' }).record(0.1 + 0.2);
const duration = meter.createHistogram('shop.request.duration', { unit: 's', advice: { explicitBucketBoundaries: [0.00005, 0.25, 1] } });
for (const seconds of [0.125, 0.25, 0.5, 4]) {
  duration.record(seconds, { 'http.route': '/pay' });
}
sdk.shutdown();
