// Servers of HTTP/2 for checks to ask, by Node.js: with gRPC's health service, whose answer is the name that is asked for.
// Arguments: the plain port, that of TLS, its key and certificate.
const http2 = require('http2'), fs = require('fs');
const [plain, secure, key, cert] = process.argv.slice(2);
const MESSAGES = {'': [8, 1], up: [8, 1], down: [8, 2], unknown: [], later: [0x12, 1, 65, 8, 1, 0x1d, 1, 2, 3, 4], torn: [8], slow: [8, 1]};

function serve(stream, headers) {
  const chunks = [];
  stream.on('error', () => {}).on('data', chunk => chunks.push(chunk)).on('end', () => {
    const name = Buffer.concat(chunks).subarray(7).toString();
    if (headers[':path'] === '/page') {
      stream.respond({':status': 200});
      return stream.end(`${headers[':method']} ${Buffer.concat(chunks)}`);
    }
    const head = {':status': 200, 'content-type': 'application/grpc'};
    if (headers[':path'] !== '/grpc.health.v1.Health/Check' || headers.te !== 'trailers' || name === 'page') {
      return stream.respond({':status': 404}, {endStream: true});
    }
    if (name === 'reset') return stream.close(http2.constants.NGHTTP2_ENHANCE_YOUR_CALM);
    if (name === 'silent') return undefined;
    const message = name === 'huge' ? Buffer.alloc(1 << 20) : MESSAGES[name];
    if (!message) return stream.respond({...head, 'grpc-status': 5, 'grpc-message': 'unknown%20service'}, {endStream: true});
    const frame = Buffer.concat([Buffer.alloc(5), Buffer.from(message)]);
    frame.writeUInt32BE(message.length, 1);
    stream.respond(head, {waitForTrailers: true});
    // An HTTP check stops waiting for a body after one second. A gRPC check needs the trailers.
    stream.on('wantTrailers', () => setTimeout(() => stream.destroyed || stream.closed || stream.sendTrailers({'grpc-status': 0}), name === 'slow' ? 1200 : 0));
    return stream.end(frame);
  });
}

http2.createServer().on('stream', serve).listen(plain, '127.0.0.1', () =>
  http2.createSecureServer({key: fs.readFileSync(key), cert: fs.readFileSync(cert)}).on('stream', serve)
    .listen(secure, '127.0.0.1', () => console.log('ready')));
