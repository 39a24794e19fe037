/* Implements `flotilla rules import`, which creates rules from Prometheus and Loki rule files. */
#include "alerts_cli/alerts_cli.h"
#include "file/file.h"
#include "grid/grid.h"
#include "list/list.h"
#include "rule_file/rule_file.h"
#include "text/text.h"

enum {
    IMPORT_LINE_MAX = 8192,
    TITLE_SHOWN_MAX = 200
};

struct rule_import {
    struct rule_file_reader reader;
    const struct cli_work *work;
    const char *path;
    json_t *report; /* an array with an object for each rule and each problem */
    size_t imported;
    size_t skipped;
    int code; /* not CLIENT_OK after a failure that would affect all further rules */
};

/* Adds a row to the report. `detail` is the name of an imported rule, or else a reason. */
static void add_import_report_row(struct rule_import *import, struct rule_file_location place,
                                  const char *result, const char *detail)
{
    struct buf row;
    struct json_out out;
    buf_init(&row, 8 * IMPORT_LINE_MAX);
    json_out_init(&out, &row, false);
    json_out_object(&out);
    json_out_field_str(&out, "file", import->path);
    json_out_field_u64(&out, "line", place.line);
    json_out_field_bytes(&out, "name", text_truncate(place.title, TITLE_SHOWN_MAX));
    json_out_field_str(&out, "result", result);
    json_out_field_str(&out, "detail", detail);
    json_out_object_end(&out);
    (void)json_array_append_new(import->report, cli_logs_parse_json(buf_bytes(&row)));
    buf_done(&row);
}

static void on_import_problem(struct rule_file_reader *reader, struct rule_file_location place,
                              bool is_skipped, const char *why)
{
    struct rule_import *import = CONTAINER_OF(reader, struct rule_import, reader);
    import->skipped += is_skipped ? 1 : 0;
    add_import_report_row(import, place, is_skipped ? "skipped" : "ignored", why);
}

static void on_import_rule(struct rule_file_reader *reader, struct rule_file_location place,
                           const char *name, struct bytes body)
{
    struct rule_import *import = CONTAINER_OF(reader, struct rule_import, reader);
    const struct client *client = &import->work->client;
    char target[CLIENT_TARGET_MAX];
    struct http_reply reply = {0};
    json_t *rejection = NULL;
    if (import->code == CLIENT_OK) {
        import->code = cli_target(import->work, CLI_RULE_TARGET, name, "", target);
    }
    if (import->code == CLIENT_OK) {
        import->code = client_ask(client, HTTP1_METHOD_PUT, bytes_of_str(target), body, &reply);
    }
    if (reply.status == 200) {
        import->imported++;
        add_import_report_row(import, place, "imported", name);
    } else if ((reply.status == 400 || reply.status == 413) &&
               client_parse(buf_bytes(&reply.body), &rejection) == ERR_OK) {
        on_import_problem(reader, place, true, client_text(rejection, "error"));
    } else {
        if (import->code == CLIENT_OK) {
            import->code = client_refused(client, &reply);
        }
        on_import_problem(reader, place, true, "the import was aborted");
    }
    json_decref(rejection);
    http_reply_done(&reply);
}

static void import_rule_file(struct rule_import *import)
{
    struct err_note note = {""};
    struct buf file;
    buf_init(&file, RULE_FILE_BYTES_MAX);
    enum err err = file_read(import->path, &file, &note);
    if (err == ERR_OK) {
        err = rule_file_read(&import->reader, buf_bytes(&file), &note);
    }
    if (err != ERR_OK) {
        on_import_problem(&import->reader, (struct rule_file_location){0, BYTES_LITERAL("")}, true,
                          note.text[0] != '\0' ? note.text : err_text(err));
    }
    buf_done(&file);
}

static void import_source_cell(struct grid *grid, const json_t *row, const char *key)
{
    const unsigned long long line = client_number(row, "line");
    if (line > 0) {
        grid_cell(grid, "%s:%llu", client_text(row, key), line);
    } else {
        cli_text_cell(grid, row, key);
    }
}

int cli_rules_import(const struct cli_work *work)
{
    static const struct cli_column COLUMNS[] = {{"SOURCE", "file", import_source_cell},
                                                {"NAME", "name", cli_field_cell},
                                                {"RESULT", "result", cli_text_cell},
                                                {"RULE OR REASON", "detail", cli_text_cell}};
    const char *receiver = alerts_cli_options_of(work)->receiver;
    struct rule_import import = {
        .reader = {.receiver = bytes_of_str(receiver != NULL ? receiver : ""),
                   .rule = on_import_rule,
                   .problem = on_import_problem},
        .work = work,
        .report = json_array()};
    for (size_t i = 0; i < work->words.count; i++) {
        import.path = work->words.at[i];
        import_rule_file(&import);
    }
    const int code = work->options.json
                         ? client_print_json(&work->client, import.report)
                         : cli_print_columns(work, COLUMNS, COUNT_OF(COLUMNS), import.report);
    json_decref(import.report);
    rule_file_reader_done(&import.reader);
    if (import.code == CLIENT_OK && import.skipped > 0) {
        (void)client_fail(&work->client, CLIENT_FAILED, "%zu imported, %zu skipped",
                          import.imported, import.skipped);
        return client_next(CLIENT_FAILED, "correct the skipped entries and run the command again");
    }
    return import.code != CLIENT_OK ? import.code : code;
}
