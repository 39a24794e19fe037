// Adapts a Node.js application to the gateway. Node.js loads this file before the application.
'use strict';
const http = require('node:http');

const { HOST, PORT } = process.env;
const NEXT_REQUEST_META = Symbol.for('NextInternalRequestMeta');
const listen = http.Server.prototype.listen;
let hasPort = false;

// The gateway sets the forwarding headers, and removes those that a client sends. If another proxy is in front of the
// gateway, X-Forwarded-For may begin with addresses that the client chose, so only X-Real-IP is used.
function trustGateway(request) {
  const { 'x-real-ip': address, 'x-forwarded-host': host } = request.headers;
  if (!address || !host) return;
  request.headers['x-forwarded-for'] = address;
  // Next.js would build request.url from the instance's own address.
  let url;
  request[NEXT_REQUEST_META] = {
    get initURL() { return url; },
    set initURL(value) { url = value.replace(/^(https?:\/\/)[^/]*/, (_, scheme) => scheme + host); },
  };
}

// The first HTTP server listens on $HOST:$PORT, even if the application names a fixed port.
http.Server.prototype.listen = function (...args) {
  const port = args[0]?.port ?? args[0];
  if (hasPort || !PORT || !(Number(port) > 0)) return listen.apply(this, args);
  hasPort = true;
  for (const app of this.listeners('request')) {
    if (app.settings?.['trust proxy'] === false) app.set('trust proxy', 1); // Express
  }
  this.prependListener('request', trustGateway);
  this.keepAliveTimeout = Math.max(this.keepAliveTimeout, 75000);
  return listen.call(this, Number(PORT), HOST, ...args.filter((arg) => typeof arg === 'function'));
};
