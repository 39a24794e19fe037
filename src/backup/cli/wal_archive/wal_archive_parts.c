/* Turns the plan of a restore into a part that offsite_replay.c loads. See wal_archive.h. */
#include "wal_archive/wal_archive_priv.h"

#include "fleet_cli/cli_volume.h"
#include "json_in/json_member.h"
#include "loop/loop.h"

/* A running database's newest commits reach the archive within this time. */
#define CATCH_UP_WAIT CLK_S(90)

enum {
    CATCH_UP_POLL_MS = 500
};

struct archive_search {
    const char *tag;
    const json_t *lineage;
    json_t *snapshots;
    uint64_t wanted_host; /* 0 for the off-site repository */
    bool has_wanted_host;
};

const json_t *wal_archive_service_of(const json_t *volume)
{
    JSON_IN_FOREACH (service, json_object_get(volume, "services")) {
        if (json_member_is_true(service, "archives_wal")) {
            return service;
        }
    }
    return NULL;
}

json_t *wal_archive_list_servers(const json_t *listing, const json_t *volume)
{
    json_t *servers = json_array();
    JSON_IN_FOREACH (row, json_object_get(listing, "volumes")) {
        const char *name = cli_volume_are_replicas(volume, row) ? client_text(row, "replica_member")
                           : cli_fleet_field_is(row, "name", client_text(volume, "name"))
                               ? client_text(wal_archive_service_of(row), "name")
                               : "";
        JSON_IN_FOREACH (service, json_object_get(row, "services")) {
            if (cli_fleet_field_is(service, "name", name) &&
                json_member_is_true(service, "running") &&
                json_member_is_true(service, "enabled") &&
                cli_fleet_field_is(row, "state", "ready")) {
                (void)json_array_append_new(servers,
                                            json_pack("{s:s,s:s,s:I}", "service", name, "directory",
                                                      client_text(row, "directory"), "node_id",
                                                      (json_int_t)client_number(row, "node_id")));
            }
        }
    }
    return servers;
}

static const json_t *record_of(const json_t *volume)
{
    return json_object_get(json_object_get(volume, "backup"), "archive");
}

static const char *format_time(struct offsite_command_context *o, clk_ms time_ms)
{
    char text[25];
    text_utc(time_ms, text);
    return offsite_sprintf(o, "%s", text);
}

static int list_repository(struct offsite_command_context *o, void *context)
{
    struct archive_search *search = context;
    CLIENT_TRY(wal_archive_list_snapshots(o, search->tag, search->lineage, search->snapshots));
    search->has_wanted_host |= client_number(o->repository, "node_id") == search->wanted_host &&
                               json_object_get(o->repository, "replaced") == NULL;
    return CLIENT_OK;
}

static json_t *describe_stream(const json_t *snapshot, const char *id, uint64_t bytes,
                               uint64_t skip)
{
    return json_pack("{s:s,s:I,s:I,s:O}", "snapshot", id, "bytes", (json_int_t)bytes, "skip",
                     (json_int_t)skip, "repository", json_object_get(snapshot, "repository"));
}

/* Returns the target for the recipe's operation "replay", whose time is on the clock of the
 * database's machine, and has no "Z". */
static const char *format_target(struct offsite_command_context *o, const struct wal_plan *plan,
                                 clk_ms time_ms)
{
    const struct wal_record *stop = plan->stop;
    if (time_ms == WAL_CHAIN_LATEST) {
        return offsite_sprintf(o, "%llu", (unsigned long long)stop->marker);
    }
    const char *time =
        format_time(o, wal_archive_number_tag(stop->origin, "clock:") - (stop->time_ms - time_ms));
    return offsite_sprintf(o, "%llu %.*s", (unsigned long long)plan->base->to,
                           (int)strlen(time) - 1, time);
}

/* Returns NULL if the catalog lacks the time. */
static json_t *plan_part(struct offsite_command_context *o, const struct wal_catalog *catalog,
                         clk_ms time_ms, const char *service)
{
    struct wal_plan plan = {.pieces = offsite_alloc(o, (catalog->count + 1) * sizeof(void *))};
    if (!wal_chain_plan(catalog, time_ms, &plan)) {
        return NULL;
    }
    json_t *streams = json_array();
    uint64_t reached = plan.base->from;
    for (size_t i = 0; i < plan.count; reached = plan.pieces[i++]->to) {
        const struct wal_record *piece = plan.pieces[i];
        (void)json_array_append_new(
            streams, describe_stream(piece->origin, client_text(piece->origin, "id"),
                                     piece->to - piece->from, reached - piece->from));
    }
    const char *time = format_time(o, min_u64(plan.stop->time_ms, time_ms));
    const char *target = format_target(o, &plan, time_ms);
    const json_t *base = plan.base->origin;
    return offsite_keep_json_until_exit(
        o, json_pack("{s:I,s:s,s:s,s:s,s:I,s:o,s:o,s:s}", "end", (json_int_t)plan.stop->to,
                     "service", service, "time", time, "chain", offsite_tag_value(base, "chain:"),
                     "bytes", (json_int_t)(plan.base->size + reached - plan.base->from), "base",
                     describe_stream(base, offsite_tag_value(base, "data:"), plan.base->size, 0),
                     "pieces", streams, "replay",
                     offsite_sprintf(o, "%llu %s", (unsigned long long)plan.base->from, target)));
}

static const char *describe_neighbor(struct offsite_command_context *o, const char *side,
                                     clk_ms time_ms)
{
    const char *time = format_time(o, time_ms);
    return time_ms > 0 ? offsite_sprintf(o, "; the nearest %s time is \"%.10s %.8s UTC\"", side,
                                         time, time + 11)
                       : "";
}

