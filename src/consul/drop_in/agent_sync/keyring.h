/* Holds the current keys of the agent port: initially the `encrypt` key, and later the result of
 * `consul keyring` changes.
 *
 * The functions may be called from any thread. Each server and agent has a versioned keyring, which
 * it also saves in the file "keyring" in its directory. A change is made on one server. In each
 * greeting (the discovery message of server_list.h) the sender reports which keys it has, the
 * server responds with its keyring, and the sender keeps the newer keyring. Without `encrypt`, the
 * keys from the plan never change and nothing is exchanged.
 *
 * Invariants:
 *   1. A keyring is saved to the file before it is used or sent.
 *   2. A keyring is sent only to a peer that has one of its keys, and is accepted only from a
 *      server that this process connected to.
 *   3. A change starts only when all recently seen peers have the current keyring, so no peer skips
 *      a step. */
#ifndef AGENT_SYNC_KEYRING_H
#define AGENT_SYNC_KEYRING_H

#include "agent_conf/agent_conf.h"
#include "json/json_out.h"

#define KEYRING_FIELD "X-Flotilla-Keyring"
/* every live server and agent contacts each server within this period */
#define KEYRING_CONTACT_PERIOD CLK_S(15)

enum {
    KEYRING_TEXT_MAX = 400
};

struct keyring;
struct http_request;

/* Creates the keyring, loading it from its file if that exists. `conf` is borrowed. Fails with a
 * note if the file is not a valid keyring. */
ERR_CHECKED enum err keyring_open(const struct agent_conf *conf,
                                  const struct agent_conf_addresses_and_keys *plan,
                                  struct keyring **ret_keyring, struct err_note *note);
/* Frees the keyring. Accepts NULL. */
void keyring_close(struct keyring *keyring);
/* Returns a copy of the current keys. A count of 0 means that connections are unencrypted. */
struct tls_keys keyring_keys(struct keyring *keyring);
/* Returns whether the keyring changed recently. The next step of a key rotation may then follow, so
 * the servers should be contacted more often. */
bool keyring_is_rotating(struct keyring *keyring);

/* Exchange keyring state through the KEYRING_FIELD header. keyring_format_fingerprint_header writes
 * the value for a request to a server, keyring_exchange_with_peer writes the value for the server's
 * response, and keyring_adopt_if_newer processes that response value. */
void keyring_format_fingerprint_header(struct keyring *keyring, char dest[KEYRING_TEXT_MAX]);
void keyring_exchange_with_peer(struct keyring *keyring, const struct http_request *greeting,
                                char dest[KEYRING_TEXT_MAX]);
void keyring_adopt_if_newer(struct keyring *keyring, struct bytes answer);

enum keyring_operation {
    KEYRING_INSTALL,
    KEYRING_USE,
    KEYRING_REMOVE
};

/* Returns whether all recently seen servers and agents have the current keyring. If not, `note`
 * names a node that lacks it. */
bool keyring_peers_in_sync(struct keyring *keyring, struct err_note *note);
/* Installs a key, makes it the primary key, or removes it, according to `step`. A step that is
 * already in effect succeeds. Fails with ERR_BAD_INPUT, ERR_FULL, ERR_NOT_FOUND, ERR_CONFLICT or an
 * error from writing the file, with a note. */
ERR_CHECKED enum err keyring_change(struct keyring *keyring, enum keyring_operation step,
                                    const char *key, struct err_note *note);
/* Returns whether the keyring reflects the result of applying `step` to `key`. */
bool keyring_reflects_change(struct keyring *keyring, enum keyring_operation step, const char *key);
/* Writes one element of Consul's keyring list: how many nodes have each key. Counts only servers if
 * `of_servers` is set, and otherwise all nodes. */
void keyring_write_json(struct keyring *keyring, bool of_servers, struct json_out *out);

#endif
