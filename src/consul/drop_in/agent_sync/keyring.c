/* Stores the keyring of the agent port, and exchanges it between servers and agents.
 *
 * In the file and in responses a keyring has the form "VERSION,KEY[,KEY]"; the first key is used
 * for outgoing connections. A greeting (discovery request) contains "s" or "a" (server or agent),
 * then a fingerprint ("mark") for each key slot, then the sender's name. */
#include "agent_sync/keyring.h"

#include "agent_sync/agent_sync.h"
#include "file/file.h"
#include "file/file_replace.h"
#include "http/http_server.h"
#include "log/log.h"
#include "text/text.h"

#include <limits.h>
#include <stdio.h>
#include <sys/stat.h>

enum {
    KEY_TEXT_MAX = 48,
    FINGERPRINT_LEN = 16,
    FINGERPRINTS_LEN = TLS_KEYS_MAX * FINGERPRINT_LEN,
    PEERS_MAX = 16384
};

struct versioned_keys {
    uint64_t version;
    struct tls_keys keys;
    char texts[TLS_KEYS_MAX][KEY_TEXT_MAX];
};

/* This process's keys, and the keys that other nodes reported. See keyring.h for the invariants. */
struct keyring {
    const struct agent_conf *conf;
    char path[PATH_MAX];  /* the keyring file; "" if the keyring is not saved */
    pthread_mutex_t lock; /* guards the members below */
    struct versioned_keys ring;
    clk_ns rotating_until;
    json_t *peers; /* maps a node name to [time last seen, role and key fingerprints] */
};

/* ---- keyring contents ------------------------------------------------------------------------ */

/* Returns the index of the key with this ID, or keys->count if there is no such key. */
static uint32_t find_key_index(const struct tls_keys *keys, const uint8_t id[TLS_ID_BYTES])
{
    uint32_t place = 0;
    while (place < keys->count && memcmp(keys->at[place].id, id, TLS_ID_BYTES) != 0) {
        place++;
    }
    return place;
}

static enum err keyring_add(struct versioned_keys *ring, struct bytes text, struct err_note *note)
{
    struct tls_key key;
    uint32_t count = ring->keys.count;
    enum err err = agent_conf_tls_key_from_gossip_key(text, &key, note);
    if (err != ERR_OK || find_key_index(&ring->keys, key.id) < count) {
        return err;
    }
    if (count == TLS_KEYS_MAX) {
        return err_note_set(note, ERR_FULL, "a keyring has at most %d keys: remove one first",
                            TLS_KEYS_MAX);
    }
    ring->keys.at[ring->keys.count++] = key;
    return bytes_to_cstr(text_trim(text), ring->texts[count], KEY_TEXT_MAX);
}

static bool keyring_parse(struct bytes text, struct versioned_keys *ret_ring)
{
    struct versioned_keys ring = {.version = 0};
    struct err_note note = {{0}};
    struct bytes item = {NULL, 0};
    bool is_sound = text_next_item(&text, &item) && text_parse_u64(item, &ring.version) == ERR_OK;
    while (is_sound && text_next_item(&text, &item)) {
        is_sound = keyring_add(&ring, item, &note) == ERR_OK;
    }
    is_sound = is_sound && ring.keys.count > 0 && ring.version < INT64_MAX;
    if (is_sound) {
        *ret_ring = ring;
    }
    return is_sound;
}

static void keyring_format(const struct versioned_keys *ring, char dest[KEYRING_TEXT_MAX])
{
    int len = snprintf(dest, KEYRING_TEXT_MAX, "%llu", (unsigned long long)ring->version);
    for (uint32_t i = 0; i < ring->keys.count; i++) {
        len += snprintf(dest + len, KEYRING_TEXT_MAX - (size_t)len, ",%s", ring->texts[i]);
    }
}

/* Writes a hexadecimal fingerprint for each key slot. The fingerprints come from the key IDs, which
 * are public. */
static void format_fingerprints(const struct tls_keys *keys, char dest[FINGERPRINTS_LEN + 1])
{
    for (size_t i = 0; i < TLS_KEYS_MAX; i++) {
        text_hex64(i < keys->count ? get_u64(keys->at[i].id) : 0, dest + i * FINGERPRINT_LEN);
    }
}

