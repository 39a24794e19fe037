/* Selects the decoder of an export request by its signal, and translates JSON for that decoder. */
#include "otlp/otlp_priv.h"

/* clang-format off */
const struct otlp_signal_decoder_info OTLP_SIGNAL_INFO[OTLP_SIGNALS] = {
    [OTLP_LOGS] = {"ExportLogsServiceRequest", "rejectedLogRecords", otlp_read_logs},
    [OTLP_TRACES] = {"ExportTraceServiceRequest", "rejectedSpans", otlp_read_traces},
    [OTLP_METRICS] = {"ExportMetricsServiceRequest", "rejectedDataPoints", otlp_read_metrics},
};

/* clang-format on */

enum err otlp_read(struct otlp_format format, struct bytes body, int64_t now_ns,
                   struct batch_writer *to, struct err_note *note)
{
    const struct otlp_signal_decoder_info *row = &OTLP_SIGNAL_INFO[format.signal];
    struct err_note fault;
    if (format.encoding == OTLP_PROTOBUF) {
        (void)err_note_set(&fault, ERR_BAD_INPUT,
                           "the body is not a protobuf %s; JSON needs the header Content-Type: "
                           "application/json",
                           row->request);
        return row->read(body, now_ns, &fault, to, note);
    }
    struct buf same;
    buf_init(&same, BATCH_BYTES_MAX);
    enum err err = otlp_from_json(format.signal, body, &same, &fault, note);
    if (err == ERR_OK) {
        err = row->read(buf_bytes(&same), now_ns, &fault, to, note);
    }
    buf_done(&same);
    return err;
}
