/* Recovers the exact bytes of Consul KV keys that are not valid UTF-8, for a migration.
 *
 * Consul's JSON shows each invalid byte as U+FFFD, so distinct keys can look the same. A URL can
 * hold any byte, however, so the original byte is found by listing each possible prefix. */
#include "consul_migration/consul_migration_priv.h"
#include "json_in/json_member.h"

#define REPLACEMENT BYTES_LITERAL("\xef\xbf\xbd")

enum {
    CANDIDATES = 129,             /* the bytes 0x80 to 0xff, and U+FFFD itself */
    PROBES_MAX = 512 * CANDIDATES /* limit of probe requests per import run */
};

/* Returns the first U+FFFD in `key`, or NULL if there is none. */
static const uint8_t *find_replacement_character(struct bytes key)
{
    return key.len > 0 ? memmem(key.data, key.len, REPLACEMENT.data, REPLACEMENT.len) : NULL;
}

/* Returns `key` with the U+FFFD at `offset` replaced by candidate number `candidate`. The result is
 * a JSON string of arbitrary bytes, owned by the caller. Sets `*ret_end` to the offset after the
 * replacement. */
static json_t *key_with_candidate_byte(struct bytes key, size_t offset, size_t candidate,
                                       size_t *ret_end)
{
    const uint8_t byte = (uint8_t)(0x80 + candidate);
    struct bytes middle = candidate + 1 < CANDIDATES ? bytes_of(&byte, 1) : REPLACEMENT;
    struct buf text;
    buf_init(&text, key.len);
    struct writer w = writer_of(&text);
    write_raw(&w, bytes_of(key.data, offset));
    write_raw(&w, middle);
    write_raw(&w, bytes_from(key, offset + REPLACEMENT.len));
    CHECK(w.err == ERR_OK);
    json_t *made = json_stringn_nocheck((const char *)text.data, text.len);
    buf_done(&text);
    *ret_end = offset + middle.len;
    return made;
}

static bool json_array_contains(const json_t *list, const json_t *key)
{
    bool has = false;
    for (size_t i = 0; i < json_array_size(list) && !has; i++) {
        has = json_equal(json_array_get(list, i), key);
    }
    return has;
}

/* Probes the source for the bytes that can replace the U+FFFD at `offset` of `key`, and appends a
 * guess for each. A guess is the array [key, number of leading bytes that are known]. */
static enum err probe_key_byte(struct migration_source *source, const json_t *shown,
                               struct bytes key, size_t offset, json_t *guesses,
                               struct err_note *note)
{
    struct migration_get_batch *batch = migration_get_batch_new(&source->api, note);
    json_t *tried = json_array();
    json_t *lists = NULL;
    for (size_t candidate = 0; candidate < CANDIDATES; candidate++) {
        size_t end = 0;
        json_t *next = key_with_candidate_byte(key, offset, candidate, &end);
        migration_get_batch_add(batch, "/v1/kv/", bytes_of(json_string_value(next), end), "?keys");
        (void)json_array_append_new(tried, json_pack("[oI]", next, (json_int_t)end));
    }
    source->probes += CANDIDATES;
    enum err err = migration_get_batch_send_and_free(batch, &lists);
    for (size_t i = 0; i < json_array_size(lists); i++) {
        if (json_array_contains(json_array_get(lists, i), shown)) {
            (void)json_array_append(guesses, json_array_get(tried, i));
        }
    }
    json_decref(lists);
    json_decref(tried);
    return err;
}

/* Appends to `keys` the exact keys that JSON displays as `shown`, within the limit of PROBES_MAX
 * requests. */
static enum err search_exact_keys(struct migration_source *source, json_t *shown, json_t *keys,
                                  struct err_note *note)
{
    json_t *guesses = json_pack("[[Oi]]", shown, 0);
    enum err err = ERR_OK;
    for (size_t i = 0; i < json_array_size(guesses) && err == ERR_OK; i++) {
        const json_t *guess = json_array_get(guesses, i);
        struct bytes key = json_in_text(json_array_get(guess, 0));
        size_t known = (size_t)json_integer_value(json_array_get(guess, 1));
        const uint8_t *unknown = find_replacement_character(bytes_from(key, known));
        if (unknown == NULL) {
            (void)json_array_append(keys, json_array_get(guess, 0));
        } else if (source->probes < PROBES_MAX) {
            err = probe_key_byte(source, shown, key, (size_t)(unknown - key.data), guesses, note);
        }
    }
    json_decref(guesses);
    return err;
}

