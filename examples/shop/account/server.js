// The customer's account. This service never sees an unverified request: the gateway checks the JWT, and passes on its subject.
'use strict';

const http = require('node:http');

const { EDITION, HOST, INSTANCE, PORT, RELEASE } = process.env;

const server = http.createServer((request, response) => {
  const account = { name: request.headers['x-auth-subject'], edition: Number(EDITION), by: INSTANCE, release: Number(RELEASE) };
  response.setHeader('Content-Type', 'application/json').setHeader('Cache-Control', 'no-store').end(JSON.stringify(account));
});
server.keepAliveTimeout = 120000; // longer than the gateway keeps a connection
server.listen(PORT, HOST);
