/* Converts a Prometheus configuration file to scrape jobs. See scrape_config.h. */
#include "scrape_config/scrape_config.h"

#include "doc/doc.h"
#include "text/text.h"

#include <stdio.h>

#define PARAM_PREFIX BYTES_LITERAL("__param_")

enum {
    KEY_SHOWN_MAX = 60,
    CREDENTIAL_BYTES_MAX = 64 * 1024,
    TARGET_TEXT_MAX = 16 * 1024 /* of a target's URL, or of its labels */
};

/* One job while it is read. After the first error, all functions do nothing. */
struct job_parser {
    struct scrape_config_reader *reader;
    const struct doc *map;
    struct scrape_job job;
    enum err err;
    struct err_note note;
};

/* ---- values ---------------------------------------------------------------------------------- */

static void reject(struct job_parser *parser, const struct doc *at, const char *why)
{
    if (parser->err == ERR_OK) {
        const struct bytes key = at->name != NULL ? at->name->text : BYTES_LITERAL("an entry");
        parser->err = err_note_set(&parser->note, ERR_BAD_INPUT, "line %u: %.*s %s", at->line,
                                   BYTES_PRINT(text_truncate(key, KEY_SHOWN_MAX)), why);
    }
}

/* Returns `value` if it is set and has this kind, and otherwise NULL. */
static const struct doc *expect_kind(struct job_parser *parser, const struct doc *value,
                                     enum doc_node_kind kind)
{
    static const char *const WHY[] = {[DOC_TEXT] = "must be a single value",
                                      [DOC_LIST] = "must be a list",
                                      [DOC_MAP] = "must be a mapping"};
    if (value == NULL || (value->kind == DOC_TEXT && value->text.len == 0)) {
        return NULL;
    }
    if (value->kind != kind) {
        reject(parser, value, WHY[kind]);
    } else if (doc_find_repeated(value, false) != NULL) {
        reject(parser, doc_find_repeated(value, false), "is repeated");
    }
    return parser->err == ERR_OK ? value : NULL;
}

static const struct doc *find_value(struct job_parser *parser, const struct doc *map,
                                    const char *key, enum doc_node_kind kind)
{
    return expect_kind(parser, map != NULL ? doc_find(map, key) : NULL, kind);
}

static const struct doc *first_child(const struct doc *parent)
{
    return parent != NULL ? parent->first : NULL;
}

static struct bytes find_text(struct job_parser *parser, const struct doc *map, const char *key)
{
    const struct doc *value = find_value(parser, map, key, DOC_TEXT);
    return value != NULL ? value->text : BYTES_LITERAL("");
}

static bool find_flag(struct job_parser *parser, const struct doc *map, const char *key,
                      bool fallback)
{
    const struct doc *value = find_value(parser, map, key, DOC_TEXT);
    if (value != NULL && text_read_flag(value->text, &fallback) != ERR_OK) {
        reject(parser, value, "must be true or false");
    }
    return fallback;
}

static void find_duration(struct job_parser *parser, const struct doc *map, const char *key,
                          uint64_t *ms)
{
    const struct doc *value = find_value(parser, map, key, DOC_TEXT);
    if (value != NULL && (text_parse_duration_ms(value->text, ms) != ERR_OK ||
                          *ms < SCRAPE_MIN_MS || *ms > SCRAPE_MAX_MS)) {
        reject(parser, value, "must be from 100ms to 4m");
    }
}

/* `known` ends with NULL. */
static bool is_known_key(const struct doc *value, const char *const *known)
{
    while (*known != NULL && !text_same_name(value->name->text, bytes_of_str(*known))) {
        known++;
    }
    return *known != NULL;
}

static void reject_unknown_keys(struct job_parser *parser, const struct doc *map,
                                const char *const *known)
{
    for (const struct doc *value = first_child(map); value != NULL; value = value->next) {
        if (!is_known_key(value, known)) {
            reject(parser, value, "is not supported");
        }
    }
}

