/* Builds the environment of an instance, and starts it. */
#include "access/access_needs.h"
#include "image_config/image_config.h"
#include "level/level.h"
#include "manifest/manifest_container.h"
#include "manifest/manifest_env.h"
#include "manifest/manifest_password.h"
#include "manifest/manifest_project.h"
#include "mem/mem.h"
#include "secret_manager/secret_manager.h"
#include "supervisor/supervisor_network.h"
#include "supervisor/supervisor_priv.h"
#include "supervisor/supervisor_telemetry.h"
#include "supervisor/supervisor_volume.h"
#include "text/text.h"

#include <jansson.h>
#include <signal.h>
#include <stdarg.h>
#include <stdio.h>
#include <unistd.h>

enum {
    PATHS_BYTES_MAX = SHAPE_BYTES_MAX,
    /* maximum size of an environment variable that the supervisor generates */
    VARIABLE_BYTES_MAX = 512,
    MASK_NAME_MAX = 64
};

_Static_assert((int)MANIFEST_PORTS_MAX <= (int)SHIM_SOCKETS_MAX &&
                   (int)MANIFEST_PROBE_MAX <= (int)SHIM_PROBE_MAX,
               "a shim accepts every port and every probe");

/* ---- the environment ------------------------------------------------------------------------- */

struct launch_context {
    struct supervised_instance *it;
    struct err_note *note;
    struct arena texts;
    enum err err;
    struct buf variables; /* array of struct shim_env_variable, whose texts are in `texts` */
    size_t count;
    json_t *names; /* the set of the variables' names */
    size_t size;   /* bytes in the variables' values */
    /* Like `variables`: what `needs` would set, even where the service file overrides it. Variables
     * are added to it while `is_adding_needs` is true. */
    struct buf from_needs;
    bool is_adding_needs;
    struct shim_inherited_socket sockets[MANIFEST_PORTS_MAX];
    size_t socket_count;
    struct buf writable;
    struct buf disposable;
    struct bytes parameters; /* the arguments of a job run; in `texts` */
    struct volume_spec_buffers volumes;
    bool is_on_trial; /* true if the instance's release is new and can still fail */
};

static const struct shim_env_variable *get_launch_env_variables(const struct launch_context *launch)
{
    return (const void *)launch->variables.data;
}

static void append_variable(struct launch_context *launch, struct buf *list, struct bytes name,
                            struct bytes value, enum shim_variable_kind form)
{
    const struct shim_env_variable variable = {
        bytes_of(arena_dup(&launch->texts, name), name.len),
        bytes_of(arena_dup(&launch->texts, value), value.len), form};
    CHECK_OK(buf_append(list, bytes_of(&variable, sizeof(variable))));
}

/* Returns NULL if `list` has no such variable. */
static struct shim_env_variable *find_variable(const struct buf *list, struct bytes name)
{
    for (size_t at = 0; at < list->len; at += sizeof(struct shim_env_variable)) {
        struct shim_env_variable *variable = (void *)(list->data + at);
        if (variable->form != SHIM_FILE && bytes_eq(variable->name, name)) {
            return variable;
        }
    }
    return NULL;
}

static void erase_secrets(const struct buf *list)
{
    for (size_t at = 0; at < list->len; at += sizeof(struct shim_env_variable)) {
        const struct shim_env_variable *variable = (const void *)(list->data + at);
        if (variable->form != SHIM_PLAIN) {
            explicit_bzero((void *)(uintptr_t)variable->value.data, variable->value.len);
        }
    }
}

/* Adds an environment variable, copying its name and value. If the name already exists, the first
 * value is kept. A secret file that sets no variable may have the name of one. */
static void add_variable(struct launch_context *launch, struct bytes name, struct bytes value,
                         enum shim_variable_kind form)
{
    const bool takes_name = form != SHIM_FILE || launch->it->manifest.container.port_variables;
    if (launch->is_adding_needs) {
        append_variable(launch, &launch->from_needs, name, value, form);
    }
    if (takes_name && json_object_getn(launch->names, (const char *)name.data, name.len) != NULL) {
        return;
    }
    launch->size += value.len;
    if (launch->size > INSTANCE_ENVIRONMENT_MAX) {
        launch->err = err_note_set(launch->note, ERR_TOO_LARGE,
                                   "the variables and secret files exceed the limit of %d bytes: "
                                   "remove some from \"env\" or \"files\"",
                                   INSTANCE_ENVIRONMENT_MAX);
        return;
    }
    append_variable(launch, &launch->variables, name, value, form);
    check_allocated(!takes_name ||
                    json_object_setn_new_nocheck(launch->names, (const char *)name.data, name.len,
                                                 json_true()) == 0);
    launch->count++;
}

