/* DNS messages at their limits: names, pointers, room. */
#include "dnsmsg/dnsmsg.h"
#include "test.h"

#define HEAD "\0\1\1\0\0\1\0\0\0\0\0\0"

static enum dnsmsg_rcode code_of(struct bytes message)
{
    struct dnsmsg_query query;
    enum dnsmsg_rcode code = DNSMSG_REFUSED;
    assert_true(dnsmsg_read_query(message, &query, &code));
    return code;
}

static void a_name_has_255_bytes_and_labels_of_63(void **state)
{
    (void)state;
    uint8_t text[300];
    struct dnsmsg_name name;
    struct dnsmsg_name longer;
    memset(text, 'a', sizeof(text));
    assert_true(dnsmsg_name_from_text(bytes_of(text, 63), &name));
    assert_false(dnsmsg_name_from_text(bytes_of(text, 64), &name));
    text[63] = text[127] = text[191] = '.';
    assert_false(dnsmsg_name_from_text(bytes_of(text, 254), &name));
    assert_true(dnsmsg_name_from_text(bytes_of(text, 253), &name));
    assert_false(dnsmsg_name_join(dnsmsg_name_bytes(&name), bytes_of("\1a", 3), &longer));
    memcpy(text, HEAD, DNSMSG_HEADER);
    memcpy(text + DNSMSG_HEADER, name.wire, name.len);
    assert_int_equal(code_of(bytes_of(text, sizeof(text))), DNSMSG_NOERROR);
    text[DNSMSG_HEADER + 192]++;
    memcpy(text + DNSMSG_HEADER + 254, "a", 2);
    assert_int_equal(code_of(bytes_of(text, sizeof(text))), DNSMSG_FORMERR);
    assert_false(dnsmsg_name_from_text(BYTES_LITERAL("."), &name));
    assert_false(dnsmsg_name_from_text(BYTES_LITERAL("a.."), &name));
}

static void a_pointer_leads_back_and_not_into_the_header(void **state)
{
    (void)state;
    assert_int_equal(code_of(BYTES_LITERAL(HEAD "\1a\xc0\x0c\0\1\0\1")), DNSMSG_FORMERR);
    assert_int_equal(code_of(BYTES_LITERAL(HEAD "\xc0\x0e\0\1\0\1")), DNSMSG_FORMERR);
    assert_int_equal(code_of(BYTES_LITERAL(HEAD "\xc0\x04\0\1\0\1")), DNSMSG_FORMERR);
}

static void a_name_is_below_another_by_whole_labels(void **state)
{
    (void)state;
    struct dnsmsg_name name;
    struct bytes labels[DNSMSG_LABELS_MAX];
    size_t count = 0;
    assert_true(dnsmsg_name_from_text(BYTES_LITERAL("a.x\2in"), &name));
    assert_false(dnsmsg_name_is_in_zone(&name, bytes_of("\2in", 4), labels, &count));
}

static void an_answer_has_pointers_but_in_srv_and_stays_whole_when_it_is_full(void **state)
{
    (void)state;
    struct dnsmsg_query query;
    struct dnsmsg_writer w;
    uint8_t dest[DNSMSG_PLAIN_MAX];
    enum dnsmsg_rcode code = DNSMSG_REFUSED;
    assert_true(dnsmsg_read_query(BYTES_LITERAL(HEAD "\1x\2in\0\0\1\0\1"), &query, &code));
    struct dnsmsg_record_to_write out = {.type = DNSMSG_CNAME,
                                         .ttl_s = 7,
                                         .owner = bytes_of("\1x\2in", 6),
                                         .names = {bytes_of("\1y\2in", 6)}};
    dnsmsg_write_begin(&w, dest, sizeof(dest), &query);
    assert_true(dnsmsg_write_record(&w, &out));
    out.type = DNSMSG_SRV;
    assert_true(dnsmsg_write_record(&w, &out));
    out.after = bytes_of(dest, sizeof(dest) - w.len - 17);
    assert_false(dnsmsg_write_record(&w, &out));
    size_t len =
        dnsmsg_write_end(&w, &(struct dnsmsg_response_rcode_and_flags){.flags = DNSMSG_QR});
    struct bytes wanted = BYTES_LITERAL("\0\1\x81\0\0\1\0\2\0\0\0\0\1x\2in\0\0\1\0\1"
                                        "\xc0\x0c\0\5\0\1\0\0\0\7\0\4\1y\xc0\x0e"
                                        "\xc0\x0c\0\x21\0\1\0\0\0\7\0\6\1y\2in\0");
    assert_int_equal(len, wanted.len);
    assert_memory_equal(dest, wanted.data, len);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_name_has_255_bytes_and_labels_of_63),
        cmocka_unit_test(a_pointer_leads_back_and_not_into_the_header),
        cmocka_unit_test(a_name_is_below_another_by_whole_labels),
        cmocka_unit_test(an_answer_has_pointers_but_in_srv_and_stays_whole_when_it_is_full),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
