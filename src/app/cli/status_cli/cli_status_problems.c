/* Formats the list of problems and the notes on cluster time for `flotilla status`. */
#include "cli_common/cli_project.h"
#include "clk/clk_now.h"
#include "fleet_cli/fleet_cli.h"
#include "json_in/json_in.h"
#include "status_cli/status_cli_priv.h"

#include <stdlib.h>
#include <string.h>

/* Another project's problem stays if it causes one of this project or of the cluster. */
static bool is_problem_in_view(const struct cli_work *work, const json_t *problem)
{
    bool is_shown = cli_is_row_in_view(work, problem);
    JSON_IN_FOREACH (other, json_object_get(problem, "consequences")) {
        is_shown |= cli_is_row_in_view(work, other);
    }
    return is_shown;
}

/* Returns the number of causes and consequences that it has removed. */
static size_t filter_groups(const struct cli_work *work, json_t *groups)
{
    size_t count = json_array_size(groups);
    cli_filter_rows(work, groups, NULL, is_problem_in_view);
    JSON_IN_FOREACH (group, groups) {
        json_t *consequences = json_object_get(group, "consequences");
        count += json_array_size(consequences);
        cli_filter_rows(work, consequences, NULL, cli_is_row_in_view);
        count -= json_array_size(consequences);
    }
    return count - json_array_size(groups);
}

void cli_filter_problems(const struct cli_work *work, json_t *list)
{
    json_t *incidents = json_object_get(list, "incidents");
    size_t removed = filter_groups(work, json_object_get(list, "problems"));
    removed = incidents != NULL ? filter_groups(work, incidents) : removed;
    if (removed > 0) {
        (void)json_object_set_new(list, "other_projects", json_integer((json_int_t)removed));
    }
}

static const char *severity_label(const json_t *problem)
{
    return strcmp(client_text(problem, "severity"), "critical") == 0 ? "CRITICAL" : "WARNING";
}

static enum err append_problem_text(const json_t *problem, struct buf *to)
{
    char age[TEXT_DURATION_MAX];
    TRY(buf_printf(to, "%-8s  %s (%s, for %s)\n", severity_label(problem),
                   client_text(problem, "summary"), client_text(problem, "code"),
                   cli_fleet_format_age(cli_fleet_time_field(problem, "since"), age)));
    if (client_text(problem, "project")[0] != '\0') {
        TRY(buf_printf(to, "%10sProject: %s, %s: %s\n", "", client_text(problem, "project"),
                       json_is_true(json_object_get(problem, "preview")) ? "preview"
                                                                         : "environment",
                       client_text(problem, "environment")));
    }
    if (client_text(problem, "cause")[0] != '\0') {
        TRY(buf_printf(to, "%10s%s\n", "", client_text(problem, "cause")));
    }
    JSON_IN_FOREACH (other, json_object_get(problem, "consequences")) {
        TRY(buf_printf(to, "%10s- %s (%s)\n", "", client_text(other, "summary"),
                       client_text(other, "code")));
    }
    return buf_printf(to, "%10sNext: %s\n", "", client_text(problem, "next_step"));
}

/* Appends each note once, however many nodes have it. */
static enum err append_notes(const json_t *notes, struct buf *to)
{
    JSON_IN_FOREACH (note, notes) {
        const char *text = client_text(note, "cause");
        const json_t *first = NULL;
        size_t count = 0;
        JSON_IN_FOREACH (other, notes) {
            if (cli_fleet_field_is(other, "cause", text)) {
                first = first != NULL ? first : other;
                count++;
            }
        }
        if (first == note) {
            TRY(buf_printf(to, "note on %s%s: %s\n", client_text(note, "subject"),
                           count > 1 ? " and others" : "", text));
        }
    }
    return ERR_OK;
}

static enum err append_problem_list_text(const json_t *list, struct buf *to)
{
    const json_t *incidents = json_object_get(list, "incidents"); /* older nodes lack them */
    const json_t *problems = incidents != NULL ? incidents : json_object_get(list, "problems");
    const json_t *unchecked = json_object_get(list, "unchecked");
    const json_t *hidden = json_object_get(list, "hidden");
    const unsigned long long critical = client_number(hidden, "critical");
    const unsigned long long warnings = client_number(hidden, "warning");
    const unsigned long long omitted = client_number(list, "omitted");
    const unsigned long long others = client_number(list, "other_projects");
    JSON_IN_FOREACH (problem, problems) {
        TRY(append_problem_text(problem, to));
    }
    if (omitted > 0) {
        TRY(buf_printf(to, "not listed: %llu more problems with the same codes\n", omitted));
    }
    if (others > 0) {
        TRY(buf_printf(to,
                       "not shown: problems of other projects: %llu; use --project '*' for all\n",
                       others));
    }
    if (critical + warnings > 0) {
        TRY(buf_printf(to,
                       "not shown: problems that your token may not read: %llu critical, %llu "
                       "warnings\n",
                       critical, warnings));
    } else if (json_array_size(problems) == 0 && others == 0) {
        TRY(buf_printf(to, "no problems detected%s\n",
                       json_array_size(unchecked) > 0 ? " in what could be checked" : ""));
    }
    JSON_IN_FOREACH (item, unchecked) {
        TRY(buf_printf(to, "not checked: %s\n", client_text(item, "text")));
    }
    TRY(append_notes(json_object_get(list, "notes"), to));
    return cli_add_newer_images(json_object_get(list, "newer_images"), to);
}

enum err cli_add_problems(const json_t *list, struct buf *to)
{
    return json_is_array(json_object_get(list, "problems"))
               ? append_problem_list_text(list, to)
               : buf_printf(to, "not checked: the node gave no list of problems; if it runs an "
                                "older version, see flotilla ps, services and rules ls\n");
}

/* Formats the absolute value of the clock offset `ms`, for example "40d" or "2h05m". */
static const char *format_clock_offset(json_int_t ms, char dest[TEXT_DURATION_MAX])
{
    return cli_fleet_format_age(clk_wall_ms() + (uint64_t)llabs(ms), dest);
}

enum err cli_add_clocks(const json_t *status, struct buf *to)
{
    const json_t *clock = json_object_get(status, "clock");
    const json_int_t offset_ms = json_integer_value(json_object_get(clock, "offset_ms"));
    char text[TEXT_DURATION_MAX];
    if (offset_ms != 0) {
        TRY(buf_printf(to,
                       "clock: the date has stepped %s by %s in total; timeouts and retention "
                       "are not affected\n",
                       offset_ms > 0 ? "forward" : "back", format_clock_offset(offset_ms, text)));
    }
    if (json_is_false(json_object_get(clock, "usable"))) {
        TRY(buf_printf(to, "clock: writes wait until a quorum of voters confirms the time\n"));
    }
    return ERR_OK;
}
