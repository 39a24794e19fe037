/* Load for a name server: keeps 128 questions under way, for svcN.service.consul, from one
 * port or from 128. Prints how many answers had records.
 * With `echo` it is the floor instead: a server that sends back what comes.
 *
 * usage: dns_load HOST:PORT SECONDS SERVICES TYPE PORTS
 *        dns_load HOST:PORT echo */
#include "dnsmsg/dnsmsg.h"
#include "loop/udp.h"

#include <stdio.h>
#include <stdlib.h>

#define LOST_AFTER CLK_MS(500)

enum {
    WINDOW = 128
};

static struct {
    struct loop *loop;
    struct udp_socket udps[WINDOW];
    struct udp_peer_and_local_address path;
    uint64_t services;
    uint16_t type;
    uint64_t good;
    uint64_t bad;
    clk_ns received;
} load;

static void send_query(struct udp_socket *udp, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        char text[64];
        struct dnsmsg_writer w;
        struct dnsmsg_query query = {.has_question = true,
                                     .has_edns = true,
                                     .question = {.type = load.type, .class = DNSMSG_CLASS_IN}};
        (void)snprintf(text, sizeof(text), "svc%u.service.consul",
                       (unsigned)rnd_below(loop_rnd(load.loop), load.services));
        (void)dnsmsg_name_from_text(bytes_of_str(text), &query.question.name);
        dnsmsg_write_begin(&w, udp_reserve_send(udp, DNSMSG_PLAIN_MAX), DNSMSG_PLAIN_MAX, &query);
        udp_send(udp, &load.path,
                 dnsmsg_write_end(&w, &(struct dnsmsg_response_rcode_and_flags){.flags = 0}));
    }
    load.received = loop_now(load.loop);
}

static void on_answers(struct udp_socket *udp, enum err err, const struct udp_datagram *datagrams,
                       size_t count)
{
    (void)err;
    for (size_t i = 0; i < count; i++) {
        struct dnsmsg_reader reader;
        struct dnsmsg_question question;
        bool is_good = dnsmsg_read_begin(datagrams[i].data, &reader, &question) == ERR_OK &&
                       ((reader.flags & DNSMSG_QR) == 0 || reader.left[DNSMSG_ANSWER] > 0);
        *(is_good ? &load.good : &load.bad) += 1;
    }
    send_query(udp, count);
}

static void echo(struct udp_socket *udp, enum err err, const struct udp_datagram *datagrams,
                 size_t count)
{
    (void)err;
    for (size_t i = 0; i < count; i++) {
        struct bytes data = datagrams[i].data;
        memcpy(udp_reserve_send(udp, data.len), data.data, data.len);
        udp_send(udp, &datagrams[i].path, data.len);
    }
}

int main(int argc, char **argv)
{
    struct err_note note = {
        "usage: dns_load HOST:PORT SECONDS SERVICES TYPE PORTS | HOST:PORT echo"};
    bool echoes = argc == 3;
    size_t ports = argc == 6 && strcmp(argv[5], "1") != 0 ? WINDOW : 1;
    if ((argc != 6 && !echoes) ||
        net_addr_parse(bytes_of_str(argv[1]), &load.path.peer) != ERR_OK) {
        (void)fprintf(stderr, "%s\n", note.text);
        return 2;
    }
    struct net_addr own = echoes ? load.path.peer : net_addr_with_port(&load.path.peer, 0);
    enum err err = loop_new(&(struct loop_config){.seed = 1}, &load.loop, &note);
    for (size_t i = 0; i < ports && err == ERR_OK; i++) {
        err = udp_listen(&load.udps[i], load.loop, &own, &note);
        if (err == ERR_OK) {
            udp_recv_start(&load.udps[i], echoes ? echo : on_answers);
        }
    }
    if (err != ERR_OK) {
        (void)fprintf(stderr, "%s\n", note.text);
        return 1;
    }
    if (echoes) {
        loop_run(load.loop);
        return 0;
    }
    load.services = strtoul(argv[3], NULL, 10);
    load.type = (uint16_t)strtoul(argv[4], NULL, 10);
    for (clk_ns end = loop_clock() + CLK_S(strtoul(argv[2], NULL, 10)); loop_clock() < end;) {
        bool is_lost = loop_now(load.loop) - load.received > LOST_AFTER;
        for (size_t i = 0; i < ports && is_lost; i++) {
            send_query(&load.udps[i], WINDOW / ports);
        }
        loop_turn(load.loop, LOST_AFTER);
    }
    (void)printf("{\"good\":%llu,\"bad\":%llu}\n", (unsigned long long)load.good,
                 (unsigned long long)load.bad);
    return 0;
}
