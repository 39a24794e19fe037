/* Reads the users and their permissions from a nats-server configuration file.
 *
 * Flotilla has a single subject namespace, so only one account besides the system account is
 * allowed. */
#include "nats_conf/nats_conf_priv.h"
#include "subject/subject.h"
#include "text/text.h"

#define DEFAULTS "default_permissions|default_permission|permissions"

enum {
    ANSWER_MS_DEFAULT = 120000,
    /* Limit (count): The users in a nats-server configuration file. */
    NATS_CONF_USERS_MAX = 10000
};

struct users_parser {
    struct nats_conf *conf;
    struct err_note *note;
    size_t count;
    bool is_system; /* the users being read belong to the system account */
};

/* Rejects any key of `map` that is not in `known`, because an ignored setting might have been meant
 * to restrict access. */
static enum err reject_unknown_keys(const struct conf_value *map, const char *known,
                                    struct err_note *note)
{
    TRY(conf_expect_kind(map, CONF_MAP, note));
    for (const struct conf_value *each = map->first; each != NULL; each = each->next) {
        if (!each->is_variable && !conf_name_matches(each, known)) {
            return conf_report_error(each, note,
                                     "unknown or unsupported key; the valid keys are %s", known);
        }
    }
    return ERR_OK;
}

/* ---- permissions ----------------------------------------------------------------------------- */

static enum err add_subject_rule(struct users_parser *g, const struct conf_value *value,
                                 const struct nats_permission_rule **list)
{
    struct bytes text = text_trim(bytes_of_str(value->text));
    struct nats_permission_rule *rule = conf_alloc(g->conf, sizeof(*rule));
    if (rule == NULL) {
        return conf_report_error(value, g->note, "the file is too large");
    }
    rule->filter = bytes_of(text.data, bytes_find(text, ' '));
    rule->queue = text_trim(bytes_from(text, rule->filter.len));
    if (!subject_is_filter(rule->filter) ||
        (rule->queue.len > 0 && !subject_is_filter(rule->queue))) {
        return conf_report_error(value, g->note, "\"%s\" is not a valid subject", value->text);
    }
    rule->next = *list;
    *list = rule;
    return ERR_OK;
}

/* Adds a rule to `list` for each subject in `value`, which is one subject, a list of subjects, or
 * NULL. */
static enum err add_subject_rules(struct users_parser *g, const struct conf_value *value,
                                  const struct nats_permission_rule **list)
{
    if (value == NULL || value->kind != CONF_LIST) {
        return value == NULL ? ERR_OK : add_subject_rule(g, value, list);
    }
    for (const struct conf_value *each = value->first; each != NULL; each = each->next) {
        TRY(add_subject_rule(g, each, list));
    }
    return ERR_OK;
}

static enum err parse_allow_and_deny(struct users_parser *g, const struct conf_value *value,
                                     struct nats_permissions *rights)
{
    bool is_map = value != NULL && value->kind == CONF_MAP;
    if (is_map) {
        TRY(reject_unknown_keys(value, "allow|deny", g->note));
    }
    TRY(add_subject_rules(g, is_map ? conf_map_find(value, "allow") : value, &rights->allow));
    /* nats-server treats an empty allow list as no list */
    rights->is_listed = rights->allow != NULL;
    return add_subject_rules(g, conf_map_find(value, "deny"), &rights->deny);
}

static enum err parse_allow_responses(const struct conf_value *value, struct nats_user *user,
                                      struct err_note *note)
{
    const struct conf_value *most = conf_map_find(value, "max|max_msgs|max_messages|max_responses");
    const struct conf_value *time = conf_map_find(value, "expires|expiration|ttl");
    uint64_t count = 0;
    uint64_t ms = 0;
    bool on = true;
    enum err err =
        value->kind == CONF_TEXT
            ? conf_parse_bool(value, &on, note)
            : reject_unknown_keys(
                  value, "max|max_msgs|max_messages|max_responses|expires|expiration|ttl", note);
    if (err == ERR_OK && most != NULL) {
        err = conf_parse_number(most, &count, note);
        count = most->text[0] == '-' ? UINT64_MAX : count;
    }
    if (err == ERR_OK && time != NULL) {
        ms = UINT32_MAX;
        err = time->text[0] == '-' ? ERR_OK : conf_parse_duration(time, &ms, note);
    }
    user->replies_max = !on ? 0 : count > 0 ? count : 1;
    user->reply_ttl_ms = ms > 0 ? ms : ANSWER_MS_DEFAULT;
    /* With responses allowed, other publishes need an explicit allow rule. */
    user->publish.is_listed = user->publish.is_listed || on;
    return err;
}

