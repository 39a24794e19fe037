/* Maintains an edge thread's copy of the stream directory and of the rows of the streams' Raft
 * groups. The change feed reports which stream names have changed, and they are reread once, at the
 * end of the loop turn. */
#include "jetstream_runtime/js_edge.h"
#include "jetstream_runtime/js_home.h"
#include "jetstream_runtime/js_publish.h"
#include "jetstream_runtime/js_suspend.h"
#include "mem/mem.h"
#include "member/member.h"
#include "node/node_ext.h"
#include "setting/setting.h"

enum {
    /* if the changed names exceed this, the whole directory is reread */
    CHANGED_NAMES_BYTES = 64 * 1024
};

#include <stdio.h>

#define DIRECTORY_RETRY CLK_MS(100)

/* ---- groups ---------------------------------------------------------------------------------- */

static bool js_group_has_id(const struct map_node *node, const void *key)
{
    return CONTAINER_OF_CONST(node, struct js_raft_group_state, by_id)->id ==
           *(const raft_group_id *)key;
}

struct js_raft_group_state *js_group_find(struct js_thread_state *edge, raft_group_id id)
{
    struct map_node *node = map_find(&edge->directory.groups, hash_u64(id), js_group_has_id, &id);
    return node == NULL ? NULL : CONTAINER_OF(node, struct js_raft_group_state, by_id);
}

static void schedule_directory_refresh(struct js_thread_state *edge);

struct js_raft_group_state *js_group_find_or_add(struct js_thread_state *edge, raft_group_id id)
{
    struct js_raft_group_state *group = js_group_find(edge, id);
    if (group == NULL) {
        group = mem_alloc(sizeof(*group));
        group->edge = edge;
        group->id = id;
        list_init(&group->streams);
        list_init(&group->waiting);
        list_init(&group->queue.entries);
        map_insert(&edge->directory.groups, &group->by_id, hash_u64(id));
        edge->directory.cluster_changed = true;
        schedule_directory_refresh(edge);
    }
    return group;
}

static void free_js_group(struct js_raft_group_state *group)
{
    struct js_thread_state *edge = group->edge;
    CHECK(group->home == NULL && list_empty(&group->queue.entries));
    loop_call_cancel(&group->queue.flush);
    loop_timer_cancel(edge->loop, &group->queue.retry_timer);
    loop_timer_cancel(edge->loop, &group->forward_retry);
    map_remove(&edge->directory.groups, &group->by_id);
    mem_free(group);
}

bool js_group_has_reachable_quorum(const struct js_thread_state *edge, const struct group *row)
{
    uint32_t voters = 0;
    uint32_t reachable = 0;
    for (uint32_t i = 0; i < row->seen.member_count; i++) {
        raft_node_id node = row->seen.members[i].node;
        if (row->seen.members[i].role == RAFT_VOTER) {
            voters++;
            reachable +=
                node == edge->self.node || node_peer_silence_ms(edge->node, node) < NODE_SILENT_MS;
        }
    }
    return row->state == GROUP_SERVING && 2 * reachable > voters;
}

static enum err cache_name_and_count_member(void *context, const struct member *member)
{
    struct js_stream_directory_cache *directory = context;
    if (member->node <= NODE_ID_MAX) {
        mem_free(directory->names[member->node]);
        directory->names[member->node] = mem_dup_bytes(member->name);
    }
    directory->members += member->state != MEMBER_LEFT;
    return ERR_OK;
}

enum err js_directory_reload_cluster_info(struct js_thread_state *edge, struct table_txn *txn)
{
    struct js_stream_directory_cache *directory = &edge->directory;
    directory->members = 0;
    enum err err = member_each(txn, cache_name_and_count_member, directory);
    if (err == ERR_OK) {
        err = setting_u64(txn, SETTING_QUEUE_MIN_REPLICAS, &directory->min_replicas);
    }
    if (err == ERR_OK) {
        err = setting_u64(txn, SETTING_GROUP_REPLICAS, &directory->group_replicas);
    }
    MAP_FOREACH (node, &directory->groups) {
        struct js_raft_group_state *group = CONTAINER_OF(node, struct js_raft_group_state, by_id);
        if (err == ERR_OK) {
            err = group_get(txn, group->id, &group->row);
        }
        if (err == ERR_NOT_FOUND) {
            group->row = (struct group){.id = 0};
            err = ERR_OK;
        }
    }
    directory->cluster_changed = err != ERR_OK;
    return err;
}

