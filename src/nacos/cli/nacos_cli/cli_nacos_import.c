/* Implements `flotilla import nacos`.
 *
 *   read the source --> compare with the stored keys --> write --> read all back --> report
 *
 * Each write is conditional on the key's index at the comparison, so the import replaces nothing
 * that it has not seen. Repeating an interrupted import completes it. */
#include "access/access_needs.h"
#include "bytes/buf_local.h"
#include "cli_common/cli_dump.h"
#include "cli_common/cli_project.h"
#include "doc/doc.h"
#include "file/file.h"
#include "json_in/json_in.h"
#include "kv/kv.h"
#include "kv_cli/cli_kv_rows.h"
#include "nacos_cli/nacos_cli.h"
#include "nacos_document/nacos_document.h"
#include "nacos_export/nacos_export.h"
#include "shared_config/shared_config.h"
#include "text/text.h"

#include <stdio.h>

enum {
    TREE_CHUNK_BYTES = 16 * 1024
};

/* How a document of the archive relates to its key. */
enum import_state {
    IMPORT_NEW,
    IMPORT_SAME,
    IMPORT_DIFFERS
};

/* One for each document of the archive. */
struct import_item {
    uint64_t flags;
    uint64_t index; /* of the stored key */
    enum import_state before;
    enum import_state now; /* at the latest comparison */
};

struct nacos_import {
    struct nacos_export export;
    const struct cli_work *work;
    const struct nacos_cli_options *options;
    struct bytes project;
    struct bytes tenant; /* of the documents whose source names no namespace */
    struct buf folder;   /* the key prefix that the paths of the documents follow */
    struct buf key;
    struct import_item *items;
    bool overwrites;
    size_t skipped;
    size_t counts[IMPORT_DIFFERS + 1]; /* by the state before the import */
};

/* ---- the source ------------------------------------------------------------------------------ */

static void report_file(struct nacos_export *export, bool is_skipped, struct bytes path,
                        const char *why)
{
    struct nacos_import *self = CONTAINER_OF(export, struct nacos_import, export);
    char shown[CLI_SHOWN_MAX];
    self->skipped += is_skipped ? 1 : 0;
    (void)client_fail(&self->work->client, CLIENT_OK, is_skipped ? "%s was skipped: %s" : "%s %s",
                      cli_dump_shown(path, shown), why);
}

static enum err build_key(struct nacos_import *self, const struct nacos_exported *document,
                          struct err_note *note)
{
    const struct nacos_document_name name = {document->tenant.len > 0 ? document->tenant
                                                                      : self->tenant,
                                             document->group, document->data_id};
    buf_clear(&self->key);
    return nacos_document_key(self->project, &name, &self->key, note);
}

static void prepare_item(struct nacos_import *self, struct nacos_exported *document,
                         struct import_item *item)
{
    struct err_note why = {{0}};
    if (build_key(self, document, &why) != ERR_OK) {
        document->is_skipped = true;
        report_file(&self->export, true, document->path, why.text);
    } else if (!nacos_document_flags(buf_bytes(&self->key), document->type, &item->flags) &&
               document->type.len > 0) {
        report_file(&self->export, false, document->path,
                    "has an unknown type, and gets that of its extension");
    }
}

static int prepare_items(struct nacos_import *self)
{
    const struct client *client = &self->work->client;
    if (self->export.documents[0].tenant.len > 0) {
        self->folder.len = shared_config_document_root_len(buf_bytes(&self->folder));
    }
    self->items = mem_alloc_array(self->export.count, sizeof(*self->items));
    for (size_t i = 0; i < self->export.count; i++) {
        if (!self->export.documents[i].is_skipped) {
            prepare_item(self, &self->export.documents[i], &self->items[i]);
        }
    }
    if (self->export.system_files > 0) {
        (void)client_fail(client, CLIENT_OK, "system files such as .DS_Store were ignored: %zu",
                          self->export.system_files);
    }
    if (self->export.of_other_tenants > 0) {
        (void)client_fail(client, CLIENT_OK, "documents of other namespaces were left out: %zu",
                          self->export.of_other_tenants);
    }
    if (self->export.labelled > 0) {
        (void)client_fail(client, CLIENT_OK,
                          "Flotilla does not store descriptions, tags and application names; "
                          "documents that have them: %zu",
                          self->export.labelled);
    }
    return CLIENT_OK;
}

