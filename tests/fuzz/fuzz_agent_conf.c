/* Fuzz target of Consul's files, HCL and JSON: whatever the text is, it is refused with its place,
 * or becomes settings and registrations that can be written as JSON. */
#include "agent_conf/agent_conf.h"
#include "check/check.h"
#include "json_in/json_in.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct agent_conf conf;
    struct err_note note = {{0}};
    struct buf text;
    agent_conf_init(&conf);
    buf_init(&text, 64 * size + 64);
    enum err err = agent_conf_read_text(&conf, bytes_of(data, size), &note);
    CHECK(err == ERR_OK || err == ERR_TOO_LARGE || strncmp(note.text, "line ", 5) == 0);
    CHECK(json_in_write(conf.defined, &text) == ERR_OK);
    buf_done(&text);
    agent_conf_free(&conf);
    return 0;
}
