/* Handles the keys of a service file that the schema does not have: the standard name of
 * scale.patience, and keys that users know from Docker Compose, Kubernetes, Nomad and systemd. */
#include "service_file/doc_manifest_priv.h"

#include "doc/doc_row.h"
#include "text/text.h"

enum {
    KEYS_MAX = 32,
    RENAME_TRIES_MAX = 64,
    RENAME_TREE_MAX = 4 * 1024 * 1024
};

/* clang-format off */
static const struct other_tool_key {
    const char *parent; /* the top-level key that contains the keys; NULL for the top level */
    const char *names;  /* separated by commas */
    const char *hint;
} OTHER_TOOL_KEYS[] = {
    {NULL, "replicas, instances, count", "use \"scale\", as in scale: 3"},
    {NULL, "autoscale, autoscaling, scaling", "use \"scale\", as in scale: {min: 1, max: 5}"},
    {NULL, "command, cmd, entrypoint, args, exec, ExecStart, script, start", "use \"run\" with a shell command, as in run: ./server --port $PORT"},
    {NULL, "resources, limits, memory, mem_limit, cpu, cpus", "use \"limit\", as in limit: {cpu: 0.5, memory: 256MiB}"},
    {NULL, "containers", "use \"image\", as in image: postgres:16"},
    {NULL, "environment, envs, variables", "use \"env\", as in env: {LOG_LEVEL: info}"},
    {NULL, "services, environments, after, env_file, generate_secrets, provides, migrations, preset", "only flotilla deploy resolves this key; the API takes one service, with \"name\" and \"run\" at the top level"},
    {NULL, "secrets", "use \"env\" or \"files\", as in env: {DB_PASSWORD: secret:shop/db}"},
    {NULL, "ingress, host, hosts, domain, domains", "use \"route\", as in route: shop.example.com"},
    {NULL, "healthcheck, health_check, check, checks, readinessProbe", "use \"health\", as in health: /ready"},
    {NULL, "livenessProbe", "use \"health.live\", as in health: {live: /alive}"},
    {NULL, "depends_on, links", "use \"needs\" for addresses, as in needs: [users], and \"after\" for the order of deployment"},
    {NULL, "working_dir, workdir, workingDir, cwd", "use \"dir\", the directory that is uploaded and that instances run in"},
    {NULL, "volume, mounts", "use \"volumes\", as in volumes: [data:/var/lib/app]"},
    {NULL, "restart_policy, restartPolicy", "use \"restart\", as in restart: on-failure"},
    {NULL, "stop_grace_period, kill_timeout, stop_signal, kill_signal", "use \"stop\", as in stop: {signal: SIGINT, grace: 30s}"},
    {NULL, "constraint, constraints, nodeSelector, affinity, placement", "use \"place\", as in place: {require: disk=ssd}"},
    {NULL, "strategy, update, update_config, canary", "use \"rollout\", as in rollout: {steps: [10% for 1m]}"},
    {NULL, "schedule, cron, periodic", "use \"job.schedule\", as in job: {schedule: \"0 3 * * *\"}"},
    {NULL, "labels", "use \"tags\", as in tags: [v2]"},
    {NULL, "metrics_path, prometheus, scrape", "use \"metrics\", as in metrics: /actuator/prometheus"},
    {NULL, "deploy", "use \"scale\", \"limit\", \"place\" and \"rollout\" at the top level"},
    {NULL, "apiVersion, kind, spec", "a service file describes one service, with \"name\" and \"run\" at the top level; flotilla init creates one"},
    {"scale", "replicas, count, minReplicas, maxReplicas", "use \"scale.min\" and \"scale.max\""},
    {"scale", "cooldown, stabilizationWindowSeconds", "use \"scale.stabilization_window\", as in stabilization_window: 5m"},
    {"health", "path, http, test, interval", "use \"health.ready\", as in health: {ready: {get: /ready, every: 10s}}"},
};

/* clang-format on */

static const struct doc *find_other_tool_key(const struct doc *root,
                                             const struct other_tool_key *key)
{
    const struct doc *map = key->parent != NULL ? doc_find(root, key->parent) : root;
    for (const struct doc *at = map != NULL && map->kind == DOC_MAP ? map->first : NULL; at != NULL;
         at = at->next) {
        struct bytes rest = bytes_of_str(key->names);
        for (struct bytes name; text_next_item(&rest, &name);) {
            /* `deploy --env` sets "environment" to a name, together with "isolated". */
            const bool is_own = bytes_eq_str(name, "environment") && at->kind == DOC_TEXT &&
                                doc_find(map, "isolated") != NULL;
            if (text_same_name(at->name->text, name) && !is_own) {
                return at->name;
            }
        }
    }
    return NULL;
}

