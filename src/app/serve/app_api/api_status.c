/* The API door: status. A stale read: it must work without a leader. */
#include "app_api/app_api.h"

#include "alert_rules/alert_rules.h"
#include "api/api_describe.h"
#include "app_api/api_publishes.h"
#include "clk/clk_now.h"
#include "cluster_clock/cluster_clock.h"
#include "jobs/jobs.h"
#include "level/level_origin.h"
#include "logstore_controller/logstore_controller.h"
#include "payloads/payloads.h"
#include "process/machine.h"
#include "process/process.h"
#include "text/text.h"
#include "token_cache/token_cache_denials.h"
#include "web/web_startup_wait.h"

enum {
    JOBS_SHOWN = 16
};

/* ---- status ---------------------------------------------------------------------------------- */

struct status_rows {
    struct json_out *out;
    const struct node_status *status;
    const struct node_cfg *cfg;
    const struct node *node;
    const struct app_api *api;
};

/* What this node sees of another one by itself. */
static void write_peer(struct json_out *out, const struct node_status *status,
                       const struct node_peer_status *peer)
{
    json_out_field_bool(out, "connected", peer->connected);
    if (peer->via != 0) {
        json_out_field_u64(out, "via", peer->via);
    }
    json_out_key(out, "last_heard_ms");
    if (peer->last_heard_ms == UINT64_MAX) {
        json_out_null(out);
    } else {
        json_out_u64(out, peer->last_heard_ms);
    }
    if (status->meta.role == RAFT_LEADER) {
        json_out_field_u64(out, "match", peer->match);
    }
    if (peer->refused[0] != '\0') {
        json_out_field_str(out, "refused", peer->refused);
    }
}

static void write_date(struct json_out *out, const char *key, clk_ms date_ms)
{
    char date[25];
    text_utc(date_ms, date);
    json_out_field_str(out, key, date);
}

static void write_clock_skew(struct json_out *out, struct node_skew skew)
{
    if (skew.is_known) {
        json_out_key(out, "clock_skew_ms");
        json_out_i64(out, skew.ms);
    }
    if (skew.is_reported) {
        write_date(out, "clock_skewed_since", skew.since_ms);
    }
}

static void write_clock(struct json_out *out, const struct node *node)
{
    json_out_key(out, "clock");
    json_out_object(out);
    write_date(out, "wall_time", clk_wall_ms());
    json_out_key(out, "offset_ms");
    json_out_i64(out, clk_cluster_offset_ms());
    json_out_field_bool(out, "usable", cluster_clock_is_usable(node_clock(node)));
    json_out_object_end(out);
}

static enum err write_member_row(void *context, const struct member *member)
{
    const struct status_rows *rows = context;
    const struct node_status *status = rows->status;
    const struct node_peer_status *peer = node_status_peer(status, member->node);
    api_write_member(rows->out, member, status);
    json_out_field_u64(rows->out, "incomplete_replicas",
                       payloads_incomplete(rows->node, member->node));
    write_clock_skew(rows->out, cluster_clock_skew(node_clock(rows->node), member->node));
    if (peer != NULL) {
        write_peer(rows->out, status, peer);
    }
    json_out_object_end(rows->out);
    return ERR_OK;
}

/* Where it is said to be; NULL: this start was not told. */
static const char *founder_address(const struct node_cfg *cfg, raft_node_id id)
{
    for (uint32_t i = 0; i < cfg->peer_count; i++) {
        if (cfg->peers[i].id == id) {
            return cfg->peers[i].peer_addr;
        }
    }
    return NULL;
}

static void write_stranger(const struct status_rows *rows, raft_node_id id)
{
    struct json_out *out = rows->out;
    const struct node_peer_status *peer = node_status_peer(rows->status, id);
    json_out_object(out);
    json_out_field_u64(out, "id", id);
    json_out_field_str(out, "state", "unknown");
    if (peer != NULL) {
        const char *addr = founder_address(rows->cfg, id);
        if (addr != NULL) {
            json_out_field_str(out, "peer_address", addr);
        }
        write_peer(out, rows->status, peer);
    } else {
        json_out_field_str(out, "name", rows->cfg->name);
        json_out_field_str(out, "peer_address", rows->cfg->peer_addr);
        json_out_field_str(out, "http_address", rows->cfg->http_addr);
    }
    json_out_object_end(out);
}

/* This node and its peers, if no row has told of them: the table is empty before the cluster is
 * formed, and after a crash without the file `commit`. Then they show whom the node waits for. */
