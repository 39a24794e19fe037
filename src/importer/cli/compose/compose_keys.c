/* Translates the keys of a Compose service for its image, process, environment and life cycle. */
#include "compose/compose_priv.h"

#include "image_config/image_source.h"
#include "manifest/manifest.h"
#include "text/text.h"

#include <fnmatch.h>
#include <inttypes.h>
#include <stdlib.h>

#define RELEASE_RESTARTS "5" /* after which an update is rolled back */

enum {
    BUDGET_MAX = 100,                 /* the highest restart.budget */
    START_DEFAULT_MS = 5 * 60 * 1000, /* the default of health.start */
    START_MAX_MS = 24 * 3600 * 1000,
    MIB = 1024 * 1024
};

/* Returns `value`, or `most` with a warning if the value is higher. */
static uint64_t clamp_with_warning(struct compose_service *service, const char *what,
                                   uint64_t value, uint64_t most)
{
    if (value > most) {
        compose_add_report_message(service, COMPOSE_WARNING,
                                   "%s is lowered from %llu to the limit of %llu", what,
                                   (unsigned long long)value, (unsigned long long)most);
    }
    return min_u64(value, most);
}

/* clang-format off */
/* Keys whose value carries over. If two rows have the same target, the later row wins. */
static const struct {
    const char *from;
    const char *to;
    enum { SCALAR, SIZE, LIST } kind;
} DIRECT[] = {
    {"entrypoint", "container.entrypoint", LIST},
    {"command", "container.args", LIST},
    {"user", "container.user", SCALAR},
    {"working_dir", "container.workdir", SCALAR},
    {"read_only", "container.read_only", SCALAR},
    {"tmpfs", "container.tmpfs", LIST},
    {"shm_size", "container.shm_size", SIZE},
    {"cap_add", "container.cap_add", LIST},
    {"cap_drop", "container.cap_drop", LIST},
    {"mem_limit", "limit.memory", SIZE},
    {"cpus", "limit.cpu_max", SCALAR},
    {"pids_limit", "limit.pids", SCALAR},
    {"deploy.resources.limits.memory", "limit.memory", SIZE},
    {"deploy.resources.limits.cpus", "limit.cpu_max", SCALAR},
    {"deploy.resources.limits.pids", "limit.pids", SCALAR},
    {"deploy.resources.reservations.cpus", "limit.cpu", SCALAR},
    {"stop_grace_period", "stop.grace", SCALAR},
};

/* clang-format on */

/* Returns the `build` of another service that produces the image of this one, or NULL. */
static json_t *find_build_for_image(struct compose_project *project, const char *image)
{
    const char *name;
    json_t *other;
    json_object_foreach(json_object_get(project->whole, "services"), name, other)
    {
        if (bytes_eq_str(json_in_text(json_object_get(other, "image")), image) &&
            json_is_object(json_object_get(other, "build"))) {
            return json_object_get(other, "build");
        }
    }
    return NULL;
}

/* Checking whether a tag has moved costs no pull, so a policy such as "daily" checks every time. */
static void translate_pull_policy(struct compose_service *service, const char *image)
{
    struct image_name name;
    const char *policy = compose_take_text(service->project, service->in, "pull_policy");
    if (image == NULL || !image_name_parse(bytes_of_str(image), &name)) {
        return;
    }
    if (policy == NULL || strcmp(policy, "missing") == 0 || strcmp(policy, "if_not_present") == 0) {
        compose_set_output(service, "pull", "missing");
    } else if (strcmp(policy, "never") == 0) {
        compose_set_output(service, "pull", "never");
    }
}

void compose_translate_image(struct compose_service *service)
{
    struct compose_project *project = service->project;
    json_t *in = service->in;
    const char *image = compose_take_text(project, in, "image");
    if (image != NULL && json_object_get(in, "build") == NULL) {
        (void)json_object_set_new(in, "build",
                                  json_deep_copy(find_build_for_image(project, image)));
    }
    const char *context = compose_take_text(project, in, "build.context");
    if (context == NULL) {
        compose_set_output(service, "image", image);
        translate_pull_policy(service, image);
        return;
    }
    if (image != NULL) {
        compose_add_report_message(
            service, COMPOSE_NOTE,
            "image: flotilla deploy builds the image; to pull it instead, replace "
            "\"build\" with \"image\"");
    }
    const bool is_local = context[0] == '/';
    const char *file = compose_take_text(project, in, "build.dockerfile");
    const char *content = compose_take_text(project, in, "build.dockerfile_inline");
    file = content != NULL ? compose_add_file(service, "Containerfile", content) : file;
    compose_set_output(service, "build.context",
                       is_local ? compose_relative_path(project, project->dir, context) : context);
    compose_set_output(service, "build.file",
                       is_local && file != NULL && file[0] == '/'
                           ? compose_relative_path(project, context, file)
                           : file);
    compose_set_output(service, "build.target", compose_take_text(project, in, "build.target"));
    json_t *args = compose_take_key(project, in, "build.args", JSON_OBJECT);
    if (json_object_size(args) > 0) {
        (void)json_object_update(
            compose_get_or_create_output_key(service, "build.args", JSON_OBJECT), args);
    }
    if (!is_local) {
        compose_add_report_message(
            service, COMPOSE_WARNING,
            "build.context is not a local directory: clone it, and correct the path");
    }
}