/* Fetches each of `keys`, and sets `entries` to the entries that exist, each with its exact bytes
 * as Key. */
static enum err fetch_exact_keys(struct migration_source *source, const json_t *keys,
                                 json_t *entries, struct err_note *note)
{
    struct migration_get_batch *batch = migration_get_batch_new(&source->api, note);
    json_t *answers = NULL;
    for (size_t i = 0; i < json_array_size(keys); i++) {
        migration_get_batch_add(batch, "/v1/kv/", json_in_text(json_array_get(keys, i)), NULL);
    }
    enum err err = migration_get_batch_send_and_free(batch, &answers);
    (void)json_array_clear(entries);
    for (size_t i = 0; i < json_array_size(answers); i++) {
        const json_t *answer = json_array_get(answers, i);
        json_t *entry = json_array_get(answer, 0);
        if (json_array_size(answer) == 1 &&
            json_object_set(entry, "Key", json_array_get(keys, i)) == 0) {
            (void)json_array_append(entries, entry);
        }
    }
    json_decref(answers);
    return err;
}

/* Adds a group of listed entries whose keys look the same in JSON, under their exact keys. Tries
 * the exact keys from the previous read first; on the first read, tries the key as displayed. */
static enum err add_ambiguous_keys(struct migration_source *source, const json_t *group,
                                   struct migration_object_set *migration, struct err_note *note)
{
    json_t *shown = json_object_get(json_array_get(group, 0), "Key");
    const char *name = json_string_value(shown);
    if (json_object_get(source->raw_keys, name) == NULL) {
        (void)json_object_set_new(source->raw_keys, name, json_pack("[O]", shown));
    }
    json_t *keys = json_object_get(source->raw_keys, name);
    json_t *entries = json_array();
    enum err err = fetch_exact_keys(source, keys, entries, note);
    if (err == ERR_OK && json_array_size(entries) < json_array_size(group) &&
        source->probes < PROBES_MAX) {
        (void)json_array_clear(keys);
        err = search_exact_keys(source, shown, keys, note);
        if (err == ERR_OK) {
            err = fetch_exact_keys(source, keys, entries, note);
        }
    }
    if (err == ERR_DENIED || json_array_size(entries) != json_array_size(group)) {
        migration_set_incomplete_reason(
            &source->gap,
            "%zu keys that are not UTF-8 are listed as %.80s, but %zu were found; "
            "import a snapshot, which has the exact bytes",
            json_array_size(group), name, json_array_size(entries));
        (void)json_array_clear(entries);
    }
    for (size_t i = 0; i < json_array_size(entries); i++) {
        migration_add(migration, MIGRATION_KEY, json_array_get(entries, i), NULL);
    }
    json_decref(entries);
    return err == ERR_DENIED ? ERR_OK : err; /* the other keys can still be copied */
}

enum err migration_add_keys(struct migration_source *source, const json_t *entries,
                            struct migration_object_set *migration, struct err_note *note)
{
    json_t *groups = json_object();
    for (size_t i = 0; i < json_array_size(entries); i++) {
        json_t *entry = json_array_get(entries, i);
        const char *key = json_member_str(entry, "Key");
        if (find_replacement_character(json_member_text(entry, "Key")) == NULL) {
            migration_add(migration, MIGRATION_KEY, entry, NULL);
        } else if (json_object_get(groups, key) == NULL) {
            (void)json_object_set_new(groups, key, json_pack("[O]", entry));
        } else {
            (void)json_array_append(json_object_get(groups, key), entry);
        }
    }
    enum err err = ERR_OK;
    for (void *at = json_object_iter(groups); at != NULL && err == ERR_OK;
         at = json_object_iter_next(groups, at)) {
        err = add_ambiguous_keys(source, json_object_iter_value(at), migration, note);
    }
    json_decref(groups);
    return err;
}