static enum err write_strangers(struct status_rows *rows, struct table_txn *txn)
{
    const struct node_status *status = rows->status;
    for (uint32_t i = 0; i <= status->peer_count; i++) {
        struct member member;
        raft_node_id id = i == 0 ? status->self : status->peers[i - 1].id;
        enum err err = member_get(txn, id, &member);
        if (err == ERR_NOT_FOUND) {
            write_stranger(rows, id);
        } else if (err == ERR_OK && i == 0 && member_is_gone(&member)) {
            err = write_member_row(rows, &member);
        }
        if (err != ERR_OK && err != ERR_NOT_FOUND) {
            return err;
        }
    }
    return ERR_OK;
}

static void write_left_out(const struct status_rows *rows)
{
    json_out_key(rows->out, "doors_left_out");
    json_out_array(rows->out);
    for (uint32_t i = 0; i < rows->cfg->left_out_count; i++) {
        json_out_object(rows->out);
        json_out_field_str(rows->out, "door", rows->cfg->left_out[i].name);
        json_out_field_str(rows->out, "address", rows->cfg->left_out[i].addr);
        json_out_object_end(rows->out);
    }
    json_out_array_end(rows->out);
}

static void write_door_addr(struct json_out *out, const char *name, const struct net_addr *addr)
{
    char text[NET_ADDR_TEXT_MAX];
    json_out_field_str(out, name, addr->len > 0 ? net_addr_format(addr, text) : "");
}

static void write_self(const struct status_rows *rows)
{
    struct json_out *out = rows->out;
    json_out_key(out, "node");
    json_out_object(out);
    json_out_field_u64(out, "id", rows->cfg->id);
    json_out_field_str(out, "name", rows->cfg->name);
    json_out_field_str(out, "datacenter", rows->cfg->datacenter);
    json_out_field_str(out, "backend", rows->status->backend);
    json_out_field_str(out, "zookeeper", rows->cfg->zookeeper_addr);
    json_out_field_str(out, "eureka", rows->cfg->eureka_addr);
    json_out_field_str(out, "nacos", rows->cfg->nacos_addr);
    json_out_field_str(out, "nats", rows->cfg->nats_addr);
    write_door_addr(out, "loki", &rows->api->loki);
    write_door_addr(out, "syslog", &rows->api->syslog);
    write_door_addr(out, "gateway", &rows->api->gateway);
    write_door_addr(out, "gateway_tls", &rows->api->gateway_tls);
    write_left_out(rows);
    json_out_key(out, "reserved_addresses");
    json_out_array(out);
    for (size_t i = 0; i < rows->api->reserved_count; i++) {
        char text[NET_ADDR_TEXT_MAX];
        json_out_str(out, net_addr_format(&rows->api->reserved[i], text));
    }
    json_out_array_end(out);
    api_write_hex(out, "storage_id", rows->status->storage_id);
    json_out_field_u64(out, "boot_count", rows->status->boot_count);
    json_out_object_end(out);
}

static void write_leader(const struct status_rows *rows, struct table_txn *txn)
{
    struct json_out *out = rows->out;
    struct member member;
    uint32_t leader = rows->status->meta.leader;
    json_out_key(out, "leader");
    if (leader == 0) {
        json_out_null(out);
        return;
    }
    json_out_object(out);
    json_out_field_u64(out, "id", leader);
    json_out_field_bytes(
        out, "name", member_get(txn, leader, &member) == ERR_OK ? member.name : bytes_of(NULL, 0));
    json_out_object_end(out);
}

static void write_raft(const struct status_rows *rows)
{
    struct json_out *out = rows->out;
    const struct node_status *status = rows->status;
    const struct raft_view *meta = &status->meta;
    json_out_field_u64(out, "term", meta->term);
    json_out_field_str(out, "role", raft_role_name(meta->role));
    json_out_field_bool(out, "voter", meta->is_voter);
    json_out_field_bool(out, "repairing", meta->repairing);
    json_out_key(out, "indices");
    json_out_object(out);
    json_out_field_u64(out, "first", meta->first);
    json_out_field_u64(out, "last", meta->last);
    json_out_field_u64(out, "durable", meta->durable);
    json_out_field_u64(out, "commit", meta->commit);
    json_out_field_u64(out, "applied", status->applied);
    json_out_field_u64(out, "snapshot", status->snapshot_index);
    json_out_field_u64(out, "config", meta->config_index);
    json_out_object_end(out);
    json_out_field_u64(out, "lag",
                       meta->commit > status->applied ? meta->commit - status->applied : 0);
    json_out_key(out, "wal");
    json_out_object(out);
    json_out_field_u64(out, "bytes", status->wal_bytes);
    json_out_field_u64(out, "durable_sequence", status->wal_durable_seq);
    json_out_object_end(out);
    struct process_usage usage;
    process_usage_get(&usage);
    json_out_key(out, "memory");
    json_out_object(out);
    json_out_field_u64(out, "resident", usage.resident_bytes);
    json_out_field_u64(out, "private", usage.private_bytes);
    json_out_object_end(out);
}