/* ---- the cluster ----------------------------------------------------------------------------- */

/* Warns if services use Nacos, or belong to the project, but none of them reads the destination. */
static void warn_of_other_readers(const struct nacos_import *self)
{
    json_t *response = client_try_get_json(&self->work->client, "/v1/fleet/services");
    const json_t *other = NULL;
    bool has_reader = false;
    JSON_IN_FOREACH (service, json_object_get(response, "services")) {
        const bool is_isolated = json_is_true(json_object_get(service, "isolated"));
        const bool is_of_project = bytes_eq_str(self->project, client_text(service, "project"));
        bool uses_nacos = false;
        JSON_IN_FOREACH (need, json_object_get(service, "needs")) {
            uses_nacos = uses_nacos || bytes_eq_str(json_in_text(need), "registry:nacos");
        }
        if (self->project.len > 0 ? is_of_project : uses_nacos) {
            has_reader = has_reader || is_isolated == (self->project.len > 0);
            other = service;
        }
    }
    if (other != NULL && !has_reader) {
        (void)client_fail(&self->work->client, CLIENT_OK,
                          self->project.len > 0
                              ? "warning: the project %s is not isolated, so its services read the "
                                "documents that are imported without --project"
                              : "warning: the project %s is isolated, so its services read only "
                                "the documents that are imported with --project",
                          client_text(other, "project"));
    }
    json_decref(response);
}

static enum err compare_row(void *context, const struct cli_kv_row *row, struct err_note *note)
{
    struct nacos_import *self = context;
    const struct nacos_exported *document =
        bytes_has_prefix(row->key, buf_bytes(&self->folder))
            ? nacos_export_find(&self->export, bytes_from(row->key, self->folder.len))
            : NULL;
    (void)note;
    if (document != NULL) {
        struct import_item *item = &self->items[document - self->export.documents];
        /* An export without types leaves the stored type as it is. */
        item->flags = document->type.len > 0 ? item->flags : row->flags;
        const bool has_type = strcmp(nacos_document_type(row->key, row->flags),
                                     nacos_document_type(row->key, item->flags)) == 0;
        item->index = row->index;
        item->now =
            has_type && bytes_eq(row->value, document->content) ? IMPORT_SAME : IMPORT_DIFFERS;
    }
    return ERR_OK;
}

/* Reads the namespace's keys, and sets the `now` of each item. */
static int compare_with_cluster(struct nacos_import *self)
{
    for (size_t i = 0; i < self->export.count; i++) {
        self->items[i].now = IMPORT_NEW;
    }
    return cli_nacos_each_key(self->work, buf_bytes(&self->folder), compare_row, self);
}

static bool is_copied(const struct nacos_import *self, size_t at)
{
    const enum import_state state = self->items[at].before;
    return !self->export.documents[at].is_skipped &&
           (state == IMPORT_NEW || (state == IMPORT_DIFFERS && self->overwrites));
}

static int write_item(struct nacos_import *self, size_t at)
{
    const struct client *client = &self->work->client;
    const struct nacos_exported *document = &self->export.documents[at];
    char query[64];
    char target[CLIENT_TARGET_MAX];
    struct http_reply reply;
    CHECK_OK(build_key(self, document, &(struct err_note){{0}}));
    (void)snprintf(query, sizeof(query), "?flags=%llu&cas=%llu",
                   (unsigned long long)self->items[at].flags,
                   (unsigned long long)self->items[at].index);
    cli_kv_target(buf_bytes(&self->key), query, target);
    CLIENT_TRY(
        client_ask(client, HTTP1_METHOD_PUT, bytes_of_str(target), document->content, &reply));
    int code = reply.status == 200 ? CLIENT_OK : client_refused(client, &reply);
    if (code == CLIENT_OK && !bytes_eq_str(text_trim(buf_bytes(&reply.body)), "true")) {
        code = client_fail(client, CLIENT_FAILED,
                           "%.*s was changed during the import, or the token cannot read it",
                           BYTES_PRINT(buf_bytes(&self->key)));
    }
    http_reply_done(&reply);
    return code;
}