static enum err parse_permissions(struct users_parser *g, const struct conf_value *map,
                                  struct nats_user *user)
{
    const struct conf_value *answers =
        conf_map_find(map, "allow_responses|publish_allow_responses");
    TRY(reject_unknown_keys(
        map, "publish|pub|import|subscribe|sub|export|allow_responses|publish_allow_responses",
        g->note));
    TRY(parse_allow_and_deny(g, conf_map_find(map, "publish|pub|import"), &user->publish));
    TRY(parse_allow_and_deny(g, conf_map_find(map, "subscribe|sub|export"), &user->subscribe));
    return answers != NULL ? parse_allow_responses(answers, user, g->note) : ERR_OK;
}

/* ---- users ----------------------------------------------------------------------------------- */

static struct bytes find_text_value(const struct conf_value *map, const char *names)
{
    const struct conf_value *value = conf_map_find(map, names);
    return bytes_of_str(value != NULL ? value->text : "");
}

static enum err add_user(struct users_parser *g, const struct conf_value *at,
                         const struct nats_user *user)
{
    struct nats_users *users = g->conf->users;
    struct nats_user *kept = conf_alloc(g->conf, sizeof(*kept));
    if (kept == NULL || g->count++ == NATS_CONF_USERS_MAX) {
        return conf_report_error(at, g->note, "there are too many users: the limit is %d",
                                 NATS_CONF_USERS_MAX);
    }
    for (const struct nats_user *other = users->first; other != NULL; other = other->next) {
        if (bytes_eq(other->name, user->name)) {
            return conf_report_error(at, g->note, "the user \"%.*s\" is defined twice",
                                     BYTES_PRINT(user->name));
        }
    }
    *kept = *user;
    kept->is_system = g->is_system;
    users->has_application_users |= !g->is_system;
    kept->next = users->first;
    users->first = kept;
    return ERR_OK;
}

static enum err parse_user(struct users_parser *g, const struct conf_value *map,
                           const struct conf_value *defaults)
{
    const struct conf_value *own = conf_map_find(map, "permissions|permission|authorization");
    const struct conf_value *password = conf_map_find(map, "password|pass");
    struct bytes key = find_text_value(map, "nkey");
    struct nats_user user = {.name = key.len > 0 ? key : find_text_value(map, "user|username"),
                             .secret = find_text_value(map, "password|pass"),
                             .is_key = key.len > 0};
    enum err err = reject_unknown_keys(
        map, "user|username|password|pass|nkey|permissions|permission|authorization", g->note);
    if (err == ERR_OK && password != NULL) {
        err = conf_expect_kind(password, CONF_TEXT, g->note);
    }
    if (err == ERR_OK && user.name.len == 0) {
        return conf_report_error(map, g->note, "a user needs a name or an nkey");
    }
    if (err == ERR_OK && user.is_key && (!nats_is_user_nkey(key) || password != NULL)) {
        return conf_report_error(map, g->note,
                                 "an nkey must be a user's public key (U...), without a password");
    }
    if (err == ERR_OK && (own != NULL || defaults != NULL)) {
        err = parse_permissions(g, own != NULL ? own : defaults, &user);
    }
    TRY(err);
    return add_user(g, map, &user);
}

/* Reads the `users` list of `section`, which is the `authorization` block or an account. */
static enum err parse_user_list(struct users_parser *g, const struct conf_value *section)
{
    const struct conf_value *list = conf_map_find(section, "users");
    if (list == NULL) {
        return ERR_OK;
    }
    TRY(conf_expect_kind(list, CONF_LIST, g->note));
    for (const struct conf_value *each = list->first; each != NULL; each = each->next) {
        TRY(parse_user(g, each, conf_map_find(section, DEFAULTS)));
    }
    return ERR_OK;
}

