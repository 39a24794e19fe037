// The storefront is the API behind the shop's page. It finds stock and prices by Consul, and hands orders to checkout.
'use strict';

const crypto = require('node:crypto');
const http = require('node:http');
const { ask } = require('./ask');
const { catalog } = require('./catalog');
const consul = require('./consul');

const { CHECKOUT_URL, HOST, INSTANCE, JWT_KEY } = process.env;
const BASKET_MAX = 1000;
const stock = consul.follow('stock');
const prices = consul.follow('prices');

const json = (status, document) => [status, 'application/json', JSON.stringify(document)];

async function forSale() {
  const lists = await Promise.all([prices('/items'), stock('/items')]);
  return catalog(...lists.map((list) => JSON.parse(list)));
}

async function whoCallsWhom() {
  const [ofStock, ofPrices, ...theirs] = await Promise.all([stock('/name'), prices('/name'), stock('/'), prices('/')]);
  return [`${INSTANCE} asked Consul and called ${ofStock} and ${ofPrices}`, ...theirs];
}

async function readBasket(request) {
  let text = '';
  for await (const part of request) text = (text + part).slice(0, BASKET_MAX);
  try {
    return JSON.parse(text) ?? {};
  } catch {
    return {};
  }
}

// The customer names the order, so that it may be sent again. Forwarding traceparent keeps the call to checkout in the same trace.
async function order(name, { item, pay }, traceparent) {
  const offer = (await forSale()).find((one) => one.item === item);
  if (!offer) return json(400, { error: 'the body must name an item from /shop/catalog, such as {"item": "tea"}' });
  if (offer.left === 0) return json(409, { error: `${item} is sold out` });
  const headers = traceparent && { traceparent };
  const taken = await ask('PUT', `${CHECKOUT_URL}/checkout/${name}`, { item, pay, cents: offer.cents }, { timeout: 8000, headers });
  return taken.status === 200 ? json(200, JSON.parse(taken.text)) : json(500, { error: `checkout: ${taken.text.trim()}` });
}

// Issues a JWT for an hour. A real shop would check a password here, or use an identity provider.
function logIn({ name }) {
  if (!JWT_KEY) return json(404, { error: 'accounts need a cluster that can store secrets' });
  if (typeof name !== 'string' || !/^\w{1,64}$/.test(name)) return json(400, { error: 'the body must have a name, such as {"name": "ada"}' });
  const encode = (part) => Buffer.from(JSON.stringify(part)).toString('base64url');
  const signed = `${encode({ alg: 'HS256', typ: 'JWT' })}.${encode({ sub: name, exp: Math.floor(Date.now() / 1000) + 3600 })}`;
  return json(200, { token: `${signed}.${crypto.createHmac('sha256', JWT_KEY).update(signed).digest('base64url')}` });
}

async function answerTo(request) {
  const path = request.url.split('?')[0];
  const name = path.match(/^\/shop\/orders\/([\w-]{1,64})$/)?.[1];
  if (name && request.method === 'PUT') return order(name, await readBasket(request), request.headers.traceparent);
  if (path === '/shop/login' && request.method === 'POST') return logIn(await readBasket(request));
  if (path === '/shop/catalog') return json(200, await forSale());
  if (path === '/shop/calls') return json(200, await whoCallsWhom());
  if (path === '/name') return [200, 'text/plain', INSTANCE];
  return json(404, { error: 'not found; the endpoints are /shop/catalog, /shop/calls, POST /shop/login and PUT /shop/orders/NAME' });
}

const server = http.createServer(async (request, answer) => {
  const [status, type, body] = await answerTo(request).catch((trouble) => json(500, { error: trouble.message }));
  answer.writeHead(status, { 'Content-Type': `${type}; charset=utf-8`, 'Content-Length': Buffer.byteLength(body) }).end(body);
});
server.keepAliveTimeout = 120000; // longer than the gateway keeps a connection
server.listen(0, HOST, async () => {
  await consul.register(server.address().port);
  console.log(`level=info msg="${INSTANCE} is listening on ${HOST}:${server.address().port}"`);
});
process.on('SIGTERM', () => consul.deregister().catch(console.log).finally(() => process.exit()));