static int copy_and_verify(struct nacos_import *self)
{
    const struct client *client = &self->work->client;
    size_t copied = 0;
    for (size_t i = 0; i < self->export.count; i++) {
        const int code = is_copied(self, i) ? write_item(self, i) : CLIENT_OK;
        if (code != CLIENT_OK) {
            return client_fail(client, code,
                               "the import is incomplete (copied: %zu); repeating it is safe",
                               copied);
        }
        copied += is_copied(self, i) ? 1 : 0;
    }
    CLIENT_TRY(compare_with_cluster(self));
    for (size_t i = 0; i < self->export.count; i++) {
        if (is_copied(self, i) && self->items[i].now != IMPORT_SAME) {
            return client_fail(client, CLIENT_FAILED,
                               "%.*s was written, but reads back differently; stop the client "
                               "that changes it, and repeat the import",
                               BYTES_PRINT(self->export.documents[i].path));
        }
    }
    return CLIENT_OK;
}

/* ---- the report ------------------------------------------------------------------------------ */

/* The caller owns the result. */
static json_t *describe_documents(struct nacos_import *self)
{
    const char *const actions[] = {[IMPORT_NEW] = "create",
                                   [IMPORT_SAME] = "unchanged",
                                   [IMPORT_DIFFERS] = self->overwrites ? "overwrite" : "keep"};
    json_t *rows = json_array();
    for (size_t i = 0; i < self->export.count; i++) {
        const struct nacos_exported *document = &self->export.documents[i];
        if (!document->is_skipped) {
            const struct bytes tenant = document->tenant.len > 0 ? document->tenant : self->tenant;
            json_t *row = json_pack("{s:s%, s:s%, s:s%, s:s, s:I, s:s}", "namespace", tenant.data,
                                    tenant.len, "group", document->group.data, document->group.len,
                                    "dataId", document->data_id.data, document->data_id.len, "type",
                                    nacos_document_type(document->path, self->items[i].flags),
                                    "bytes", (json_int_t)document->content.len, "action",
                                    actions[self->items[i].before]);
            check_allocated(json_array_append_new(rows, row) == 0);
        }
    }
    return rows;
}

static int print_report(struct nacos_import *self)
{
    static const struct cli_column COLUMNS[] = {
        {"NAMESPACE", "namespace", cli_field_cell}, {"GROUP", "group", cli_field_cell},
        {"DATA ID", "dataId", cli_field_cell},      {"TYPE", "type", cli_field_cell},
        {"BYTES", "bytes", cli_field_cell},         {"ACTION", "action", cli_field_cell}};
    const struct client *client = &self->work->client;
    const size_t *counts = self->counts;
    const size_t kept = self->overwrites ? 0 : counts[IMPORT_DIFFERS];
    const size_t copied = counts[IMPORT_NEW] + counts[IMPORT_DIFFERS] - kept;
    json_t *rows = describe_documents(self);
    json_t *report =
        json_pack("{s:s%, s:b, s:I, s:I, s:I, s:I, s:o}", "prefix", self->folder.data,
                  self->folder.len, "dry_run", self->options->dry_run, "copied", (json_int_t)copied,
                  "unchanged", (json_int_t)counts[IMPORT_SAME], "kept", (json_int_t)kept,
                  "left_out", (json_int_t)self->skipped, "documents", rows);
    const size_t first = self->export.documents[0].tenant.len > 0 ? 0 : 1;
    const int code = self->work->options.json ? client_print_json(client, report)
                                              : cli_print_columns(self->work, COLUMNS + first,
                                                                  COUNT_OF(COLUMNS) - first, rows);
    json_decref(report);
    if (code != CLIENT_OK || self->work->options.json) {
        return code;
    }
    char listed[64] = "";
    char summary[KV_KEY_MAX + 256];
    if (self->export.has_list) {
        (void)snprintf(listed, sizeof(listed), " (.metadata.yml lists %zu)", self->export.listed);
    }
    (void)snprintf(summary, sizeof(summary),
                   "documents found: %zu%s, %s: %zu, unchanged: %zu, kept: %zu, skipped: %zu\n"
                   "%s %.*s\n",
                   self->export.count, listed, self->options->dry_run ? "to copy" : "copied",
                   copied, counts[IMPORT_SAME], kept, self->skipped,
                   self->options->dry_run ? "Dry run: nothing was written to" : "The keys are in",
                   BYTES_PRINT(buf_bytes(&self->folder)));
    return client_print(client, bytes_of_str(summary));
}

