/* What bench/fleet and bench/scale deploy: a service with almost no startup time or memory.
 *
 * It listens on $PORT of $HOST (default 127.0.0.1), responds to each connection's first request
 * with $WORD, and closes the connection. It does not parse requests. */
#include <arpa/inet.h>
#include <netinet/in.h>
#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <unistd.h>

int main(void)
{
    const char *port = secure_getenv("PORT");
    const char *host = secure_getenv("HOST");
    const char *word = secure_getenv("WORD");
    if (port == NULL || word == NULL) {
        (void)fputs("fleet_service: it needs $PORT and $WORD\n", stderr);
        return 2;
    }
    const struct sockaddr_in addr = {.sin_family = AF_INET,
                                     .sin_port = htons((uint16_t)strtoul(port, NULL, 10)),
                                     .sin_addr.s_addr =
                                         inet_addr(host != NULL ? host : "127.0.0.1")};
    const int yes = 1;
    const int frontend = socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0);
    if (frontend < 0 || setsockopt(frontend, SOL_SOCKET, SO_REUSEADDR, &yes, sizeof(yes)) != 0 ||
        bind(frontend, (const struct sockaddr *)&addr, sizeof(addr)) != 0 ||
        listen(frontend, 128) != 0) {
        perror("fleet_service: listen");
        return 1;
    }
    (void)signal(SIGPIPE, SIG_IGN);
    for (;;) {
        char head[4096];
        const int conn = accept4(frontend, NULL, NULL, SOCK_CLOEXEC);
        if (conn < 0) {
            continue;
        }
        if (read(conn, head, sizeof(head)) > 0) {
            (void)dprintf(conn,
                          "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: %zu\r\n\r\n%s",
                          strlen(word), word);
        }
        (void)close(conn);
    }
}
