/* What a codec costs an answer: a query is read, and an answer with five addresses is written, by
 * ldns and by proto/dnsmsg (docs/adr/0034-dns.md). Prints nanoseconds of CPU for each. */
#include "dnsmsg/dnsmsg.h"

#include <ldns/ldns.h>
#include <time.h>

enum {
    ROUNDS = 200000,
    ADDRESSES = 5
};

static const uint8_t QUERY[] = "\0\1\1\0\0\1\0\0\0\0\0\1\3web\7service\6consul\0\0\1\0\1"
                               "\0\0\x29\4\xd0\0\0\0\0\0";

static size_t respond_with_ldns(void)
{
    ldns_pkt *packet = NULL;
    uint8_t *wire = NULL;
    size_t len = 0;
    CHECK(ldns_wire2pkt(&packet, QUERY, sizeof(QUERY)) == LDNS_STATUS_OK);
    ldns_pkt_set_qr(packet, true);
    for (uint32_t i = 0; i < ADDRESSES; i++) {
        ldns_rr *record = ldns_rr_new();
        ldns_rr_set_owner(
            record, ldns_rdf_clone(ldns_rr_owner(ldns_rr_list_rr(ldns_pkt_question(packet), 0))));
        ldns_rr_set_type(record, LDNS_RR_TYPE_A);
        (void)ldns_rr_push_rdf(record, ldns_rdf_new_frm_data(LDNS_RDF_TYPE_A, sizeof(i), &i));
        (void)ldns_pkt_push_rr(packet, LDNS_SECTION_ANSWER, record);
    }
    CHECK(ldns_pkt2wire(&wire, packet, &len) == LDNS_STATUS_OK);
    LDNS_FREE(wire);
    ldns_pkt_free(packet);
    return len;
}

static size_t respond_with_dnsmsg(void)
{
    struct dnsmsg_query query;
    struct dnsmsg_writer w;
    enum dnsmsg_rcode code = DNSMSG_NOERROR;
    uint8_t wire[DNSMSG_PLAIN_MAX];
    CHECK(dnsmsg_read_query(bytes_of(QUERY, sizeof(QUERY)), &query, &code));
    dnsmsg_write_begin(&w, wire, sizeof(wire), &query);
    for (uint32_t i = 0; i < ADDRESSES; i++) {
        (void)dnsmsg_write_record(
            &w, &(struct dnsmsg_record_to_write){.type = DNSMSG_A,
                                                 .owner = dnsmsg_name_bytes(&query.question.name),
                                                 .before = bytes_of(&i, sizeof(i))});
    }
    return dnsmsg_write_end(&w, &(struct dnsmsg_response_rcode_and_flags){.flags = DNSMSG_QR});
}

static void measure(const char *name, size_t (*answer)(void))
{
    size_t len = 0;
    clock_t began = clock();
    for (int i = 0; i < ROUNDS; i++) {
        len = answer();
    }
    (void)printf("%-7s %6.0f ns, %zu bytes\n", name,
                 (double)(clock() - began) * 1e9 / CLOCKS_PER_SEC / ROUNDS, len);
}

int main(void)
{
    measure("ldns", respond_with_ldns);
    measure("dnsmsg", respond_with_dnsmsg);
    return 0;
}
