/* Matches imported rules with the stored ones.
 *
 * A rule is identified by its file, its group, and its title: the name of its alert or metric.
 * Among several such rules, an equal query decides, and then the order. A rule also replaces one
 * from another file if that file has evidently moved or was copied. */
#include "alerts_cli/alerts_cli.h"
#include "text/text.h"

#include <stdio.h>
#include <unistd.h>

static const char *title_of_rule(const json_t *rule)
{
    const char *record = client_text(rule, "record");
    return record[0] != '\0' ? record : client_text(rule, "alertname");
}

void cli_rule_names_init(struct cli_rule_names *names, const json_t *stored, const json_t *files)
{
    *names = (struct cli_rule_names){json_object(), json_object(), files};
    for (size_t i = 0; i < json_array_size(stored); i++) {
        json_t *rule = json_array_get(stored, i);
        if (json_object_get(names->by_title, title_of_rule(rule)) == NULL) {
            (void)json_object_set_new(names->by_title, title_of_rule(rule), json_array());
        }
        (void)json_array_append(json_object_get(names->by_title, title_of_rule(rule)), rule);
        (void)json_object_set_new(names->taken, client_text(rule, "name"), json_true());
    }
}

void cli_rule_names_free(struct cli_rule_names *names)
{
    json_decref(names->by_title);
    json_decref(names->taken);
}

static bool has_same_text(const json_t *one, const json_t *other, const char *key)
{
    return bytes_eq(text_trim(bytes_of_str(client_text(one, key))),
                    text_trim(bytes_of_str(client_text(other, key))));
}

static const char *last_path_element(const char *path)
{
    const char *slash = strrchr(path, '/');
    return slash != NULL ? slash + 1 : path;
}

/* True if `name` is `base`, with or without a number. */
static bool is_name_from_base(const char *name, const char *base)
{
    if (strncmp(name, base, strlen(base)) != 0) {
        return false;
    }
    const char *rest = name + strlen(base);
    return rest[0] == '\0' || (rest[0] == '-' && rest[1 + strspn(rest + 1, "0123456789")] == '\0');
}

/* Returns how certainly `stored` is an earlier version of `rule`, or 0 if it is another rule. */
static unsigned rate_stored_rule(const struct cli_rule_names *names, const char *base,
                                 const json_t *rule, const json_t *stored)
{
    const char *file = client_text(stored, "file");
    const bool has_same_query = has_same_text(rule, stored, "query");
    const bool has_same_labels =
        json_equal(json_object_get(rule, "labels"), json_object_get(stored, "labels")) != 0;
    const unsigned likeness = (has_same_query ? 2U : 0U) + (has_same_labels ? 1U : 0U);
    if (file[0] == '\0') { /* Older versions and pipes leave only the name. */
        return is_name_from_base(client_text(stored, "name"), base) ? 10 + likeness : 0;
    }
    if (!has_same_text(rule, stored, "group")) {
        return 0;
    }
    if (has_same_text(rule, stored, "file")) {
        return 20 + likeness;
    }
    const bool has_same_file_name =
        strcmp(last_path_element(file), last_path_element(client_text(rule, "file"))) == 0;
    const bool has_moved = access(file, F_OK) != 0 && (has_same_file_name || has_same_query);
    const bool is_copy = has_same_query && has_same_labels;
    return json_object_get(names->files, file) == NULL && (has_moved || is_copy) ? 1 + likeness : 0;
}

/* Rules without a position are in the order of the numbers in their names. */
static bool is_stored_before(const json_t *one, const json_t *other)
{
    if (client_number(one, "position") != client_number(other, "position")) {
        return client_number(one, "position") < client_number(other, "position");
    }
    return strlen(client_text(one, "name")) < strlen(client_text(other, "name"));
}

void cli_rule_names_choose(struct cli_rule_names *names, const char *base, const json_t *rule,
                           char *dest, size_t size)
{
    json_t *candidates = json_object_get(names->by_title, title_of_rule(rule));
    size_t best = 0;
    unsigned best_rating = 0;
    for (size_t i = 0; i < json_array_size(candidates); i++) {
        const json_t *stored = json_array_get(candidates, i);
        const unsigned rating = rate_stored_rule(names, base, rule, stored);
        if (rating > best_rating ||
            (rating == best_rating && is_stored_before(stored, json_array_get(candidates, best)))) {
            best = i;
            best_rating = rating;
        }
    }
    if (best_rating > 0) {
        (void)snprintf(dest, size, "%s", client_text(json_array_get(candidates, best), "name"));
        (void)json_array_remove(candidates, best);
        return;
    }
    (void)snprintf(dest, size, "%s", base);
    for (unsigned number = 2; json_object_get(names->taken, dest) != NULL; number++) {
        (void)snprintf(dest, size, "%s-%u", base, number);
    }
    (void)json_object_set_new(names->taken, dest, json_true());
}
