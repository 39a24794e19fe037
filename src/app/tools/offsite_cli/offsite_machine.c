/* Prepares this machine's installation for the restore of a cluster. */
#include "cluster_restore/cluster_restore.h"
#include "file/file.h"
#include "join/join.h"
#include "local_node/local_node.h"
#include "offsite_cli/offsite_cli.h"

enum {
    START_TIMEOUT_S = 60
};

struct installation {
    struct restore_machine machine;
    struct local_node *node;
};

static struct local_node *node_of(const struct restore_machine *machine)
{
    return ((const struct installation *)machine)->node;
}

static int check_is_empty(const struct restore_machine *machine, struct offsite_command_context *o)
{
    const struct local_node *node = node_of(machine);
    const char *use =
        local_node_is_half_cleared(node) ? NULL : local_node_describe_data_beyond_setup(node);
    const long server = local_node_server_pid(node);
    if (use != NULL) {
        (void)client_fail(o->client, CLIENT_FAILED,
                          "the node on this machine has %s, but a restore needs an empty one", use);
        return client_next(CLIENT_FAILED, "restore on new machines, as with flotilla cluster up "
                                          "MACHINE... --restore KEYFILE");
    }
    if (server != 0 && node->unit_pid == 0) {
        return client_fail(o->client, CLIENT_FAILED,
                           "process %ld is using %s and is not managed by systemd: stop it, then "
                           "run this command again",
                           server, machine->data_dir);
    }
    return CLIENT_OK;
}

static enum err install_cluster_secret(struct local_node *node, struct offsite_command_context *o,
                                       struct err_note *note)
{
    const char *path = offsite_sprintf(o, "%s/main/secret", o->dir);
    struct secret_ring ring = {0};
    struct buf text;
    buf_init(&text, SECRET_FILE_BYTES_MAX);
    enum err err = file_read(path, &text, note);
    const bool has_none = err == ERR_NOT_FOUND;
    if (err == ERR_OK) {
        err = secret_ring_parse(buf_bytes(&text), &ring, note);
    }
    if (err == ERR_OK) {
        err = local_node_secret_write(node, &ring, note);
    }
    secret_forget(&ring);
    buf_done(&text);
    return has_none ? ERR_OK : err;
}

/* The node may have been a member of an empty cluster. */
static enum err remove_join_setting(const struct local_node *node, struct err_note *note)
{
    const struct local_node_setting_change change = {"join", NULL};
    struct buf text;
    if (node->config.cluster.join == NULL) {
        return ERR_OK;
    }
    buf_init(&text, LOCAL_NODE_SETTINGS_MAX);
    enum err err = local_node_settings_edit(buf_bytes(&node->text), &change, 1, &text, note);
    if (err == ERR_OK) {
        err = local_node_settings_write(node, buf_bytes(&text), note);
    }
    buf_done(&text);
    return err;
}

static int clear(const struct restore_machine *machine, struct offsite_command_context *o)
{
    struct local_node *node = node_of(machine);
    struct err_note note = {{0}};
    char kept[PATH_MAX];
    if (local_node_lock_for_changes(node, &note) != ERR_OK ||
        (node->has_unit && systemd_unit_control("stop", &note) != ERR_OK) ||
        local_node_clear(node, false, kept, &note) != ERR_OK ||
        remove_join_setting(node, &note) != ERR_OK ||
        install_cluster_secret(node, o, &note) != ERR_OK) {
        return client_fail(o->client, CLIENT_FAILED, "%s", note.text);
    }
    if (kept[0] != '\0') {
        offsite_print("The previous node's files were moved to %s.", kept);
    }
    return CLIENT_OK;
}

static int start(const struct restore_machine *machine, const char *peer_listen)
{
    return join_invite(&(struct join_options){
        .config = machine->config_path, .peer_listen = peer_listen, .timeout_s = START_TIMEOUT_S});
}

static void act_as_data_owner(const struct restore_machine *machine, bool as_owner)
{
    local_node_switch_to_data_owner_uid(node_of(machine), as_owner);
}

int offsite_restore(struct offsite_command_context *o)
{
    struct err_note note = {{0}};
    struct local_node *node = NULL;
    if (local_node_open(o->options->config, &node, &note) != ERR_OK) {
        return client_next(client_fail(o->client, CLIENT_FAILED, "%s", note.text),
                           "run the command as root, or specify the server's file with --config");
    }
    const struct installation here = {.machine = {.config_path = node->path,
                                                  .data_dir = node->config.cluster.data,
                                                  .node_id = node->plan.cluster.node.id,
                                                  .http = node->plan.cluster.http,
                                                  .check_is_empty = check_is_empty,
                                                  .clear = clear,
                                                  .start = start,
                                                  .act_as_data_owner = act_as_data_owner},
                                      .node = node};
    const int code = cluster_restore_run(o, &here.machine);
    local_node_free(node);
    return code;
}