void js_out_cluster(struct json_out *out, struct js_thread_state *edge, raft_group_id group)
{
    const struct js_raft_group_state *js_group = js_group_find(edge, group);
    char *const *names = edge->directory.names;
    if (js_group == NULL || edge->directory.members <= 1) {
        return;
    }
    const struct group_observed *seen = &js_group->row.seen;
    char name[sizeof("group-") + 10];
    (void)snprintf(name, sizeof(name), "group-%u", (unsigned)group);
    json_out_field_object(out, "cluster");
    json_out_field_str(out, "name", node_config(edge->node)->datacenter);
    json_out_field_str(out, "raft_group", name);
    json_out_field_str(out, "leader", names[seen->leader] != NULL ? names[seen->leader] : "");
    json_out_field_array(out, "replicas");
    for (uint32_t i = 0; i < seen->member_count; i++) {
        raft_node_id node = seen->members[i].node;
        uint64_t silence_ms = node == edge->self.node ? 0 : node_peer_silence_ms(edge->node, node);
        if (node == seen->leader || names[node] == NULL) {
            continue;
        }
        json_out_object(out);
        json_out_field_str(out, "name", names[node]);
        json_out_field_bool(out, "current",
                            silence_ms < NODE_SILENT_MS && seen->members[i].role == RAFT_VOTER);
        if (silence_ms >= NODE_SILENT_MS) {
            json_out_field_bool(out, "offline", true);
        }
        json_out_field_u64(out, "active", silence_ms == UINT64_MAX ? 0 : CLK_MS(silence_ms));
        json_out_object_end(out);
    }
    json_out_array_end(out);
    json_out_object_end(out);
}

/* ---- streams --------------------------------------------------------------------------------- */

static bool js_stream_has_name(const struct map_node *node, const void *key)
{
    return bytes_eq(CONTAINER_OF_CONST(node, struct js_cached_stream, by_name)->name,
                    *(const struct bytes *)key);
}

static bool js_stream_has_id(const struct map_node *node, const void *key)
{
    return CONTAINER_OF_CONST(node, struct js_cached_stream, by_id)->id == *(const uint64_t *)key;
}

static struct js_cached_stream *find_js_stream(struct js_thread_state *edge, struct bytes name)
{
    struct map_node *node =
        map_find(&edge->directory.by_name, hash_bytes(edge->seed, name), js_stream_has_name, &name);
    return node == NULL ? NULL : CONTAINER_OF(node, struct js_cached_stream, by_name);
}

const struct js_cached_stream *js_stream_by_name(struct js_thread_state *edge, struct bytes name)
{
    const struct js_cached_stream *stream = find_js_stream(edge, name);
    return stream != NULL && !stream->deleting ? stream : NULL;
}

const struct js_cached_stream *js_stream_by_id(struct js_thread_state *edge, uint64_t id)
{
    struct map_node *node = map_find(&edge->directory.by_id, hash_u64(id), js_stream_has_id, &id);
    const struct js_cached_stream *stream =
        node == NULL ? NULL : CONTAINER_OF(node, struct js_cached_stream, by_id);
    return stream != NULL && !stream->deleting ? stream : NULL;
}

bool js_stream_is_in_directory(struct js_thread_state *edge, uint64_t id)
{
    return map_find(&edge->directory.by_id, hash_u64(id), js_stream_has_id, &id) != NULL;
}

static void uncache_and_unsubscribe_stream(struct js_thread_state *edge,
                                           struct js_cached_stream *stream)
{
    for (size_t i = 0; i < stream->sub_count; i++) {
        broker_unsubscribe(edge->broker, &stream->subs[i].sub);
    }
    map_remove(&edge->directory.by_name, &stream->by_name);
    map_remove(&edge->directory.by_id, &stream->by_id);
    list_remove(&stream->in_group);
    list_remove(&stream->in_mirrors);
    js_update_memory_gauge(edge, stream_config_memory_cost(&stream->config), 0);
    mem_free(stream->subs);
    mem_free(stream);
}

/* Subscribes to the stream's subjects. Returns ERR_FULL if the broker is full; the subscriptions
 * made so far remain, and the rest are retried later. */