/* ---- the command ----------------------------------------------------------------------------- */

/* Counts the documents by state. With `aborts`, names those that differ and fails if any do. */
static int plan_import(struct nacos_import *self, bool aborts)
{
    const struct client *client = &self->work->client;
    for (size_t i = 0; i < self->export.count; i++) {
        struct import_item *item = &self->items[i];
        item->before = item->now;
        if (self->export.documents[i].is_skipped) {
            continue;
        }
        self->counts[item->before]++;
        if (aborts && item->before == IMPORT_DIFFERS) {
            report_file(&self->export, false, self->export.documents[i].path,
                        "exists with another content or type");
        }
    }
    if (aborts && self->counts[IMPORT_DIFFERS] > 0) {
        return client_next(client_fail(client, CLIENT_FAILED, "nothing was imported"),
                           "add --on-conflict overwrite, or --on-conflict skip to keep the "
                           "existing documents");
    }
    return CLIENT_OK;
}

static bool is_service_file_isolated(void)
{
    struct err_note note = {{0}};
    const struct doc *root = NULL;
    struct arena tree;
    bool is_isolated = false;
    BUF_LOCAL(text, NACOS_EXPORT_MAX);
    arena_init(&tree, TREE_CHUNK_BYTES, NACOS_EXPORT_MAX);
    const bool is_read = file_read("flotilla.yaml", &text, &note) == ERR_OK &&
                         doc_parse(buf_bytes(&text), &tree, &root, &note) == ERR_OK;
    const struct doc *key = is_read && root != NULL ? doc_find(root, "isolated") : NULL;
    const bool is_valid = key != NULL && text_read_flag(key->text, &is_isolated) == ERR_OK;
    arena_done(&tree);
    return is_valid ? is_isolated : cli_directory_has_edition();
}

/* Without flags, the destination is where the services of ./flotilla.yaml read. */
static int select_project(struct nacos_import *self)
{
    const char *project = self->options->project;
    const char *env = self->options->env;
    if (project == NULL && !cli_is_derived_environment(env)) {
        env = is_service_file_isolated() ? CLI_PRODUCTION : NULL;
        project = env == NULL ? "*" : NULL;
    }
    CLIENT_TRY(cli_select_environment(self->work, env, &project));
    self->project = bytes_of_str(project != NULL ? project : "");
    if (project != NULL &&
        (project[0] == '\0' ||
         strspn(project, "abcdefghijklmnopqrstuvwxyz0123456789-_") < self->project.len)) {
        return cli_usage(self->work->call, "the project must consist of a-z, 0-9, - and _");
    }
    return CLIENT_OK;
}

