/* Creates and frees an agent configuration, and has the helpers that all of its readers share:
 * string storage, the list of ignored settings, and name matching. */
#include "agent_conf/agent_conf.h"

#include "agent_conf/agent_conf_priv.h"
#include "text/text.h"

#include <stdio.h>

enum {
    PASSED_LINE_MAX = 512
};

void agent_conf_init(struct agent_conf *conf)
{
    *conf = (struct agent_conf){.http_port = 8500,
                                .https_port = AGENT_CONF_PORT_OFF,
                                .dns_port = 8600,
                                .serf_port = 8301,
                                .server_port = 8300,
                                .truncates = true,
                                .source = "-hcl",
                                .places = json_object(),
                                .warnings = json_array(),
                                .service_ttls = json_object(),
                                .meta = json_object(),
                                .watches = json_array(),
                                .defined = json_object()};
    config_init(&conf->config);
    buf_init(&conf->ignored, SIZE_MAX);
}

void agent_conf_free(struct agent_conf *conf)
{
    config_done(&conf->config);
    json_decref(conf->places);
    json_decref(conf->warnings);
    json_decref(conf->service_ttls);
    json_decref(conf->meta);
    json_decref(conf->watches);
    json_decref(conf->defined);
    buf_done(&conf->ignored);
}

const char *agent_conf_copy_string(struct agent_conf *conf, struct bytes text)
{
    char *copy = arena_alloc(&conf->config.texts, text.len + 1);
    return copy != NULL && bytes_to_cstr(text, copy, text.len + 1) == ERR_OK ? copy : NULL;
}

void agent_conf_note_ignored(struct agent_conf *conf, struct bytes name, const char *why)
{
    struct buf *passed = &conf->ignored;
    struct bytes listed = buf_bytes(passed);
    char line[PASSED_LINE_MAX];
    (void)snprintf(line, sizeof(line), "%.*s%s%s%s", BYTES_PRINT(name), why == NULL ? "" : " (",
                   why == NULL ? "" : why, why == NULL ? "" : ")");
    for (struct bytes one; listed.len > 0 && text_next_item(&listed, &one);) {
        if (bytes_eq_str(one, line)) {
            return;
        }
    }
    CHECK_OK(buf_printf(passed, "%s%s", passed->len > 0 ? ", " : "", line));
}

bool agent_conf_key_matches_loosely(struct bytes name, const char *known)
{
    size_t at = 0;
    for (;; at++, known++) {
        while (at < name.len && name.data[at] == '_') {
            at++;
        }
        known += *known == '_' ? 1 : 0;
        if (at == name.len || *known == '\0' ||
            !bytes_eq_nocase(bytes_of(name.data + at, 1), bytes_of(known, 1))) {
            return at == name.len && *known == '\0';
        }
    }
}