static void translate_one_to_one_keys(struct compose_service *service)
{
    struct compose_project *project = service->project;
    for (size_t i = 0; i < COUNT_OF(DIRECT); i++) {
        if (DIRECT[i].kind == LIST) {
            json_t *list = compose_take_key(project, service->in, DIRECT[i].from, JSON_ARRAY);
            if (json_array_size(list) > 0) {
                (void)json_array_extend(
                    compose_get_or_create_output_key(service, DIRECT[i].to, JSON_ARRAY), list);
            } else if (list != NULL && strcmp(DIRECT[i].from, "entrypoint") == 0) {
                compose_append_output_if_new(service, DIRECT[i].to, "");
            }
            continue;
        }
        const char *text = compose_take_text(project, service->in, DIRECT[i].from);
        uint64_t size = 0;
        if (text == NULL || strcmp(text, "-1") == 0) { /* -1: no limit, which is the default */
            continue;
        }
        if (DIRECT[i].kind == SIZE && text_parse_u64(bytes_of_str(text), &size) == ERR_OK) {
            text = compose_sprintf(project, "%" PRIu64 "MiB", size / MIB + (size % MIB != 0));
        }
        compose_set_output(service, DIRECT[i].to, text);
    }
}

static void translate_stop_signal(struct compose_service *service)
{
    static const char *const SIGNALS[][2] = {{"TERM", "15"}, {"INT", "2"},   {"QUIT", "3"},
                                             {"HUP", "1"},   {"USR1", "10"}, {"USR2", "12"}};
    const char *given = compose_take_text(service->project, service->in, "stop_signal");
    if (given == NULL) {
        return;
    }
    const char *name = given + (strncasecmp(given, "SIG", 3) == 0 ? 3 : 0);
    if (strcasecmp(name, "KILL") == 0 || strcmp(name, "9") == 0) {
        compose_set_output(service, "stop.grace", "0s");
        return;
    }
    for (size_t i = 0; i < COUNT_OF(SIGNALS); i++) {
        if (strcasecmp(name, SIGNALS[i][0]) == 0 || strcmp(name, SIGNALS[i][1]) == 0) {
            compose_set_output(service, "stop.signal",
                               compose_sprintf(service->project, "SIG%s", SIGNALS[i][0]));
            return;
        }
    }
    compose_add_report_message(service, COMPOSE_REJECTED,
                               "stop_signal: %s is not supported here; remove the key, and set "
                               "STOPSIGNAL in the image, or use TERM, INT, QUIT, HUP, USR1 or USR2",
                               given);
}

void compose_translate_process(struct compose_service *service)
{
    struct compose_project *project = service->project;
    const char *name;
    json_t *limit;
    translate_one_to_one_keys(service);
    translate_stop_signal(service);
    json_t *ulimits = compose_take_key(project, service->in, "ulimits", JSON_OBJECT);
    json_object_foreach(ulimits, name, limit)
    {
        const json_t *current_limit =
            json_is_object(limit) ? json_object_get(limit, "soft") : limit;
        const json_t *max_limit = json_is_object(limit) ? json_object_get(limit, "hard") : limit;
        compose_set_output(service, compose_sprintf(project, "container.ulimits.%s", name),
                           compose_sprintf(project, "%lld:%lld", json_integer_value(current_limit),
                                           json_integer_value(max_limit)));
    }
    const json_t *hosts = compose_take_key(project, service->in, "extra_hosts", JSON_ARRAY);
    JSON_IN_FOREACH (host, hosts) {
        const struct bytes text = json_in_text(host);
        const size_t sign = bytes_find(text, '=');
        compose_append_output_if_new(
            service, "container.hosts",
            sign == text.len
                ? compose_sprintf(project, "%.*s", BYTES_PRINT(text))
                : compose_sprintf(project, "%.*s:%s", (int)sign, text.data, text.data + sign + 1));
    }
}

