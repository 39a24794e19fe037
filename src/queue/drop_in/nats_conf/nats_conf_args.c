/* Parses nats-server's flags in Go's syntax: one or two dashes, and the value after a space or "=".
 * Each flag corresponds to a setting in the configuration file and overrides it. */
#include "nats_conf/nats_conf_priv.h"

enum {
    ARENA_CHUNK = 16 * 1024
};

static const struct server_flag {
    const char *names;
    bool is_switch;
    /* block of the matching file setting; NULL if the command handles the flag */
    const char *section;
    const char *key;
} SERVER_FLAGS[] = {
    /* clang-format off */
    {"h|help|help_tls",          true,  NULL, "help"},
    {"v|version",                true,  NULL, "version"},
    {"t",                        true,  NULL, "test"},
    {"c|config",                 false, NULL, "config"},
    {"sl|signal",                false, NULL, "signal"},
    {"js|jetstream",             true,  NULL, "jetstream"},
    {"tls",                      true,  NULL, "tls"},
    {"flotilla",                 false, "flotilla", NULL},
    {"a|addr|net",               false, "", "host"},
    {"p|port",                   false, "", "port"},
    {"n|name|server_name",       false, "", "server_name"},
    {"P|pid",                    false, "", "pid_file"},
    {"m|http_port",              false, "", "http_port"},
    {"ms|https_port",            false, "", "https_port"},
    {"client_advertise",         false, "", "client_advertise"},
    {"ports_file_dir",           false, "", "ports_file_dir"},
    {"l|log",                    false, "", "log_file"},
    {"T|logtime",                true,  "", "logtime"},
    {"logtime_utc",              true,  "", "logtime_utc"},
    {"s|syslog",                 true,  "", "syslog"},
    {"r|remote_syslog",          false, "", "remote_syslog"},
    {"D|debug|DV|DVV",           true,  "", "debug"},
    {"V|trace|VV",               true,  "", "trace"},
    {"log_size_limit",           false, "", "log_size_limit"},
    {"max_traced_msg_len",       false, "", "max_traced_msg_len"},
    {"profile",                  false, "", "prof_port"},
    {"sd|store_dir",             false, "", "store_dir"},
    {"user",                     false, "authorization", "user"},
    {"pass",                     false, "authorization", "password"},
    {"auth",                     false, "authorization", "token"},
    {"tlscert",                  false, "tls", "cert_file"},
    {"tlskey",                   false, "tls", "key_file"},
    {"tlscacert",                false, "tls", "ca_file"},
    {"tlsverify",                true,  "tls", "verify"},
    {"routes",                   false, "cluster", "routes"},
    {"cluster|cluster_listen",   false, "cluster", "listen"},
    {"cluster_name",             false, "cluster", "name"},
    {"cluster_advertise",        false, "cluster", "advertise"},
    {"no_advertise",             true,  "cluster", "no_advertise"},
    {"connect_retries",          false, "cluster", "connect_retries"},
    /* clang-format on */
};

void nats_conf_init(struct nats_conf *conf)
{
    *conf = (struct nats_conf){.users = mem_alloc(sizeof(*conf->users))};
    config_init(&conf->config);
    conf->config.cluster.http = NULL;
    conf->config.discovery.eureka = conf->config.zookeeper.addr = conf->config.discovery.dns.addr =
        "off";
    conf->config.logs.loki = conf->config.logs.syslog = "off";
    arena_init(&conf->users->arena, ARENA_CHUNK, (size_t)CONF_MEMORY_MIB << 20);
    buf_init(&conf->ignored, SIZE_MAX);  /* bounded by the size of the configuration */
    buf_init(&conf->warnings, SIZE_MAX); /* one line for each of a few keys */
    conf->root = conf_alloc(conf, sizeof(*conf->root));
    CHECK(conf->root != NULL);
    conf->root->kind = CONF_MAP;
}

void nats_conf_done(struct nats_conf *conf)
{
    config_done(&conf->config);
    nats_users_free(conf->users);
    buf_done(&conf->ignored);
    buf_done(&conf->warnings);
}

/* Returns the table entry for the flag `name`, or NULL. Flag names are case-sensitive. */
static const struct server_flag *find_server_flag(struct bytes name)
{
    for (size_t i = 0; i < COUNT_OF(SERVER_FLAGS); i++) {
        const char *names = SERVER_FLAGS[i].names;
        for (size_t len = 0; *names != '\0'; names += len + (names[len] == '|' ? 1 : 0)) {
            len = strcspn(names, "|");
            if (bytes_eq(name, bytes_of(names, len))) {
                return &SERVER_FLAGS[i];
            }
        }
    }
    return NULL;
}

