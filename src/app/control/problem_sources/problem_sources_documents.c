/* Reports recent changes of shared Nacos documents that reach no deployed service, because all
 * services that use Nacos are isolated and read their projects' own documents (ADR 0188).
 *
 * Only a name that such a service has requested on this node counts. A client outside Flotilla may
 * read that document too, so the write is accepted, and the problem ends after a day. */
#include "problem_sources/problem_sources_priv.h"

#include "access/access_needs.h"
#include "bytes/buf_local.h"
#include "fleet/fleet_project.h"
#include "kv/kv.h"
#include "manifest/manifest_project.h"
#include "shared_config/shared_config.h"
#include "wanted_documents/wanted_documents.h"

#define SHARED_ROOT BYTES_LITERAL(SHARED_CONFIG_DOCUMENTS)

enum {
    REPORTED_FOR_MS = 24 * 3600 * 1000
};

/* The slices are borrowed from the transaction. */
struct unread_search {
    const struct problem_scan *scan;
    struct buf *projects; /* the isolated projects that use Nacos, as blobs */
    struct bytes newest;  /* the key of the newest change that no project has */
    struct bytes reader;  /* a project that wants that document */
    uint64_t count;
};

static bool needs_nacos(struct bytes stored_manifest)
{
    struct arena arena;
    struct manifest m;
    const char *reason = NULL;
    manifest_arena_init(&arena);
    const bool found = manifest_load(stored_manifest, &arena, &m, &reason) == ERR_OK &&
                       manifest_has_need(&m, ACCESS_NEED_NACOS);
    arena_done(&arena);
    return found;
}

/* Returns ERR_EXISTS at a service that reads the shared documents. */
static enum err add_project(void *context, const struct fleet_row *row)
{
    struct unread_search *search = context;
    struct fleet_membership service;
    TRY(fleet_get_membership(search->scan->txn, row->name, &service));
    if (row->service.removed || !needs_nacos(service.manifest)) {
        return ERR_OK;
    }
    struct writer w = writer_of(search->projects);
    write_blob(&w, service.project);
    return service.is_isolated ? w.err : ERR_EXISTS;
}

/* Finds a project that wants the document. The shortest name wins, so that production comes before
 * its environments. Returns ERR_NOT_FOUND if there is none, or if any project's copy is equal to
 * the shared document, or newer. */
static enum err find_reader(const struct unread_search *search, struct bytes document,
                            const struct kv_record *shared, struct bytes *ret_project)
{
    struct bytes found = BYTES_LITERAL("");
    char root[ACCESS_NEED_MAX + 1];
    BUF_LOCAL(key, SIZE_MAX); /* bounded by the root and the shared key */
    for (struct reader r = reader_of(buf_bytes(search->projects)); reader_left(&r) > 0;) {
        struct kv_record copy;
        const struct bytes project = read_blob(&r, reader_left(&r));
        buf_clear(&key);
        TRY(buf_append(&key, access_nacos_prefix(project, root)));
        TRY(buf_append(&key, document));
        const enum err err = key.len > KV_KEY_MAX
                                 ? ERR_NOT_FOUND
                                 : kv_get(search->scan->txn, buf_bytes(&key), &copy);
        TRY(err_ignore(err, ERR_NOT_FOUND));
        if (err == ERR_OK &&
            (copy.modify_index > shared->modify_index || bytes_eq(copy.value, shared->value))) {
            return ERR_NOT_FOUND;
        }
        if (wanted_documents_have(buf_bytes(&key)) && (found.len == 0 || project.len < found.len)) {
            found = project;
        }
    }
    if (found.len == 0) {
        return ERR_NOT_FOUND;
    }
    *ret_project = found;
    return ERR_OK;
}

static enum err count_if_unread(void *context, const struct shared_config_history_entry *change)
{
    struct unread_search *search = context;
    const struct bytes document = bytes_from(change->key, SHARED_ROOT.len);
    struct kv_record shared;
    if (change->time_ms + REPORTED_FOR_MS < search->scan->now_ms || !change->after.exists ||
        !shared_config_names_one_document(change->key) || access_is_dubbo_metadata(document)) {
        return ERR_OK;
    }
    enum err err = kv_get(search->scan->txn, change->key, &shared);
    if (err == ERR_OK) {
        err = bytes_eq(shared.value, change->after.data)
                  ? find_reader(search, document, &shared, &search->reader)
                  : ERR_NOT_FOUND;
    }
    if (err == ERR_OK) {
        search->count++;
        search->newest = change->key;
    }
    return err_ignore(err, ERR_NOT_FOUND);
}

static enum err stop_at_first_key(void *context, struct bytes key, const struct kv_record *record)
{
    (void)context;
    (void)key;
    (void)record;
    return ERR_EXISTS;
}

enum err problem_scan_documents(struct problem_scan *scan)
{
    BUF_LOCAL(projects, SIZE_MAX); /* bounded by the services */
    struct unread_search search = {.scan = scan, .projects = &projects};
    enum err err = kv_scan(scan->txn, SHARED_ROOT, stop_at_first_key, NULL);
    if (err != ERR_EXISTS) {
        return err;
    }
    err = fleet_each_row(scan->txn, FLEET_SERVICE, BYTES_LITERAL(""), add_project, &search);
    if (err != ERR_OK || projects.len == 0) {
        return err_ignore(err, ERR_EXISTS);
    }
    TRY(shared_config_each_event(scan->txn, SHARED_ROOT, count_if_unread, &search));
    if (search.count > 0) {
        const struct bytes document = bytes_from(search.newest, SHARED_ROOT.len);
        problem_add(
            scan->found,
            &(struct problem){
                .code = PROBLEM_DOCUMENT_UNREAD,
                .params = {
                    PROBLEM_BYTES("key", search.newest), PROBLEM_BYTES("project", search.reader),
                    PROBLEM_BYTES("namespace", bytes_of(document.data, bytes_find(document, '/'))),
                    PROBLEM_NUMBER("documents", search.count)}});
    }
    return ERR_OK;
}
