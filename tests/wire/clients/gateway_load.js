// Client and instance for gateway_load_test.py, with Node.js's own HTTP/1.1 and HTTP/2.
// usage: node gateway_load.js GATEWAY_PORT INSTANCE_PORT SCENARIO COUNT
'use strict';
const assert = require('assert');
const { once } = require('events');
const http = require('http');
const http2 = require('http2');
const net = require('net');

const [gatewayPort, instancePort, scenario, countText] = process.argv.slice(2);
const gateway = `http://127.0.0.1:${gatewayPort}`;
const count = Number(countText);
const times = (n, start) => Promise.all(Array.from({ length: n }, (_, i) => start(i)));
const tally = values => values.reduce((all, value) => ({ ...all, [value]: (all[value] ?? 0) + 1 }), {});

const open = []; // responses of the instance that stay open
let resumeUploads;
const uploadsResume = new Promise(resolve => { resumeUploads = resolve; });
// An instance that is hit by a burst can stall for longer than the gateway's `wait` of 1 s.
let firstResponses;
const HEADS = {
  '/events': { 'Content-Type': 'text/event-stream' },
  '/chunked': { 'Content-Type': 'application/json' },
  '/download': { 'Content-Length': 1 << 30 },
};
const instance = http.createServer({ requestTimeout: 0 }, async (request, response) => {
  if (request.url in HEADS) {
    await firstResponses;
    open.push(response);
    response.writeHead(200, HEADS[request.url]).write('first');
    return;
  }
  if (request.url === '/stalled') await uploadsResume;
  request.resume().on('end', () => response.end('ok'));
}).on('upgrade', async (request, socket) => {
  await firstResponses;
  open.push(socket.on('error', () => {}));
  socket.write('HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n');
});

// Both resolve to { status, body } when the response head arrives.
const overHttp1 = (path, headers) => new Promise((resolve, reject) => {
  http.get(gateway + path, { agent: false, headers })
    .on('response', body => resolve({ status: body.statusCode, body }))
    .on('upgrade', (response, body) => resolve({ status: response.statusCode, body }))
    .on('error', reject);
});
const overHttp2 = (session, path, upload, headers) => new Promise((resolve, reject) => {
  const body = session.request({ ':method': upload ? 'POST' : 'GET', ':path': path, ...headers });
  body.on('response', head => resolve({ status: head[':status'], body })).on('error', reject).end(upload);
});

async function connectHttp2(options) {
  const session = http2.connect(gateway, { maxSessionMemory: 500, ...options });
  await once(session, 'remoteSettings');
  return session;
}

const receivesLast = ({ body }) => new Promise(resolve => {
  body.on('data', data => data.includes('last') && resolve());
});

// All responses open at the same moment, an ordinary request is served, and all are still alive.
async function checkLongLived(start, ordinary) {
  const responses = await times(count, start);
  assert.deepStrictEqual(tally(responses.map(({ status }) => (status === 101 ? 200 : status))), { 200: count });
  assert.strictEqual((await ordinary()).status, 200);
  open.forEach(response => response.write('last'));
  await Promise.all(responses.map(receivesLast));
}

const PATHS = Object.keys(HEADS);
const SCENARIOS = {
  long_lived_http1() {
    firstResponses = once(instance, 'request').then(() => new Promise(resolve => setTimeout(resolve, 2000)));
    const upgrade = { Connection: 'Upgrade', Upgrade: 'websocket' };
    return checkLongLived(i => (i % 4 === 3 ? overHttp1('/', upgrade) : overHttp1(PATHS[i % 4])), () => overHttp1('/'));
  },

  async long_lived_http2() {
    const session = await connectHttp2();
    await checkLongLived(i => overHttp2(session, PATHS[i % 3]), () => overHttp2(session, '/'));
  },

  // Each client sends only FIN, and the instance sends nothing that could provoke a reset.
  async closed_clients() {
    const socket = net.connect(gatewayPort, '127.0.0.1');
    const session = (await connectHttp2({ createConnection: () => socket })).on('error', () => {});
    const [first, second] = [await overHttp1('/events'), await overHttp2(session, '/events')];
    await Promise.all([first, second].map(({ body }) => once(body.on('error', () => {}), 'data')));
    first.body.socket.end();
    socket.end();
    await Promise.all(open.map(response => once(response, 'close')));
  },

  // The uploads wait in the queue or for an instance that does not read, until another one has passed them.
  async waiting_uploads() {
    const session = await connectHttp2();
    const file = Buffer.alloc(256 << 10);
    const waiting = times(count - 1, i => overHttp2(session, '/stalled', file, i % 2 ? { 'content-length': file.length } : {}));
    assert.strictEqual((await overHttp2(session, '/other', Buffer.alloc(2 << 20))).status, 200);
    resumeUploads();
    assert.deepStrictEqual(tally((await waiting).map(({ status }) => status)), { 200: count - 1 });
  },
};

instance.listen(instancePort, '127.0.0.1', async () => {
  await SCENARIOS[scenario]();
  process.exit(0);
});