static void write_scrub(const struct status_rows *rows)
{
    struct json_out *out = rows->out;
    const struct node_scrub_status *scrub = &rows->status->scrub;
    char last[25];
    text_utc(scrub->last_pass_ms, last);
    json_out_key(out, "scrub");
    json_out_object(out);
    json_out_field_u64(out, "rate", rows->cfg->scrub_bytes_per_s);
    json_out_field_u64(out, "bytes", scrub->bytes);
    json_out_field_u64(out, "passes", scrub->passes);
    json_out_key(out, "last_pass");
    if (scrub->passes == 0) {
        json_out_null(out);
    } else {
        json_out_str(out, last);
    }
    json_out_field_u64(out, "damages", scrub->damages);
    json_out_field_u64(out, "damaged_now", scrub->damaged_now);
    json_out_object_end(out);
}

static void write_jobs(const struct status_rows *rows)
{
    struct json_out *out = rows->out;
    json_out_key(out, "jobs");
    json_out_array(out);
    struct job_view jobs[JOBS_SHOWN];
    size_t count = node_jobs_look(rows->node, jobs, JOBS_SHOWN);
    for (size_t i = 0; i < count; i++) {
        const struct job_view *job = &jobs[i];
        json_out_object(out);
        json_out_field_str(out, "name", job->name);
        json_out_field_bool(out, "waits", job->waits);
        json_out_field_u64(out, "ms", job->ms);
        json_out_field_u64(out, "bytes", job->bytes);
        json_out_object_end(out);
    }
    json_out_array_end(out);
}

static void write_restore(const struct status_rows *rows)
{
    struct json_out *out = rows->out;
    json_out_key(out, "restore_bytes");
    json_out_object(out);
    json_out_field_u64(out, "received", node_restore_bytes(rows->node, NODE_RESTORE_RECEIVED));
    json_out_field_u64(out, "verified", node_restore_bytes(rows->node, NODE_RESTORE_VERIFIED));
    json_out_field_u64(out, "applied", node_restore_bytes(rows->node, NODE_RESTORE_APPLIED));
    json_out_object_end(out);
}

static void write_machine(const struct status_rows *rows)
{
    struct json_out *out = rows->out;
    struct machine_resources machine;
    process_machine_resources(rows->cfg->data_dir, &machine);
    json_out_field_object(out, "machine");
    json_out_field_u64(out, "cores", machine.processors);
    json_out_field_u64(out, "cpu_ms", machine.cpu_ms);
    json_out_field_u64(out, "uptime_ms", (uint64_t)clk_uptime_us() / 1000);
    json_out_field_u64(out, "memory", machine.memory_used_bytes);
    json_out_field_u64(out, "memory_total", machine.memory_bytes);
    json_out_field_u64(out, "disk_total", machine.disk_bytes);
    json_out_object_end(out);
}

static void write_room(const struct status_rows *rows)
{
    struct json_out *out = rows->out;
    const struct node_room *room = &rows->status->room;
    json_out_key(out, "disk");
    json_out_object(out);
    json_out_field_u64(out, "free", room->free_bytes);
    json_out_field_u64(out, "reserve", room->reserve_bytes);
    json_out_field_bool(out, "short", room->disk_is_short);
    json_out_field_bool(out, "refuses_data", node_refuses_data(rows->node) != NODE_LACKS_NOTHING);
    json_out_object_end(out);
    json_out_key(out, "state");
    json_out_object(out);
    json_out_field_u64(out, "bytes", room->state_bytes);
    json_out_field_u64(out, "limit", room->state_limit_bytes);
    json_out_field_bool(out, "full", room->state_is_full);
    json_out_object_end(out);
}

static void write_store_status(struct json_out *out, const char *key, struct logs_status status)
{
    char oldest[25] = "";
    if (status.oldest > 0) {
        text_utc((uint64_t)status.oldest / CLK_MS(1), oldest);
    }
    json_out_key(out, key);
    json_out_object(out);
    json_out_field_u64(out, "bytes", status.disk_bytes);
    json_out_field_u64(out, "files", status.units);
    json_out_field_str(out, "oldest", oldest);
    json_out_field_u64(out, "follower", status.follower);
    json_out_field_u64(out, "alone_bytes", status.alone_bytes);
    json_out_field_u64(out, "damaged", status.damaged);
    json_out_field_str(out, "refuses", status.refuses != ERR_OK ? err_text(status.refuses) : "");
    json_out_object_end(out);
}