static enum err subscribe_stream(struct js_thread_state *edge, struct js_cached_stream *stream)
{
    struct bytes subject;
    size_t count = 0;
    for (struct bytes list = stream->config.subjects; stream_filters_next(&list, &subject);) {
        count++;
    }
    stream->subs = mem_alloc_array(count, sizeof(*stream->subs));
    for (struct bytes list = stream->config.subjects; stream_filters_next(&list, &subject);) {
        struct js_stream_sub *sub = &stream->subs[stream->sub_count++];
        sub->stream = stream;
        sub->sub.deliver = js_publish_on_message;
        sub->sub.client = &edge->client;
        sub->sub.local = true;
        if (broker_subscribe(edge->broker, &sub->sub, subject, bytes_of(NULL, 0)) == ERR_FULL) {
            return ERR_FULL;
        }
    }
    return ERR_OK;
}

static enum err cache_and_subscribe_stream(void *context, const struct stream_dir_entry *entry)
{
    struct js_thread_state *edge = context;
    const struct stream_config *config = &entry->config;
    struct js_cached_stream *stream = find_js_stream(edge, config->name);
    if (stream != NULL) {
        uncache_and_unsubscribe_stream(edge, stream);
    }
    stream = mem_alloc(sizeof(*stream) + config->name.len + config->subjects.len +
                       config->extra.len + config->origins.len);
    uint8_t *at = (uint8_t *)(stream + 1);
    stream->config = *config;
    stream->config.name = js_append_bytes(&at, config->name);
    stream->config.subjects = js_append_bytes(&at, config->subjects);
    stream->config.extra = js_append_bytes(&at, config->extra);
    stream->config.origins = js_append_bytes(&at, config->origins);
    stream->extra = js_extra_config_decode(&stream->config);
    js_update_memory_gauge(edge, 0, stream_config_memory_cost(config));
    stream->name = stream->config.name;
    stream->id = entry->id;
    stream->group = entry->group;
    stream->version = entry->version;
    stream->created_ms = entry->created_ms;
    stream->deleting = entry->deleting;
    stream->group_state = js_group_find_or_add(edge, entry->group);
    list_push_back(&stream->group_state->streams, &stream->in_group);
    list_init(&stream->in_mirrors);
    if (config->is_mirror && !entry->deleting) {
        list_push_back(&edge->directory.mirrors, &stream->in_mirrors);
    }
    map_insert(&edge->directory.by_name, &stream->by_name, hash_bytes(edge->seed, stream->name));
    map_insert(&edge->directory.by_id, &stream->by_id, hash_u64(stream->id));
    if (!entry->deleting && !stream->extra.is_restoring && !edge->is_disabled &&
        subscribe_stream(edge, stream) != ERR_OK) {
        edge->directory.is_broker_full = true;
    }
    return ERR_OK;
}

static void uncache_all_streams(struct js_thread_state *edge)
{
    MAP_FOREACH (node, &edge->directory.groups) {
        LIST_FOREACH_SAFE (link, after,
                           &CONTAINER_OF(node, struct js_raft_group_state, by_id)->streams) {
            uncache_and_unsubscribe_stream(edge,
                                           CONTAINER_OF(link, struct js_cached_stream, in_group));
        }
    }
}

static enum err reload_changed_streams(struct js_thread_state *edge, struct table_txn *txn)
{
    struct reader r = reader_of(buf_bytes(&edge->directory.changed));
    enum err err = ERR_OK;
    while (err == ERR_OK && reader_left(&r) > 0) {
        struct bytes name = read_blob(&r, reader_left(&r));
        struct js_cached_stream *old = find_js_stream(edge, name);
        struct stream_dir_entry entry;
        err = stream_directory_get(txn, name, &entry);
        if (err == ERR_OK) {
            err = cache_and_subscribe_stream(edge, &entry);
        } else if (err == ERR_NOT_FOUND && old != NULL) {
            uncache_and_unsubscribe_stream(edge, old);
        }
        err = err == ERR_NOT_FOUND ? ERR_OK : err;
    }
    return err;
}

