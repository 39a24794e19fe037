/* Fuzz target of the reader of alerting rule files and of alert templates. A converted rule has a
 * valid name and a JSON body, and every problem has a reason. */
#include "alert_template/alert_template.h"
#include "json_in/json_in.h"
#include "rule_file/rule_file.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum {
    TEMPLATE_MAX = 4000
};

static void check_rule(struct rule_file_reader *reader, struct rule_file_location place,
                       const char *name, struct bytes body)
{
    (void)reader;
    CHECK(place.title.len > 0 && name[0] != '\0' && strlen(name) <= RULE_FILE_NAME_MAX);
    CHECK(name[strspn(name, "abcdefghijklmnopqrstuvwxyz0123456789-")] == '\0');
    json_t *root = json_loadb((const char *)body.data, body.len, JSON_ALLOW_NUL, NULL);
    /* jansson rejects a zero byte in a key */
    CHECK(json_is_object(root) || bytes_find(body, '\\') < body.len);
    json_decref(root);
}

static void check_problem(struct rule_file_reader *reader, struct rule_file_location place,
                          enum rule_file_outcome outcome, const char *why)
{
    (void)reader;
    (void)outcome;
    CHECK(place.line > 0 && why[0] != '\0');
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct rule_file_reader reader = {.rule = check_rule, .problem = check_problem};
    struct err_note note = {""};
    const enum err err = rule_file_read(&reader, bytes_of(data, size), &note);
    CHECK(err == ERR_OK || note.text[0] != '\0');

    double value = 0;
    bytes_copy(&value, bytes_of(data, min_u64(size, sizeof(value))));
    struct buf text;
    buf_init(&text, TEMPLATE_MAX);
    struct alert_template *compiled =
        alert_template_new(bytes_of(data, min_u64(size, TEMPLATE_MAX)));
    alert_template_expand(compiled, BYTES_LITERAL("\3job\4shop"), value, &text);
    alert_template_free(compiled);
    buf_done(&text);
    return 0;
}
