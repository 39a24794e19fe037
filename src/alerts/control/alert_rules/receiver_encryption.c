/* Encrypts and decrypts the credentials of receivers with keys derived from the cluster secret, and
 * finds the receivers that the leader must re-encrypt. See alert_rules.h. */
#include "alert_rules/alert_rules_priv.h"

#define RECEIVER_FOREIGN                                                                           \
    "the receiver is encrypted with a different cluster secret: add that secret as line 2 of the " \
    "secret file on all nodes and send SIGHUP, or set the receiver again"
#define RECEIVER_KEYLESS                                                                           \
    "the receiver is encrypted, but this node has no cluster secret: start the node with "         \
    "--secret-file FILE, or set the receiver again"
#define RECEIVER_OUTDATED                                                                          \
    "the leader has not yet encrypted the receiver with this node's cluster secrets: wait before " \
    "you start the next step of a rotation"
#define RECEIVER_CORRUPT "the stored receiver is corrupt: set it again"

enum err alert_rules_encode_receiver(struct alert_rules_controller *rules,
                                     const struct receiver *receiver, struct buf *to,
                                     struct err_note *note)
{
    struct buf value;
    mutex_lock(&rules->lock);
    receiver_encode(receiver, &rules->keys, &value);
    mutex_unlock(&rules->lock);
    const enum err err =
        alert_store_put_encode(ALERT_ITEM_RECEIVER, receiver->name, buf_bytes(&value), to, note);
    secret_box_wipe_plaintext(&value);
    return err;
}

const char *alert_rules_decrypt_receiver(struct alert_rules_controller *rules,
                                         struct receiver *receiver, struct buf *ret_plain)
{
    buf_init(ret_plain, RECEIVER_CREDENTIALS_MAX);
    mutex_lock(&rules->lock);
    const enum err err = receiver_decrypt(receiver, &rules->keys, ret_plain);
    const char *foreign = rules->keys.count > 0 ? RECEIVER_FOREIGN : RECEIVER_KEYLESS;
    mutex_unlock(&rules->lock);
    return err == ERR_OK ? NULL : err == ERR_DENIED ? foreign : RECEIVER_CORRUPT;
}

bool alert_rules_open_receiver(struct alert_rules_controller *rules, struct table_txn *txn,
                               struct receiver *receiver, struct buf *ret_plain,
                               struct err_note *note)
{
    const char *problem = alert_rules_decrypt_receiver(rules, receiver, ret_plain);
    if (problem != NULL) {
        (void)err_note_set(note, ERR_CONFLICT, "%s", problem);
    }
    if (problem != NULL || !receiver->has_references) {
        return problem == NULL;
    }
    struct buf references = *ret_plain;
    struct secret_source_read read = {rules->secrets, txn};
    const enum err err =
        receiver_expand_secrets(receiver, secret_source_open, &read, ret_plain, note);
    secret_box_wipe_plaintext(&references);
    return err == ERR_OK;
}

const struct secret_source *alert_rules_secret_source(const struct alert_rules_controller *rules)
{
    return rules->secrets;
}

const char *alert_rules_receiver_key_error(struct alert_rules_controller *rules,
                                           const struct receiver *receiver)
{
    mutex_lock(&rules->lock);
    const bool has_secret = rules->keys.encrypting > 0;
    const enum secret_box_key_status fit =
        receiver->is_encrypted ? secret_box_key_status_of_value(&rules->keys, receiver->credentials)
        : has_secret           ? SECRET_BOX_OUTDATED
                               : SECRET_BOX_CURRENT;
    mutex_unlock(&rules->lock);
    if (fit == SECRET_BOX_FOREIGN) {
        return has_secret ? RECEIVER_FOREIGN : RECEIVER_KEYLESS;
    }
    return fit == SECRET_BOX_OUTDATED && has_secret ? RECEIVER_OUTDATED : NULL;
}

enum err alert_rules_encode_rekey(struct alert_rules_controller *rules, struct bytes name,
                                  struct bytes stored, struct buf *to)
{
    struct receiver receiver;
    if (!receiver_decode(name, stored, &receiver) ||
        alert_rules_receiver_key_error(rules, &receiver) == NULL) {
        return ERR_OK;
    }
    enum err err = ERR_OK;
    struct buf plain;
    if (alert_rules_decrypt_receiver(rules, &receiver, &plain) == NULL) {
        struct buf value;
        mutex_lock(&rules->lock);
        receiver_encode(&receiver, &rules->keys, &value);
        mutex_unlock(&rules->lock);
        err = alert_store_replace_encode(ALERT_ITEM_RECEIVER, name, stored, buf_bytes(&value), to);
        secret_box_wipe_plaintext(&value);
    }
    secret_box_wipe_plaintext(&plain);
    return err;
}

static void on_cluster_secrets_changed(void *self)
{
    alert_rules_rekey_soon(self);
}

void alert_rules_set_key_ring(struct alert_rules_controller *rules, const struct secret_ring *ring)
{
    mutex_lock(&rules->lock);
    secret_box_derive_keys(&rules->keys, ring);
    alert_rules_unlock_and_publish(rules);
    NODE_EDGE_MUST_POST(rules->controller.edge, on_cluster_secrets_changed, rules);
}