/* Reads the documents of the environment that --from-env names. */
static int read_other_environment(struct nacos_import *self)
{
    const struct nacos_cli_options *options = self->options;
    char root[ACCESS_NEED_MAX + 1];
    BUF_LOCAL(source, SIZE_MAX); /* bounded by the arguments */
    CLIENT_TRY(cli_check_environment_name(self->work, "--from-env", options->from_env));
    if (options->env == NULL || self->project.len == 0) {
        return cli_usage(self->work->call, "--from-env needs --env, with an isolated destination");
    }
    const size_t suffix = cli_is_derived_environment(options->env) ? strlen(options->env) + 1 : 0;
    const struct bytes base = bytes_of(self->project.data, self->project.len - suffix);
    if (cli_is_derived_environment(options->from_env)) {
        CHECK_OK(buf_printf(&source, "%.*s-%s", BYTES_PRINT(base), options->from_env));
    } else if (options->project != NULL || is_service_file_isolated()) {
        CHECK_OK(buf_append(&source, base));
    }
    if (source.len > ACCESS_NEED_MAX / 2) {
        return cli_usage(self->work->call, "the project's name is too long");
    }
    CLIENT_TRY(cli_nacos_read_keys(self->work, access_nacos_prefix(buf_bytes(&source), root),
                                   &self->export));
    return client_fail(&self->work->client, CLIENT_OK,
                       "warning: the copies name the same databases and hold the same passwords as "
                       "the documents in %s; edit them before you deploy",
                       root);
}

static int read_source(struct nacos_import *self)
{
    const struct cli_work *work = self->work;
    if (self->options->from_env != NULL) {
        return read_other_environment(self);
    }
    if (!self->options->from_shared) {
        return cli_nacos_read_path(work, work->words.at[0], &self->export);
    }
    return self->project.len > 0
               ? cli_nacos_read_keys(work, BYTES_LITERAL(SHARED_CONFIG_DOCUMENTS), &self->export)
               : cli_usage(work->call, "--from-shared needs --project");
}

static int run_import(struct nacos_import *self)
{
    const struct cli_work *work = self->work;
    const char *policy = self->options->on_conflict;
    const bool aborts = strcmp(policy, "abort") == 0;
    struct err_note note = {{0}};
    self->overwrites = strcmp(policy, "overwrite") == 0;
    if (!aborts && !self->overwrites && strcmp(policy, "skip") != 0) {
        return cli_usage(work->call, "--on-conflict must be abort, skip or overwrite");
    }
    if ((work->words.at[0] != NULL) + (self->options->from_env != NULL) +
            self->options->from_shared !=
        1) {
        return cli_usage(work->call, "expected one of FILE, --from-env and --from-shared");
    }
    CLIENT_TRY(select_project(self));
    if (bytes_find(self->tenant, '/') < self->tenant.len) {
        return cli_usage(work->call, "--namespace must not contain a slash; use --project");
    }
    if (nacos_document_folder(self->project, self->tenant, &self->folder, &note) != ERR_OK) {
        return cli_usage(work->call, "%s", note.text);
    }
    CLIENT_TRY(read_source(self));
    CLIENT_TRY(prepare_items(self));
    cli_await_feature_level(&work->client);
    CLIENT_TRY(compare_with_cluster(self));
    if (!self->options->from_shared) { /* that copy is made before the project becomes isolated */
        warn_of_other_readers(self);
    }
    CLIENT_TRY(plan_import(self, aborts));
    if (!self->options->dry_run) {
        CLIENT_TRY(copy_and_verify(self));
    }
    CLIENT_TRY(print_report(self));
    return self->skipped > 0 ? CLIENT_FAILED : CLIENT_OK;
}

int cli_import_nacos(const struct cli_work *work)
{
    struct nacos_import self = {.work = work, .options = work->own};
    const char *tenant = self.options->tenant;
    self.tenant = bytes_of_str(tenant != NULL && tenant[0] != '\0' ? tenant : "public");
    self.export.only_tenant = tenant != NULL ? self.tenant : BYTES_LITERAL("");
    self.export.report = report_file;
    buf_init(&self.folder, KV_KEY_MAX);
    buf_init(&self.key, KV_KEY_MAX);
    const int code = run_import(&self);
    nacos_export_done(&self.export);
    mem_free(self.items);
    buf_done(&self.folder);
    buf_done(&self.key);
    return code;
}
