/* Keeps the passwords of a server current without restarting it (ADR 0213).
 *
 * A release with the key `password` adopts the instances of a release that has another version of
 * that secret. This file gives such an instance the new value, and runs `password.apply` whenever a
 * process starts or the versions in use change. The instance's report then lists those versions,
 * for which the rollout waits. Nothing is stored, so a new server simply runs the command again. */
#include "bytes/buf_local.h"
#include "clk/clk_now.h"
#include "manifest/manifest_env.h"
#include "password_versions/password_versions.h"
#include "recipe/recipe.h"
#include "secret_box/secret_box.h"
#include "secret_manager/secret_manager.h"
#include "supervisor/supervisor_priv.h"

#include <stdio.h>

#define PASSWORDS_VARIABLE  BYTES_LITERAL("FLOTILLA_PASSWORDS")
#define FIXED_USER_VARIABLE BYTES_LITERAL("FLOTILLA_HAS_FIXED_USER")
#define CHECK_DELAY         CLK_MS(100) /* joins the changes of one rollout step */
#define CHECK_INTERVAL      CLK_S(2)    /* while an old version is in use, or after a failure */
#define APPLY_TIMEOUT       CLK_S(30)   /* once the instance is ready */

enum {
    /* Limit (bytes): A password that a running server takes. */
    PASSWORD_BYTES_MAX = 500,
    FAILURES_TOLERATED = 3
};

/* What an instance should have. The buffers hold secrets. */
struct wanted_passwords {
    struct supervised_instance *it;
    struct buf current;
    struct buf list; /* the value of FLOTILLA_PASSWORDS */
    struct password_versions versions;
    struct err_note note;
};

static enum err append_to_list(struct buf *list, uint32_t version, struct bytes value)
{
    TRY(buf_printf(list, "%s%u:", list->len > 0 ? " " : "", version));
    for (size_t i = 0; i < value.len; i++) {
        TRY(buf_printf(list, "%02x", value.data[i]));
    }
    return ERR_OK;
}

/* A client's release must not keep the server from starting with its own, valid password. */
static enum err add_stored_version(struct wanted_passwords *wanted, struct table_txn *txn,
                                   struct secret_reference name)
{
    char reference[SECRET_STORE_PATH_MAX + sizeof("secret:#4294967295")];
    BUF_LOCAL(value, SECRET_STORE_VALUE_MAX);
    (void)snprintf(reference, sizeof(reference), "secret:%.*s#%u", BYTES_PRINT(name.path),
                   name.version);
    enum err err = secret_manager_decrypt(wanted->it->supervisor->deps.secrets, txn, NULL,
                                          bytes_of_str(reference), &value, &wanted->note);
    if (err == ERR_OK && value.len <= PASSWORD_BYTES_MAX) {
        err = append_to_list(&wanted->list, name.version, buf_bytes(&value));
    }
    secret_box_wipe_plaintext(&value);
    return err;
}

static enum err read_wanted_passwords(void *context, struct table_txn *txn)
{
    struct wanted_passwords *wanted = context;
    const struct supervised_instance *it = wanted->it;
    const struct bytes text = manifest_env_password(&it->manifest);
    struct secret_reference name;
    struct fleet_row row;
    if (!secret_reference_parse(text, &name)) { /* the file has the password itself */
        TRY(buf_append(&wanted->current, text));
        return append_to_list(&wanted->list, 1, text);
    }
    TRY(fleet_get_row(txn, FLEET_RELEASE, bytes_of_str(it->key.name), it->memo.release, &row));
    TRY(secret_manager_decrypt(it->supervisor->deps.secrets, txn, &row.release, text,
                               &wanted->current, &wanted->note));
    bool is_offered = false;
    TRY(password_versions_check_offer(txn, &it->manifest, name.path, &is_offered));
    if (!is_offered) { /* the owner's later versions must stay secret */
        return append_to_list(&wanted->list,
                              secret_reference_pinned_version(row.release.secrets, name.path),
                              buf_bytes(&wanted->current));
    }
    TRY(password_versions_find(txn, name.path, clk_wall_ms(), &wanted->versions));
    for (size_t i = 0; i < wanted->versions.count; i++) {
        name.version = wanted->versions.numbers[i];
        TRY(add_stored_version(wanted, txn, name));
    }
    return ERR_OK;
}

/* A password that has never changed needs no mention. */
static void describe_versions(const struct password_versions *versions, struct err_note *ret_text)
{
    struct buf text = {.data = (uint8_t *)ret_text->text,
                       .cap = sizeof(ret_text->text) - 1,
                       .max = sizeof(ret_text->text) - 1};
    *ret_text = (struct err_note){{0}};
    if (versions->count == 0 || versions->numbers[versions->count - 1] == 1) {
        return;
    }
    /* The newest versions come first, in case the text is truncated. */
    enum err err = buf_append(&text, BYTES_LITERAL(FLEET_ACCEPTS_PASSWORD));
    for (size_t i = versions->count; i > 0 && err == ERR_OK; i--) {
        err = buf_printf(&text, " %u%s", versions->numbers[i - 1], i > 1 ? "," : "");
    }
}

static void record_failure(struct supervised_instance *it, struct bytes cause)
{
    struct supervised_password *password = &it->password;
    password->requested = 0;
    password->retry_at = supervised_loop_time(it) + CHECK_INTERVAL;
    if (++password->failures > FAILURES_TOLERATED) {
        (void)err_note_set(&password->text, ERR_IO, FLEET_PASSWORD_FAILED "%.*s",
                           BYTES_PRINT(cause));
        supervised_schedule_evaluation(it);
    }
}

