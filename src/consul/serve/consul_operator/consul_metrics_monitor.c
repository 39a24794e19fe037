/* Handles Consul's /v1/agent/metrics, /v1/agent/monitor (a log stream) and /v1/agent/host.
 *
 * Source: Consul's HTTP API, "Agent". The metrics response starts with the Consul metrics that
 * alerts most often use, followed by this node's own metrics. */
#include "consul_operator/consul_operator.h"
#include "log/log_tap.h"
#include "metrics_export/metrics_export.h"
#include "process/machine.h"
#include "process/process.h"
#include "web_handlers/web_metrics.h"

#include <stdio.h>
#include <stdlib.h>

enum {
    METRICS_BYTES_MAX = 64 * 1024 * 1024,
    NUMBER_TEXT_MAX = 32,
    LABEL_MAX = 1024,
    STAMP_LEN = 24, /* length of a log line's timestamp */
    MONITOR_LINE_MAX = LOG_LINE_MAX * 7
};

#define MONITOR_PAUSE CLK_MS(50)

/* ---- metrics --------------------------------------------------------------------------------- */

/* Writes the Consul-compatible metrics: as JSON gauges to `out`, or in the Prometheus text format
 * if `out` is NULL. */
static void write_consul_gauges(const struct web_ask *request, struct json_out *out)
{
    struct node_edge *edge = request->frontend->web->edge;
    struct consul_autopilot_summary autopilot;
    if (consul_autopilot_get(edge, &autopilot) != ERR_OK) {
        return; /* the state cannot be read right now */
    }
    struct node_status *status = mem_alloc(sizeof(*status));
    struct process_usage usage;
    node_status_get(edge, status);
    process_usage_get(&usage);

    const struct {
        const char *group;
        const char *name;
        uint64_t value;
    } gauges[] = {
        {"autopilot", "healthy", autopilot.is_healthy ? 1 : 0},
        {"autopilot", "failure_tolerance", autopilot.failure_tolerance},
        {"members", "servers", autopilot.servers},
        {"server", "isLeader", status->meta.role == RAFT_LEADER ? 1 : 0},
        {"raft", "last_index", status->meta.last},
        {"raft", "applied_index", status->applied},
        {"runtime", "alloc_bytes", usage.private_bytes},
        {"runtime", "sys_bytes", usage.resident_bytes},
    };

    mem_free(status);
    for (size_t i = 0; i < COUNT_OF(gauges); i++) {
        char name[64];
        (void)snprintf(name, sizeof(name), out == NULL ? "consul_%s_%s" : "consul.%s.%s",
                       gauges[i].group, gauges[i].name);
        if (out == NULL) {
            /* cannot overflow: these are the first lines */
            CHECK_OK(buf_printf(request->http->out, "# TYPE %s gauge\n%s %llu\n", name, name,
                                (unsigned long long)gauges[i].value));
            continue;
        }
        json_out_object(out);
        json_out_field_str(out, "Name", name);
        json_out_field_u64(out, "Value", gauges[i].value);
        json_out_field_raw(out, "Labels", BYTES_LITERAL("{}"));
        json_out_object_end(out);
    }
}

/* One parsed line of the Prometheus text format: name{label="value",...} number. */
struct metric_sample {
    struct bytes name;
    struct bytes labels;
    double value;
};

static struct metric_sample parse_metric_sample(struct bytes line)
{
    char number[NUMBER_TEXT_MAX];
    size_t end = line.len;
    while (end > 0 && line.data[end - 1] != ' ') {
        end--;
    }
    struct bytes head = bytes_of(line.data, end > 0 ? end - 1 : 0);
    struct metric_sample sample = {.name = bytes_of(head.data, bytes_find(head, '{'))};
    sample.labels = bytes_from(head, sample.name.len);
    if (bytes_to_cstr(bytes_from(line, end), number, sizeof(number)) == ERR_OK) {
        sample.value = strtod(number, NULL);
    }
    return sample;
}