/* Saves `ring` to the file and then makes it the current keyring. The caller must hold the lock. */
static enum err save_and_activate_keys(struct keyring *keyring, const struct versioned_keys *ring,
                                       struct err_note *note)
{
    char text[KEYRING_TEXT_MAX];
    keyring_format(ring, text);
    if (keyring->path[0] != '\0') {
        /* if this fails, writing the file reports the error */
        (void)mkdir(keyring->conf->data_dir, 0700);
        TRY(file_replace(keyring->path, bytes_of_str(text), FILE_PRIVATE_SYNCED, note));
    }
    keyring->ring = *ring;
    keyring->rotating_until = loop_clock() + KEYRING_CONTACT_PERIOD;
    log_event(LOG_ACCESS_CHANGED, "change=keyring version=%llu keys=%u detail=%s",
              (unsigned long long)ring->version, ring->keys.count,
              "applies to ports.serf_lan only: the cluster secret is unchanged");
    return ERR_OK;
}

static enum err keyring_read(struct keyring *keyring, struct err_note *note)
{
    struct buf text;
    buf_init(&text, KEYRING_TEXT_MAX);
    enum err err = file_read(keyring->path, &text, note);
    if (err == ERR_OK && !keyring_parse(text_trim(buf_bytes(&text)), &keyring->ring)) {
        err = err_note_set(
            note, ERR_CORRUPT,
            "%s is not a valid keyring: remove it, and set the current key with -encrypt",
            keyring->path);
    } else if (err == ERR_OK) {
        log_event(LOG_ACCESS_CHANGED, "change=keyring version=%llu keys=%u detail=%s",
                  (unsigned long long)keyring->ring.version, keyring->ring.keys.count,
                  "the keyring file in the data directory overrides -encrypt");
    } else if (err == ERR_NOT_FOUND) {
        *note = (struct err_note){{0}};
        err = ERR_OK;
    }
    buf_done(&text);
    return err;
}

enum err keyring_open(const struct agent_conf *conf,
                      const struct agent_conf_addresses_and_keys *plan,
                      struct keyring **ret_keyring, struct err_note *note)
{
    struct keyring *keyring = mem_alloc(sizeof(*keyring));
    *keyring =
        (struct keyring){.conf = conf, .lock = PTHREAD_MUTEX_INITIALIZER, .peers = json_object()};
    enum err err = ERR_OK;
    if (conf->encrypt == NULL) {
        keyring->ring.keys = plan->keys;
    } else {
        err = keyring_add(&keyring->ring, bytes_of_str(conf->encrypt), note);
    }
    if (err == ERR_OK && conf->encrypt != NULL && conf->data_dir != NULL) {
        (void)snprintf(keyring->path, sizeof(keyring->path), "%s/keyring", conf->data_dir);
        err = keyring_read(keyring, note);
    }
    if (err != ERR_OK) {
        keyring_close(keyring);
        return err;
    }
    *ret_keyring = keyring;
    return ERR_OK;
}

void keyring_close(struct keyring *keyring)
{
    if (keyring != NULL) {
        json_decref(keyring->peers);
        mem_free(keyring);
    }
}

struct tls_keys keyring_keys(struct keyring *keyring)
{
    (void)pthread_mutex_lock(&keyring->lock);
    struct tls_keys keys = keyring->ring.keys;
    (void)pthread_mutex_unlock(&keyring->lock);
    return keys;
}

bool keyring_is_rotating(struct keyring *keyring)
{
    (void)pthread_mutex_lock(&keyring->lock);
    bool turns = loop_clock() < keyring->rotating_until;
    (void)pthread_mutex_unlock(&keyring->lock);
    return turns;
}

/* ---- exchanging keyrings --------------------------------------------------------------------- */

void keyring_format_fingerprint_header(struct keyring *keyring, char dest[KEYRING_TEXT_MAX])
{
    char fingerprints[FINGERPRINTS_LEN + 1];
    const struct agent_conf *conf = keyring->conf;
    const struct tls_keys keys = keyring_keys(keyring);
    format_fingerprints(&keys, fingerprints);
    dest[0] = '\0';
    if (conf->encrypt != NULL) {
        (void)snprintf(dest, KEYRING_TEXT_MAX, "%c%s%s", conf->server ? 's' : 'a', fingerprints,
                       conf->config.cluster.name);
    }
}

/* Forgets the nodes that have not been seen for KEYRING_CONTACT_PERIOD. The caller must hold the
 * lock. */
