// An ordinary server: it listens on $PORT, logs to standard output, and ends on SIGTERM.
const http = require("node:http");
const { greet } = require("./greet");

const server = http.createServer((request, response) => {
  response.end(request.url === "/ready" ? "ok\n" : greet(process.env.GREETING, process.env.INSTANCE));
});
server.listen(process.env.PORT, process.env.HOST, () => console.log(`listening on ${process.env.PORT}`));
process.on("SIGTERM", () => server.close());