static enum err parse_authorization(struct users_parser *g, const struct conf_value *map)
{
    const struct conf_value *timeout = conf_map_find(map, "timeout");
    const struct conf_value *one = conf_map_find(map, "user|username|password|pass|token");
    struct bytes token = find_text_value(map, "token");
    struct nats_user user = {.name = find_text_value(map, "user|username"),
                             .secret =
                                 token.len > 0 ? token : find_text_value(map, "password|pass")};
    TRY(reject_unknown_keys(map, "user|username|password|pass|token|users|timeout|" DEFAULTS,
                            g->note));
    if (timeout != NULL) {
        uint64_t *limit = &g->conf->config.queue.limits.hello_ms;
        TRY(conf_parse_duration(timeout, limit, g->note));
        *limit = *limit > 0 ? *limit : NATS_LIMITS_DEFAULT.hello_ms;
        conf_cap_limit(g->conf, timeout, limit, " ms");
    }
    if (one == NULL) {
        return parse_user_list(g, map);
    }
    if ((token.len > 0) == (user.name.len > 0) || user.secret.len == 0 ||
        conf_map_find(map, "users") != NULL) {
        return conf_report_error(one, g->note,
                                 "set only one of: a token, a user with a password, or users");
    }
    return add_user(g, one, &user);
}

/* Reads the users of the system account. The server can run without them, so anything that is not
 * supported there is ignored with a warning. */
static void parse_system_account(struct users_parser *g, const struct conf_value *account)
{
    struct err_note ignored = {{0}};
    struct users_parser system = {
        .conf = g->conf, .note = &ignored, .count = g->count, .is_system = true};
    g->conf->system_account = account->name;
    if (parse_user_list(&system, account) != ERR_OK ||
        reject_unknown_keys(account, "users|nkey|default_permissions", &ignored) != ERR_OK) {
        conf_record_ignored_setting(g->conf, "accounts", account);
    }
}

static enum err parse_application_account(struct users_parser *g, const struct conf_value *only)
{
    g->conf->account = only->name;
    if (conf_map_find(only, "jetstream") != NULL &&
        conf_map_find(only, "jetstream")->kind == CONF_MAP) {
        conf_record_ignored_setting(g->conf, only->name, conf_map_find(only, "jetstream"));
    }
    TRY(reject_unknown_keys(only, "users|jetstream|nkey|default_permissions", g->note));
    return parse_user_list(g, only);
}

static enum err parse_accounts(struct users_parser *g, const struct conf_value *accounts)
{
    struct bytes system = find_text_value(g->conf->root, "system_account|system");
    const struct conf_value *only = NULL;
    const struct conf_value *system_account = NULL;
    TRY(conf_expect_kind(accounts, CONF_MAP, g->note));
    for (const struct conf_value *each = accounts->first; each != NULL; each = each->next) {
        if (bytes_eq_str(system.len > 0 ? system : BYTES_LITERAL("$SYS"), each->name)) {
            system_account = each;
        } else if (!each->is_variable && (only != NULL || g->count > 0)) {
            (void)conf_report_error(
                each, g->note,
                "only one account besides the system account is supported, because all clients "
                "share one subject space: separate users with permissions");
            return ERR_UNSUPPORTED;
        } else if (!each->is_variable) {
            only = each;
        }
    }
    if (only != NULL) {
        TRY(parse_application_account(g, only));
    }
    if (system_account != NULL) {
        parse_system_account(g, system_account);
    }
    return ERR_OK;
}

enum err conf_apply_users(struct nats_conf *conf, struct err_note *note)
{
    struct users_parser g = {.conf = conf, .note = note};
    struct nats_users *users = conf->users;
    const struct conf_value *authorization = conf_map_find(conf->root, "authorization");
    const struct conf_value *accounts = conf_map_find(conf->root, "accounts");
    const struct conf_value *nameless = conf_map_find(conf->root, "no_auth_user");
    const struct conf_value *maps =
        conf_map_find(conf_map_find(conf->root, "tls"), "verify_and_map");
    enum err err = authorization == NULL ? ERR_OK : parse_authorization(&g, authorization);
    if (err == ERR_OK && accounts != NULL) {
        err = parse_accounts(&g, accounts);
    }
    if (err == ERR_OK && maps != NULL) {
        err = conf_parse_bool(maps, &users->by_certificate, note);
        conf->verifies = conf->verifies || users->by_certificate;
    }
    if (err != ERR_OK || nameless == NULL) {
        return err;
    }
    for (const struct nats_user *user = users->first; user != NULL; user = user->next) {
        users->default_user = bytes_eq_str(user->name, nameless->text) && user->name.len > 0
                                  ? user
                                  : users->default_user;
    }
    return users->default_user != NULL ? ERR_OK
                                       : conf_report_error(nameless, note, "there is no such user");
}

bool nats_conf_has_users(const struct nats_conf *conf)
{
    return conf->users->first != NULL;
}