enum err doc_manifest_reject_other_tool_keys(const struct doc *root, struct err_note *note)
{
    for (size_t i = 0; i < COUNT_OF(OTHER_TOOL_KEYS); i++) {
        const struct doc *name = find_other_tool_key(root, &OTHER_TOOL_KEYS[i]);
        if (name != NULL) {
            (void)err_note_set(note, ERR_BAD_INPUT, "unknown key \"%.*s\": %s",
                               BYTES_PRINT(name->text), OTHER_TOOL_KEYS[i].hint);
            return doc_refuse(name, note);
        }
    }
    return ERR_OK;
}

/* ---- scale.stabilization_window -------------------------------------------------------------- */

static const struct doc *find_scale_key(const struct doc *root, const char *name)
{
    const struct doc *scale = doc_find(root, "scale");
    return scale != NULL ? doc_find(scale, name) : NULL;
}

/* Checks the keys under "scale" against the standard names, so that a hint suggests those. */
static enum err check_scale_keys(const struct doc *scale, struct err_note *note)
{
    const struct shape_field *field = MANIFEST_SHAPE.fields;
    const char *names[KEYS_MAX];
    while (strcmp(field->name, "scale") != 0) {
        field++;
    }
    CHECK(field->part->count <= KEYS_MAX);
    for (size_t i = 0; i < field->part->count; i++) {
        names[i] = manifest_field_key(&field->part->fields[i]);
    }
    return doc_check_names(scale, names, field->part->count, note);
}

enum err doc_manifest_rename_window_key(struct doc *root, struct arena *arena,
                                        struct err_note *note)
{
    const struct doc *scale = doc_find(root, "scale");
    const struct doc *window = find_scale_key(root, MANIFEST_WINDOW_KEY);
    const struct doc *old = find_scale_key(root, MANIFEST_WINDOW_FIELD);
    if (window != NULL && old != NULL) {
        (void)err_note_set(note, ERR_BAD_INPUT,
                           "scale.patience is the old name of scale.stabilization_window: set "
                           "only one of them");
        return doc_refuse(old->name, note);
    }
    if (scale == NULL || scale->kind != DOC_MAP || old != NULL) {
        return ERR_OK;
    }
    TRY(check_scale_keys(scale, note));
    for (struct doc *at = scale->first; at != NULL; at = at->next) {
        if (at == window) {
            struct doc *name = arena_alloc(arena, sizeof(*name));
            if (name == NULL) {
                return ERR_FULL;
            }
            *name = *at->name;
            name->text = BYTES_LITERAL(MANIFEST_WINDOW_FIELD);
            at->name = name;
        }
    }
    return ERR_OK;
}

/* Returns the key `name` under "scale" as the file `text` spells it. The result is in `tree`, and
 * is empty if the file has no such key. */
static struct bytes spelling_of_scale_key(struct bytes text, const char *name, struct arena *tree)
{
    const struct doc *root = NULL;
    struct err_note note = {{0}};
    const bool is_parsed = doc_parse(text, tree, &root, &note) == ERR_OK && root != NULL;
    const struct doc *value = is_parsed ? find_scale_key(root, name) : NULL;
    return value != NULL ? value->name->text : BYTES_LITERAL("");
}

/* Replaces `key` in the UTF-8 file `text`. The same word may also occur in comments and values, so
 * each occurrence is tried until the parser confirms that the key was replaced. */
static enum err replace_window_key(struct bytes text, struct bytes key, struct buf *to)
{
    struct arena tree;
    bool is_replaced = false;
    struct writer w = writer_of(to);
    const uint8_t *at = memmem(text.data, text.len, key.data, key.len);
    arena_init(&tree, MANIFEST_CHUNK_BYTES, RENAME_TREE_MAX);
    for (int i = 0; i < RENAME_TRIES_MAX && at != NULL && !is_replaced && w.err == ERR_OK; i++) {
        const size_t offset = (size_t)(at - text.data);
        const struct bytes rest = bytes_from(text, offset + key.len);
        buf_clear(to);
        write_raw(&w, bytes_of(text.data, offset));
        write_raw(&w, BYTES_LITERAL(MANIFEST_WINDOW_FIELD));
        write_raw(&w, rest);
        arena_reset(&tree);
        is_replaced = spelling_of_scale_key(buf_bytes(to), MANIFEST_WINDOW_FIELD, &tree).len > 0;
        at = memmem(rest.data, rest.len, key.data, key.len);
    }
    arena_done(&tree);
    return is_replaced ? w.err : ERR_NOT_FOUND;
}

bool doc_manifest_rewrite_for_old_nodes(struct bytes file, struct buf *to)
{
    struct arena tree;
    struct buf scratch;
    struct bytes text;
    struct err_note note = {{0}};
    arena_init(&tree, MANIFEST_CHUNK_BYTES, RENAME_TREE_MAX);
    buf_init(&scratch, RENAME_TREE_MAX);
    const struct bytes key = spelling_of_scale_key(file, MANIFEST_WINDOW_KEY, &tree);
    const bool is_rewritten = key.len > 0 && doc_utf8(file, &scratch, &text, &note) == ERR_OK &&
                              replace_window_key(text, key, to) == ERR_OK;
    buf_done(&scratch);
    arena_done(&tree);
    return is_rewritten;
}