/* Adds an environment variable from a format that yields "NAME=value". The name is converted to
 * upper case, and every character other than a letter or digit becomes "_". */
__attribute__((format(printf, 2, 3))) static void
add_formatted_variable(struct launch_context *launch, const char *format, ...)
{
    char text[VARIABLE_BYTES_MAX];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    const size_t len = strcspn(text, "=");
    for (size_t i = 0; i < len; i++) {
        const char c = text[i];
        const bool stays = (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9');
        text[i] = (char)(c >= 'a' && c <= 'z' ? c - 'a' + 'A' : stays ? c : '_');
    }
    add_variable(launch, bytes_of(text, len), bytes_of_str(text + len + (text[len] == '=')),
                 SHIM_PLAIN);
}

static void add_port_variables(struct launch_context *launch)
{
    const struct supervised_instance *it = launch->it;
    for (size_t i = it->manifest.container.port_variables ? 0 : 1; i < supervised_count_ports(it);
         i++) {
        const struct bytes name = i > 0 ? it->manifest.ports.at[i - 1].name : BYTES_LITERAL("");
        add_formatted_variable(launch, "PORT%s%.*s=%u", i > 0 ? "_" : "", BYTES_PRINT(name),
                               (unsigned)(it->memo.mapped_count > 0 ? it->memo.mapped[i].number
                                                                    : it->ports[i].number));
    }
}

static void add_identity_variables(struct launch_context *launch)
{
    const struct supervised_instance *it = launch->it;
    const struct supervisor *s = it->supervisor;
    char host[NET_IP_TEXT_MAX];
    add_formatted_variable(launch, "SERVICE=%s", it->key.name);
    add_formatted_variable(launch, "INSTANCE=%.*s", BYTES_PRINT(it->id));
    add_formatted_variable(launch, "RELEASE=%u", it->memo.release);
    add_formatted_variable(launch, "NODE=%s", node_config(s->controller.node)->name);
    if (it->manifest.container.port_variables && it->manifest.backup.scratch &&
        manifest_is_container(&it->manifest)) {
        add_formatted_variable(launch, "PORT=%u", (unsigned)supervised_usual_port(launch->it));
    }
    if (it->manifest.container.port_variables) {
        add_formatted_variable(launch, "HOST=%s",
                               it->memo.mapped_count > 0     ? "0.0.0.0"
                               : it->manifest.backup.scratch ? "127.0.0.1"
                                                             : net_ip_format(&s->host, host));
    }
}

/* Adds the variables for the service `need`, with the prefix `name`. From the third feature level,
 * the gateway's URL names the caller. Older versions do not understand such a URL. */
static void add_service_variables(struct launch_context *launch, struct table_txn *txn,
                                  struct bytes need, struct bytes name, uint32_t level)
{
    const struct supervised_instance *it = launch->it;
    const struct supervisor_deps *deps = &it->supervisor->deps;
    const struct service_relay_port *direct = supervised_call_port(it, need, false);
    const struct service_relay_port *by_url = supervised_call_port(it, need, true);
    const uint32_t host = it->memo.mapped_count > 0 ? NETPLAN_GATEWAY : NETPLAN_LOOPBACK;
    const char *scheme =
        direct != NULL && by_url != NULL ? supervisor_non_http_scheme(txn, need) : NULL;
    if (by_url != NULL) {
        add_formatted_variable(launch, "%.*s_URL=%s://" NETPLAN_IP ":%u", BYTES_PRINT(name),
                               scheme != NULL ? scheme : "http", NETPLAN_IP_PRINT(host),
                               (scheme != NULL ? direct : by_url)->port.number);
    } else {
        const struct net_addr gateway = supervised_reachable_listener_addr(it, &deps->gateway);
        char addr[NET_ADDR_TEXT_MAX];
        char caller[MANIFEST_NAME_MAX + sizeof("~/")] = "";
        if (level >= LEVEL_THIRD) {
            (void)snprintf(caller, sizeof(caller), "~%.*s/", MANIFEST_NAME_MAX, it->key.name);
        }
        add_formatted_variable(launch, "%.*s_URL=http://%s%s%s%.*s", BYTES_PRINT(name),
                               net_addr_format(&gateway, addr), deps->naming_path, caller,
                               BYTES_PRINT(need));
    }
    if (direct != NULL) {
        add_formatted_variable(launch, "%.*s_HOST=" NETPLAN_IP, BYTES_PRINT(name),
                               NETPLAN_IP_PRINT(host));
        add_formatted_variable(launch, "%.*s_PORT=%u", BYTES_PRINT(name), direct->port.number);
    }
}

static void add_dependency_urls(struct launch_context *launch, struct table_txn *txn,
                                uint32_t level)
{
    const struct supervisor_deps *deps = &launch->it->supervisor->deps;
    const struct shape_list needs = launch->it->manifest.needs;
    char addr[NET_ADDR_TEXT_MAX];
    launch->is_adding_needs = launch->it->manifest.expand_env;
    for (uint32_t i = 0; i < needs.count; i++) {
        const struct bytes need = needs.at[i].name;
        const struct dependency_listener frontend = supervisor_dependency_listener(deps, need);
        const struct net_addr seen = supervised_reachable_listener_addr(launch->it, frontend.addr);
        if (frontend.addr->len == 0) {
            launch->err = err_note_set(launch->note, ERR_UNSUPPORTED,
                                       "the service needs %.*s, but --%s is disabled on this node: "
                                       "set \"%s\" in the configuration file of each node to an "
                                       "address with a free port, and restart the nodes",
                                       BYTES_PRINT(need), frontend.flag, frontend.flag);
        } else if (frontend.addr == &deps->nats) {
            add_formatted_variable(launch, "QUEUE_URL=nats://%s", net_addr_format(&seen, addr));
        } else if (frontend.addr != &deps->gateway) {
            add_formatted_variable(launch, "%s_ADDR=%s",
                                   frontend.addr == &deps->http ? "consul" : frontend.flag,
                                   net_addr_format(&seen, addr));
        } else {
            const struct bytes names[] = {need, manifest_short_need(&launch->it->manifest, need)};
            for (size_t k = 0; k < COUNT_OF(names) && names[k].len > 0; k++) {
                add_service_variables(launch, txn, need, names[k], level);
            }
        }
    }
    launch->is_adding_needs = false;
}

static enum err load_job_run_arguments(struct launch_context *launch, struct table_txn *txn)
{
    const struct supervised_instance *it = launch->it;
    struct fleet_row row;
    const enum err err =
        fleet_get_row(txn, FLEET_ARGUMENTS, bytes_of_str(it->key.name), it->memo.run, &row);
    if (err != ERR_OK) {
        return err_ignore(err, ERR_NOT_FOUND);
    }
    launch->parameters = bytes_of(arena_dup(&launch->texts, row.arguments), row.arguments.len);
    return launch->parameters.data != NULL ? ERR_OK : ERR_TOO_LARGE;
}

static enum err add_role_variables(struct launch_context *launch, struct table_txn *txn)
{
    const struct supervised_instance *it = launch->it;
    const struct bytes name = bytes_of_str(it->key.name);
    struct fleet_row row;
    if (it->memo.role == FLEET_SMOKE) {
        if (fleet_get_row(txn, FLEET_REPORT, name, it->memo.task, &row) != ERR_OK) {
            return err_note_set(launch->note, ERR_NOT_FOUND,
                                "the instance under test no longer exists");
        }
        if (row.report.address.len > 0) {
            char text[NET_ADDR_TEXT_MAX];
            const struct bytes seen =
                supervised_container_peer_address(launch->it, row.report.address, text);
            add_formatted_variable(launch, "URL=http://%.*s", BYTES_PRINT(seen));
        }
    } else if (it->memo.role == FLEET_TASK) {
        if (fleet_get_row(txn, FLEET_RUN, name, it->memo.run, &row) != ERR_OK) {
            return err_note_set(launch->note, ERR_NOT_FOUND, "the job run no longer exists");
        }
        add_formatted_variable(launch, "RUN=%u", it->memo.run);
        add_formatted_variable(launch, "TASK=%u", it->memo.task);
        add_formatted_variable(launch, "TASKS=%u", row.run.tasks);
        return load_job_run_arguments(launch, txn);
    }
    return ERR_OK;
}

/* Adds the secret `reference` as a variable. `pins` has the release's remaining pins, one for each
 * reference to a secret, in the order of `env` and then `files`. */
static enum err add_secret(struct launch_context *launch, struct table_txn *txn,
                           struct reader *pins, struct bytes reference, struct bytes name,
                           enum shim_variable_kind form)
{
    struct secret_reference pin;
    struct buf value;
    const uint8_t *start = pins->at;
    const bool has_pin = secret_reference_read(pins, &pin);
    const struct fleet_release release = {
        .secrets = {start, has_pin ? (size_t)(pins->at - start) : 0}};
    buf_init(&value, SECRET_STORE_VALUE_MAX);
    const enum err err = secret_manager_decrypt(launch->it->supervisor->deps.secrets, txn, &release,
                                                reference, &value, launch->note);
    if (err == ERR_OK) {
        add_variable(launch, name, buf_bytes(&value), form);
    }
    if (value.len > 0) {
        explicit_bzero(value.data, value.len);
    }
    buf_done(&value);
    return err;
}

/* Names the mask of the secret that begins `rest` bytes before the end of the value `item`. */
static struct bytes name_of_mask(uint32_t item, size_t rest, char dest[MASK_NAME_MAX])
{
    (void)snprintf(dest, MASK_NAME_MAX, "FLOTILLA_MASK_%u_%zu", item, rest);
    return bytes_of_str(dest);
}

/* A suffix is no secret, so the shim must not get it as a mask. */
static void note_login_suffix(struct launch_context *launch, struct reader *pins, struct bytes name)
{
    struct secret_reference pin;
    char suffix[sizeof("_v4294967295")] = "";
    if (secret_reference_read(pins, &pin) && pin.version > 1) {
        (void)snprintf(suffix, sizeof(suffix), "_v%u", pin.version);
    }
    append_variable(launch, &launch->from_needs, name, bytes_of_str(suffix), SHIM_PLAIN);
}

/* Adds `env` or `files`. The references within a value stay until expand_env_values, and each
 * secret among them is added as a mask. */
static enum err add_manifest_variables(struct launch_context *launch, struct table_txn *txn,
                                       struct reader *pins, bool are_files)
{
    const struct manifest *m = &launch->it->manifest;
    const struct shape_list list = are_files ? m->files : m->env;
    for (uint32_t i = 0; i < list.count && launch->err == ERR_OK; i++) {
        const struct shape_item *item = &list.at[i];
        if (bytes_has_prefix(item->text, MANIFEST_SECRET)) {
            TRY(add_secret(launch, txn, pins, item->text, item->name,
                           are_files ? SHIM_FILE : SHIM_SECRET));
            continue;
        }
        add_variable(launch, item->name, item->text, SHIM_PLAIN);
        struct bytes rest = m->expand_env && !are_files ? item->text : bytes_of(NULL, 0);
        for (struct manifest_env_part part; manifest_env_next_part(m, &rest, &part);) {
            char name[MASK_NAME_MAX];
            if (part.filter == MANIFEST_ENV_LOGIN_SUFFIX) {
                note_login_suffix(launch, pins, name_of_mask(i, rest.len, name));
            } else if (part.kind == MANIFEST_ENV_SECRET) {
                TRY(add_secret(launch, txn, pins, part.text, name_of_mask(i, rest.len, name),
                               SHIM_MASK));
            }
        }
    }
    return ERR_OK;
}

/* A release at the limit of its variables must still start. */
static void add_mask_of_plain_passwords(struct launch_context *launch)
{
    struct buf passwords;
    manifest_list_plain_passwords(&launch->it->manifest, &passwords);
    if (passwords.len > 0 && launch->size + passwords.len <= INSTANCE_ENVIRONMENT_MAX) {
        add_variable(launch, BYTES_LITERAL("FLOTILLA_MASK"), buf_bytes(&passwords), SHIM_MASK);
    }
    buf_done(&passwords);
}

static bool has_references(const struct manifest *m, struct bytes value)
{
    return !bytes_has_prefix(value, MANIFEST_SECRET) &&
           manifest_env_value_has(m, value, MANIFEST_ENV_ESCAPED);
}

/* A value that `env` gives to the variable counts, unless that value has references itself. */
static const struct shim_env_variable *find_referenced(const struct launch_context *launch,
                                                       struct bytes name)
{
    const struct manifest *m = &launch->it->manifest;
    for (uint32_t i = 0; i < m->env.count; i++) {
        if (bytes_eq(m->env.at[i].name, name) && !has_references(m, m->env.at[i].text)) {
            return find_variable(&launch->variables, name);
        }
    }
    return find_variable(&launch->from_needs, name);
}

/* Writes the value of `env` at `index` with its references replaced, and returns whether the result
 * contains a secret. A reference to a variable that is not set stays as it is. */
static bool write_expanded_value(const struct launch_context *launch, uint32_t index,
                                 struct writer *w)
{
    const struct manifest *m = &launch->it->manifest;
    struct bytes rest = m->env.at[index].text;
    bool is_secret = false;
    for (struct manifest_env_part part; manifest_env_next_part(m, &rest, &part);) {
        char name[MASK_NAME_MAX];
        if (part.kind < MANIFEST_ENV_VARIABLE) {
            write_raw(w, part.text);
            continue;
        }
        const struct buf *list =
            part.filter == MANIFEST_ENV_LOGIN_SUFFIX ? &launch->from_needs : &launch->variables;
        const struct shim_env_variable *found =
            part.kind == MANIFEST_ENV_SECRET
                ? find_variable(list, name_of_mask(index, rest.len, name))
                : find_referenced(launch, part.text);
        if (found == NULL) {
            write_raw(w, bytes_of(part.text.data - strlen("${"), part.text.len + strlen("${}")));
        } else if (part.filter != MANIFEST_ENV_URL) {
            write_raw(w, found->value);
        } else if (w->err == ERR_OK) {
            w->err = text_percent_encode(found->value, "", w->to);
        }
        is_secret = is_secret || (found != NULL && found->form != SHIM_PLAIN);
    }
    return is_secret;
}

static enum err expand_env_values(struct launch_context *launch)
{
    const struct manifest *m = &launch->it->manifest;
    for (uint32_t i = 0; m->expand_env && i < m->env.count; i++) {
        const struct shape_item *item = &m->env.at[i];
        struct shim_env_variable *variable =
            has_references(m, item->text) ? find_variable(&launch->variables, item->name) : NULL;
        if (variable == NULL || !bytes_has_prefix(variable->value, item->text)) {
            continue;
        }
        struct buf value;
        buf_init(&value, MANIFEST_VALUE_MAX);
        struct writer w = writer_of(&value);
        variable->form = write_expanded_value(launch, i, &w) ? SHIM_SECRET : SHIM_PLAIN;
        write_raw(&w, bytes_from(variable->value, item->text.len)); /* see extend_list_variable */
        launch->size += value.len - variable->value.len;
        variable->value = bytes_of(arena_dup(&launch->texts, buf_bytes(&value)), value.len);
        if (value.len > 0) {
            explicit_bzero(value.data, value.len);
        }
        buf_done(&value);
        if (w.err != ERR_OK || launch->size > INSTANCE_ENVIRONMENT_MAX) {
            return err_note_set(
                launch->note, ERR_TOO_LARGE,
                "with its references replaced, the variable %.*s exceeds the limit "
                "of %d bytes, or that of all variables: pass large secrets in \"files\"",
                BYTES_PRINT(item->name), MANIFEST_VALUE_MAX);
        }
    }
    return ERR_OK;
}

static void add_image_variables(struct launch_context *launch)
{
    const struct image_config *image = supervised_image_config(launch->it);
    /* backwards, because the image's last value of a name counts */
    for (size_t i = image != NULL ? image->env.count : 0; i > 0; i--) {
        const struct manifest_text_pair pair =
            manifest_split_at_separator(image->env.items[i - 1], '=');
        add_variable(launch, pair.first, pair.second, SHIM_PLAIN);
    }
}

/* Appends `items` to the comma-separated list in a variable, if it is set and is not a secret. */
static void extend_list_variable(struct launch_context *launch, const char *name, const char *items)
{
    struct shim_env_variable *variables = (void *)launch->variables.data;
    for (size_t i = 0; i < launch->count; i++) {
        struct bytes *value = &variables[i].value;
        const size_t size = value->len + sizeof(",") + strlen(items);
        if (bytes_eq_str(variables[i].name, name) && variables[i].form == SHIM_PLAIN &&
            size <= MANIFEST_VALUE_MAX) {
            char *text = arena_alloc(&launch->texts, size);
            (void)snprintf(text, size, "%.*s%s%s", BYTES_PRINT(*value), value->len > 0 ? "," : "",
                           items);
            *value = bytes_of_str(text);
        }
    }
}

static void add_telemetry_variables(struct launch_context *launch, bool with_spring)
{
    struct telemetry_variables defaults;
    supervised_telemetry_variables(launch->it, get_launch_env_variables(launch), launch->count,
                                   with_spring, &defaults);
    for (size_t i = 0; i < defaults.count; i++) {
        if (strcmp(defaults.at[i].name, TELEMETRY_RESOURCE_VARIABLE) == 0) {
            extend_list_variable(launch, defaults.at[i].name, defaults.at[i].value);
        }
        add_variable(launch, bytes_of_str(defaults.at[i].name), bytes_of_str(defaults.at[i].value),
                     SHIM_PLAIN);
    }
}

static bool has_text(struct bytes text, const char *part)
{
    return text.len > 0 && memmem(text.data, text.len, part, strlen(part)) != NULL;
}

/* True if the service brings an ACL token. Some clients prefer a variable to the token that their
 * application passes, so such a service must not get any. */
static bool has_own_token(const struct launch_context *launch, struct table_txn *txn)
{
    for (size_t i = 0; i < launch->count; i++) {
        const struct shim_env_variable *one = &get_launch_env_variables(launch)[i];
        if ((has_text(one->name, "CONSUL") && has_text(one->name, "TOKEN")) ||
            service_identity_is_stored_token(txn, text_trim(one->value))) {
            return true;
        }
    }
    return false;
}

__attribute__((format(printf, 3, 4))) static void
add_secret_variable(struct launch_context *launch, const char *name, const char *format, ...)
{
    char text[VARIABLE_BYTES_MAX];
    va_list arguments;
    va_start(arguments, format);
    (void)vsnprintf(text, sizeof(text), format, arguments);
    va_end(arguments);
    add_variable(launch, bytes_of_str(name), bytes_of_str(text), SHIM_SECRET);
    explicit_bzero(text, sizeof(text));
}

/* If the service sets the address itself, the token could reach another Consul cluster. */
static void add_consul_variables(struct launch_context *launch, const char *addr, const char *token)
{
    if (token[0] != '\0' && json_object_get(launch->names, "CONSUL_HTTP_ADDR") == NULL) {
        add_secret_variable(launch, "CONSUL_HTTP_TOKEN", "%s", token);
    }
    add_formatted_variable(launch, "CONSUL_HTTP_ADDR=%s", addr);
}

/* True if a variable with this prefix names another Nacos server than the node's `addr`. */
static bool names_other_nacos(const struct launch_context *launch, const char *prefix,
                              const char *addr)
{
    bool found = false;
    for (size_t i = 0; i < launch->count && !found; i++) {
        const struct shim_env_variable *one = &get_launch_env_variables(launch)[i];
        found = bytes_has_prefix(one->name, bytes_of_str(prefix)) && has_text(one->name, "ADDR") &&
                !has_text(one->value, addr) && !has_text(one->value, "${NACOS_ADDR}");
    }
    return found;
}

/* These variables override the address and the login in the files of a Spring Cloud Alibaba or
 * Dubbo application. As with Consul, a client whose variables name another server gets none. */
static void add_nacos_variables(struct launch_context *launch, const char *addr, const char *token)
{
    /* The client's prefix, a part of the client, and what precedes the address. Dubbo is last. */
    static const char *const CLIENTS[][3] = {{"NACOS", "", "ADDR="},
                                             {"SPRING_CLOUD_NACOS", "", "SERVER_ADDR="},
                                             {"SPRING_CLOUD_NACOS", "_CONFIG", "SERVER_ADDR="},
                                             {"SPRING_CLOUD_NACOS", "_DISCOVERY", "SERVER_ADDR="},
                                             {"DUBBO_REGISTRY", "", "ADDRESS=nacos://"}};
    const struct supervised_instance *it = launch->it;
    const bool uses_zookeeper = supervised_needs_listener(it, &it->supervisor->deps.zookeeper);
    char text[VARIABLE_BYTES_MAX];
    for (size_t i = 0; i < COUNT_OF(CLIENTS) - uses_zookeeper; i++) {
        const char *const *client = CLIENTS[i];
        if (names_other_nacos(launch, client[0], addr)) {
            continue;
        }
        add_formatted_variable(launch, "%s%s_%s%s", client[0], client[1], client[2], addr);
        if (token[0] != '\0') {
            add_formatted_variable(launch, "%s%s_USERNAME=%s", client[0], client[1], it->key.name);
            (void)snprintf(text, sizeof(text), "%s%s_PASSWORD", client[0], client[1]);
            add_secret_variable(launch, text, "%s", token);
        }
    }
    /* Both would register the machine's first address. Dubbo rejects a loopback address. */
    if (it->memo.mapped_count == 0) {
        const char *host = net_ip_format(&it->supervisor->host, text);
        add_formatted_variable(launch, "SPRING_CLOUD_NACOS_DISCOVERY_IP=%s", host);
        if (!net_addr_is_loopback(&it->supervisor->host)) {
            add_formatted_variable(launch, "DUBBO_IP_TO_REGISTRY=%s", host);
        }
    }
}

/* Adds the URLs of the listeners in `needs`, with `token` in them unless it is empty. */
static void add_client_urls(struct launch_context *launch, const char *token)
{
    const struct supervised_instance *it = launch->it;
    const struct supervisor_deps *deps = &it->supervisor->deps;
    const bool has_token = token[0] != '\0';
    char addr[NET_ADDR_TEXT_MAX];
    for (uint32_t i = 0; i < it->manifest.needs.count; i++) {
        const struct net_addr *listener =
            supervisor_dependency_listener(deps, it->manifest.needs.at[i].name).addr;
        if (listener->len == 0) {
            continue;
        }
        const struct net_addr seen = supervised_reachable_listener_addr(it, listener);
        (void)net_addr_format(&seen, addr);
        if (listener == &deps->http) {
            add_consul_variables(launch, addr, token);
        } else if (listener == &deps->nacos) {
            add_nacos_variables(launch, addr, token);
        } else if (listener == &deps->nats && has_token) {
            add_secret_variable(launch, "NATS_URL", "nats://%s@%s", token, addr);
        } else if (listener == &deps->nats) {
            add_formatted_variable(launch, "NATS_URL=nats://%s", addr);
        } else if (listener == &deps->eureka && has_token) {
            add_secret_variable(launch, "EUREKA_URL", "http://%s:%s@%s/eureka", it->key.name, token,
                                addr);
        } else if (listener == &deps->eureka) {
            add_formatted_variable(launch, "EUREKA_URL=http://%s/eureka", addr);
        } else if (listener == &deps->zookeeper && has_token) {
            add_secret_variable(launch, "ZOOKEEPER_AUTH", "%s:%s", it->key.name, token);
        }
    }
}

/* The token is given even without ACLs, because they may be enabled while the instance runs.
 * Clients get it only for the protocols in `needs`. FLOTILLA_TOKEN belongs to no such protocol, so
 * a service file that earlier versions accept does not get that variable. */
static void add_token_variables(struct launch_context *launch, struct table_txn *txn)
{
    struct supervised_instance *it = launch->it;
    char token[ACCESS_ID_TEXT] = "";
    if (!has_own_token(launch, txn) &&
        service_identity_derive(&it->identity, it->supervisor->controller.node, it->id,
                                it->memo.born, token)) {
        add_secret_variable(launch, "FLOTILLA_SERVICE_TOKEN", "%s", token);
    }
    if (token[0] != '\0' && manifest_env_gets_cli_token(&it->manifest)) {
        add_secret_variable(launch, "FLOTILLA_TOKEN", "%s", token);
    }
    launch->is_adding_needs = it->manifest.expand_env;
    add_client_urls(launch, token);
    launch->is_adding_needs = false;
    explicit_bzero(token, sizeof(token));
}

/* Builds the instance's environment. Variables from the service file override all generated
 * variables except the port variables, and both override those of an image. Without
 * container.port_variables, the image's variables override the generated variables. The telemetry
 * defaults and the token yield to all others, and a release from before feature level 4 gets no
 * token variables. */
static enum err build_instance_env_variables(void *context, struct table_txn *txn)
{
    struct launch_context *launch = context;
    const struct supervised_instance *it = launch->it;
    struct fleet_row row;
    launch->it->memo.has_own_user =
        manifest_is_container(&it->manifest) ||
        (it->manifest.user.len == 0 && supervised_gets_own_user(it, txn));
    add_port_variables(launch);
    TRY(fleet_get_row(txn, FLEET_RELEASE, bytes_of_str(it->key.name), it->memo.release, &row));
    struct reader pins = reader_of(row.release.secrets);
    TRY(add_manifest_variables(launch, txn, &pins, false));
    TRY(add_manifest_variables(launch, txn, &pins, true));
    TRY(add_role_variables(launch, txn));
    supervised_mask_secrets_in_telemetry(launch->it, txn);
    if (!it->manifest.container.port_variables) {
        add_image_variables(launch);
    }
    add_identity_variables(launch);
    launch->is_on_trial = !fleet_phase_is_final(row.release.phase) && row.release.repeats == 0;
    uint32_t level = 0;
    TRY(level_read_active(txn, &level));
    add_dependency_urls(launch, txn, level);
    add_image_variables(launch);
    bool with_spring = false;
    TRY(supervised_gets_spring_variables(txn, &row, &with_spring));
    add_telemetry_variables(launch, with_spring);
    if (with_spring) {
        add_token_variables(launch, txn);
    }
    TRY(launch->err);
    TRY(expand_env_values(launch));
    add_mask_of_plain_passwords(launch);
    return ERR_OK;
}

/* ---- starting -------------------------------------------------------------------------------- */

/* Initializes `to` with the paths as the list that a shim expects, and returns that list. */
static struct bytes list_paths(struct shape_list list, struct buf *to)
{
    struct writer w = writer_of(to);
    buf_init(to, PATHS_BYTES_MAX);
    for (uint32_t i = 0; i < list.count; i++) {
        write_raw(&w, list.at[i].name);
        write_u8(&w, '\n');
    }
    CHECK(w.err == ERR_OK); /* the list is part of a manifest, which is smaller */
    return buf_bytes(to);
}

static struct shim_spec build_shim_spec(struct launch_context *launch)
{
    static const int signals[] = {
        [MANIFEST_TERM] = SIGTERM, [MANIFEST_INT] = SIGINT,   [MANIFEST_QUIT] = SIGQUIT,
        [MANIFEST_HUP] = SIGHUP,   [MANIFEST_USR1] = SIGUSR1, [MANIFEST_USR2] = SIGUSR2};

    static const enum shim_restart_policy whens[] = {[MANIFEST_ALWAYS] = SHIM_ALWAYS,
                                                     [MANIFEST_ON_FAILURE] = SHIM_ON_FAILURE,
                                                     [MANIFEST_NEVER] = SHIM_NEVER};
    const struct supervised_instance *it = launch->it;
    const struct manifest *m = &it->manifest;
    struct shim_spec spec = {
        .command = fleet_is_release_command(it->memo.role, it->memo.task) ? m->release
                   : it->memo.role == FLEET_GATE                          ? m->test.gate
                   : it->memo.role == FLEET_SMOKE                         ? m->test.smoke
                                                                          : m->run,
        .parameters = launch->parameters,
        .user = m->user,
        .service = bytes_of_str(it->memo.has_own_user ? it->key.name : ""),
        .dir = bytes_of_str(it->dir != NULL ? it->dir : ""),
        .private_tmp =
            m->user.len > 0 || m->backup.scratch || (m->private_tmp && it->memo.has_own_user),
        .variables = get_launch_env_variables(launch),
        .variable_count = launch->count,
        .sockets = launch->sockets,
        .socket_count = launch->socket_count,
        .limits = {m->limit.cpu, m->limit.cpu_max, m->limit.memory, m->limit.pids},
        .files = m->limit.files,
        .disk_limit = m->limit.disk,
        .is_scratch = m->backup.scratch,
        .takes_updates = m->password.variable.len > 0,
        .disk_reserve = supervisor_read_disk_reserve(it->supervisor),
        .node_memory = it->supervisor->cfg.memory,
        .writable = list_paths(m->writable, &launch->writable),
        .disposable = list_paths(m->disposable, &launch->disposable),
        .network_slot = it->memo.mapped_count > 0 ? it->memo.mapped[0].node_port : 0,
        .hosts_file = it->hosts_file,
        .when = SHIM_NEVER,
        .stop_signal = signals[m->stop.signal],
        .grace = m->stop.grace};
    if (it->lifecycle.runs_once) {
        const clk_ns timeout = it->memo.role == FLEET_TASK ? m->job.timeout : m->test.timeout;
        spec.timeout = timeout != CLK_NEVER ? timeout : 0;
        return spec;
    }
    spec.when = whens[m->restart.when];
    spec.budget = (struct backoff_restart_budget){m->restart.budget, m->restart.within};
    spec.notify = m->health.ready.notify;
    spec.watchdog = m->health.watchdog != CLK_NEVER ? m->health.watchdog : 0;
    spec.lease = m->exclusive ? m->lease : 0;
    return spec;
}

static void free_launch_context(struct launch_context *launch)
{
    for (size_t i = 0; i < launch->socket_count; i++) {
        (void)close(launch->sockets[i].fd);
    }
    erase_secrets(&launch->variables);
    erase_secrets(&launch->from_needs);
    buf_done(&launch->from_needs);
    json_decref(launch->names);
    buf_done(&launch->variables);
    buf_done(&launch->writable);
    buf_done(&launch->disposable);
    arena_done(&launch->texts);
    mem_free(launch);
}

static enum err start_shim(struct launch_context *launch)
{
    struct supervised_instance *it = launch->it;
    TRY(node_peek(it->supervisor->controller.edge, 0, build_instance_env_variables, launch));
    TRY(supervised_open_sockets(it, launch->sockets, &launch->socket_count, launch->note));
    struct shim_spec spec = build_shim_spec(launch);
    const enum err err =
        supervised_static_fill_spec(it, &launch->texts, launch->sockets, &spec, launch->note);
    /* free_launch_context closes them, also after a failure */
    launch->socket_count = spec.socket_count;
    TRY(err);
    TRY(supervised_volumes_fill_spec(it, &launch->volumes, &spec, launch->note));
    TRY(supervised_container_fill_spec(it, &launch->texts, &spec, launch->note));
    TRY(supervised_sidecar_fill_spec(it, &spec, launch->note));
    /* A release that is in service must keep starting, so it only gets a warning. */
    spec.container.has_exact_limits =
        launch->is_on_trial && bytes_find(spec.container.ulimits, '-') < spec.container.ulimits.len;
    return supervised_start_shim(it, &spec, launch->note);
}

void supervised_launch(struct supervised_instance *it)
{
    struct err_note note = {{0}};
    struct launch_context *launch = mem_alloc(sizeof(*launch));
    launch->it = it;
    launch->note = &note;
    launch->names = json_object();
    buf_init(&launch->variables, SIZE_MAX);
    buf_init(&launch->from_needs, SIZE_MAX);
    arena_init(&launch->texts, 4096, SIZE_MAX);
    const enum err err = start_shim(launch);
    free_launch_context(launch);
    if (err != ERR_OK) {
        supervised_retry_or_give_up(it, err, &note);
        return;
    }
    /* limits the restart rate if the instance's shims keep dying */
    it->retry_at = supervised_loop_time(it) + SUPERVISOR_RETRY_DELAY;
    if (it->manifest.exclusive) {
        supervisor_request_quorum_read(it->supervisor);
    }
}