/* Moves the text that was written for the value `at` into the arena. */
static struct bytes keep_text(struct job_parser *parser, const struct doc *at, struct writer *text)
{
    const struct bytes written = buf_bytes(text->to);
    const uint8_t *copy = text->err == ERR_OK ? arena_dup(parser->reader->arena, written) : NULL;
    if (copy == NULL) {
        reject(parser, at, "is too large");
    }
    buf_done(text->to);
    return bytes_of(copy, copy != NULL ? written.len : 0);
}

/* Returns the value of `key`, or else the trimmed contents of the file that `key`_file names. */
static struct bytes find_text_or_file(struct job_parser *parser, const struct doc *map,
                                      const char *key)
{
    char file_key[KEY_SHOWN_MAX];
    (void)snprintf(file_key, sizeof(file_key), "%s_file", key);
    const struct bytes given = find_text(parser, map, key);
    const struct doc *path = find_value(parser, map, file_key, DOC_TEXT);
    if (path == NULL) {
        return given;
    }
    struct err_note note = {""};
    struct buf text;
    buf_init(&text, SCRAPE_CONFIG_BYTES_MAX);
    const enum err err = parser->reader->read_file(parser->reader, path->text, &text, &note);
    if (err != ERR_OK) {
        (void)err_note_wrap(&note, err, "cannot be read");
        reject(parser, path, note.text);
    } else if (given.len > 0) {
        reject(parser, path, "cannot be combined with the value itself");
    }
    struct writer to = writer_of(&text);
    return text_trim(keep_text(parser, path, &to));
}

/* ---- credentials and TLS --------------------------------------------------------------------- */

/* Like find_text_or_file, with the values of the secrets that `key` itself refers to. */
static struct bytes find_credential(struct job_parser *parser, const struct doc *map,
                                    const char *key)
{
    struct scrape_config_reader *reader = parser->reader;
    const struct bytes given = find_text_or_file(parser, map, key);
    const struct doc *at = find_value(parser, map, key, DOC_TEXT);
    if (at == NULL || reader->open_secret == NULL || !secret_text_needs_expansion(at->text)) {
        return given;
    }
    struct err_note note = {""};
    struct buf text;
    buf_init(&text, CREDENTIAL_BYTES_MAX);
    const enum err err = secret_text_expand(at->text, reader->open_secret, reader, &text, &note);
    if (err != ERR_OK) {
        (void)err_note_wrap(&note, err, "cannot be read");
        reject(parser, at, note.text);
    }
    struct writer to = writer_of(&text);
    return keep_text(parser, at, &to);
}

/* The message omits an unknown key, which can be a part of a mistyped credential. */
static void reject_unknown_credential_keys(struct job_parser *parser, const struct doc *map,
                                           const char *const *known)
{
    for (const struct doc *value = first_child(map); value != NULL; value = value->next) {
        if (!is_known_key(value, known)) {
            reject(parser, map, "has an unsupported key: check its spelling, and quote the values");
        }
    }
}

static void write_basic_login(struct job_parser *parser, const struct doc *basic, struct writer *to)
{
    static const char *const KEYS[] = {"username", "username_file", "password", "password_file",
                                       NULL};
    reject_unknown_credential_keys(parser, basic, KEYS);
    struct buf login;
    buf_init(&login, CREDENTIAL_BYTES_MAX);
    struct writer plain = writer_of(&login);
    write_raw(&plain, find_credential(parser, basic, "username"));
    write_u8(&plain, ':');
    write_raw(&plain, find_credential(parser, basic, "password"));
    write_raw(to, BYTES_LITERAL("Basic "));
    to->err = plain.err != ERR_OK ? plain.err : text_base64_encode(buf_bytes(&login), to->to);
    buf_done(&login);
}

