/* Converts the names of an instance between an isolated project and the cluster. The registry
 * stores cluster-wide names, in the app name and in the virtual addresses alike, so that no other
 * project's client can look up the instance by its short name. */
#include "eureka/eureka_instance.h"

#include "text/text.h"

static void write_renamed_list(struct writer *w, struct bytes names,
                               const struct access_holder *who, eureka_rename_fn *rename)
{
    const size_t start = w->to->len;
    for (struct bytes name; names.len > 0 && text_next_item(&names, &name);) {
        write_raw(w, w->to->len > start ? BYTES_LITERAL(",") : BYTES_LITERAL(""));
        write_raw(w, rename(who, name));
    }
}

enum err eureka_rename(struct eureka_instance *instance, const struct access_holder *who,
                       eureka_rename_fn *rename, struct buf *texts)
{
    if (!access_translates_names(who)) {
        return ERR_OK;
    }
    struct writer w = writer_of_cleared_buf(texts);
    write_renamed_list(&w, instance->texts[EUREKA_VIP], who, rename);
    const size_t plain_len = texts->len;
    write_renamed_list(&w, instance->texts[EUREKA_SECURE_VIP], who, rename);
    TRY(w.err);
    if (plain_len > 0) {
        instance->texts[EUREKA_VIP] = bytes_of(texts->data, plain_len);
    }
    if (texts->len > plain_len) {
        instance->texts[EUREKA_SECURE_VIP] = bytes_from(buf_bytes(texts), plain_len);
    }
    instance->texts[EUREKA_APP] = rename(who, instance->texts[EUREKA_APP]);
    return ERR_OK;
}
