/* Fuzz target of WebSocket's frames: the input gives the same, whole or byte by byte. */
#include "check/check.h"
#include "websocket/websocket.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct websocket_reader whole = {0};
    struct websocket_reader cut = {0};
    struct buf of_whole;
    struct buf of_cut;
    enum err err = ERR_OK;
    buf_init(&of_whole, size + 1);
    buf_init(&of_cut, size + 1);
    for (size_t i = 0; i < size && err == ERR_OK; i++) {
        err = websocket_read(&cut, bytes_of(data + i, 1), &of_cut);
    }
    CHECK(websocket_read(&whole, bytes_of(data, size), &of_whole) == err);
    CHECK(bytes_eq(buf_bytes(&of_whole), buf_bytes(&of_cut)));
    CHECK(whole.is_closed == cut.is_closed && whole.is_pinged == cut.is_pinged);
    CHECK(
        bytes_eq(bytes_of(whole.ping.data, whole.ping.len), bytes_of(cut.ping.data, cut.ping.len)));
    buf_done(&of_whole);
    buf_done(&of_cut);
    return 0;
}