static void read_authorization(struct job_parser *parser)
{
    static const char *const KEYS[] = {"type", "credentials", "credentials_file", NULL};
    const struct doc *basic = find_value(parser, parser->map, "basic_auth", DOC_MAP);
    const struct doc *header = find_value(parser, parser->map, "authorization", DOC_MAP);
    struct bytes token = find_credential(parser, parser->map, "bearer_token");
    const struct doc *at = basic != NULL ? basic : header != NULL ? header : parser->map;
    if ((basic != NULL) + (header != NULL) + (token.len > 0) > 1) {
        reject(parser, at, "cannot be combined with other credentials");
    }
    reject_unknown_credential_keys(parser, header, KEYS);
    token = header != NULL ? find_credential(parser, header, "credentials") : token;
    const struct bytes type = find_text(parser, header, "type");
    struct buf value;
    buf_init(&value, CREDENTIAL_BYTES_MAX);
    struct writer to = writer_of(&value);
    if (basic != NULL) {
        write_basic_login(parser, basic, &to);
    } else if (token.len > 0) {
        write_raw(&to, type.len > 0 ? type : BYTES_LITERAL("Bearer"));
        write_u8(&to, ' ');
        write_raw(&to, token);
    } else if (header != NULL) {
        reject(parser, header, "has no credentials");
    }
    parser->job.authorization = keep_text(parser, at, &to);
    for (size_t i = 0; i < parser->job.authorization.len; i++) {
        if (parser->job.authorization.data[i] < ' ') {
            reject(parser, at, "has credentials with a line break or another control character");
        }
    }
}

static void read_tls(struct job_parser *parser)
{
    static const char *const KEYS[] = {
        "ca", "ca_file", "cert_file", "key_file", "server_name", "insecure_skip_verify", NULL};
    const struct doc *tls = find_value(parser, parser->map, "tls_config", DOC_MAP);
    struct scrape_job *job = &parser->job;
    reject_unknown_keys(parser, tls, KEYS);
    const struct bytes authorities = find_text_or_file(parser, tls, "ca");
    job->ca_path = find_text(parser, tls, "ca_file");
    job->authorities = job->ca_path.len == 0 ? authorities : BYTES_LITERAL("");
    job->server_name = find_text(parser, tls, "server_name");
    job->is_unverified = find_flag(parser, tls, "insecure_skip_verify", false);
    job->certificate_path = find_text(parser, tls, "cert_file");
    job->key_path = find_text(parser, tls, "key_file");
    const bool has_certificate = find_text_or_file(parser, tls, "cert").len > 0;
    if (has_certificate != (find_text_or_file(parser, tls, "key").len > 0)) {
        reject(parser, tls, "needs both cert_file and key_file");
    }
}

/* ---- static targets -------------------------------------------------------------------------- */

static void write_url_param(struct writer *to, struct bytes name, struct bytes value)
{
    write_u8(to, bytes_find(buf_bytes(to->to), '?') < to->to->len ? '&' : '?');
    to->err = to->err == ERR_OK ? text_percent_encode(name, "", to->to) : to->err;
    write_u8(to, '=');
    to->err = to->err == ERR_OK ? text_percent_encode(value, "", to->to) : to->err;
}

/* A label such as __param_target replaces the job's parameter of that name. */
static void write_url_params(struct job_parser *parser, const struct doc *labels, struct writer *to)
{
    const struct doc *param = first_child(find_value(parser, parser->map, "params", DOC_MAP));
    for (; param != NULL; param = param->next) {
        char label[2 * KEY_SHOWN_MAX];
        (void)snprintf(label, sizeof(label), "__param_%.*s", BYTES_PRINT(param->name->text));
        const struct doc *value = first_child(expect_kind(parser, param, DOC_LIST));
        for (; value != NULL && find_text(parser, labels, label).len == 0; value = value->next) {
            (void)expect_kind(parser, value, DOC_TEXT);
            write_url_param(to, param->name->text, value->text);
        }
    }
    for (const struct doc *label = first_child(labels); label != NULL; label = label->next) {
        if (bytes_has_prefix(label->name->text, PARAM_PREFIX)) {
            write_url_param(to, bytes_from(label->name->text, PARAM_PREFIX.len), label->text);
        }
    }
}

