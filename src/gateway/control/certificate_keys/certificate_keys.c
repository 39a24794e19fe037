/* Holds the encryption keys for the private keys of certificates and, on the leader, keeps all rows
 * encrypted with the current cluster secrets. */
#include "certificate_keys/certificate_keys.h"

#include "controller/controller.h"
#include "mem/mem.h"
#include "mutex/mutex.h"
#include "secret_box/secret_box.h"

#define CERTIFICATE_KEYS_FOREIGN                                                                   \
    "its private key is encrypted with a different cluster secret: add that secret as line 2 of "  \
    "the secret file on all nodes and send SIGHUP, or replace the certificate"
#define CERTIFICATE_KEYS_OUTDATED                                                                  \
    "its private key will be re-encrypted when the leader reaches this step of the rotation: "     \
    "wait before you start the next step"
#define REKEY_DELAY       CLK_MS(50)
#define REKEY_RETRY_DELAY CLK_MS(500)

enum {
    /* A command takes no more rows once it has this many bytes. Its own changes start the pass that
     * takes the remaining rows. */
    REKEY_BYTES = 128 * 1024
};

/* The controller. Any thread may use `keys` under the lock; the other members belong to the
 * controller thread. Only one re-encryption pass runs at a time, and only on the leader:
 *
 *   idle --change--> timer set --> reading the rows --> proposing REKEY --> idle
 *
 * A change during a pass sets `is_wanted`, which starts another pass afterwards. */
struct certificate_key_encryptor {
    struct controller controller;
    pthread_mutex_t lock; /* guards `keys` */
    struct secret_box_keys keys;
    struct loop_timer timer;
    struct node_reading reading;
    bool is_reading;
    bool is_wanted; /* something has changed since the last pass began */
    struct buf command;
};

static const struct node_call REKEY_CALL = {
    .principal = {(const uint8_t *)"system:certificates", 19}};

/* ---- encryption and decryption --------------------------------------------------------------- */

/* The secrets of services count their versions from 1, so their boxes cannot be mistaken for
 * these. */
static struct secret_box_path_and_version secret_box_name_of(struct bytes name)
{
    return (struct secret_box_path_and_version){name, 0};
}

enum err certificate_keys_encrypt(struct certificate_key_encryptor *keys, struct bytes name,
                                  struct bytes pem, struct buf *to)
{
    mutex_lock(&keys->lock);
    const enum err err = secret_box_encrypt(&keys->keys, secret_box_name_of(name), pem, to);
    mutex_unlock(&keys->lock);
    return err;
}

enum err certificate_keys_decrypt(struct certificate_key_encryptor *keys,
                                  const struct certificate *row, struct buf *to)
{
    mutex_lock(&keys->lock);
    const enum err err =
        secret_box_decrypt(&keys->keys, secret_box_name_of(row->name), row->key, to);
    mutex_unlock(&keys->lock);
    return err;
}

const char *certificate_keys_reencrypt_reason(struct certificate_key_encryptor *keys,
                                              const struct certificate *row)
{
    mutex_lock(&keys->lock);
    const enum secret_box_key_status fit = secret_box_key_status_of_value(&keys->keys, row->key);
    const bool has_secret = keys->keys.count > 0;
    mutex_unlock(&keys->lock);
    if (row->key.len == 0 || fit == SECRET_BOX_CURRENT) {
        return NULL;
    }
    return fit == SECRET_BOX_OUTDATED ? CERTIFICATE_KEYS_OUTDATED
           : has_secret               ? CERTIFICATE_KEYS_FOREIGN
                                      : CERTIFICATE_KEYS_NO_SECRET;
}

/* ---- re-encryption --------------------------------------------------------------------------- */

static void begin_rekey(struct loop_timer *timer);

static void schedule_rekey(struct certificate_key_encryptor *keys, clk_ns delay)
{
    keys->is_wanted = true;
    if (!keys->is_reading && !keys->controller.is_proposing && !loop_timer_is_set(&keys->timer)) {
        loop_timer_after(keys->controller.loop, &keys->timer, delay, begin_rekey);
    }
}

static void schedule_rekey_soon(void *self)
{
    schedule_rekey(self, REKEY_DELAY);
}

static void reschedule_rekey_if_needed(struct certificate_key_encryptor *keys, enum err err)
{
    if (err != ERR_OK || keys->is_wanted) {
        schedule_rekey(keys, err != ERR_OK ? REKEY_RETRY_DELAY : REKEY_DELAY);
    }
}

static enum err append_reencrypted_key(void *context, const struct certificate *row)
{
    struct certificate_key_encryptor *keys = context;
    struct buf pem;
    struct buf boxes;
    if (keys->command.len >= REKEY_BYTES || certificate_keys_reencrypt_reason(keys, row) == NULL) {
        return ERR_OK;
    }
    buf_init(&pem, CERTIFICATE_KEY_MAX);
    buf_init(&boxes, CERTIFICATE_BOXES_MAX);
    enum err err = ERR_OK;
    if (certificate_keys_decrypt(keys, row, &pem) == ERR_OK) {
        err = certificate_keys_encrypt(keys, row->name, buf_bytes(&pem), &boxes);
        if (err == ERR_OK) {
            err = certificate_reencrypt_key_encode(row, buf_bytes(&boxes), &keys->command);
        }
    }
    secret_box_wipe_plaintext(&pem);
    buf_done(&boxes);
    return err;
}