static bool is_probably_password(const char *name, const char *value)
{
    static const char *const NAMES[] = {"*PASSWORD", "*PASSWD", "*_PASS", "*_PWD",
                                        "*SECRET",   "*TOKEN",  "*_KEY",  "*APIKEY"};
    bool found = fnmatch("*://*:?*@*", value, 0) == 0 || strcasestr(value, "password=") != NULL;
    for (size_t i = 0; i < COUNT_OF(NAMES); i++) {
        found = found || fnmatch(NAMES[i], name, FNM_CASEFOLD) == 0;
    }
    bool is_on = false;
    return found && value[0] != '\0' && text_read_flag(bytes_of_str(value), &is_on) != ERR_OK;
}

void compose_translate_environment(struct compose_service *service)
{
    struct compose_project *project = service->project;
    const char *passwords = NULL;
    const char *name;
    json_t *value;
    json_t *all = compose_take_key(project, service->in, "environment", JSON_OBJECT);
    json_object_foreach(all, name, value)
    {
        const char *text = json_string_value(value);
        if (json_is_null(value)) {
            compose_add_report_message(service, COMPOSE_WARNING,
                                       "environment: %s has no value and is not set", name);
            continue;
        }
        if (text != NULL && bytes_has_prefix(bytes_of_str(text), MANIFEST_SECRET)) {
            /* A service file cannot have this value literally, but a secret can. */
            const char *path =
                compose_sprintf(project, "%s/%s/%s", project->name, service->name, name);
            compose_add_report_message(
                service, COMPOSE_COMMAND, "printf %%s %s | flotilla secret set %s",
                compose_shell_quote(project, text), compose_shell_quote(project, path));
            (void)json_string_set(value, compose_sprintf(project, "secret:%s", path));
        } else if (text != NULL && is_probably_password(name, text)) {
            passwords =
                passwords == NULL ? name : compose_sprintf(project, "%s, %s", passwords, name);
        }
        (void)json_object_set(compose_get_or_create_output_key(service, "env", JSON_OBJECT), name,
                              value);
    }
    if (passwords != NULL) {
        project->result->has_passwords = true;
        compose_add_report_message(
            service, COMPOSE_WARNING,
            "environment: %s may contain a password in plain text; store the value with "
            "flotilla secret set PATH, and replace it with secret:PATH",
            passwords);
    }
}

/* Takes a duration of the health check, which is `default_ms` if it is missing or 0. */
static uint64_t take_healthcheck_ms(struct compose_service *service, const char *path,
                                    uint64_t default_ms)
{
    uint64_t ms = 0;
    if (text_parse_duration_ms(json_in_text(compose_get_key(service->in, path)), &ms) == ERR_OK) {
        compose_take_key(service->project, service->in, path, JSON_STRING);
    }
    return ms > 0 ? ms : default_ms;
}

static void set_duration(struct compose_service *service, const char *path, uint64_t ms)
{
    char text[TEXT_DURATION_MAX];
    text_duration(ms, text);
    compose_set_output(service, path, text);
}

static void translate_health(struct compose_service *service)
{
    struct compose_project *project = service->project;
    json_t *test = compose_get_key(service->in, "healthcheck.test");
    const struct bytes kind = json_in_text(json_array_get(test, 0));
    const bool is_shell = bytes_eq_str(kind, "CMD-SHELL");
    if (json_object_get(service->in, "healthcheck") == NULL) {
        return;
    }
    if (bytes_eq_str(kind, "NONE") ||
        json_is_true(compose_get_key(service->in, "healthcheck.disable"))) {
        (void)json_object_del(service->in, "healthcheck");
        compose_set_output(service, "container.healthcheck", "false");
        return;
    }
    if (service->is_job || (!is_shell && !bytes_eq_str(kind, "CMD"))) {
        (void)json_object_del(service->in, "healthcheck");
        compose_add_report_message(service, COMPOSE_WARNING, "healthcheck is not imported: %s",
                                   service->is_job
                                       ? "a job has no probes"
                                       : "it has no test, so the image's HEALTHCHECK or else the "
                                         "default readiness probe applies");
        return;
    }
    compose_take_key(project, service->in, "healthcheck.test", JSON_ARRAY);
    (void)json_array_remove(test, 0);
    if (is_shell && json_array_size(test) == 1) {
        compose_set_output(service, "health.ready.run", json_string_value(json_array_get(test, 0)));
    } else {
        if (is_shell) {
            compose_append_output_if_new(service, "health.ready.exec", "/bin/sh");
            compose_append_output_if_new(service, "health.ready.exec", "-c");
        }
        (void)json_array_extend(
            compose_get_or_create_output_key(service, "health.ready.exec", JSON_ARRAY), test);
    }
    /* The defaults are Docker's. */
    const uint64_t every_ms = take_healthcheck_ms(service, "healthcheck.interval", 30000);
    const char *retries = compose_take_text(project, service->in, "healthcheck.retries");
    const uint64_t count = retries != NULL ? strtoull(retries, NULL, 10) : 0;
    const unsigned fails =
        count > 0 ? (unsigned)clamp_with_warning(service, "healthcheck.retries", count, 1000) : 3;
    set_duration(service, "health.ready.every", every_ms);
    set_duration(service, "health.ready.timeout",
                 take_healthcheck_ms(service, "healthcheck.timeout", 30000));
    compose_set_output(service, "health.ready.fails", compose_sprintf(project, "%u", fails));
    const uint64_t start_ms =
        take_healthcheck_ms(service, "healthcheck.start_period", 0) + fails * every_ms;
    if (start_ms > START_DEFAULT_MS) {
        set_duration(service, "health.start",
                     clamp_with_warning(service, "healthcheck: the time to start, in ms,", start_ms,
                                        START_MAX_MS));
    }
}

