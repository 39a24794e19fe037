/* Gives a service the default keys of its presets. See preset.h. */
#include "service_file/preset.h"

#include "bytes/buf_local.h"
#include "service_file/doc_environment.h"
#include "service_file/doc_manifest_priv.h"
#include "text/text.h"

/* Replacing these lists would leave out the helpers, or upload the secrets in .env. */
static const char *const EXTENDED_KEYS[] = {"include", "ignore", "writable"};

const struct preset_file *preset_find_file(struct bytes stem, const char *suffix)
{
    for (size_t i = 0; i < PRESET_FILE_COUNT; i++) {
        const struct bytes name = bytes_of_str(PRESET_FILES[i].name);
        if (bytes_has_prefix(name, stem) && bytes_eq_str(bytes_from(name, stem.len), suffix)) {
            return &PRESET_FILES[i];
        }
    }
    return NULL;
}

enum err preset_write_keys(struct bytes name, struct bytes dir, struct buf *to)
{
    /* clang-format off */
    static const struct {
        const char *name;
        const char *at_top;
        const char *before_dir;
        const char *after_dir;
    } PLACEHOLDERS[] = {{"{{dir}}", ".", "", ""}, {"{{prefix}}", "", "", "/"}, {"{{cd}}", "", "cd ", " && "}};

    /* clang-format on */
    const struct preset_file *file = preset_find_file(name, ".yaml");
    if (file == NULL) {
        return ERR_NOT_FOUND;
    }
    for (struct bytes rest = file->content; rest.len > 0;) {
        size_t i = 0;
        while (i < COUNT_OF(PLACEHOLDERS) &&
               !bytes_has_prefix(rest, bytes_of_str(PLACEHOLDERS[i].name))) {
            i++;
        }
        if (i == COUNT_OF(PLACEHOLDERS)) {
            TRY(buf_append(to, bytes_of(rest.data, 1)));
        } else if (bytes_eq_str(dir, ".")) {
            TRY(buf_printf(to, "%s", PLACEHOLDERS[i].at_top));
        } else {
            TRY(buf_printf(to, "%s%.*s%s", PLACEHOLDERS[i].before_dir, BYTES_PRINT(dir),
                           PLACEHOLDERS[i].after_dir));
        }
        rest = bytes_from(rest, i < COUNT_OF(PLACEHOLDERS) ? strlen(PLACEHOLDERS[i].name) : 1);
    }
    return ERR_OK;
}

/* The directory becomes a word of a shell command, and `flotilla deploy` writes into it. */
static bool is_valid_dir(struct bytes dir)
{
    for (size_t i = 0; i < dir.len; i++) {
        const uint8_t c = dir.data[i];
        if (((c | 0x20) < 'a' || (c | 0x20) > 'z') && (c < '-' || c > '9') && c != '_') {
            return false;
        }
    }
    return dir.len > 0 && dir.data[0] != '/' && dir.data[0] != '-' &&
           memmem(dir.data, dir.len, "..", 2) == NULL;
}

/* An error in a key of the preset then points to the place that names it. */
static void set_position(struct doc *node, const struct doc *origin)
{
    node->line = origin->line;
    node->column = origin->column;
    if (node->name != NULL) {
        set_position((struct doc *)(uintptr_t)node->name, origin);
    }
    for (struct doc *at = node->first; at != NULL; at = at->next) {
        set_position(at, origin);
    }
}

static enum err read_preset(const struct doc *given, struct arena *arena, struct doc **ret_keys,
                            struct preset_use *ret_use, struct err_note *note)
{
    const size_t colon = bytes_find(given->text, ':');
    const struct bytes dir =
        colon < given->text.len ? bytes_from(given->text, colon + 1) : BYTES_LITERAL(".");
    const struct doc *root = NULL;
    BUF_LOCAL(text, SIZE_MAX);
    if (!is_valid_dir(dir)) {
        return doc_reject_key(given, note,
                              "expected NAME:DIR, with a directory below the service file whose "
                              "path has only letters, digits and - _ . /");
    }
    if (preset_write_keys(bytes_of(given->text.data, colon), dir, &text) != ERR_OK) {
        return doc_reject_key(given, note,
                              "expected the preset python, django, node, next, go, spring, java, "
                              "node-version or sqlite");
    }
    TRY(doc_parse(buf_bytes(&text), arena, &root, note));
    *ret_keys = (struct doc *)(uintptr_t)root; /* the tree was parsed for this purpose */
    set_position(*ret_keys, given);
    *ret_use = (struct preset_use){dir, doc_remove_key(*ret_keys, "helpers")->first, NULL};
    return ERR_OK;
}

/* Moves the items of the service's list to the end of the preset's list. */
static void extend_list(struct doc *keys, struct doc *service, const char *key)
{
    struct doc *list = (struct doc *)(uintptr_t)doc_find(keys, key);
    const struct doc *given = doc_find(service, key);
    if (list == NULL || given == NULL || given->kind == DOC_MAP) {
        return;
    }
    struct doc *own = doc_remove_key(service, key);
    struct doc **end = &list->first;
    while (*end != NULL) {
        end = &(*end)->next;
    }
    own->name = NULL;
    *end = own->text.len > 0 ? own : own->first;
    list->count += own->text.len > 0 ? 1 : own->count;
}

enum err preset_apply(struct doc *service, const struct doc *first, struct arena *arena,
                      const struct preset_use **ret_uses, struct err_note *note)
{
    const struct doc *repeated = first != NULL ? doc_find_repeated(service, false) : NULL;
    const struct preset_use *uses = NULL;
    if (repeated != NULL) {
        return doc_reject_key(repeated->name, note, "the key is set twice");
    }
    for (const struct doc *at = first; at != NULL; at = at->next) {
        struct preset_use *use = arena_alloc(arena, sizeof(*use));
        struct doc *keys = NULL;
        if (use == NULL) {
            return err_note_set(note, ERR_TOO_LARGE, "the file is too large");
        }
        TRY(read_preset(at, arena, &keys, use, note));
        use->next = uses;
        uses = use;
        for (size_t i = 0; i < COUNT_OF(EXTENDED_KEYS); i++) {
            extend_list(keys, service, EXTENDED_KEYS[i]);
        }
        TRY(doc_environment_override(keys, service, arena, note));
        service->first = keys->first;
        service->count = keys->count;
    }
    *ret_uses = uses;
    return ERR_OK;
}
