/* Fuzz target of gRPC's health answers. The input is read as a message, and as the fields of one.
 * Behind fields that were taken an unknown one changes nothing, a status wins, and half of one is
 * refused; so is a message that is cut. The input is also read as the header fields of a call. */
#include "check/check.h"
#include "grpc/grpc_call.h"
#include "grpc/grpc_health.h"
#include "mem/mem.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

#define REFUSED UINT64_MAX

/* The message ends where its memory ends. */
static uint64_t status_of(struct bytes fields, struct bytes more, size_t missing)
{
    size_t len = GRPC_MESSAGE_HEAD + fields.len + more.len;
    uint8_t *message = mem_alloc(len);
    uint64_t status = REFUSED;
    put_u32_be(message + 1, (uint32_t)(fields.len + more.len + missing));
    if (fields.len > 0) {
        memcpy(message + GRPC_MESSAGE_HEAD, fields.data, fields.len);
    }
    memcpy(message + GRPC_MESSAGE_HEAD + fields.len, more.data, more.len);
    enum err err = grpc_health_decode_response(bytes_of(message, len), &status);
    CHECK(err == ERR_OK || (err == ERR_BAD_INPUT && status == REFUSED));
    mem_free(message);
    return status;
}

/* A timeout that is written again is never shorter. */
static void check_fields(struct bytes value)
{
    char text[GRPC_TIMEOUT_MAX];
    uint64_t us = 0;
    uint64_t again = 0;
    if (grpc_timeout_read(value, &us)) {
        CHECK(grpc_timeout_read(grpc_timeout_write(us, text), &again) && again >= us);
    }
    CHECK(grpc_status_to_http(grpc_status_read(value)) >= 200);
    (void)grpc_is_content_type(value);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct bytes fields = bytes_of(data, size);
    check_fields(fields);
    uint64_t status = 0;
    if (grpc_health_decode_response(fields, &status) == ERR_OK) {
        CHECK(status_of(bytes_from(fields, GRPC_MESSAGE_HEAD), BYTES_LITERAL(""), 0) == status);
    }
    CHECK(status_of(fields, BYTES_LITERAL(""), 1) == REFUSED);
    status = status_of(fields, BYTES_LITERAL(""), 0);
    if (status != REFUSED) {
        CHECK(status_of(fields, BYTES_LITERAL("\x12\x02\x08\x01"), 0) == status);
        CHECK(status_of(fields, BYTES_LITERAL("\x08\x01"), 0) == GRPC_SERVING);
        CHECK(status_of(fields, BYTES_LITERAL("\x08"), 0) == REFUSED);
    }
    return 0;
}