static void translate_restart(struct compose_service *service)
{
    struct compose_project *project = service->project;
    const char *policy = compose_take_text(project, service->in, "restart");
    const char *other = compose_take_text(project, service->in, "deploy.restart_policy.condition");
    policy = other != NULL ? other : policy != NULL ? policy : "";
    const bool on_failure = strncmp(policy, "on-failure", strlen("on-failure")) == 0;
    const char *colon = strchr(policy, ':');
    uint64_t tries = 10; /* the retries of a job whose policy names no number */
    const bool is_limited =
        colon != NULL && text_parse_u64(bytes_of_str(colon + 1), &tries) == ERR_OK;
    if (service->is_job) {
        compose_get_or_create_output_key(service, "job", JSON_OBJECT);
        compose_set_output(service, "job.retries",
                           on_failure ? compose_sprintf(project, "%u",
                                                        (unsigned)clamp_with_warning(
                                                            service, "restart: on-failure", tries,
                                                            MANIFEST_RETRIES_MAX))
                                      : NULL);
        compose_add_report_message(
            service, COMPOSE_NOTE,
            "imported as a job, because another service waits for its completion");
        return;
    }
    if (strcmp(policy, "no") == 0 || strcmp(policy, "none") == 0 ||
        (policy[0] == '\0' && compose_is_likely_one_shot(service))) {
        compose_set_output(service, "restart.when", "never");
    } else if (policy[0] == '\0') {
        /* Docker would not restart the container at all. A server or worker still recovers from a
         * crash here, but a crash fails its release. */
        compose_set_output(service, "restart.when", "on-failure");
        compose_set_output(service, "rollout.fail.restarts", "0");
    } else {
        /* Docker has no limit of its own, and a release may have to wait for a database. */
        tries = is_limited ? clamp_with_warning(service, "restart: on-failure", tries, BUDGET_MAX)
                           : BUDGET_MAX;
        compose_set_output(service, "restart.when", on_failure ? "on-failure" : "always");
        compose_set_output(service, "restart.budget", compose_sprintf(project, "%" PRIu64, tries));
        compose_set_output(service, "rollout.fail.restarts", RELEASE_RESTARTS);
    }
}

void compose_translate_lifecycle(struct compose_service *service)
{
    struct compose_project *project = service->project;
    translate_health(service);
    translate_restart(service);
    const char *scale = compose_take_text(project, service->in, "scale");
    const char *replicas = compose_take_text(project, service->in, "deploy.replicas");
    const char *mode = compose_take_text(project, service->in, "deploy.mode");
    replicas = replicas != NULL ? replicas : scale;
    if (mode != NULL && strcmp(mode, "replicated") != 0) {
        compose_add_report_message(
            service, COMPOSE_WARNING,
            "deploy.mode is not imported: set \"scale\" and \"place.per_node\" instead");
    }
    if (replicas == NULL || strcmp(replicas, "1") == 0) {
        return;
    }
    if (strcmp(replicas, "0") == 0) {
        service->is_disabled = true;
        compose_add_report_message(service, COMPOSE_WARNING,
                                   "has 0 replicas, and is written as a comment");
    } else {
        compose_set_output(service, service->is_job ? "job.count" : "scale", replicas);
    }
}
