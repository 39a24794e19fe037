/* Determines whether the systemd unit runs the local node, from the unit's command line. */
#include "local_node/local_node.h"

#include "text/text.h"

#include <stdlib.h>
#include <string.h>

static bool refers_to_settings_file(const struct local_node *node, struct bytes word)
{
    const struct bytes flag = BYTES_LITERAL("--config=");
    char path[PATH_MAX];
    char real[PATH_MAX];
    word = bytes_from(word, bytes_has_prefix(word, flag) ? flag.len : 0);
    return bytes_to_cstr(word, path, sizeof(path)) == ERR_OK && path[0] == '/' &&
           realpath(path, real) != NULL && strcmp(real, node->path) == 0;
}

/* Returns the name of the flag in `word` if it overrides one of the settings that this module reads
 * or writes, and otherwise NULL. */
static const char *overriding_flag(struct bytes word)
{
    static const char *const FLAGS[] = {"--data", "--id",          "--peers",
                                        "--join", "--peer-listen", "--secret-file"};
    word.len = bytes_find(word, '=');
    for (size_t i = 0; i < COUNT_OF(FLAGS); i++) {
        if (bytes_eq_str(word, FLAGS[i])) {
            return FLAGS[i];
        }
    }
    return NULL;
}

void local_node_unit_find(struct local_node *node)
{
    const struct bytes main_pid = BYTES_LITERAL("MainPID=");
    struct buf shown;
    uint64_t pid = 0;
    (void)systemd_unit_find(&shown);
    for (struct bytes rest = buf_bytes(&shown); rest.len > 0;) {
        struct bytes word = bytes_of(rest.data, bytes_find(rest, ' '));
        word.len = bytes_find(word, '\n');
        rest = bytes_from(rest, word.len < rest.len ? word.len + 1 : word.len);
        node->has_unit = node->has_unit || refers_to_settings_file(node, word);
        node->unit_flag = node->unit_flag != NULL ? node->unit_flag : overriding_flag(word);
        if (bytes_has_prefix(word, main_pid) &&
            text_parse_u64(bytes_from(word, main_pid.len), &pid) != ERR_OK) {
            pid = 0;
        }
    }
    node->unit_pid = node->has_unit ? (long)pid : 0;
    buf_done(&shown);
}