static void expire_silent_peers(struct keyring *keyring)
{
    clk_ns now = loop_clock();
    for (void *at = json_object_iter(keyring->peers); at != NULL;) {
        void *next = json_object_iter_next(keyring->peers, at);
        clk_ns when = (clk_ns)json_integer_value(json_array_get(json_object_iter_value(at), 0));
        if (when + KEYRING_CONTACT_PERIOD < now) {
            (void)json_object_del(keyring->peers, json_object_iter_key(at));
        }
        at = next;
    }
}

/* Records the role and key fingerprints that another node reported in `reported`. The caller must
 * hold the lock. */
static void record_peer_keys(struct keyring *keyring, struct bytes reported)
{
    char name[KEYRING_TEXT_MAX];
    if (reported.len <= 1 + FINGERPRINTS_LEN ||
        bytes_to_cstr(bytes_from(reported, 1 + FINGERPRINTS_LEN), name, sizeof(name)) != ERR_OK ||
        strcmp(name, keyring->conf->config.cluster.name) == 0) {
        return;
    }
    if (json_object_size(keyring->peers) == PEERS_MAX) {
        expire_silent_peers(keyring);
    }
    if (json_object_size(keyring->peers) < PEERS_MAX) {
        (void)json_object_set_new(
            keyring->peers, name,
            json_pack("[Is#]", (json_int_t)loop_clock(), reported.data, 1 + FINGERPRINTS_LEN));
    }
}

void keyring_exchange_with_peer(struct keyring *keyring, const struct http_request *greeting,
                                char dest[KEYRING_TEXT_MAX])
{
    const struct tls *tls = http_request_tls(greeting);
    const uint8_t *id = tls == NULL ? NULL : tls_key_id(tls);
    const struct tls_keys *keys = &keyring->ring.keys;
    dest[0] = '\0';
    (void)pthread_mutex_lock(&keyring->lock);
    if (keyring->conf->encrypt != NULL && id != NULL && find_key_index(keys, id) < keys->count) {
        record_peer_keys(keyring, http_request_header(greeting, BYTES_LITERAL(KEYRING_FIELD)));
        keyring_format(&keyring->ring, dest);
    }
    (void)pthread_mutex_unlock(&keyring->lock);
}

/* Adopts the server's keyring if it is newer. Equal versions from concurrent changes are ordered by
 * their text, so that all nodes choose the same keyring. */
void keyring_adopt_if_newer(struct keyring *keyring, struct bytes answer)
{
    char own[KEYRING_TEXT_MAX];
    struct versioned_keys ring;
    struct err_note note = {{0}};
    if (keyring->conf->encrypt == NULL || !keyring_parse(answer, &ring)) {
        return;
    }
    (void)pthread_mutex_lock(&keyring->lock);
    keyring_format(&keyring->ring, own);
    bool is_newer = ring.version == keyring->ring.version ? bytes_cmp(answer, bytes_of_str(own)) > 0
                                                          : ring.version > keyring->ring.version;
    if (is_newer && save_and_activate_keys(keyring, &ring, &note) != ERR_OK) {
        log_event(LOG_FILES_REFUSED, "detail=%s", note.text);
    }
    (void)pthread_mutex_unlock(&keyring->lock);
}

/* ---- operator commands ----------------------------------------------------------------------- */

static const char *peer_fingerprints(void *at)
{
    return json_string_value(json_array_get(json_object_iter_value(at), 1));
}

bool keyring_peers_in_sync(struct keyring *keyring, struct err_note *note)
{
    char fingerprints[FINGERPRINTS_LEN + 1];
    (void)pthread_mutex_lock(&keyring->lock);
    format_fingerprints(&keyring->ring.keys, fingerprints);
    expire_silent_peers(keyring);
    void *at = json_object_iter(keyring->peers);
    while (at != NULL && strcmp(peer_fingerprints(at) + 1, fingerprints) == 0) {
        at = json_object_iter_next(keyring->peers, at);
    }
    if (at != NULL) {
        (void)err_note_set(note, ERR_TIMEOUT, "%s has different keys in its keyring",
                           json_object_iter_key(at));
    }
    (void)pthread_mutex_unlock(&keyring->lock);
    return at == NULL;
}