/* Returns the volume's row once the archive has reached `time_ms`, or cannot do so soon. */
static const json_t *await_archive(struct offsite_command_context *o, const json_t *volume,
                                   clk_ms time_ms)
{
    const clk_ns deadline = loop_clock() + CATCH_UP_WAIT;
    for (bool is_first = true; cli_fleet_time_field(record_of(volume), "last") < time_ms &&
                               time_ms != WAL_CHAIN_LATEST && loop_clock() < deadline;
         is_first = false) {
        cli_pause_ms(CATCH_UP_POLL_MS);
        json_t *listing =
            offsite_keep_json_until_exit(o, cli_fleet_try_get(o->client, CLI_VOLUMES));
        const json_t *current = cli_volume_find(listing, client_text(volume, "name"));
        volume = wal_archive_service_of(current) != NULL ? current : volume;
        const json_t *servers =
            offsite_keep_json_until_exit(o, wal_archive_list_servers(listing, volume));
        if (listing != NULL && json_array_size(servers) == 0) {
            break;
        }
        if (is_first) {
            offsite_print("Waiting for the archive to reach that time");
        }
    }
    return volume;
}

/* An idle database gets no markers, so the last one stands for all times up to the record's. That
 * holds only if the catalog reaches the record's position. */
static json_t *find_part_in_catalog(struct offsite_command_context *o,
                                    const struct wal_catalog *catalog, const json_t *volume,
                                    clk_ms time_ms)
{
    const char *service = client_text(wal_archive_service_of(volume), "name");
    const json_t *record = record_of(volume);
    const clk_ms last_ms = cli_fleet_time_field(record, "last");
    const bool is_latest = time_ms == WAL_CHAIN_LATEST;
    json_t *part = plan_part(o, catalog, time_ms, service);
    json_t *latest = is_latest ? part : plan_part(o, catalog, WAL_CHAIN_LATEST, service);
    const clk_ms marker_ms = cli_fleet_time_field(latest, "time");
    if (time_ms < marker_ms || (!is_latest && time_ms > last_ms) ||
        !cli_fleet_field_is(latest, "chain", client_text(record, "id")) ||
        client_number(latest, "end") < client_number(record, "position")) {
        return part;
    }
    const char *time = format_time(o, max_u64(marker_ms, min_u64(time_ms, last_ms)));
    (void)json_object_set_new(latest, "time", json_string(time));
    return latest;
}

int wal_archive_find_part(struct offsite_command_context *o, const json_t *volume, clk_ms time_ms,
                          json_t **ret_part)
{
    struct offsite_command_context archive = *o;
    volume = await_archive(o, volume, time_ms);
    const char *name = client_text(volume, "name");
    const bool is_latest = time_ms == WAL_CHAIN_LATEST;
    struct archive_search search = {.tag = offsite_sprintf(o, OFFSITE_VOLUME_TAG "%s", name),
                                    .lineage = wal_archive_list_lineage(o, o->cluster_id),
                                    .snapshots = offsite_keep_json_until_exit(o, json_array()),
                                    .wanted_host = client_number(record_of(volume), "node_id")};
    archive.is_archive = true;
    (void)offsite_for_each_repository(&archive, list_repository, &search);
    const struct wal_catalog catalog = wal_archive_read_catalog(o, search.snapshots, name);
    json_t *part = search.has_wanted_host || !is_latest
                       ? find_part_in_catalog(o, &catalog, volume, time_ms)
                       : NULL;
    if (part != NULL) {
        *ret_part = part;
        return CLIENT_OK;
    }
    const struct wal_neighbors near = wal_chain_find_neighbors(&catalog, time_ms);
    return client_fail(o->client, CLIENT_FAILED, "the archive of volume %s %s%s%s", name,
                       !search.has_wanted_host ? "cannot be read"
                       : is_latest             ? "has no base backup yet"
                                               : "does not cover that time",
                       describe_neighbor(o, "earlier", near.before_ms),
                       describe_neighbor(o, "later", near.after_ms));
}

json_t *wal_archive_find_newer_part(struct offsite_command_context *o, const json_t *volume,
                                    const json_t *stored)
{
    struct offsite_command_context archive = *o;
    json_t *snapshots = offsite_keep_json_until_exit(o, json_array());
    json_t *lineage = offsite_keep_json_until_exit(o, json_object());
    json_t *backups = NULL;
    const char *name = client_text(volume, "name");
    archive.is_archive = true;
    const int code = offsite_list_snapshots_by_tag(o, OFFSITE_TAG, &backups);
    JSON_IN_FOREACH (backup, backups) {
        if (strncmp(client_text(backup, "id"), client_text(stored, "backup"), OFFSITE_ID_LEN) ==
            0) {
            (void)json_object_set(lineage, offsite_cluster_of(backup), json_true());
        }
    }
    if (code != CLIENT_OK ||
        wal_archive_list_snapshots(&archive, offsite_sprintf(o, OFFSITE_VOLUME_TAG "%s", name),
                                   lineage, snapshots) != CLIENT_OK) {
        (void)client_fail(o->client, CLIENT_OK, "warning: volume %s gets only its last backup",
                          name);
    }
    const struct wal_catalog catalog = wal_archive_read_catalog(o, snapshots, name);
    json_t *part = plan_part(o, &catalog, WAL_CHAIN_LATEST,
                             client_text(wal_archive_service_of(volume), "name"));
    return cli_fleet_time_field(part, "time") > cli_fleet_time_field(stored, "time") ? part : NULL;
}