static void write_sample_labels(struct json_out *out, struct bytes labels)
{
    json_out_field_object(out, "Labels");
    while (bytes_find(labels, '"') < labels.len) {
        char value[LABEL_MAX];
        size_t len = 0;
        size_t at = bytes_find(labels, '"') + 1;
        json_out_key_bytes(out, bytes_of(labels.data + 1, bytes_find(labels, '=') - 1));
        for (; at + 1 < labels.len && labels.data[at] != '"' && len < sizeof(value); at++) {
            bool is_escaped = labels.data[at] == '\\';
            at += is_escaped ? 1 : 0;
            value[len++] = (char)(is_escaped && labels.data[at] == 'n' ? '\n' : labels.data[at]);
        }
        json_out_bytes(out, bytes_of(value, len));
        labels = bytes_from(labels, at < labels.len ? at + 1 : labels.len);
    }
    json_out_object_end(out);
}

static bool cut_suffix(struct bytes *text, const char *suffix)
{
    size_t len = strlen(suffix);
    bool has = text->len >= len && bytes_eq_str(bytes_from(*text, text->len - len), suffix);
    text->len -= has ? len : 0;
    return has;
}

/* Writes one sample as JSON. A histogram takes two lines: its sum is saved in `*sum`, and written
 * together with the count from the next line. */
static void write_sample(struct json_out *out, const char *type, struct metric_sample sample,
                         double *sum)
{
    bool is_histogram = strcmp(type, " histogram") == 0;
    if (is_histogram && !cut_suffix(&sample.name, "_count")) {
        *sum = sample.value;
        return;
    }
    json_out_object(out);
    json_out_field_bytes(out, "Name", sample.name);
    if (strcmp(type, " gauge") == 0) {
        json_out_field_double(out, "Value", sample.value);
    } else {
        double all = is_histogram ? *sum : sample.value;
        uint64_t count = (uint64_t)sample.value;
        json_out_field_u64(out, "Count", count);
        json_out_field_double(out, "Sum", all);
        json_out_field_double(out, "Mean", count > 0 ? all / (double)count : 0);
    }
    write_sample_labels(out, sample.labels);
    json_out_object_end(out);
}

static void write_samples(struct json_out *out, struct bytes text, const char *type)
{
    bool is_wanted = false;
    double sum = 0;
    while (text.len > 0) {
        struct bytes line = bytes_of(text.data, bytes_find(text, '\n'));
        text = bytes_from(text, line.len < text.len ? line.len + 1 : line.len);
        if (bytes_has_prefix(line, BYTES_LITERAL("# TYPE "))) {
            is_wanted = cut_suffix(&line, type);
        } else if (is_wanted && line.len > 0 && line.data[0] != '#') {
            write_sample(out, type, parse_metric_sample(line), &sum);
        }
    }
}

static void respond_with_json_metrics(const struct web_ask *request, struct bytes text)
{
    static const char *const lists[][2] = {{"Gauges", " gauge"},
                                           {"Points", NULL},
                                           {"Counters", " counter"},
                                           {"Samples", " histogram"}};
    struct json_out out;
    char now[STAMP_LEN + 1];
    char stamp[64];
    text_utc(loop_wall_ms(request->frontend->web->loop), now);
    (void)snprintf(stamp, sizeof(stamp), "%.10s %.8s +0000 UTC", now, now + 11);
    web_json_object_begin(request, &out);
    json_out_field_str(&out, "Timestamp", stamp);
    for (size_t i = 0; i < COUNT_OF(lists); i++) {
        json_out_field_array(&out, lists[i][0]);
        if (i == 0) {
            write_consul_gauges(request, &out);
        }
        if (lists[i][1] != NULL) {
            write_samples(&out, text, lists[i][1]);
        }
        json_out_array_end(&out);
    }
    web_send_json_object(request, &out);
}

static bool accepts_media_type(const struct web_ask *request, const char *type)
{
    struct bytes accept = http_request_header(request->http, BYTES_LITERAL("Accept"));
    return accept.len > 0 && memmem(accept.data, accept.len, type, strlen(type)) != NULL;
}

