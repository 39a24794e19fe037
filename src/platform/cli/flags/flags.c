/* Reading arguments by a table. */
#include "flags/flags.h"

#include "check/check.h"
#include "text/text.h"

#include <limits.h>
#include <stdio.h>
#include <string.h>

enum {
    NAME_MAX_BYTES = 64
};

/* ---- setting --------------------------------------------------------------------------------- */

static const struct flag *find_row(struct flag_table table, const char *name)
{
    table = flags_built(table);
    for (size_t i = 0; i < table.count; i++) {
        if (text_same_name(bytes_of_str(table.flags[i].name), bytes_of_str(name))) {
            return &table.flags[i];
        }
    }
    return NULL;
}

static const struct flag *find_flag(struct flag_table table, const char *name)
{
    const struct flag *row = find_row(table, name);
    return row != NULL && row->kind == FLAG_HIDDEN ? find_row(table, row->value) : row;
}

static const struct flag *nearest_flag(struct flag_table table, const char *name)
{
    const struct flag *best = NULL;
    unsigned best_distance = UINT_MAX;
    struct bytes word = bytes_of_str(name);
    table = flags_built(table);
    for (size_t i = 0; i < table.count; i++) {
        struct bytes known = bytes_of_str(table.flags[i].name);
        unsigned distance = text_distance(word, known);
        if (table.flags[i].kind != FLAG_HIDDEN && distance < best_distance &&
            text_resembles(word, known)) {
            best = &table.flags[i];
            best_distance = distance;
        }
    }
    return best;
}

/* In whole units: `per` of what the text is read in. */
static enum err divide(enum err err, uint64_t per, uint64_t *number)
{
    if (err == ERR_OK && *number % per != 0) {
        return ERR_BAD_INPUT;
    }
    *number /= per;
    return err;
}

static enum err read_number(const struct flag *flag, const char *text, uint64_t *ret_number,
                            struct err_note *note)
{
    struct bytes value = text_trim(bytes_of_str(text));
    uint64_t number = 0;
    const char *why = "is not a whole number";
    enum err err = text_read_count(value, &number);
    if (err != ERR_OK && flag->kind == FLAG_SECONDS) {
        why = "is not a duration in whole seconds, such as 30, 30s or 1min";
        err = divide(text_read_time_ms(value, &number), 1000, &number);
    } else if (err != ERR_OK && flag->kind == FLAG_MS) {
        why = "is not a duration such as 2000, 2000ms or 2s";
        err = text_read_time_ms(value, &number);
    } else if (err != ERR_OK && flag->kind == FLAG_MIB) {
        why = "is not a size in whole MiB, such as 8 or 8MiB";
        err = divide(text_read_size(value, &number), 1024 * 1024, &number);
    } else if (err != ERR_OK && flag->kind == FLAG_BYTES) {
        why = "is not a size such as 4096, 64KiB or 8MiB";
        err = text_read_size(value, &number);
    } else if (err != ERR_OK && flag->kind == FLAG_PERCENT) {
        why = "is not a whole percentage such as 10 or 10%";
        err = divide(text_read_share(value, &number), 10, &number);
    }
    if (err != ERR_OK) {
        return err_note_set(note, ERR_BAD_INPUT, "\"%s\" %s", text, why);
    }
    *ret_number = number;
    return ERR_OK;
}

static enum err set_value(const struct flag *flag, const char *text, void *object,
                          struct err_note *note)
{
    void *to = (uint8_t *)object + flag->offset;
    if (flag->kind == FLAG_TEXT || flag->kind == FLAG_LIST || flag->kind == FLAG_PAIRS) {
        *(const char **)to = text;
        return ERR_OK;
    }
    CHECK(flag->kind != FLAG_TEXTS);
    if (flag->kind == FLAG_SWITCH) {
        return text_read_flag(text_trim(bytes_of_str(text)), to) == ERR_OK
                   ? ERR_OK
                   : err_note_set(note, ERR_BAD_INPUT, "\"%s\" is neither true nor false", text);
    }
    return read_number(flag, text, to, note);
}

const struct flag *flags_find(struct flag_table table, const char *name, struct err_note *note)
{
    const struct flag *flag = find_flag(table, name);
    const struct flag *near = flag == NULL ? nearest_flag(table, name) : NULL;
    if (near != NULL) {
        (void)err_note_set(note, ERR_NOT_FOUND, "unknown name \"%s\": did you mean \"%s\"?", name,
                           near->name);
    } else if (flag == NULL) {
        (void)err_note_set(note, ERR_NOT_FOUND, "unknown name \"%s\"", name);
    }
    return flag;
}

enum err flags_set(struct flag_table table, const char *name, const char *text, void *object,
                   struct err_note *note)
{
    const struct flag *flag = flags_find(table, name, note);
    if (flag == NULL) {
        return ERR_NOT_FOUND;
    }
    enum err err = set_value(flag, text, object, note);
    return err == ERR_OK ? err : err_note_wrap(note, err, "%s", name);
}

/* ---- arguments ------------------------------------------------------------------------------- */

struct scan {
    struct flag_table table;
    int argc;
    char **argv;
    struct arena *arena;
    int next;
    void *object;
    struct err_note *note;
};

/* Returns the first flag whose name is `name` followed by more words, such as "token-file" for
 * "token", or NULL. */
