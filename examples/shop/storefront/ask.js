// One request by HTTP.
'use strict';

const http = require('node:http');

// Resolves to the answer's status, headers and text.
exports.ask = (method, url, document, timeoutMs = 2000) =>
  new Promise((resolve, reject) => {
    const request = http.request(url, { method, timeout: timeoutMs }, (answer) => {
      let text = '';
      answer.setEncoding('utf8').on('data', (part) => (text += part)).on('error', reject);
      answer.on('end', () => resolve({ status: answer.statusCode, headers: answer.headers, text }));
    });
    request.on('timeout', () => request.destroy(new Error(`no answer within ${timeoutMs} ms`))).on('error', reject);
    request.end(document && JSON.stringify(document));
  });