static enum err write_script(struct bytes command, struct buf *to)
{
    struct recipe_command recipe;
    if (!recipe_parse_command(command, &recipe)) {
        return buf_append(to, command);
    }
    return buf_printf(to, RECIPE_PROGRAM_FORMAT, BYTES_PRINT(recipe.arguments),
                      recipe_script(recipe.recipe));
}

/* The command may wait for a server that is still recovering. */
static enum err run_apply_command(const struct wanted_passwords *wanted)
{
    const struct supervised_instance *it = wanted->it;
    const struct manifest_password *given = &it->manifest.password;
    const struct shim_env_variable variables[] = {
        {given->variable, buf_bytes(&wanted->current), SHIM_SECRET},
        {PASSWORDS_VARIABLE, buf_bytes(&wanted->list), SHIM_SECRET},
        {FIXED_USER_VARIABLE, bytes_of_str(wanted->versions.has_fixed_user ? "1" : ""),
         SHIM_PLAIN}};
    BUF_LOCAL(script, SHIM_PROBE_MAX);
    TRY(write_script(given->apply.len > 0 ? given->apply : BYTES_LITERAL(":"), &script));
    return shim_run_update(it->shim, variables, COUNT_OF(variables), buf_bytes(&script),
                           it->lifecycle.was_ready ? APPLY_TIMEOUT : it->manifest.health.start);
}

/* Runs the command, unless this process has got the same values before. */
static enum err update_instance(struct wanted_passwords *wanted)
{
    struct supervised_instance *it = wanted->it;
    const struct supervisor *s = it->supervisor;
    TRY(node_peek(s->controller.edge, 0, read_wanted_passwords, wanted));
    if (wanted->current.len > PASSWORD_BYTES_MAX) {
        return err_note_set(&wanted->note, ERR_TOO_LARGE,
                            "the password exceeds the limit of %d bytes", PASSWORD_BYTES_MAX);
    }
    const uint64_t request = hash_bytes(s->seed, buf_bytes(&wanted->list)) ^
                             hash_u64(hash_bytes(s->seed, buf_bytes(&wanted->current)) +
                                      wanted->versions.has_fixed_user);
    if (request != it->password.requested) {
        TRY(run_apply_command(wanted));
        it->password.requested = request;
        describe_versions(&wanted->versions, &it->password.text_of_success);
    }
    return ERR_OK;
}

/* Returns true if the instance must be checked again although no row changes. */
static bool check_instance(struct supervised_instance *it)
{
    struct wanted_passwords wanted = {.it = it};
    if (supervised_loop_time(it) < it->password.retry_at) {
        return true;
    }
    buf_init(&wanted.current, SECRET_STORE_VALUE_MAX);
    buf_init(&wanted.list, SHIM_PROBE_MAX);
    const enum err err = update_instance(&wanted);
    if (err != ERR_OK) {
        record_failure(it, bytes_of_str(err == ERR_FULL ? "too many versions are in use"
                                        : wanted.note.text[0] != '\0' ? wanted.note.text
                                                                      : err_text(err)));
    }
    secret_box_wipe_plaintext(&wanted.current);
    secret_box_wipe_plaintext(&wanted.list);
    buf_done(&wanted.current);
    buf_done(&wanted.list);
    return err != ERR_OK || wanted.versions.count > 1;
}

static bool has_password(const struct supervised_instance *it)
{
    return it->lifecycle.manifest != NULL && it->manifest.password.variable.len > 0 &&
           !it->lifecycle.runs_once && it->lifecycle.process == LIFECYCLE_RUNNING &&
           it->lifecycle.desired != FLEET_GONE;
}

static void check_passwords(struct loop_timer *timer)
{
    struct supervisor *s = CONTAINER_OF(timer, struct supervisor, passwords_timer);
    bool is_due_again = false;
    s->has_passwords = false;
    MAP_FOREACH (node, &s->instances) {
        struct supervised_instance *it = CONTAINER_OF(node, struct supervised_instance, by_key);
        if (has_password(it)) {
            s->has_passwords = true;
            is_due_again = check_instance(it) || is_due_again;
        }
    }
    if (is_due_again) {
        loop_timer_after(s->controller.loop, timer, CHECK_INTERVAL, check_passwords);
    }
}

void supervisor_schedule_passwords(struct supervisor *s)
{
    struct loop_timer *timer = &s->passwords_timer;
    const clk_ns at = loop_now(s->controller.loop) + CHECK_DELAY;
    if (s->has_passwords && (!loop_timer_is_set(timer) || timer->node.key > at)) {
        loop_timer_set(s->controller.loop, timer, at, check_passwords);
    }
}

void supervised_follow_password(struct supervised_instance *it)
{
    if (has_password(it) && it->password.release != it->memo.release) {
        it->password.release = it->memo.release;
        it->supervisor->has_passwords = true;
        supervisor_schedule_passwords(it->supervisor);
    }
}

void supervised_on_password_result(struct supervised_instance *it, bool has_succeeded,
                                   struct bytes output)
{
    if (!has_succeeded) {
        record_failure(it, output);
        supervisor_schedule_passwords(it->supervisor);
        return;
    }
    it->password.failures = 0;
    it->password.text = it->password.text_of_success;
    supervised_schedule_evaluation(it);
}
