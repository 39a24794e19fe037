/* Fuzz target of a nats-server's file: whatever the text is, it is refused with its line, or
 * becomes settings whose users have subjects that are valid. */
#include "nats_conf/nats_conf.h"
#include "subject/subject.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct nats_conf conf;
    struct err_note note = {{0}};
    nats_conf_init(&conf);
    enum err err = nats_conf_read_text(&conf, bytes_of(data, size), &note);
    CHECK(err == ERR_OK || strncmp(note.text, "text:", 5) == 0);
    for (const struct nats_user *user = conf.users->first; user != NULL; user = user->next) {
        CHECK(user->name.len > 0 || user->secret.len > 0);
        for (const struct nats_permission_rule *rule = user->publish.allow; rule != NULL;
             rule = rule->next) {
            CHECK(subject_is_filter(rule->filter));
        }
    }
    nats_conf_done(&conf);
    return 0;
}