void consul_agent_metrics(const struct web_ask *request)
{
    struct bytes format = {NULL, 0};
    (void)web_param(request, "format", &format);
    if (bytes_eq_str(format, "prometheus") ||
        accepts_media_type(request, "application/openmetrics-text") ||
        accepts_media_type(request, "version=0.0.4")) {
        write_consul_gauges(request, NULL);
        web_serve_metrics(request);
        return;
    }
    struct buf text;
    buf_init(&text, METRICS_BYTES_MAX);
    enum err err = metrics_export_print(request->frontend->web->edge, &text);
    if (err == ERR_OK) {
        respond_with_json_metrics(request, buf_bytes(&text));
    } else {
        web_refuse(request->frontend, request->http, err, NULL);
    }
    buf_done(&text);
}

/* ---- monitor --------------------------------------------------------------------------------- */

/* A log stream for /v1/agent/monitor. Allocated by web_op_new. Logging does not notify the stream,
 * so it polls for new lines every MONITOR_PAUSE. */
struct monitor_log_stream {
    struct web_op op; /* must be the first member */
    struct web_ask request;
    struct log_subscription tap;
    struct loop_timer timer;
    struct buf line; /* the line that has not been sent to the client yet */
    bool as_json;
};

static void end_monitor(struct web_op *op)
{
    struct monitor_log_stream *monitor = CONTAINER_OF(op, struct monitor_log_stream, op);
    loop_timer_cancel(op->frontend->web->loop, &monitor->timer);
    log_tap_close(&monitor->tap);
    buf_done(&monitor->line);
}

/* Converts a log line of the form "TIMESTAMP LEVEL message\n" to JSON. */
static enum err convert_log_line_to_json(struct bytes line, struct buf *to)
{
    struct json_out out;
    char level[8];
    struct bytes rest = bytes_from(line, STAMP_LEN + 1);
    size_t len = bytes_find(rest, ' ');
    CHECK(len < sizeof(level));
    for (size_t i = 0; i < len; i++) {
        level[i] = (char)(rest.data[i] | 0x20);
    }
    json_out_init(&out, to, false);
    json_out_object(&out);
    json_out_field_bytes(&out, "@level", bytes_of(level, len));
    json_out_field_bytes(&out, "@message", text_trim(bytes_from(rest, len)));
    json_out_field_bytes(&out, "@timestamp", bytes_of(line.data, STAMP_LEN));
    json_out_object_end(&out);
    TRY(out.err);
    return buf_append(to, BYTES_LITERAL("\n"));
}

/* Puts the next log line into `monitor->line`. Returns false if no line is available. */
static bool fetch_log_line(struct monitor_log_stream *monitor)
{
    char text[LOG_LINE_MAX];
    struct bytes line = {NULL, 0};
    if (monitor->tap.missed > 0) {
        text_utc(loop_wall_ms(monitor->op.frontend->web->loop), text);
        (void)snprintf(text + STAMP_LEN, sizeof(text) - STAMP_LEN,
                       " WARN this monitor dropped %llu log lines\n",
                       (unsigned long long)monitor->tap.missed);
        monitor->tap.missed = 0;
        line = bytes_of_str(text);
    } else {
        line = log_tap_read_line(&monitor->tap, text);
    }
    CHECK_OK(monitor->as_json && line.len > 0 ? convert_log_line_to_json(line, &monitor->line)
                                              : buf_append(&monitor->line, line));
    return line.len > 0;
}

static void on_monitor_timer(struct loop_timer *timer)
{
    struct monitor_log_stream *monitor = CONTAINER_OF(timer, struct monitor_log_stream, timer);
    struct http_request *request = monitor->op.request;
    struct loop *loop = monitor->op.frontend->web->loop;
    enum err err = web_may(&monitor->request, ACCESS_AGENT, ACCESS_READ,
                           bytes_of_str(consul_cfg(&monitor->request)->name))
                       ? ERR_OK
                       : ERR_DENIED;
    for (int i = 0;
         i < LOG_TAP_LINES && err == ERR_OK && (monitor->line.len > 0 || fetch_log_line(monitor));
         i++) {
        err = http_respond_write(request, buf_bytes(&monitor->line));
        monitor->line.len = err == ERR_OK ? 0 : monitor->line.len;
    }
    if (err == ERR_OK || err == ERR_FULL) {
        loop_timer_after(loop, timer, MONITOR_PAUSE, on_monitor_timer);
        return;
    }
    end_monitor(&monitor->op);
    web_op_end(&monitor->op);
    http_respond_end(request);
}

