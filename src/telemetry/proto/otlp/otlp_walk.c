/* Walks through the resources, scopes and items of a request, for spans and for metrics. */
#include "otlp/otlp_priv.h"

void otlp_walk_items(struct otlp_request_walker *walk, struct bytes message, uint64_t tag,
                     otlp_item_reader *read_item)
{
    struct otlp_decode_state *state = &walk->state;
    const struct otlp_decode_state before = *state;
    struct reader from = reader_of(message);
    struct protobuf_field field;
    while (walk->to->err == ERR_OK && otlp_next_field(state, &from, &field)) {
        if (field.tag != tag) {
            continue;
        }
        const uint32_t refused = walk->to->refused;
        read_item(walk, field.bytes);
        if (state->is_malformed) {
            walk->has_malformed = true;
            batch_reject_lines(walk->to, walk->to->refused == refused, walk->why_malformed);
        }
        *state = before;
    }
}

enum err otlp_walk_request(struct otlp_request_walker *walk, struct bytes body,
                           otlp_item_reader *read_resource, struct err_note *note)
{
    buf_init(&walk->state.generated, BATCH_TEXT_MAX);
    CHECK_OK(buf_reserve(&walk->state.generated, BATCH_TEXT_MAX));
    otlp_walk_items(walk, body, OTLP_REQUEST_RESOURCES, read_resource);
    buf_done(&walk->state.generated);
    if (walk->state.is_malformed || (walk->has_malformed && walk->to->lines == 0)) {
        return err_note_set(note, ERR_BAD_INPUT, "%s", walk->why_malformed->text);
    }
    return batch_writer_error(walk->to, note);
}