static const struct flag *longer_flag(struct flag_table table, const char *name)
{
    const size_t len = strlen(name);
    table = flags_built(table);
    for (size_t i = 0; i < table.count; i++) {
        const struct flag *flag = &table.flags[i];
        if (flag->kind != FLAG_HIDDEN && strncmp(flag->name, name, len) == 0 &&
            flag->name[len] == '-') {
            return flag;
        }
    }
    return NULL;
}

static enum err unknown_flag(const struct scan *scan, const char *name)
{
    const struct flag *near = nearest_flag(scan->table, name);
    near = near != NULL ? near : longer_flag(scan->table, name);
    if (near != NULL) {
        return err_note_set(scan->note, ERR_BAD_INPUT, "unknown flag --%s: did you mean --%s?",
                            name, near->name);
    }
    return err_note_set(scan->note, ERR_BAD_INPUT, "unknown flag --%s", name);
}

/* Allocates a zeroed list that can hold every argument. */
static enum err new_list(const struct scan *scan, const char ***ret_list)
{
    const size_t size = ((size_t)scan->argc + FLAGS_PADDING) * sizeof(char *);
    void *list = arena_alloc(scan->arena, size);
    if (list == NULL) {
        return err_note_set(scan->note, ERR_BAD_INPUT, "too many arguments: %d", scan->argc);
    }
    *ret_list = memset(list, 0, size);
    return ERR_OK;
}

static enum err add_repeated(const struct scan *scan, const struct flag *flag, const char *text)
{
    struct flag_texts *texts = (void *)((uint8_t *)scan->object + flag->offset);
    TRY(texts->count == 0 ? new_list(scan, &texts->at) : ERR_OK);
    texts->at[texts->count++] = text;
    return ERR_OK;
}

static enum err scan_flag(struct scan *scan, const char *text)
{
    const char *equals = strchr(text, '=');
    size_t len = equals == NULL ? strlen(text) : (size_t)(equals - text);
    char name[NAME_MAX_BYTES];
    if (bytes_to_cstr(bytes_of(text, len), name, sizeof(name)) != ERR_OK) {
        return err_note_set(scan->note, ERR_BAD_INPUT, "unknown flag --%.40s...", text);
    }
    const struct flag *flag = find_flag(scan->table, name);
    if (flag == NULL) {
        return unknown_flag(scan, name);
    }
    const char *value = equals == NULL ? NULL : equals + 1;
    if (value == NULL && flag->kind == FLAG_SWITCH) {
        value = "true";
    } else if (value == NULL) {
        if (scan->next == scan->argc) {
            return err_note_set(scan->note, ERR_BAD_INPUT, "--%s needs a value: --%s %s", name,
                                name, flag->value);
        }
        value = scan->argv[scan->next++];
    }
    enum err err = flag->kind == FLAG_TEXTS ? add_repeated(scan, flag, value)
                                            : set_value(flag, value, scan->object, scan->note);
    return err == ERR_OK ? err : err_note_wrap(scan->note, err, "--%s", name);
}

static bool asks_for_help(int argc, char **argv)
{
    for (int i = 0; i < argc && strcmp(argv[i], "--") != 0; i++) {
        if (strcmp(argv[i], "--help") == 0 || strcmp(argv[i], "-h") == 0) {
            return true;
        }
    }
    return false;
}

enum err flags_read(struct flag_table table, struct flag_args args, void *object,
                    struct flag_words *ret_words, struct err_note *note)
{
    *ret_words = (struct flag_words){.help = asks_for_help(args.argc, args.argv)};
    struct scan scan = {table, args.argc, args.argv, args.arena, 0, object, note};
    enum err err = new_list(&scan, &ret_words->at);
    bool only_words = false;
    while (!ret_words->help && err == ERR_OK && scan.next < args.argc) {
        const char *text = args.argv[scan.next++];
        if (only_words || text[0] != '-' || text[1] == '\0') {
            ret_words->at[ret_words->count++] = text;
        } else if (strcmp(text, "--") == 0) {
            only_words = true;
        } else if (text[1] == '-') {
            err = scan_flag(&scan, text + 2);
        } else if (text[2] == '\0' && find_flag(table, text + 1) != NULL) {
            err = scan_flag(&scan, text + 1);
        } else {
            err = err_note_set(note, ERR_BAD_INPUT, "unknown flag %s: flags begin with --", text);
        }
    }
    return err;
}

struct flag_of_go flags_go_split(const char *word)
{
    size_t dashes = word[0] != '-' ? 0 : word[1] != '-' ? 1 : 2;
    const char *name = word + dashes;
    size_t len = strcspn(name, "=");
    return (struct flag_of_go){word, dashes > 0, bytes_of(name, len),
                               name[len] == '=' ? name + len + 1 : NULL};
}

enum err flags_go_value(struct flag_of_go *flag, bool is_switch, int argc, char **argv, int *next,
                        struct err_note *note)
{
    if (flag->value != NULL) {
        return ERR_OK;
    }
    if (!is_switch && *next == argc) {
        return err_note_set(note, ERR_BAD_INPUT, "%s needs a value", flag->word);
    }
    flag->value = is_switch ? "true" : argv[(*next)++];
    return ERR_OK;
}

void flags_show(const struct flag *flag, char dest[FLAGS_SHOWN_MAX])
{
    (void)snprintf(dest, FLAGS_SHOWN_MAX, "%s%s%s%s", flag->name[1] == '\0' ? "-" : "--",
                   flag->name, flag->value == NULL ? "" : " ",
                   flag->value == NULL ? "" : flag->value);
}
