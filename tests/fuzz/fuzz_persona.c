/* Fuzz target of Consul's files, HCL and JSON: whatever the text is, it is refused with its place,
 * or becomes settings and registrations that can be written as JSON. */
#include "check/check.h"
#include "persona/persona.h"
#include "json/json_in.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct persona persona;
    struct err_note note = {{0}};
    struct buf text;
    persona_init(&persona);
    buf_init(&text, 64 * size + 64);
    enum err err = persona_read_text(&persona, bytes_of(data, size), &note);
    CHECK(err == ERR_OK || err == ERR_TOO_LARGE || strncmp(note.text, "line ", 5) == 0);
    CHECK(json_in_write(persona.defined, &text) == ERR_OK);
    buf_done(&text);
    persona_done(&persona);
    return 0;
}
