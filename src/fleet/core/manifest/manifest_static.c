/* Validates the key `static` of a service file. */
#include "manifest/manifest_static.h"

#include "text/text.h"

const char *manifest_validate_static_path(struct bytes text)
{
    bool ok = bytes_has_prefix(text, BYTES_LITERAL("/"));
    for (size_t i = 1; i < text.len && ok; i++) {
        const uint8_t c = text.data[i];
        const bool begins_name = text.data[i - 1] == '/';
        ok = ((c | 0x20) >= 'a' && (c | 0x20) <= 'z') || text_is_digit(c) || c == '-' || c == '_' ||
             c == '@' || (!begins_name && (c == '.' || c == '/'));
    }
    return ok ? NULL : "expected a directory such as /assets, made of letters, digits and - _ . @";
}

const char *manifest_validate_static(const struct manifest *m)
{
    if (!m->site.given) {
        return NULL;
    }
    if (m->run.len > 0 || manifest_is_container(m)) {
        return "\"static\" replaces \"run\", \"image\" and \"build\": set only one of them";
    }
    if (m->dir.len == 0) {
        return "\"static\" needs \"dir\", the directory with the site's files, as in dir: dist";
    }
    if (m->job.given || m->listen != MANIFEST_LISTEN_PORT || m->ports.count > 0 ||
        m->volumes.count > 0 || m->writable.count > 0) {
        return "job, listen, ports, volumes and writable are not allowed with \"static\"";
    }
    return m->health.ready.notify || m->health.watchdog > 0
               ? "health.ready.notify and health.watchdog are not allowed with \"static\""
               : NULL;
}