static enum err collect_reencrypted_keys(struct certificate_key_encryptor *keys,
                                         struct table_txn *txn)
{
    struct certificate account = {0};
    TRY(err_ignore(certificate_get(txn, CERTIFICATE_ACCOUNT, &account), ERR_NOT_FOUND));
    TRY(append_reencrypted_key(keys, &account));
    return certificate_each(txn, append_reencrypted_key, keys);
}

static void on_rekeyed(struct controller *controller, enum err err,
                       const struct node_result *result)
{
    (void)result;
    reschedule_rekey_if_needed(
        CONTAINER_OF(controller, struct certificate_key_encryptor, controller), err);
}

static void on_certificates_read(struct node_reading *reading, enum err err,
                                 const struct node_snapshot *snapshot)
{
    struct certificate_key_encryptor *keys =
        CONTAINER_OF(reading, struct certificate_key_encryptor, reading);
    keys->is_reading = false;
    if (err == ERR_OK) {
        err = collect_reencrypted_keys(keys, snapshot->txn);
    }
    if (err == ERR_OK && keys->command.len > 0) {
        err = controller_propose(&keys->controller, &REKEY_CALL, CERTIFICATE_CMD_REKEY,
                                 buf_bytes(&keys->command), on_rekeyed);
    }
    buf_done(&keys->command);
    if (!keys->controller.is_proposing) {
        reschedule_rekey_if_needed(keys, err);
    }
}

/* The read must be consistent, because a new leader may not have applied all entries yet. */
static void begin_rekey(struct loop_timer *timer)
{
    struct certificate_key_encryptor *keys =
        CONTAINER_OF(timer, struct certificate_key_encryptor, timer);
    struct node_status *status = mem_alloc(sizeof(*status));
    node_status_get(keys->controller.edge, status);
    const bool leads = status->meta.leader == status->self;
    mem_free(status);
    keys->is_wanted = false;
    keys->is_reading = leads;
    if (leads &&
        node_read(keys->controller.edge, &REKEY_CALL, NODE_CONSISTENT, &keys->reading) != ERR_OK) {
        keys->is_reading = false;
        schedule_rekey(keys, REKEY_RETRY_DELAY);
    }
}

void certificate_keys_set_cluster_secrets(struct certificate_key_encryptor *keys,
                                          const struct secret_ring *ring)
{
    mutex_lock(&keys->lock);
    secret_box_derive_keys(&keys->keys, ring);
    mutex_unlock(&keys->lock);
    NODE_EDGE_MUST_POST(keys->controller.edge, schedule_rekey_soon, keys);
}

/* ---- start and stop -------------------------------------------------------------------------- */

static void on_certificate_change(struct controller *controller, const struct apply_change *change)
{
    (void)change;
    schedule_rekey_soon(CONTAINER_OF(controller, struct certificate_key_encryptor, controller));
}

static void on_keys_resync(struct controller *controller, enum node_event event)
{
    (void)event;
    schedule_rekey_soon(CONTAINER_OF(controller, struct certificate_key_encryptor, controller));
}

static void open_keys_controller(struct controller *controller)
{
    controller_watch(controller, 0, TABLE_CERTIFICATES, bytes_of(NULL, 0), on_certificate_change);
    schedule_rekey_soon(CONTAINER_OF(controller, struct certificate_key_encryptor, controller));
}

static void close_keys_controller(struct controller *controller)
{
    struct certificate_key_encryptor *keys =
        CONTAINER_OF(controller, struct certificate_key_encryptor, controller);
    loop_timer_cancel(controller->loop, &keys->timer);
    if (keys->is_reading) {
        node_read_cancel(controller->edge, &keys->reading);
    }
    explicit_bzero(&keys->keys, sizeof(keys->keys));
    controller_end(controller);
}

enum err certificate_keys_start(struct node *node, const struct secret_ring *ring,
                                struct certificate_key_encryptor **ret_keys)
{
    static const struct controller_kind kind = {open_keys_controller, on_keys_resync,
                                                close_keys_controller};
    struct certificate_key_encryptor *keys = mem_alloc(sizeof(*keys));
    *keys = (struct certificate_key_encryptor){.lock = PTHREAD_MUTEX_INITIALIZER,
                                               .reading.done = on_certificates_read};
    secret_box_derive_keys(&keys->keys, ring);
    buf_init(&keys->command, REKEY_BYTES + CERTIFICATE_COMMAND_MAX);
    const enum err err = controller_start(&keys->controller, node, &kind);
    *ret_keys = err == ERR_OK ? keys : NULL;
    return err;
}

void certificate_keys_stop(struct certificate_key_encryptor *keys, void (*on_stopped)(void *self),
                           void *self)
{
    controller_stop(&keys->controller, on_stopped, self);
}