enum err js_directory_refresh(struct js_thread_state *edge, struct table_txn *txn)
{
    struct js_stream_directory_cache *directory = &edge->directory;
    enum err err = ERR_OK;
    if (directory->all_changed) {
        directory->is_broker_full = false;
        directory->reloads++;
        uncache_all_streams(edge);
        err = stream_directory_each(txn, cache_and_subscribe_stream, edge);
    } else {
        err = reload_changed_streams(edge, txn);
    }
    if (err == ERR_OK) {
        err = stream_directory_highest_id(txn, &directory->highest_id);
    }
    directory->all_changed = err != ERR_OK;
    buf_clear(&directory->changed);
    if (err == ERR_OK && directory->cluster_changed && directory->groups.count > 0) {
        err = js_directory_reload_cluster_info(edge, txn);
    }
    return err;
}

void js_stream_create_if_missing(struct js_thread_state *edge, const struct stream_config *config,
                                 raft_group_id group)
{
    if (js_stream_by_name(edge, config->name) == NULL) {
        js_command_propose_no_wait(
            edge, STREAM_CMD_CREATE,
            stream_create_encode(config, group, js_cleared_scratch_buffer(edge)));
    }
}

void js_delete_unfinished_restore(struct js_thread_state *edge, struct bytes name, uint64_t id)
{
    struct buf *command = js_cleared_scratch_buffer(edge);
    const enum err err = stream_condition_encode(id, STREAM_CMD_DELETE, command);
    js_command_propose_no_wait(edge, STREAM_CMD_IF_NEW,
                               err == ERR_OK ? stream_delete_encode(name, command) : err);
}

/* ---- watching for changes -------------------------------------------------------------------- */

struct directory_read {
    struct node_reading reading;
    struct js_thread_state *edge;
    enum err err;
};

/* The watch must have named every stream that `highest_id` counts. A new stream would otherwise
 * look deleted, and its origins would stop holding messages for it. */
static void on_directory_snapshot(struct node_reading *reading, enum err err,
                                  const struct node_snapshot *snapshot)
{
    struct directory_read *read = CONTAINER_OF(reading, struct directory_read, reading);
    if (err == ERR_OK && !read->edge->directory.all_changed) {
        node_deliver_changes(read->edge->node_edge, snapshot);
    }
    read->err = err == ERR_OK ? js_directory_refresh(read->edge, snapshot->txn) : err;
}

static void on_directory_retry(struct loop_timer *timer)
{
    struct js_thread_state *edge =
        CONTAINER_OF(timer, struct js_thread_state, directory.retry_timer);
    edge->directory.all_changed = edge->directory.all_changed || edge->directory.is_broker_full;
    schedule_directory_refresh(edge);
}

/* Opens or closes each group's home and frees unused groups. Iterates over a copy, because
 * callbacks may add groups to the map. */
static void update_group_ownership(struct js_thread_state *edge)
{
    size_t count = 0;
    struct js_raft_group_state **all =
        mem_alloc_array(edge->directory.groups.count, sizeof(void *));
    MAP_FOREACH (node, &edge->directory.groups) {
        all[count++] = CONTAINER_OF(node, struct js_raft_group_state, by_id);
    }
    for (size_t i = 0; i < count; i++) {
        js_group_owner_open_or_close(all[i]);
        if (list_empty(&all[i]->streams) && list_empty(&all[i]->waiting) &&
            list_empty(&all[i]->queue.entries)) {
            free_js_group(all[i]);
        }
    }
    mem_free((void *)all);
    edge->hooks->homes_changed(edge);
}

static void on_directory_refresh(struct loop_call *call)
{
    struct js_thread_state *edge = CONTAINER_OF(call, struct js_thread_state, directory.refresh);
    struct js_stream_directory_cache *directory = &edge->directory;
    struct directory_read read = {.reading.done = on_directory_snapshot, .edge = edge};
    CHECK_OK(node_read(edge->node_edge, &(struct node_call){0}, NODE_STALE, &read.reading));
    const enum err err = read.err;
    if (err != ERR_OK ||
        (directory->is_broker_full && !loop_timer_is_set(&directory->retry_timer))) {
        clk_ns pause = err != ERR_OK ? DIRECTORY_RETRY : 100 * DIRECTORY_RETRY;
        loop_timer_after(edge->loop, &directory->retry_timer, pause, on_directory_retry);
    }
    if (err == ERR_OK) {
        update_group_ownership(edge);
    }
}

static void schedule_directory_refresh(struct js_thread_state *edge)
{
    if (!edge->closing) {
        loop_defer(edge->loop, &edge->directory.refresh, on_directory_refresh);
    }
}