void consul_agent_monitor(const struct web_ask *request)
{
    struct bytes word = {NULL, 0};
    enum log_level least = LOG_LEVEL_INFO;
    (void)web_param(request, "loglevel", &word);
    word = bytes_eq_nocase(word, BYTES_LITERAL("trace")) ? BYTES_LITERAL("debug")
           : bytes_eq_nocase(word, BYTES_LITERAL("err")) ? BYTES_LITERAL("error")
                                                         : word;
    if (word.len > 0 && log_level_parse(word, &least) != ERR_OK) {
        web_refuse(request->frontend, request->http, ERR_BAD_INPUT, "Unknown log level: %.*s",
                   BYTES_PRINT(word));
        return;
    }
    struct monitor_log_stream *monitor =
        web_op_new(request->frontend, request->http, sizeof(*monitor));
    if (monitor == NULL) {
        return;
    }
    if (log_tap_open(&monitor->tap, least) != ERR_OK) {
        web_refuse(request->frontend, request->http, ERR_FULL,
                   "at most %d monitors can be open at once", LOG_TAPS_MAX);
        return;
    }
    monitor->request = *request;
    monitor->as_json = web_flag(request, "logjson");
    monitor->op.cancel = end_monitor;
    monitor->op.for_client_only = true;
    buf_init(&monitor->line, MONITOR_LINE_MAX);
    web_op_begin(&monitor->op);
    http_respond_begin(request->http, &(struct http_answer){.status = 200,
                                                            .content_type = BYTES_LITERAL(
                                                                "text/plain; charset=utf-8")});
    on_monitor_timer(&monitor->timer);
}

/* ---- host ------------------------------------------------------------------------------------ */

static void write_total_free_used_fields(struct json_out *out, uint64_t total, uint64_t free_bytes,
                                         uint64_t used)
{
    json_out_field_u64(out, "total", total);
    json_out_field_u64(out, "free", free_bytes);
    json_out_field_u64(out, "used", used);
    json_out_field_double(out, "usedPercent", total > 0 ? 100.0 * (double)used / (double)total : 0);
}

void consul_agent_host(const struct web_ask *request)
{
    struct machine_resources machine;
    struct json_out out;
    clk_ms now_ms = loop_wall_ms(request->frontend->web->loop);
    process_machine_resources(consul_cfg(request)->data_dir, &machine);
    web_json_object_begin(request, &out);
    json_out_field_object(&out, "Memory");
    write_total_free_used_fields(&out, machine.memory_bytes, machine.memory_free_bytes,
                                 machine.memory_bytes - machine.memory_available_bytes);
    json_out_field_u64(&out, "available", machine.memory_available_bytes);
    json_out_object_end(&out);
    json_out_field_array(&out, "CPU");
    for (uint64_t i = 0; i < machine.processors; i++) {
        json_out_object(&out);
        json_out_field_u64(&out, "cpu", i);
        json_out_field_u64(&out, "cores", 1);
        json_out_object_end(&out);
    }
    json_out_array_end(&out);
    json_out_field_object(&out, "Host");
    json_out_field_str(&out, "hostname", machine.system.nodename);
    json_out_field_u64(&out, "uptime", machine.uptime_s);
    json_out_field_u64(&out, "bootTime", now_ms / 1000 - machine.uptime_s);
    json_out_field_str(&out, "os", "linux");
    json_out_field_str(&out, "kernelVersion", machine.system.release);
    json_out_field_str(&out, "kernelArch", machine.system.machine);
    json_out_object_end(&out);
    json_out_field_object(&out, "Disk");
    json_out_field_str(&out, "path", consul_cfg(request)->data_dir);
    write_total_free_used_fields(&out, machine.disk_bytes, machine.disk_free_bytes,
                                 machine.disk_bytes - machine.disk_free_bytes);
    json_out_field_u64(&out, "inodesTotal", machine.inodes);
    json_out_field_u64(&out, "inodesFree", machine.inodes_free);
    json_out_object_end(&out);
    json_out_field_u64(&out, "CollectionTime", now_ms * 1000 * 1000);
    json_out_key(&out, "Errors");
    json_out_null(&out);
    web_send_json_object(request, &out);
}