static void write_soft_map(struct json_out *out, struct node_edge *edge)
{
    struct node_soft_status soft;
    node_soft_status_get(edge, &soft);
    json_out_key(out, "soft");
    json_out_object(out);
    json_out_field_u64(out, "records", soft.records);
    json_out_field_u64(out, "bytes", soft.bytes);
    json_out_field_u64(out, "removals", soft.removals);
    json_out_field_u64(out, "leases", soft.leases);
    api_write_hex(out, "digest", soft.digest);
    json_out_key(out, "members");
    json_out_array(out);
    for (uint32_t i = 0; i < soft.member_count; i++) {
        const struct node_soft_member *member = &soft.members[i];
        json_out_object(out);
        json_out_field_u64(out, "id", member->id);
        json_out_field_str(out, "sight", member->sight);
        json_out_field_bool(out, "equal", member->is_equal);
        json_out_key(out, "hears");
        json_out_array(out);
        for (uint32_t j = 0; j < soft.member_count; j++) {
            if ((member->hears >> j & 1) != 0) {
                json_out_u64(out, soft.members[j].id);
            }
        }
        json_out_array_end(out);
        json_out_object_end(out);
    }
    json_out_array_end(out);
    json_out_object_end(out);
}

static enum err render_status(struct api_read *read, struct json_out *out,
                              const struct node_snapshot *snapshot, uint64_t index)
{
    (void)index;
    struct web *web = read->ask.frontend->web;
    struct node_status *status = arena_alloc(read->ask.http->arena, sizeof(*status));
    if (status == NULL) {
        return ERR_FULL;
    }
    node_status_get(web->edge, status);
    struct status_rows rows = {.out = out,
                               .status = status,
                               .cfg = node_config(web->node),
                               .node = web->node,
                               .api = api_context(&read->ask)};
    json_out_object(out);
    write_self(&rows);
    api_write_hex(out, "cluster_id", status->cluster_id);
    write_leader(&rows, snapshot->txn);
    json_out_field_bool(out, "known_leader", snapshot->known_leader);
    json_out_key(out, "last_contact_ms");
    if (snapshot->had_leader) {
        json_out_u64(out, snapshot->last_contact_ms);
    } else {
        json_out_null(out);
    }
    json_out_field_bool(out, "asks_for_tokens", web_asks(&read->ask));
    json_out_field_bool(out, "starting", node_is_young(web->node) || web_awaits_acls(&read->ask));
    const char *gap = rows.api->isolation_gap != NULL ? *rows.api->isolation_gap : NULL;
    if (gap != NULL) {
        json_out_field_str(out, "not_isolated", gap);
        json_out_field_str(out, "no_containers", *rows.api->container_gap);
    }
    write_raft(&rows);
    json_out_field_str(out, "members_wait", status->members_wait);
    uint32_t origin = 0;
    TRY(level_read_origin(snapshot->txn, &origin));
    json_out_field_object(out, "level");
    api_write_level(out, web->node, status);
    json_out_field_u64(out, "origin", origin);
    json_out_object_end(out);
    enum err err = api_write_group_summary(out, snapshot->txn);
    write_clock(out, web->node);
    write_scrub(&rows);
    write_jobs(&rows);
    write_restore(&rows);
    if (web_may(&read->ask, ACCESS_OPERATOR, ACCESS_READ, bytes_of(NULL, 0))) {
        write_machine(&rows);
    }
    write_room(&rows);
    api_write_rejected_publishes(out, web->edge, snapshot->txn, status);
    if (rows.api->logs != NULL) {
        write_store_status(out, "logs", logs_status(rows.api->logs));
        write_store_status(out, "metrics", metric_store_status(rows.api->logs));
        json_out_key(out, "rules");
        alert_rules_write_unwell(rows.api->rules, out);
    }
    write_soft_map(out, web->edge);
    json_out_key(out, "members");
    json_out_array(out);
    if (err == ERR_OK) {
        err = member_each(snapshot->txn, write_member_row, &rows);
    }
    if (err == ERR_OK) {
        err = write_strangers(&rows, snapshot->txn);
    }
    if (err == ERR_OK) {
        json_out_array_end(out);
        json_out_object_end(out);
    }
    return err;
}

/* Load balancers get a 200 response. The command line and a caller with an invalid token get an
 * error, because they would take the short response for a cluster without members. */
static void respond_to_stranger(const struct web_ask *request)
{
    const struct bytes agent = http_request_header(request->http, BYTES_LITERAL("User-Agent"));
    if (web_caller(request->http) == NULL || bytes_eq_str(agent, TOKEN_CACHE_OWN_AGENT)) {
        web_reject_stranger(request);
    } else {
        web_answer_text(request, 200, "application/json", "{\"alive\":true}");
    }
}

void api_status(const struct web_ask *ask)
{
    if (web_is_stranger(ask)) {
        respond_to_stranger(ask);
        return;
    }
    struct api_read *read = api_read_new(ask);
    if (read != NULL) {
        read->read.consistency = NODE_STALE;
        read->render = render_status;
        api_read_start(read);
    }
}