static void on_stream_entry_changed(struct node_watch *watch, const struct apply_change *change)
{
    struct js_thread_state *edge =
        CONTAINER_OF(watch, struct js_thread_state, directory.streams_watch);
    struct writer w = writer_of(&edge->directory.changed);
    write_blob(&w, change->key);
    edge->directory.all_changed = edge->directory.all_changed || change->below || w.err != ERR_OK;
    schedule_directory_refresh(edge);
}

static void on_cluster_changed(struct node_watch *watch, const struct apply_change *change)
{
    struct js_thread_state *edge = CONTAINER_OF(watch, struct js_cluster_watch, watch)->edge;
    (void)change;
    edge->directory.cluster_changed = true;
    if (edge->directory.groups.count > 0) {
        schedule_directory_refresh(edge);
    }
}

static void reload_directory_if_watch_lagged(struct node_listener *listener, enum node_event event)
{
    struct js_thread_state *edge =
        CONTAINER_OF(listener, struct js_thread_state, directory.listener);
    if (event == NODE_EVENT_LAGGED) {
        edge->directory.all_changed = true;
        edge->directory.cluster_changed = true;
        schedule_directory_refresh(edge);
    }
}

static struct bytes subjects_of_stream(void *self, struct bytes name)
{
    const struct js_cached_stream *stream = js_stream_by_name(self, name);
    return stream != NULL ? stream->config.subjects : bytes_of(NULL, 0);
}

void js_directory_open(struct js_thread_state *edge)
{
    static const enum table_id tables[JS_CLUSTER_TABLES] = {TABLE_GROUPS, TABLE_MEMBERS,
                                                            TABLE_SETTINGS};
    struct js_stream_directory_cache *directory = &edge->directory;
    const struct bytes all = {NULL, 0};
    list_init(&directory->mirrors);
    buf_init(&directory->changed, CHANGED_NAMES_BYTES);
    directory->streams_watch.changed = on_stream_entry_changed;
    enum err err =
        node_watch_add(edge->node_edge, &directory->streams_watch, TABLE_STREAM_NAMES, all, true);
    for (size_t i = 0; i < JS_CLUSTER_TABLES && err == ERR_OK; i++) {
        struct js_cluster_watch *watch = &directory->cluster_watches[i];
        watch->edge = edge;
        watch->watch.changed = on_cluster_changed;
        err = node_watch_add(edge->node_edge, &watch->watch, tables[i], all, true);
    }
    CHECK(err == ERR_OK); /* cannot be full: no client has added a watch yet */
    directory->listener.event = reload_directory_if_watch_lagged;
    node_listen(edge->node_edge, &directory->listener);
    broker_set_stream_lookup(edge->broker, subjects_of_stream, edge);
    directory->all_changed = true;
    on_directory_refresh(&directory->refresh);
}

void js_directory_close(struct js_thread_state *edge)
{
    struct js_stream_directory_cache *directory = &edge->directory;
    CHECK(edge->closing);
    broker_set_stream_lookup(edge->broker, NULL, NULL);
    node_unlisten(edge->node_edge, &directory->listener);
    node_watch_remove(edge->node_edge, &directory->streams_watch);
    for (size_t i = 0; i < JS_CLUSTER_TABLES; i++) {
        node_watch_remove(edge->node_edge, &directory->cluster_watches[i].watch);
    }
    loop_call_cancel(&directory->refresh);
    loop_timer_cancel(edge->loop, &directory->retry_timer);
    MAP_FOREACH (node, &directory->groups) {
        js_queue_close(CONTAINER_OF(node, struct js_raft_group_state, by_id));
        js_forward_retry_waiting(CONTAINER_OF(node, struct js_raft_group_state, by_id));
    }
    MAP_FOREACH (node, &directory->groups) {
        js_group_owner_close(CONTAINER_OF(node, struct js_raft_group_state, by_id));
    }
    uncache_all_streams(edge);
    update_group_ownership(edge);
    js_free_spare_log_entry(edge);
    map_done(&directory->groups);
    map_done(&directory->by_name);
    map_done(&directory->by_id);
    buf_done(&directory->changed);
    for (size_t i = 0; i <= NODE_ID_MAX; i++) {
        mem_free(directory->names[i]);
    }
}
