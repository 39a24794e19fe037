/* Converts the response to a watch's query into the JSON that Consul gives a handler. */
#include "agent_watch/agent_watch_priv.h"

enum {
    EVENT_LIST_DEPTH = 2
};

/* Copies KV entries and adds the empty "Session" that the API omits but a handler gets. This works
 * on the text, because "Flags" can exceed the integers of the JSON library. Entries contain no
 * nested objects. */
static enum err write_kv_entries(struct bytes text, struct buf *to)
{
    struct writer w = writer_of(to);
    bool in_string = false;
    bool has_session = false;
    size_t copied = 0;
    for (size_t i = 0; i < text.len; i++) {
        if (in_string) {
            in_string = text.data[i] != '"';
            i += text.data[i] == '\\' ? 1 : 0;
        } else if (text.data[i] == '"') {
            in_string = true;
            has_session =
                has_session || bytes_has_prefix(bytes_from(text, i), BYTES_LITERAL("\"Session\":"));
        } else if (text.data[i] == '}') {
            write_raw(&w, bytes_of(text.data + copied, i - copied));
            write_raw(&w, bytes_of_str(has_session ? "" : ",\"Session\":\"\""));
            copied = i;
            has_session = false;
        }
    }
    write_raw(&w, bytes_from(text, copied));
    return w.err;
}

/* Writes the events that follow the last one that the handler got. Returns ERR_NOT_FOUND if there
 * are none, except for the handler's first run. */
static enum err write_new_events(struct agent_watch *watch, struct bytes text, struct buf *to)
{
    json_t *events = NULL;
    TRY(json_in_parse(text, EVENT_LIST_DEPTH, &events, NULL));
    json_t *fresh = json_array();
    for (size_t i = 0; i < json_array_size(events); i++) {
        json_t *event = json_array_get(events, i);
        (void)(json_equal(json_object_get(event, "ID"), watch->last_event)
                   ? json_array_clear(fresh)
                   : json_array_append(fresh, event));
    }
    size_t count = json_array_size(fresh);
    enum err err = count == 0 && watch->data.len > 0 ? ERR_NOT_FOUND : json_in_write(fresh, to);
    if (err == ERR_OK && count > 0) {
        json_decref(watch->last_event);
        watch->last_event = json_incref(json_object_get(json_array_get(fresh, count - 1), "ID"));
    }
    json_decref(fresh);
    json_decref(events);
    return err;
}

static enum err write_handler_input(struct agent_watch *watch, struct bytes text, struct buf *to)
{
    if (text.len < strlen("[]")) {
        return buf_append(to, BYTES_LITERAL("null"));
    }
    if (agent_watch_has_type(watch, "key")) {
        return write_kv_entries(bytes_of(text.data + 1, text.len - 2), to);
    }
    return agent_watch_has_type(watch, "keyprefix") ? write_kv_entries(text, to)
           : agent_watch_has_type(watch, "event")   ? write_new_events(watch, text, to)
                                                    : buf_append(to, text);
}

enum err agent_watch_update_handler_input(struct agent_watch *watch, struct bytes body)
{
    struct buf data;
    buf_init(&data, AGENT_WATCH_DATA_MAX);
    body.len -= body.len > 0 && body.data[body.len - 1] == '\n' ? 1 : 0;
    enum err err = write_handler_input(watch, body, &data);
    if (err == ERR_OK) {
        err = buf_append(&data, BYTES_LITERAL("\n"));
    }
    if (err != ERR_OK || bytes_eq(buf_bytes(&data), buf_bytes(&watch->data))) {
        buf_done(&data);
        TRY(err);
        return ERR_NOT_FOUND;
    }
    buf_done(&watch->data);
    watch->data = data;
    return ERR_OK;
}