static struct bytes build_target_url(struct job_parser *parser, const struct doc *target,
                                     const struct doc *labels)
{
    const struct doc *given = find_value(parser, labels, "__scheme__", DOC_TEXT);
    given = given != NULL ? given : find_value(parser, parser->map, "scheme", DOC_TEXT);
    const struct bytes scheme = given != NULL ? given->text : BYTES_LITERAL("http");
    struct bytes path = find_text(parser, labels, "__metrics_path__");
    path = path.len > 0 ? path : find_text(parser, parser->map, "metrics_path");
    if (given != NULL && !bytes_eq_str(scheme, "http") && !bytes_eq_str(scheme, "https")) {
        reject(parser, given, "must be http or https, in lower case");
    }
    if (target->text.len == 0 || bytes_find(target->text, '/') < target->text.len ||
        bytes_find(target->text, '@') < target->text.len) {
        reject(parser, target, "of targets must be HOST:PORT");
    }
    struct buf url;
    buf_init(&url, TARGET_TEXT_MAX);
    struct writer to = writer_of(&url);
    write_raw(&to, scheme);
    write_raw(&to, BYTES_LITERAL("://"));
    write_raw(&to, target->text);
    write_raw(&to, bytes_of_str(path.len == 0 ? "/metrics" : path.data[0] != '/' ? "/" : ""));
    to.err = to.err == ERR_OK ? text_percent_encode(path, "/:@,=+&$", &url) : to.err;
    write_url_params(parser, labels, &to);
    return keep_text(parser, target, &to);
}

/* The labels of the file come first, so that they replace the default ones. */
static struct bytes build_target_labels(struct job_parser *parser, const struct doc *target,
                                        const struct doc *labels)
{
    struct label list[SCRAPE_CONFIG_LABELS_MAX + 3];
    size_t count = 0;
    for (const struct doc *label = first_child(labels); label != NULL; label = label->next) {
        const struct bytes name = label->name->text;
        (void)expect_kind(parser, label, DOC_TEXT);
        if (!label_name_is_valid(name)) {
            reject(parser, label, "is not a valid label name");
        } else if (count == SCRAPE_CONFIG_LABELS_MAX) {
            reject(parser, labels, "has more than 64 entries");
        } else if (!bytes_has_prefix(name, BYTES_LITERAL("__"))) {
            list[count++] = (struct label){name, label->text};
        }
    }
    list[count++] = (struct label){SCRAPE_LABEL_JOB, parser->job.name};
    list[count++] = (struct label){SCRAPE_LABEL_INSTANCE, target->text};
    if (text_is_this_machine(text_host_of(target->text)) &&
        find_text(parser, labels, "instance").len == 0) {
        list[count++] = (struct label){BYTES_LITERAL("node"), parser->reader->node_name};
    }
    struct buf encoded;
    buf_init(&encoded, TARGET_TEXT_MAX);
    struct writer to = {.to = &encoded, .err = labels_encode(list, count, &encoded)};
    return keep_text(parser, target, &to);
}

static void read_static_config(struct job_parser *parser, const struct doc *group)
{
    static const char *const KEYS[] = {"targets", "labels", NULL};
    reject_unknown_keys(parser, group, KEYS);
    const struct doc *labels = find_value(parser, group, "labels", DOC_MAP);
    const struct doc *target = first_child(find_value(parser, group, "targets", DOC_LIST));
    for (; target != NULL && parser->err == ERR_OK; target = target->next) {
        struct scrape_static_target *made = arena_alloc(parser->reader->arena, sizeof(*made));
        if (made == NULL) {
            reject(parser, target, "makes the configuration too large");
            return;
        }
        *made = (struct scrape_static_target){.next = parser->job.targets};
        made->url = build_target_url(parser, target, labels);
        made->labels = build_target_labels(parser, target, labels);
        parser->job.targets = made;
    }
}

/* ---- jobs ------------------------------------------------------------------------------------ */

