/* Fuzz target of the zip reader, of Nacos's export, of SQL dumps and of the entries of a long poll.
 * Every file of an archive is either usable or reported. */
#include "bytes/buf_local.h"
#include "kv/kv.h"
#include "list/list.h"
#include "nacos_document/nacos_document.h"
#include "nacos_export/nacos_export.h"
#include "text/utf8.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct counting_export {
    struct nacos_export export;
    size_t skipped;
};

static void count_report(struct nacos_export *export, bool is_skipped, struct bytes path,
                         const char *why)
{
    (void)path;
    CHECK(why[0] != '\0');
    CONTAINER_OF(export, struct counting_export, export)->skipped += is_skipped ? 1 : 0;
}

static void read_export(struct bytes file, bool is_dump)
{
    struct counting_export self = {.export.report = count_report};
    struct err_note note = {{0}};
    const enum err err = is_dump ? nacos_export_read_dump(&self.export, file, &note)
                                 : nacos_export_read(&self.export, file, &note);
    CHECK(err == ERR_OK || note.text[0] != '\0');
    for (size_t i = 0; err == ERR_OK && i < self.export.count; i++) {
        const struct nacos_exported *document = &self.export.documents[i];
        CHECK(nacos_export_find(&self.export, document->path) == document);
        CHECK(document->is_skipped
                  ? self.skipped-- > 0
                  : document->content.len <= KV_VALUE_MAX && text_is_utf8(document->content));
    }
    nacos_export_done(&self.export);
}

static void read_poll(struct bytes list)
{
    struct nacos_document_name name;
    struct bytes md5;
    struct err_note note = {{0}};
    BUF_LOCAL(key, KV_KEY_MAX);
    while (nacos_document_next_polled(&list, &name, &md5) == ERR_OK) {
        buf_clear(&key);
        CHECK(nacos_document_key(BYTES_LITERAL("shop"), &name, &key, &note) != ERR_OK ||
              text_is_utf8(buf_bytes(&key)));
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    read_export(bytes_of(data, size), false);
    read_export(bytes_of(data, size), true);
    read_poll(bytes_of(data, size));
    return 0;
}