/* Parses the flag at argv[*at] and its value, and advances `*at` past both. */
static enum err parse_next_flag(int argc, char **argv, int *at, const struct server_flag **ret_flag,
                                struct conf_value *ret_value, struct err_note *note)
{
    struct flag_of_go given = flags_go_split(argv[(*at)++]);
    const char *word = given.word;
    const struct server_flag *flag = find_server_flag(given.name);
    if (flag == NULL ||
        (!given.has_dash && strcmp(word, "help") != 0 && strcmp(word, "version") != 0)) {
        return err_note_set(note, ERR_BAD_INPUT, "unknown %s %.*s",
                            given.has_dash ? "flag" : "argument", (int)strcspn(word, "="), word);
    }
    TRY(flags_go_value(&given, flag->is_switch, argc, argv, at, note));
    *ret_flag = flag;
    *ret_value = (struct conf_value){.name = flag->key, .text = given.value, .file = word};
    return ERR_OK;
}

static enum err apply_non_setting_flag(struct nats_conf *conf, const struct conf_value *value,
                                       struct err_note *note)
{
    if (conf_name_matches(value, "config|signal")) {
        *(conf_name_matches(value, "config") ? &conf->file : &conf->signal) = value->text;
        return ERR_OK;
    }
    return conf_parse_bool(value,
                           conf_name_matches(value, "help")        ? &conf->help
                           : conf_name_matches(value, "version")   ? &conf->version
                           : conf_name_matches(value, "test")      ? &conf->test
                           : conf_name_matches(value, "jetstream") ? &conf->jetstream
                                                                   : &conf->has_tls,
                           note);
}

static struct conf_value *put_value_copy(struct nats_conf *conf, struct conf_value *map,
                                         const struct conf_value *value)
{
    struct conf_value *copy = conf_alloc(conf, sizeof(*copy));
    if (copy == NULL || map == NULL || map->kind != CONF_MAP || value->name == NULL) {
        return NULL;
    }
    *copy = *value;
    return conf_map_put(map, copy) == ERR_OK ? copy : NULL;
}

static enum err store_flag_as_setting(struct nats_conf *conf, const struct server_flag *flag,
                                      struct conf_value *value, struct err_note *note)
{
    struct conf_value *map =
        flag->section[0] == '\0' ? conf->root : conf_map_find(conf->root, flag->section);
    value->file = conf_copy_string(conf, bytes_of(value->file, strcspn(value->file, "=")));
    if (value->file == NULL) {
        return err_note_set(note, ERR_BAD_INPUT, "the file is too large");
    }
    if (map == NULL) {
        map = put_value_copy(
            conf, conf->root,
            &(struct conf_value){
                .kind = CONF_MAP, .name = flag->section, .text = "", .file = value->file});
    }
    if (flag->key == NULL) {
        size_t len = strcspn(value->text, "=");
        value->name = conf_copy_string(conf, bytes_of(value->text, len));
        value->text = value->text[len] == '=' ? value->text + len + 1 : "true";
    }
    return put_value_copy(conf, map, value) != NULL
               ? ERR_OK
               : conf_report_error(value, note, "expected a block in { } for %s in the file",
                                   flag->section);
}

enum err nats_conf_read(struct nats_conf *conf, int argc, char **argv, struct err_note *note)
{
    enum err err = ERR_OK;
    for (int round = 0; round < 2 && err == ERR_OK; round++) {
        for (int at = 0; at < argc && err == ERR_OK;) {
            const struct server_flag *flag = NULL;
            struct conf_value value;
            err = parse_next_flag(argc, argv, &at, &flag, &value, note);
            if (flag != NULL && flag->section == NULL && round == 0) {
                err = apply_non_setting_flag(conf, &value, note);
            } else if (flag != NULL && flag->section != NULL && round == 1) {
                err = store_flag_as_setting(conf, flag, &value, note);
            }
        }
        if (conf->help || conf->version || conf->signal != NULL) {
            return err;
        }
        if (err == ERR_OK && round == 0 && conf->file != NULL) {
            err = conf_parse(conf, conf->file, bytes_of(NULL, 0), note);
        }
    }
    TRY(err);
    return conf_apply_settings(conf, note);
}

enum err nats_conf_read_text(struct nats_conf *conf, struct bytes text, struct err_note *note)
{
    TRY(conf_parse(conf, NULL, text, note));
    return conf_apply_settings(conf, note);
}