static void read_job(struct job_parser *parser)
{
    static const char *const KEYS[] = {"job_name",
                                       "scrape_interval",
                                       "scrape_timeout",
                                       "metrics_path",
                                       "scheme",
                                       "params",
                                       "honor_labels",
                                       "honor_timestamps",
                                       "follow_redirects",
                                       "basic_auth",
                                       "authorization",
                                       "bearer_token",
                                       "bearer_token_file",
                                       "tls_config",
                                       "static_configs",
                                       NULL};
    static const char *const URL_KEYS[] = {"metrics_path", "scheme", "params", NULL};
    struct scrape_job *job = &parser->job;
    const struct doc *map = parser->map;
    job->name = find_text(parser, map, "job_name");
    if (job->name.len == 0) {
        reject(parser, map, "of scrape_configs has no job_name");
    }
    reject_unknown_keys(parser, map, KEYS);
    find_duration(parser, map, "scrape_interval", &job->every_ms);
    find_duration(parser, map, "scrape_timeout", &job->timeout_ms);
    job->honors_labels = find_flag(parser, map, "honor_labels", false);
    job->ignores_timestamps = !find_flag(parser, map, "honor_timestamps", true);
    job->ignores_redirects = !find_flag(parser, map, "follow_redirects", true);
    read_authorization(parser);
    read_tls(parser);
    job->has_static_configs = doc_find(map, "static_configs") != NULL;
    const struct doc *group = first_child(find_value(parser, map, "static_configs", DOC_LIST));
    for (; group != NULL; group = group->next) {
        read_static_config(parser, expect_kind(parser, group, DOC_MAP));
    }
    for (const struct doc *value = map->first; value != NULL; value = value->next) {
        if (!job->has_static_configs && is_known_key(value, URL_KEYS)) {
            reject(parser, value, "needs static_configs: an instance sets it in its metadata");
        }
    }
}

static void add_job(struct scrape_config_reader *reader, const struct doc *map,
                    const struct scrape_job *defaults)
{
    struct job_parser parser = {.reader = reader, .job = *defaults};
    parser.map = expect_kind(&parser, map, DOC_MAP);
    if (parser.map != NULL) {
        read_job(&parser);
    }
    for (const struct scrape_job *other = reader->jobs; other != NULL; other = other->next) {
        if (parser.map != NULL && bytes_eq(other->name, parser.job.name)) {
            reject(&parser, map, "has the same job_name as an earlier one");
        }
    }
    struct scrape_job *job = arena_alloc(reader->arena, sizeof(*job));
    if (job == NULL) {
        reject(&parser, map, "makes the configuration too large");
    } else if (parser.err == ERR_OK && parser.map != NULL) {
        *job = parser.job;
        job->next = reader->jobs;
        reader->jobs = job;
    }
    if (parser.err != ERR_OK && reader->skipped++ == 0) {
        (void)err_note_set(&reader->skip_reason, parser.err, "job \"%.*s\": %s",
                           BYTES_PRINT(text_truncate(parser.job.name, KEY_SHOWN_MAX)),
                           parser.note.text);
    }
}

static void name_unused_keys(struct scrape_config_reader *reader, const struct doc *map,
                             const char *const *known)
{
    for (const struct doc *value = first_child(map); value != NULL; value = value->next) {
        char *text = reader->unused_keys.text;
        const size_t len = strlen(text);
        if (!is_known_key(value, known)) {
            (void)snprintf(text + len, sizeof(reader->unused_keys.text) - len, "%s%.*s",
                           len > 0 ? "," : "", BYTES_PRINT(value->name->text));
        }
    }
}

enum err scrape_config_read(struct scrape_config_reader *reader, struct bytes file,
                            struct err_note *note)
{
    static const char *const KEYS[] = {"global", "scrape_configs", NULL};
    static const char *const GLOBAL_KEYS[] = {"scrape_interval", "scrape_timeout", NULL};
    const struct doc *root = NULL;
    TRY(doc_parse_settings(file, reader->arena, &root, note));
    if (root == NULL || root->kind != DOC_MAP || doc_find(root, "scrape_configs") == NULL) {
        return err_note_set(note, ERR_BAD_INPUT, "the file has no top-level key scrape_configs");
    }
    struct job_parser top = {.reader = reader};
    const struct doc *global =
        find_value(&top, expect_kind(&top, root, DOC_MAP), "global", DOC_MAP);
    find_duration(&top, global, "scrape_interval", &top.job.every_ms);
    find_duration(&top, global, "scrape_timeout", &top.job.timeout_ms);
    const struct doc *jobs = find_value(&top, root, "scrape_configs", DOC_LIST);
    if (top.err != ERR_OK) {
        return err_note_set(note, top.err, "%s", top.note.text);
    }
    name_unused_keys(reader, root, KEYS);
    name_unused_keys(reader, global, GLOBAL_KEYS);
    for (const struct doc *job = first_child(jobs); job != NULL; job = job->next) {
        add_job(reader, job, &top.job);
    }
    return ERR_OK;
}
