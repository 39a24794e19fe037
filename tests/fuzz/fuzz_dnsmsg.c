/* Fuzz target of proto/dnsmsg: an answer without records is never longer than its query, and the
 * records of any message that can be read are the same after they were written and read again, in
 * any buffer size. */
#include "check/check.h"
#include "dnsmsg/dnsmsg.h"
#include "mem/mem.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_query(struct bytes message)
{
    struct dnsmsg_query query;
    struct dnsmsg_writer w;
    uint8_t dest[DNSMSG_PLAIN_MAX];
    enum dnsmsg_rcode code = DNSMSG_NOERROR;
    if (dnsmsg_read_query(message, &query, &code)) {
        dnsmsg_write_begin(&w, dest, sizeof(dest), &query);
        size_t len = dnsmsg_write_end(
            &w, &(struct dnsmsg_response_rcode_and_flags){.flags = DNSMSG_QR, .code = code});
        CHECK(len <= message.len && !dnsmsg_read_query(bytes_of(dest, len), &query, &code));
    }
}

static void check_same(const struct dnsmsg_record *a, const struct dnsmsg_record *b)
{
    CHECK(a->section == b->section && a->type == b->type && a->ttl_s == b->ttl_s);
    CHECK(bytes_eq(dnsmsg_name_bytes(&a->owner), dnsmsg_name_bytes(&b->owner)));
    CHECK(bytes_eq(a->before, b->before) && bytes_eq(a->after, b->after));
    CHECK(a->name_count == b->name_count);
    for (size_t i = 0; i < a->name_count; i++) {
        CHECK(bytes_eq(dnsmsg_name_bytes(&a->names[i]), dnsmsg_name_bytes(&b->names[i])));
    }
}

static void check_copy(struct bytes message, size_t max)
{
    struct dnsmsg_query query = {.has_question = true};
    struct dnsmsg_reader first;
    struct dnsmsg_reader again;
    struct dnsmsg_record records[2];
    struct dnsmsg_writer w;
    size_t count = 0;
    if (dnsmsg_read_begin(message, &first, &query.question) != ERR_OK) {
        return;
    }
    uint8_t *dest = mem_resize(NULL, max);
    dnsmsg_write_begin(&w, dest, max, &query);
    for (again = first; dnsmsg_read_record(&again, &records[0]) == ERR_OK &&
                        dnsmsg_copy_record(&w, &records[0]);) {
        count++;
    }
    size_t len =
        dnsmsg_write_end(&w, &(struct dnsmsg_response_rcode_and_flags){.flags = DNSMSG_QR});
    CHECK(len <= max && dnsmsg_read_begin(bytes_of(dest, len), &again, &query.question) == ERR_OK);
    for (size_t i = 0; i < count; i++) {
        CHECK(dnsmsg_read_record(&first, &records[0]) == ERR_OK);
        CHECK(dnsmsg_read_record(&again, &records[1]) == ERR_OK);
        check_same(&records[0], &records[1]);
    }
    CHECK(dnsmsg_read_record(&again, &records[1]) == ERR_NOT_FOUND && again.at == len);
    mem_free(dest);
}

static void check_text(struct bytes text)
{
    struct dnsmsg_name name;
    struct bytes labels[DNSMSG_LABELS_MAX];
    size_t count = 0;
    if (dnsmsg_name_from_text(text, &name)) {
        CHECK(dnsmsg_name_is_in_zone(&name, bytes_of("", 1), labels, &count) && count > 0);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct bytes message = bytes_of(data, size);
    check_query(message);
    check_copy(message, DNSMSG_PLAIN_MAX);
    check_copy(message, DNSMSG_MESSAGE_MAX);
    check_text(message);
    return 0;
}
