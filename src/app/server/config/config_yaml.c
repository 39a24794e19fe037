/* The configuration file: one mapping of the flags' names to values; which of them may be lists
 * says the flag's kind. */
#include "config/config.h"
#include "doc/doc.h"
#include "file/file.h"

#include <string.h>

enum {
    /* Limit (bytes): The server's configuration file. */
    CONFIG_FILE_BYTES_MAX = 1024 * 1024,
    CHUNK_BYTES = 16 * 1024,
    TREE_BYTES_MAX = 16 * 1024 * 1024
};

static enum err refuse(const struct doc *at, struct err_note *note, const char *text)
{
    (void)err_note_set(note, ERR_BAD_INPUT, "%s", text);
    return doc_refuse(at, note);
}

/* A copy that lives as long as the config; NULL: too much text. */
static char *keep(struct config *config, struct bytes text)
{
    char *copy = arena_alloc(&config->texts, text.len + 1);
    if (copy != NULL) {
        memcpy(copy, text.data, text.len);
        copy[text.len] = '\0';
    }
    return copy;
}

/* The items of a list, or of a mapping as NAME=VALUE, joined by commas. */
static enum err join(const struct doc *list, struct buf *to, struct err_note *note)
{
    for (const struct doc *at = list->first; at != NULL; at = at->next) {
        if (at->kind != DOC_TEXT) {
            return refuse(at, note, "list items must be plain values");
        }
        struct bytes name = at->name != NULL ? at->name->text : (struct bytes){NULL, 0};
        if (buf_printf(to, "%s%.*s%s%.*s", to->len == 0 ? "" : ",", BYTES_PRINT(name),
                       at->name != NULL ? "=" : "", BYTES_PRINT(at->text)) != ERR_OK) {
            return refuse(at, note, "the file is too long");
        }
    }
    return ERR_OK;
}

static enum err read_value(struct config *config, const struct doc *value, const struct flag *flag,
                           char **ret_text, struct err_note *note)
{
    struct buf joined;
    buf_init(&joined, CONFIG_FILE_BYTES_MAX);
    bool many = flag->kind == FLAG_LIST || flag->kind == FLAG_PAIRS;
    bool list =
        (value->kind == DOC_LIST && many) || (value->kind == DOC_MAP && flag->kind == FLAG_PAIRS);
    enum err err = list ? join(value, &joined, note) : ERR_OK;
    if (err == ERR_OK && !list && value->kind != DOC_TEXT) {
        err = refuse(value, note, "expected a single value, not a list or a mapping");
    }
    if (err == ERR_OK) {
        *ret_text = keep(config, list ? buf_bytes(&joined) : value->text);
        err = *ret_text == NULL ? refuse(value, note, "the file is too long") : ERR_OK;
    }
    buf_done(&joined);
    return err;
}

/* Returns the first entry of `map` that sets `flag`, under its name or under an alias. */
static const struct doc *first_entry(const struct doc *map, const struct flag *flag)
{
    const struct doc *at = map->first;
    for (; at != NULL; at = at->next) {
        char name[FLAGS_SHOWN_MAX];
        if (bytes_to_cstr(at->name->text, name, sizeof(name)) == ERR_OK &&
            flags_find(CONFIG_FLAGS, name, NULL) == flag) {
            break;
        }
    }
    return at;
}

static enum err read_pair(struct config *config, const struct doc *map, const struct doc *value,
                          struct err_note *note)
{
    char *text = NULL;
    const char *name = keep(config, value->name->text);
    if (name == NULL) {
        return refuse(value->name, note, "the file is too long");
    }
    const struct flag *flag = flags_find(CONFIG_FLAGS, name, note);
    if (flag == NULL) {
        return doc_refuse(value->name, note);
    }
    if (strcmp(flag->name, "config") == 0) {
        return refuse(value->name, note, "config: a configuration file cannot include another one");
    }
    const struct doc *first = first_entry(map, flag);
    if (first != NULL && first != value) {
        /* Otherwise one of the two values would silently win. */
        (void)err_note_set(note, ERR_BAD_INPUT, "duplicate key \"%s\", first set on line %u", name,
                           first->name->line);
        return doc_refuse(value->name, note);
    }
    if (value->kind == DOC_TEXT && value->text.len == 0) {
        return refuse(value, note, "the value is missing; remove the key to use the default");
    }
    if (value->kind != DOC_TEXT && value->count == 0) {
        return ERR_OK; /* none of them */
    }
    enum err err = read_value(config, value, flag, &text, note);
    if (err == ERR_OK) {
        err = flags_set(CONFIG_FLAGS, name, text, config, note);
        err = err == ERR_OK ? ERR_OK : doc_refuse(value, note);
    }
    return err;
}

enum err config_read_text(struct config *config, struct bytes text, struct err_note *note)
{
    struct arena tree;
    const struct doc *root = NULL;
    arena_init(&tree, CHUNK_BYTES, TREE_BYTES_MAX);
    enum err err = doc_parse_settings(text, &tree, &root, note);
    if (err == ERR_OK && root != NULL && root->kind != DOC_MAP) {
        err = refuse(
            root, note,
            "the file must be a mapping of keys to values, such as \"http: 127.0.0.1:8500\"");
    }
    /* An empty file says nothing, which is allowed. */
    for (const struct doc *at = err == ERR_OK && root != NULL ? root->first : NULL;
         at != NULL && err == ERR_OK; at = at->next) {
        err = read_pair(config, root, at, note);
    }
    arena_done(&tree);
    return err;
}

enum err config_read_file(struct config *config, const char *path, struct err_note *note)
{
    struct buf text;
    buf_init(&text, CONFIG_FILE_BYTES_MAX);
    enum err err = file_read(path, &text, note);
    if (err != ERR_OK) {
        err = err_note_wrap(note, err, "configuration file %s", path);
    } else {
        err = config_read_text(config, buf_bytes(&text), note);
        err = err == ERR_OK ? ERR_OK : err_note_wrap(note, err, "%s", path);
    }
    buf_done(&text);
    return err;
}
