/* Formats the server's list of problems for `flotilla status`. It decides nothing by itself. */
#include "cli/cli_priv.h"
#include "fleet_cli/fleet_cli.h"
#include "json_in/json_in.h"

#include <string.h>

static const char *severity_label(const json_t *problem)
{
    return strcmp(client_text(problem, "severity"), "critical") == 0 ? "CRITICAL" : "WARNING";
}

static enum err add_problem(const json_t *problem, struct buf *to)
{
    char age[TEXT_DURATION_MAX];
    TRY(buf_printf(to, "%-8s  %s (%s, for %s)\n", severity_label(problem),
                   client_text(problem, "summary"), client_text(problem, "code"),
                   cli_fleet_format_age(cli_fleet_time_field(problem, "since"), age)));
    if (client_text(problem, "cause")[0] != '\0') {
        TRY(buf_printf(to, "%10s%s\n", "", client_text(problem, "cause")));
    }
    JSON_IN_FOREACH (other, json_object_get(problem, "consequences")) {
        TRY(buf_printf(to, "%10s- %s (%s)\n", "", client_text(other, "summary"),
                       client_text(other, "code")));
    }
    return buf_printf(to, "%10sNext: %s\n", "", client_text(problem, "next_step"));
}

static enum err add_problem_list(const json_t *list, struct buf *to)
{
    const json_t *problems = json_object_get(list, "problems");
    const json_t *unchecked = json_object_get(list, "unchecked");
    const json_t *hidden = json_object_get(list, "hidden");
    const unsigned long long critical = client_number(hidden, "critical");
    const unsigned long long warnings = client_number(hidden, "warning");
    const unsigned long long omitted = client_number(list, "omitted");
    JSON_IN_FOREACH (problem, problems) {
        TRY(add_problem(problem, to));
    }
    if (omitted > 0) {
        TRY(buf_printf(to, "not listed: %llu more problems with the same codes\n", omitted));
    }
    if (critical + warnings > 0) {
        TRY(buf_printf(to,
                       "not shown: problems that your token may not read: %llu critical, %llu "
                       "warnings\n",
                       critical, warnings));
    } else if (json_array_size(problems) == 0) {
        TRY(buf_printf(to, "no problems detected%s\n",
                       json_array_size(unchecked) > 0 ? " in what could be checked" : ""));
    }
    JSON_IN_FOREACH (item, unchecked) {
        TRY(buf_printf(to, "not checked: %s\n", client_text(item, "text")));
    }
    return ERR_OK;
}

enum err cli_add_problems(const json_t *list, struct buf *to)
{
    return json_is_array(json_object_get(list, "problems"))
               ? add_problem_list(list, to)
               : buf_printf(to, "not checked: the node gave no list of problems; if it runs an "
                                "older version, see flotilla ps, services and rules ls\n");
}