/* Applies `step` for the key `text` to `ring`, and increments the version if anything changes. */
static enum err apply_key_operation(struct versioned_keys *ring, enum keyring_operation step,
                                    const char *text, struct err_note *note)
{
    const struct versioned_keys old = *ring;
    struct tls_key key;
    TRY(agent_conf_tls_key_from_gossip_key(bytes_of_str(text), &key, note));
    uint32_t place = find_key_index(&old.keys, key.id);
    bool is_there = place < old.keys.count;
    if (step == KEYRING_USE && !is_there) {
        return err_note_set(note, ERR_NOT_FOUND, "Requested key is not in the keyring");
    }
    if (step == KEYRING_REMOVE && place == 0) {
        return err_note_set(note, ERR_CONFLICT, "Removing the primary key is not allowed");
    }
    if (step == KEYRING_INSTALL ? is_there : !is_there || place == 0) {
        return ERR_OK;
    }
    *ring = (struct versioned_keys){.version = old.version + 1};
    enum err err = step == KEYRING_USE ? keyring_add(ring, bytes_of_str(text), note) : ERR_OK;
    for (uint32_t i = 0; i < old.keys.count && err == ERR_OK; i++) {
        err = i != place ? keyring_add(ring, bytes_of_str(old.texts[i]), note) : ERR_OK;
    }
    if (err == ERR_OK && !is_there) {
        return keyring_add(ring, bytes_of_str(text), note);
    }
    return err;
}

enum err keyring_change(struct keyring *keyring, enum keyring_operation step, const char *key,
                        struct err_note *note)
{
    (void)pthread_mutex_lock(&keyring->lock);
    struct versioned_keys ring = keyring->ring;
    enum err err = apply_key_operation(&ring, step, key, note);
    if (err == ERR_OK && ring.version > keyring->ring.version) {
        err = save_and_activate_keys(keyring, &ring, note);
    }
    (void)pthread_mutex_unlock(&keyring->lock);
    return err;
}

bool keyring_reflects_change(struct keyring *keyring, enum keyring_operation step, const char *key)
{
    struct err_note note = {{0}};
    (void)pthread_mutex_lock(&keyring->lock);
    struct versioned_keys ring = keyring->ring;
    (void)pthread_mutex_unlock(&keyring->lock);
    uint64_t version = ring.version;
    return apply_key_operation(&ring, step, key, &note) == ERR_OK && ring.version == version;
}

/* Counts this process plus the other nodes that have the key fingerprint `mark` in one of their
 * first `places` slots. If `mark` is NULL, counts all nodes. The caller must hold the lock. */
static uint64_t count_nodes_with_key(struct keyring *keyring, bool of_servers, const char *mark,
                                     size_t places)
{
    uint64_t count = 1;
    for (void *at = json_object_iter(keyring->peers); at != NULL;
         at = json_object_iter_next(keyring->peers, at)) {
        const char *reported = peer_fingerprints(at);
        bool has = mark == NULL;
        for (size_t i = 0; i < places && !has; i++) {
            has = memcmp(reported + 1 + i * FINGERPRINT_LEN, mark, FINGERPRINT_LEN) == 0;
        }
        count += has && (!of_servers || reported[0] == 's') ? 1 : 0;
    }
    return count;
}

void keyring_write_json(struct keyring *keyring, bool of_servers, struct json_out *out)
{
    char fingerprints[FINGERPRINTS_LEN + 1];
    const struct versioned_keys *ring = &keyring->ring;
    (void)pthread_mutex_lock(&keyring->lock);
    format_fingerprints(&ring->keys, fingerprints);
    expire_silent_peers(keyring);
    json_out_object(out);
    json_out_field_bool(out, "WAN", of_servers);
    json_out_field_str(out, "Datacenter", keyring->conf->config.cluster.datacenter);
    json_out_field_str(out, "Segment", "");
    json_out_field_object(out, "Keys");
    for (size_t i = 0; i < ring->keys.count; i++) {
        json_out_field_u64(out, ring->texts[i],
                           count_nodes_with_key(keyring, of_servers,
                                                fingerprints + i * FINGERPRINT_LEN, TLS_KEYS_MAX));
    }
    json_out_object_end(out);
    json_out_field_object(out, "PrimaryKeys");
    json_out_field_u64(out, ring->texts[0],
                       count_nodes_with_key(keyring, of_servers, fingerprints, 1));
    json_out_object_end(out);
    json_out_field_u64(out, "NumNodes", count_nodes_with_key(keyring, of_servers, NULL, 0));
    json_out_object_end(out);
    (void)pthread_mutex_unlock(&keyring->lock);
}
