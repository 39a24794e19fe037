/* Tests of proto/lokimsg, proto/otlp and proto/zipkin, and with them of proto/protobuf: which lines
 * a body makes. A batch is shown as `{labels} time text {metadata}`, a line each. */
#include "lokimsg/lokimsg.h"
#include "mem/mem.h"
#include "otlp/otlp.h"
#include "protobuf/protobuf.h"
#include "zipkin/zipkin.h"

#include "test.h"

#include <inttypes.h>
#include <stdio.h>

enum push_format {
    LOKI_JSON,
    LOKI_PROTOBUF,
    OTEL_JSON,
    OTEL_PROTOBUF,
    SPANS_JSON,
    SPANS_PROTOBUF,
    METRICS_JSON,
    METRICS_PROTOBUF,
    ZIPKIN
};

enum {
    NOW_NS = 77
};

static struct arena arena;
static struct buf batch;
static struct batch_writer writer;
static struct err_note note;

static struct bytes move_to_arena(struct buf *made)
{
    struct bytes copy = bytes_of(arena_dup(&arena, buf_bytes(made)), made->len);
    buf_done(made);
    return copy;
}

/* The parts end with one that has no data. */
static struct bytes concat_repeated(size_t times, const struct bytes *parts)
{
    struct buf made;
    buf_init(&made, BATCH_BYTES_MAX);
    while (times-- > 0) {
        for (const struct bytes *part = parts; part->data != NULL; part++) {
            assert_int_equal(buf_append(&made, *part), ERR_OK);
        }
    }
    return move_to_arena(&made);
}

#define TIMES(times, ...) concat_repeated(times, (struct bytes[]){__VA_ARGS__, {0}})
#define ALL(...)          TIMES(1, __VA_ARGS__)

static struct bytes encode_field(uint64_t tag, uint64_t number, struct bytes bytes)
{
    struct buf made;
    buf_init(&made, BATCH_BYTES_MAX);
    struct writer out = writer_of(&made);
    protobuf_write_field(&out, (struct protobuf_field){tag, number, bytes});
    return move_to_arena(&made);
}

#define NONE                     BYTES_LITERAL("")
#define IN(number, ...)          encode_field(PROTOBUF_BYTES(number), 0, ALL(__VA_ARGS__))
#define TEXT(number, text)       IN(number, BYTES_LITERAL(text))
#define INT(number, value)       encode_field(PROTOBUF_VARINT(number), (uint64_t)(value), NONE)
#define FIXED(number, value)     encode_field(PROTOBUF_FIXED64(number), value, NONE)
#define PAIR(number, key, value) IN(number, TEXT(1, key), IN(2, value))

/* Written with ' for ". */
static struct bytes json_from_single_quotes(const char *text)
{
    uint8_t *copy = arena_dup(&arena, bytes_of_str(text));
    for (size_t i = 0; text[i] != '\0'; i++) {
        copy[i] = text[i] == '\'' ? '"' : copy[i];
    }
    return bytes_of(copy, strlen(text));
}

static enum err decode_push(enum push_format format, struct bytes body)
{
    buf_clear(&batch);
    batch_writer_init(&writer, &batch);
    if (format == LOKI_JSON || format == LOKI_PROTOBUF) {
        return (format == LOKI_JSON ? lokimsg_read_json : lokimsg_read_protobuf)(body, &writer,
                                                                                 &note);
    }
    if (format == ZIPKIN) {
        return zipkin_read(body, NOW_NS * 1000, &writer, &note);
    }
    static const struct otlp_format OTLP_FORMATS[] = {
        [OTEL_JSON] = {OTLP_LOGS, OTLP_JSON},
        [OTEL_PROTOBUF] = {OTLP_LOGS, OTLP_PROTOBUF},
        [SPANS_JSON] = {OTLP_TRACES, OTLP_JSON},
        [SPANS_PROTOBUF] = {OTLP_TRACES, OTLP_PROTOBUF},
        [METRICS_JSON] = {OTLP_METRICS, OTLP_JSON},
        [METRICS_PROTOBUF] = {OTLP_METRICS, OTLP_PROTOBUF}};
    return otlp_read(OTLP_FORMATS[format], body, NOW_NS, &writer, &note);
}

static void expect_decoded_lines(enum push_format format, struct bytes body, uint32_t refused,
                                 const char *lines)
{
    assert_int_equal(decode_push(format, body), ERR_OK);
    struct buf shown;
    buf_init(&shown, BATCH_BYTES_MAX);
    struct bytes streams = buf_bytes(&batch);
    for (struct bytes labels, rest; batch_next_stream(&streams, &labels, &rest);) {
        for (struct log_entry line; batch_next_line(&rest, &line);) {
            assert_true(labels_print(labels, &shown) == ERR_OK &&
                        buf_printf(&shown, " %" PRId64 " %.*s ", line.time,
                                   BYTES_PRINT(line.text)) == ERR_OK &&
                        labels_print(line.metadata, &shown) == ERR_OK &&
                        buf_append(&shown, BYTES_LITERAL("\n")) == ERR_OK);
        }
    }
    assert_int_equal(buf_append(&shown, bytes_of("", 1)), ERR_OK);
    assert_string_equal((const char *)move_to_arena(&shown).data,
                        (const char *)ALL(json_from_single_quotes(lines), bytes_of("", 1)).data);
    assert_int_equal(writer.refused, refused);
}

static void expect_bad_input(enum push_format format, struct bytes body, const char *expected_text)
{
    assert_int_equal(decode_push(format, body), ERR_BAD_INPUT);
    assert_non_null(strstr(note.text, expected_text));
}

/* ---- Loki ------------------------------------------------------------------------------------ */

static void json_and_protobuf_pushes_give_the_same_lines(void **state)
{
    (void)state;
    const char *lines = "{a_b='x\\ny', app='s', service_name='s'} 1000000002 one\t' {}\n"
                        "{a_b='x\\ny', app='s', service_name='s'} 3 two {id='7', k_='v'}\n";
    expect_decoded_lines(
        LOKI_JSON,
        json_from_single_quotes(
            "{'streams':[{'stream':{'app':'s','a.b':'x\\ny'},'values':[['1000000002',"
            "'one\\t\\''],['3','two',{'k\\t':'\\u0076','id':'7'}]]}]}"),
        0, lines);
    expect_decoded_lines(
        LOKI_JSON,
        json_from_single_quotes(
            " {'x':[{}], 'streams':[{'values':[['1000000002','one\\t\\'',null],[3,'two',"
            "{'k-':'v','id':7,'no':null},1]], 'y':1, 'stream':{'a.b':'x\\ny','app':'s'}},"
            "{'stream':null,'values':null}]}\n"),
        0, lines);
    expect_decoded_lines(
        LOKI_PROTOBUF,
        IN(1, IN(2, IN(1, INT(1, 1), INT(2, 2)), TEXT(2, "one\t\"")), INT(3, 99),
           IN(2, IN(3, TEXT(1, "k."), TEXT(2, "v")), IN(3, TEXT(2, "7"), TEXT(1, "id")),
              TEXT(2, "two"), IN(1, INT(2, 3)), BYTES_LITERAL("\x4d....")),
           TEXT(1, "{app=\"s\", \"a.b\"=\"x\\ny\"}")),
        0, lines);
}

static void only_the_bad_line_of_a_push_is_rejected(void **state)
{
    (void)state;
    const char *line = "{service_name='unknown_service'} 1 a {}\n";
    expect_decoded_lines(
        LOKI_JSON,
        json_from_single_quotes(
            "{'streams':[{'values':[['1.5','x'],['9223372036854775808','x'],['1','a']]}]}"),
        2, line);
    assert_non_null(strstr(writer.why.text, "nanoseconds"));
    expect_decoded_lines(LOKI_JSON,
                         ALL(json_from_single_quotes("{'streams':[{'values':[['1','x',{"),
                             TIMES(200, json_from_single_quotes("'k':'v',")),
                             json_from_single_quotes("'k':'v'}]]}]}")),
                         0, "{service_name='unknown_service'} 1 x {k='v', truncated='true'}\n");
    expect_decoded_lines(LOKI_PROTOBUF,
                         IN(1, TEXT(1, "{}"), IN(2, IN(1, INT(1, INT64_MAX))),
                            IN(2, IN(1, INT(1, -1))), IN(2, IN(1, INT(2, 1)), TEXT(2, "a"))),
                         2, line);
}

static void expect_labels(const char *text, const char *lines)
{
    expect_decoded_lines(LOKI_PROTOBUF,
                         IN(1, IN(1, json_from_single_quotes(text)), IN(2, TEXT(2, "-"))),
                         lines[0] == '\0', lines);
}

static void label_values_are_unquoted_as_in_go_or_taken_literally(void **state)
{
    (void)state;
    expect_labels(" { job = '\\x41\\102\\u00e9\\U0001f600\\\\\\',' , } ",
                  "{job='AB\xc3\xa9\xf0\x9f\x98\x80\\\\\\',', "
                  "service_name='AB\xc3\xa9\xf0\x9f\x98\x80\\\\\\','} 0 - {}\n");
    expect_labels(
        "{job='j',path='C:\\users\\x',said='a 'b' c}'}",
        "{job='j', path='C:\\\\users\\\\x', said='a \\'b\\' c}', service_name='j'} 0 - {}\n");
    expect_labels("{job='j',half='\\ud83d'}",
                  "{half='\\\\ud83d', job='j', service_name='j'} 0 - {}\n");
    static const char *const bad[] = {"",      "{",      "a='b'",  "{a}",
                                      "{a=b}", "{a='b}", "{a='b'", "{'a'}"};
    for (size_t i = 0; i < sizeof(bad) / sizeof(*bad); i++) {
        expect_labels(bad[i], "");
    }
}

static void a_malformed_push_is_rejected_with_its_offset(void **state)
{
    (void)state;
    expect_bad_input(LOKI_JSON, json_from_single_quotes(""), "at byte 0");
    expect_bad_input(LOKI_JSON, json_from_single_quotes("{'lines':[]}"), "at byte 12");
    expect_bad_input(LOKI_JSON, json_from_single_quotes("{'streams':[{'entries':[]}]}"),
                     "at byte 26");
    expect_bad_input(LOKI_JSON, json_from_single_quotes("{'streams':[{'stream':'a','values':[]}]}"),
                     "at byte 22");
    expect_bad_input(LOKI_JSON, json_from_single_quotes("{'streams':[{'values':[['1']]}]}"),
                     "at byte 28");
    expect_bad_input(LOKI_JSON, json_from_single_quotes("{'streams':[]}{}"), "at byte 14");
    const struct bytes push = IN(1, TEXT(1, "{}"), IN(2, TEXT(2, "a")));
    for (size_t len = 1; len < push.len; len++) {
        expect_bad_input(LOKI_PROTOBUF, bytes_of(push.data, len), "PushRequest");
    }
    expect_bad_input(LOKI_PROTOBUF, IN(1, TEXT(1, "{}"), IN(2, TEXT(3, "\x0b"))), "PushRequest");
    expect_bad_input(LOKI_PROTOBUF, BYTES_LITERAL("\0\0"), "PushRequest");
}

/* ---- OTLP ------------------------------------------------------------------------------------ */

#define RECORDS(...) IN(1, IN(2, __VA_ARGS__))
#define UNKNOWN      "{service_name='unknown_service'} "

static struct bytes json_records(struct bytes records)
{
    return ALL(json_from_single_quotes("{'resourceLogs':[{'scopeLogs':[{'logRecords':["), records,
               json_from_single_quotes("]}]}]}"));
}

static void attributes_become_labels_and_metadata_in_both_encodings(void **state)
{
    (void)state;
    const char *lines =
        "{cloud_region='eu', service_name='shop'} 5 paid {a='record', http_code='-200', "
        "k8s_pod_name='p', scope_name='lib', severity_number='9', severity_text='INFO', "
        "span_id='0a', trace_id='01ff'}\n"
        "{cloud_region='eu', service_name='shop'} 6  {a='scope', event_name='e', "
        "k8s_pod_name='p', scope_name='lib'}\n"
        "{cloud_region='eu', service_name='shop'} 77  {a='resource', k8s_pod_name='p'}\n";
    expect_decoded_lines(
        OTEL_PROTOBUF,
        IN(1,
           IN(2,
              IN(2, FIXED(1, 5), FIXED(11, 6), INT(2, 9), TEXT(3, "INFO"), IN(5, TEXT(1, "paid")),
                 PAIR(6, "a", TEXT(1, "record")), TEXT(9, "\x01\xff"), TEXT(10, "\x0a"),
                 PAIR(6, "http", IN(6, PAIR(1, "code", INT(3, -200))))),
              IN(2, FIXED(11, 6), INT(2, 0), TEXT(9, "\0\0"), TEXT(12, "e")),
              IN(1, TEXT(1, "lib"), PAIR(3, "a", TEXT(1, "scope")))),
           IN(2, TEXT(2, "")),
           IN(1, PAIR(1, "service.name", TEXT(1, "shop")), PAIR(1, "a", TEXT(1, "resource")),
              PAIR(1, "k8s.pod.name", TEXT(1, "p")), PAIR(1, "cloud.region", TEXT(1, "eu")))),
        0, lines);
    expect_decoded_lines(
        OTEL_JSON,
        json_from_single_quotes(
            "{'resourceLogs':[{'scopeLogs':[{'logRecords':[{'timeUnixNano':'5','new':[1],"
            "'severityNumber':9,'severityText':'INFO','body':{'stringValue':'pai\\u0064'},"
            "'traceId':'01FF','span_id':'0a','attributes':[{'key':'a','value':{'stringValue':"
            "'record'}},{'value':{'kvlistValue':{'values':[{'key':'code','value':{'intValue':"
            "'-200'}}]}},'key':'http'}]},{'observedTimeUnixNano':6,'traceId':'','body':null,"
            "'eventName':'e'}],'scope':{'name':'lib','attributes':[{'key':'a','value':"
            "{'stringValue':'scope'}}]}},{'logRecords':[{}]}],'resource':{'attributes':["
            "{'key':'service.name','value':{'stringValue':'shop'}},"
            "{'key':'a','value':{'stringValue':'resource'}},"
            "{'key':'k8s.pod.name','value':{'stringValue':'p'}},"
            "{'key':'cloud.region','value':{'stringValue':'eu'}}]}}]}"),
        0, lines);
}

static void a_body_of_any_type_becomes_text(void **state)
{
    (void)state;
    const char *lines = UNKNOWN "77 {'k':['a\\n',true,0.1,'NaN','AQI=',null]} {}\n" UNKNOWN
                                "77 AQI= {}\n" UNKNOWN "77 1e+21 {}\n";
    expect_decoded_lines(
        OTEL_PROTOBUF,
        RECORDS(IN(2, IN(5, IN(6, PAIR(1, "k",
                                       IN(5, IN(1, TEXT(1, "a\n")), IN(1, INT(2, 1)),
                                          IN(1, FIXED(4, 0x3fb999999999999a)),
                                          IN(1, FIXED(4, 0x7ff8000000000000)),
                                          IN(1, TEXT(7, "\1\2")), TEXT(1, "")))))),
                IN(2, IN(5, TEXT(7, "\1\2"))), IN(2, IN(5, FIXED(4, 0x444b1ae4d6e2ef50)))),
        0, lines);
    expect_decoded_lines(
        OTEL_JSON,
        json_records(json_from_single_quotes(
            "{'body':{'kvlistValue':{'values':[{'key':'k','value':{'arrayValue':{'values':["
            "{'stringValue':'a\\n'},{'boolValue':true},{'doubleValue':0.1},{'doubleValue':'NaN'},"
            "{'bytesValue':'AQI='},{}]}}}]}}},{'body':{'bytesValue':'AQI='}},"
            "{'body':{'intValue':1e+21}}")),
        0, lines);
}

static void deeply_nested_values_are_truncated(void **state)
{
    (void)state;
    struct bytes list = INT(3, 1);
    struct bytes map = INT(3, 1);
    for (int i = 0; i < 1000; i++) {
        list = IN(5, IN(1, list));
        map = IN(6, PAIR(1, "", map));
    }
    expect_decoded_lines(OTEL_PROTOBUF, RECORDS(IN(2, IN(5, list))), 0,
                         UNKNOWN "77 [[[[[[[[[[[[[[[['...']]]]]]]]]]]]]]]] {}\n");
    expect_decoded_lines(OTEL_PROTOBUF, RECORDS(IN(2, PAIR(6, "", map))), 0, UNKNOWN "77  {}\n");
    expect_bad_input(
        OTEL_JSON,
        json_records(ALL(json_from_single_quotes("{'body':"),
                         TIMES(50, json_from_single_quotes("{'arrayValue':{'values':[")),
                         TIMES(50, json_from_single_quotes("]}}")), json_from_single_quotes("}"))),
        "at byte");
}

/* Decodes a request with one log line, and returns that line, which must be marked. */
static struct log_entry decode_truncated_line(enum push_format format, struct bytes body)
{
    assert_int_equal(decode_push(format, body), ERR_OK);
    assert_true(writer.lines == 1 && writer.refused == 0);
    struct bytes streams = buf_bytes(&batch);
    struct bytes labels;
    struct bytes lines;
    struct log_entry line;
    assert_true(batch_next_stream(&streams, &labels, &lines) && batch_next_line(&lines, &line));
    assert_true(bytes_eq_str(labels_get(line.metadata, BATCH_TRUNCATED), "true"));
    return line;
}

static bool has_metadata(struct log_entry line, const char *name)
{
    return labels_get(line.metadata, bytes_of_str(name)).len > 0;
}

static void an_oversized_text_is_truncated_between_characters(void **state)
{
    (void)state;
    const struct bytes euros = TIMES(BATCH_TEXT_MAX / 3 + 1, BYTES_LITERAL("\xe2\x82\xac"));
    const size_t kept = (size_t)BATCH_TEXT_MAX / 3 * 3;
    struct log_entry line =
        decode_truncated_line(OTEL_PROTOBUF, RECORDS(IN(2, IN(5, IN(1, euros)))));
    assert_int_equal(line.text.len, kept);
    line = decode_truncated_line(LOKI_JSON,
                                 ALL(json_from_single_quotes("{'streams':[{'values':[['1','"),
                                     euros, json_from_single_quotes("']]}]}")));
    assert_int_equal(line.text.len, kept);
    line = decode_truncated_line(OTEL_PROTOBUF,
                                 RECORDS(IN(2, IN(5, IN(5, IN(1, IN(1, TIMES(4, euros))))))));
    assert_true(line.text.len > BATCH_TEXT_MAX - 3 && line.text.data[0] == '[');
}

static void a_record_with_too_many_attributes_keeps_its_severity_and_resource(void **state)
{
    (void)state;
    const struct bytes record = IN(2, TEXT(3, "WARN"), PAIR(6, "first", INT(3, 1)),
                                   TIMES(BATCH_METADATA_MAX, PAIR(6, "a", INT(3, 1))),
                                   PAIR(6, "last", INT(3, 1)), TEXT(10, "12345678"));
    const struct log_entry line = decode_truncated_line(
        OTEL_PROTOBUF, IN(1, IN(1, PAIR(1, "pod", INT(3, 1))), IN(2, record)));
    assert_true(has_metadata(line, "severity_text") && has_metadata(line, "span_id") &&
                has_metadata(line, "pod") && has_metadata(line, "first"));
    assert_false(has_metadata(line, "last"));
}

static void only_the_longest_attributes_are_shortened(void **state)
{
    (void)state;
    const struct bytes value = TIMES(BATCH_METADATA_BYTES_MAX, BYTES_LITERAL("v"));
    const struct log_entry line =
        decode_truncated_line(OTEL_PROTOBUF, IN(1, IN(1, PAIR(1, "a", IN(1, value))),
                                                IN(2, IN(2, PAIR(6, "b", TEXT(1, "whole"))))));
    assert_true(labels_get(line.metadata, BYTES_LITERAL("a")).len > value.len / 2);
    assert_true(bytes_eq_str(labels_get(line.metadata, BYTES_LITERAL("b")), "whole"));
}

/* These lines are refused for their time, and so would never fill the batch. */
static void attributes_times_records_end_at_the_limit_of_a_batch(void **state)
{
    (void)state;
    const struct bytes value = TIMES(BATCH_METADATA_BYTES_MAX / 2, BYTES_LITERAL("v"));
    const struct bytes request =
        IN(1, IN(1, PAIR(1, "a", IN(1, value))), IN(2, TIMES(10000, IN(2, FIXED(1, UINT64_MAX)))));
    assert_int_equal(decode_push(OTEL_PROTOBUF, request), ERR_TOO_LARGE);
    assert_true(writer.refused <= BATCH_BYTES_MAX / value.len);
    assert_non_null(strstr(note.text, "send smaller batches"));
}

static void only_a_malformed_item_is_rejected(void **state)
{
    (void)state;
    expect_decoded_lines(
        LOKI_JSON,
        json_from_single_quotes(
            "{'streams':[7,{'entries':[]},{'stream':'a','values':[['1','x'],['2','y']]},"
            "{'values':[['3'],null,['4','x','meta'],['5','\\q'],['6','kept']]}]}"),
        8, UNKNOWN "6 kept {}\n");
    assert_non_null(strstr(writer.why.text, "at byte 12"));
    expect_decoded_lines(
        LOKI_PROTOBUF,
        ALL(TEXT(1, "\x0b"), IN(1, TEXT(1, "{}"), IN(2, TEXT(3, "\x0b")), IN(2, TEXT(2, "kept")))),
        2, UNKNOWN "0 kept {}\n");
    expect_decoded_lines(
        OTEL_JSON,
        json_from_single_quotes(
            "{'resourceLogs':[{'resource':{'attributes':7},'scopeLogs':[{'logRecords':[{},{}]}]},"
            "{'scopeLogs':[7,{'logRecords':[{'traceId':'AQI='},{'timeUnixNano':'-1'},"
            "{'body':{'stringValue':'kept'}}]}]}]}"),
        5, UNKNOWN "77 kept {}\n");
    assert_non_null(strstr(writer.why.text, "near attributes"));
    expect_decoded_lines(OTEL_PROTOBUF,
                         RECORDS(IN(2, IN(5, TEXT(5, "\x0a\x05"))), IN(2, IN(5, TEXT(1, "kept")))),
                         1, UNKNOWN "77 kept {}\n");
}

static void a_body_that_is_not_a_request_is_rejected(void **state)
{
    (void)state;
    expect_decoded_lines(OTEL_JSON, json_from_single_quotes("{}"), 0, "");
    expect_decoded_lines(OTEL_PROTOBUF, BYTES_LITERAL(""), 0, "");
    expect_bad_input(OTEL_JSON, json_records(json_from_single_quotes("{'traceId':'AQI='}")),
                     "near traceId");
    expect_bad_input(OTEL_JSON, json_records(json_from_single_quotes("{'spanId':'abc'}")),
                     "near spanId");
    expect_bad_input(OTEL_JSON, json_records(json_from_single_quotes("{'attributes':{}}")),
                     "near attributes");
    expect_bad_input(OTEL_JSON, json_records(json_from_single_quotes("{'body':{'intValue':'x'}}")),
                     "near intValue");
    expect_bad_input(OTEL_PROTOBUF, RECORDS(IN(2, IN(5, TEXT(5, "\x0a\x05")))), "not a protobuf");
    expect_bad_input(OTEL_PROTOBUF, json_from_single_quotes("{'resourceLogs':[]}"),
                     "application/json");
}

static void expect_written(enum err err, struct bytes expected)
{
    assert_int_equal(err, ERR_OK);
    assert_true(bytes_eq(buf_bytes(&batch), expected));
    buf_clear(&batch);
}

static void responses_have_the_encoding_of_the_request(void **state)
{
    (void)state;
    buf_clear(&batch);
    expect_written(
        otlp_write_response((struct otlp_format){OTLP_LOGS, OTLP_PROTOBUF}, 0, "", &batch),
        BYTES_LITERAL(""));
    expect_written(otlp_write_response((struct otlp_format){OTLP_LOGS, OTLP_JSON}, 0, "", &batch),
                   json_from_single_quotes("{}"));
    expect_written(
        otlp_write_response((struct otlp_format){OTLP_LOGS, OTLP_PROTOBUF}, 2, "no\xc3", &batch),
        BYTES_LITERAL("\x0a\x07\x08\x02\x12\x03no?"));
    expect_written(otlp_write_response((struct otlp_format){OTLP_LOGS, OTLP_JSON}, 2, "no", &batch),
                   json_from_single_quotes(
                       "{'partialSuccess':{'rejectedLogRecords':'2','errorMessage':'no'}}"));
    expect_written(otlp_write_status(OTLP_PROTOBUF, 400, "no", &batch),
                   BYTES_LITERAL("\x08\x03\x12\x02no"));
    expect_written(otlp_write_status(OTLP_JSON, 503, "no", &batch),
                   json_from_single_quotes("{'code':14,'message':'no'}"));
}

/* ---- spans ----------------------------------------------------------------------------------- */

#define TRACE_HEX "30313233343536373839616263646566"
#define SPAN_HEX  "6162636465666768"
#define SPAN_IDS  TEXT(1, "0123456789abcdef"), TEXT(2, "abcdefgh")
#define BARE_SPAN                                                                                  \
    "{__span__='1', service_name='unknown_service'} 1000 {} {duration_us='0', span_id='" SPAN_HEX  \
    "', trace_id='" TRACE_HEX "'}\n"

static void a_span_is_the_same_line_in_both_encodings(void **state)
{
    (void)state;
    static const char line[] =
        "{__span__='1', instance='i-1', release='7', service_name='shop'} 5000 "
        "{'attributes':{'a':'b','n':-5},'events':[{'time_us':6,'name':'e','attributes':{'k':true}}]"
        ","
        "'links':[{'trace_id':'" TRACE_HEX "','span_id':'" SPAN_HEX
        "'}],'message':'no','scope':'lib'} "
        "{duration_us='3', kind='server', name='GET', parent_id='3132333435363738', "
        "span_id='" SPAN_HEX "', "
        "status='error', trace_id='" TRACE_HEX "'}\n";
    const struct bytes resource =
        IN(1, PAIR(1, "service.name", TEXT(1, "shop")), PAIR(1, "process.pid", INT(3, 1)),
           PAIR(1, "service.version", INT(3, 7)), PAIR(1, "service.instance.id", TEXT(1, "i-1")));
    const struct bytes span = IN(
        2, SPAN_IDS, TEXT(4, "12345678"), TEXT(5, "GET"), INT(6, 2), FIXED(7, 5999), FIXED(8, 9000),
        PAIR(9, "a", TEXT(1, "b")), IN(11, FIXED(1, 6000), TEXT(2, "e"), PAIR(3, "k", INT(2, 1))),
        PAIR(9, "n", INT(3, -5)), IN(13, SPAN_IDS), IN(15, TEXT(2, "no"), INT(3, 2)));
    expect_decoded_lines(SPANS_PROTOBUF, IN(1, IN(2, span, IN(1, TEXT(1, "lib"))), resource), 0,
                         line);
    expect_decoded_lines(
        SPANS_JSON,
        json_from_single_quotes(
            "{'resourceSpans':[{'resource':{'attributes':[{'key':'service.name','value':{'"
            "stringValue':'shop'}},"
            "{'key':'service.version','value':{'intValue':7}},{'key':'service.instance.id','"
            "value':{'stringValue':'i-1'}}]},"
            "'scopeSpans':[{'scope':{'name':'lib'},'spans':[{'traceId':'" TRACE_HEX
            "','spanId':'" SPAN_HEX "',"
            "'parentSpanId':'3132333435363738','name':'GET','kind':2,'startTimeUnixNano':'5999'"
            ",'endTimeUnixNano':9000,"
            "'attributes':[{'key':'a','value':{'stringValue':'b'}},{'key':'n','value':{'"
            "intValue':'-5'}}],"
            "'events':[{'timeUnixNano':6000,'name':'e','attributes':[{'key':'k','value':{'"
            "boolValue':true}}]}],"
            "'links':[{'traceId':'" TRACE_HEX "','spanId':'" SPAN_HEX
            "'}],'status':{'code':2,'message':'no'}}]}]}]}"),
        0, line);
}

static void only_an_invalid_span_is_rejected(void **state)
{
    (void)state;
    const struct bytes good =
        IN(2, SPAN_IDS, TEXT(4, "\0\0\0\0\0\0\0\0"), INT(6, 99), FIXED(7, 1000));
    const struct bytes large = IN(1, TIMES(BATCH_TEXT_MAX, BYTES_LITERAL("x")));
    const struct bytes bad[] = {IN(2, SPAN_IDS),
                                IN(2, SPAN_IDS, FIXED(7, UINT64_MAX)),
                                IN(2, SPAN_IDS, FIXED(7, 1000), TEXT(2, "\0\0\0\0\0\0\0\0")),
                                IN(2, SPAN_IDS, FIXED(7, 1000), TEXT(4, "short")),
                                IN(2, SPAN_IDS, FIXED(7, 1000), TEXT(9, "\xff")),
                                IN(2, SPAN_IDS, FIXED(7, 1000), PAIR(9, "k", large))};
    for (size_t i = 0; i < COUNT_OF(bad); i++) {
        expect_decoded_lines(SPANS_PROTOBUF, RECORDS(bad[i], good), 1, BARE_SPAN);
    }
    expect_bad_input(SPANS_PROTOBUF, json_from_single_quotes("{}"), "ExportTraceServiceRequest");
    expect_bad_input(
        SPANS_JSON,
        json_from_single_quotes("{'resourceSpans':[{'scopeSpans':[{'spans':[{'spanId':'xy'}]}]}]}"),
        "near spanId");
}

static void zipkin_members_become_those_of_a_span(void **state)
{
    (void)state;
    expect_decoded_lines(
        ZIPKIN,
        json_from_single_quotes(
            "[{'annotations':[{'value':'w\\u0073','timestamp':6}],'tags':{'error':'no','a':'b'},'"
            "remoteEndpoint':{'port':80},"
            "'traceId':'463AC35C9F6413AD','id':'2a','parentId':null,'name':'get','kind':'CLIENT','"
            "timestamp':5.9,"
            "'duration':3,'shared':true,'localEndpoint':{'serviceName':'shop'}},"
            "{'traceId':'1','id':'2','tags':{},'annotations':[]}]"),
        0,
        "{__span__='1', service_name='shop'} 5000 {'attributes':{'a':'b','peer.port':'80'},"
        "'events':[{'time_us':6,'name':'ws'}],'message':'no'} {duration_us='3', kind='client', "
        "name='get', "
        "span_id='000000000000002a', status='error', trace_id='0000000000000000463ac35c9f6413ad'}\n"
        "{__span__='1', service_name='unknown_service'} 77000 {} {duration_us='0', "
        "span_id='0000000000000002', trace_id='00000000000000000000000000000001'}\n");
    expect_decoded_lines(
        ZIPKIN,
        json_from_single_quotes(
            "[7,{'traceId':'1'},{'traceId':'1','id':'12345678901234567'},{'traceId':'1','id':'"
            "1','tags':[1]},"
            "{'traceId':'1','id':'1','duration':-1},{'traceId':'" TRACE_HEX "','id':'" SPAN_HEX
            "','timestamp':1}]"),
        5, BARE_SPAN);
    /* Many JSON parsers reject a key with a NUL, and an integer of more than 63 bits. */
    expect_decoded_lines(
        ZIPKIN,
        json_from_single_quotes(
            "[{'traceId':'1','id':'2','tags':{'a\\u0000':'b'}},{'traceId':'1','id':'3','"
            "annotations':[{'timestamp':9223372036854775808}]}]"),
        1,
        "{__span__='1', service_name='unknown_service'} 77000 {'attributes':{'a':'b'}} "
        "{duration_us='0', span_id='0000000000000002', "
        "trace_id='00000000000000000000000000000001'}\n");
    expect_bad_input(ZIPKIN, json_from_single_quotes("{}"), "JSON array");
    expect_bad_input(ZIPKIN, json_from_single_quotes("[{'id':"), "at byte");
}

/* ---- metrics --------------------------------------------------------------------------------- */

#define CUMULATIVE   INT(2, 2)
#define ONE          IN(1, FIXED(6, 1))
#define METRICS(...) IN(1, IN(2, __VA_ARGS__))

/* A packed list of `count` 64-bit items. */
static struct bytes encode_packed_field(uint64_t number, const void *items, size_t count)
{
    return IN(number, bytes_of(items, count * sizeof(uint64_t)));
}

static void metric_names_get_their_units_as_in_prometheus(void **state)
{
    (void)state;
    /* The name, the unit, and the result for a gauge and for a counter. */
    static const char *const rows[][4] = {
        {"http.server.duration", "ms", "http_server_duration_milliseconds",
         "http_server_duration_milliseconds_total"},
        {"sent.bytes", "By", "sent_bytes", "sent_bytes_total"},
        {"orders.total.paid", "{order}", "orders_total_paid", "orders_paid_total"},
        {"cpu..load", "1", "cpu_load_ratio", "cpu_load_total"},
        {"2nd-speed", "m/s", "_2nd_speed_meters_per_second", "_2nd_speed_meters_per_second_total"},
        {"price", "EUR", "price_EUR", "price_EUR_total"},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        const struct bytes head =
            ALL(IN(1, bytes_of_str(rows[i][0])), IN(3, bytes_of_str(rows[i][1])));
        char lines[256];
        (void)snprintf(lines, sizeof(lines), "{__name__='%s'} 0 1 {}\n{__name__='%s'} 0 1 {}\n",
                       rows[i][2], rows[i][3]);
        expect_decoded_lines(
            METRICS_PROTOBUF,
            METRICS(IN(2, head, IN(5, ONE)), IN(2, head, IN(7, ONE, CUMULATIVE, INT(3, 1)))), 0,
            lines);
    }
}

static void histograms_and_summaries_are_the_same_series_in_both_encodings(void **state)
{
    (void)state;
    static const char lines[] = "{__name__='h_bucket', a_b='7', le='+Inf'} 2000000 6 {}\n"
                                "{__name__='h_bucket', a_b='7', le='0.000025'} 2000000 1 {}\n"
                                "{__name__='h_bucket', a_b='7', le='2500000'} 2000000 3 {}\n"
                                "{__name__='h_count', a_b='7'} 2000000 6 {}\n"
                                "{__name__='h_sum', a_b='7'} 2000000 2 {}\n"
                                "{__name__='s', quantile='0'} 0 2 {}\n"
                                "{__name__='s_count'} 0 4 {}\n"
                                "{__name__='s_sum'} 0 0 {}\n";
    const uint64_t two = UINT64_C(0x4000000000000000);
    const struct bytes point = IN(1, PAIR(9, "a.b", INT(3, 7)), FIXED(3, 2999999), FIXED(4, 6),
                                  FIXED(5, two), encode_packed_field(6, (uint64_t[]){1, 2}, 2),
                                  FIXED(6, 3), encode_packed_field(7, (double[]){25e-6, 25e5}, 2));
    expect_decoded_lines(
        METRICS_PROTOBUF,
        METRICS(IN(2, IN(9, point, CUMULATIVE), TEXT(1, "h")),
                IN(2, TEXT(1, "s"), IN(11, IN(1, FIXED(4, 4), IN(6, FIXED(2, two)))))),
        0, lines);
    expect_decoded_lines(
        METRICS_JSON,
        json_from_single_quotes(
            "{'resourceMetrics':[{'scopeMetrics':[{'metrics':[{'name':'h','histogram':{"
            "'aggregationTemporality':2,'dataPoints':[{'timeUnixNano':'2999999','count':'6',"
            "'attributes':[{'key':'a.b','value':{'intValue':7}}],'sum':2,"
            "'bucketCounts':['1',2,3],'explicitBounds':[25e-6,2500000]}]}},{'name':'s',"
            "'summary':{'dataPoints':[{'count':4,'quantileValues':[{'value':2}]}]}}]}]}]}"),
        0, lines);
}

static void a_resource_names_the_job_and_the_instance(void **state)
{
    (void)state;
    const struct bytes scope =
        IN(2, IN(2, TEXT(1, "g"), IN(5, IN(1, FIXED(6, 1), PAIR(7, "job", TEXT(1, "own"))))));
    const struct bytes name = PAIR(1, "service.name", TEXT(1, "shop"));
    expect_decoded_lines(
        METRICS_PROTOBUF,
        IN(1, scope,
           IN(1, name, PAIR(1, "service.namespace", TEXT(1, "eu")),
              PAIR(1, "service.instance.id", TEXT(1, "i")))),
        0, "{__name__='g', exported_job='own', instance='i', job='eu/shop'} 0 1 {}\n");
    expect_decoded_lines(
        METRICS_PROTOBUF,
        IN(1, scope,
           IN(1, name, PAIR(1, "host.name", TEXT(1, "h")), PAIR(1, "process.pid", INT(3, 5)),
              PAIR(1, "host_name", TEXT(1, "again")), PAIR(1, "__name__", TEXT(1, "x")))),
        0,
        "{__name__='g', exported_job='own', instance='h:5', job='shop'} 0 1 {}\n"
        "{__name__='target_info', host_name='h', instance='h:5', job='shop', process_pid='5'} "
        "0 1 {}\n");
}

static void attributes_with_equal_label_names_are_joined(void **state)
{
    (void)state;
    const struct bytes point =
        IN(1, FIXED(6, 1), PAIR(7, "a_b", TEXT(1, "3")), PAIR(7, "城市", TEXT(1, "y")),
           PAIR(7, "a-b", TEXT(1, "1")), PAIR(7, "a0", TEXT(1, "0")), PAIR(7, "a.b", TEXT(1, "2")),
           PAIR(7, "地区", TEXT(1, "x")));
    expect_decoded_lines(METRICS_PROTOBUF, METRICS(IN(2, TEXT(1, "g"), IN(5, point))), 0,
                         "{__='x;y', __name__='g', a0='0', a_b='1;2;3'} 0 1 {}\n");
}

static void only_an_invalid_data_point_is_rejected(void **state)
{
    (void)state;

    const struct {
        struct bytes data;
        const char *expected_text;
    } rows[] = {
        {IN(7, ONE, INT(2, 1)), "bad is not cumulative"},
        {IN(10, IN(1, NONE), CUMULATIVE), "bad is an exponential histogram"},
        {IN(5, IN(1, NONE)), "without a value"},
        {IN(5, IN(1, BYTES_LITERAL("\xff"))), "ExportMetricsServiceRequest"},
        {ALL(TEXT(1, "..."), IN(5, ONE)), "needs a name"},
        {IN(9, CUMULATIVE, IN(1, FIXED(6, 1), FIXED(7, 0))), "one more bucket count"},
        {IN(9, CUMULATIVE, IN(1, TIMES(3, FIXED(6, 1)), TIMES(2, FIXED(7, 0)))), "ascending"},
        {IN(9, CUMULATIVE, IN(1, TIMES(301, FIXED(6, 1)), TIMES(300, FIXED(7, 0)))), "at most 255"},
        {IN(9, CUMULATIVE, IN(1, PAIR(9, "le", TEXT(1, "1")))), "occurs twice"},
        {IN(5, IN(1, FIXED(6, 1), TIMES(300, PAIR(7, "a", TEXT(1, "1"))))), "more than 30 labels"},
    };

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        expect_decoded_lines(
            METRICS_PROTOBUF,
            METRICS(IN(2, TEXT(1, "bad"), rows[i].data), IN(2, TEXT(1, "g"), IN(5, ONE))), 1,
            "{__name__='g'} 0 1 {}\n");
        assert_non_null(strstr(writer.why.text, rows[i].expected_text));
    }
}

static void labels_times_quantiles_end_at_the_limit_of_a_batch(void **state)
{
    (void)state;
    const struct bytes point =
        IN(1, PAIR(7, "a", IN(1, TIMES(8000, BYTES_LITERAL("x")))), TIMES(3000, IN(6, NONE)));
    assert_int_equal(decode_push(METRICS_PROTOBUF, METRICS(IN(2, TEXT(1, "s"), IN(11, point)))),
                     ERR_TOO_LARGE);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(json_and_protobuf_pushes_give_the_same_lines),
        cmocka_unit_test(only_the_bad_line_of_a_push_is_rejected),
        cmocka_unit_test(label_values_are_unquoted_as_in_go_or_taken_literally),
        cmocka_unit_test(a_malformed_push_is_rejected_with_its_offset),
        cmocka_unit_test(attributes_become_labels_and_metadata_in_both_encodings),
        cmocka_unit_test(a_body_of_any_type_becomes_text),
        cmocka_unit_test(deeply_nested_values_are_truncated),
        cmocka_unit_test(an_oversized_text_is_truncated_between_characters),
        cmocka_unit_test(a_record_with_too_many_attributes_keeps_its_severity_and_resource),
        cmocka_unit_test(only_the_longest_attributes_are_shortened),
        cmocka_unit_test(only_a_malformed_item_is_rejected),
        cmocka_unit_test(attributes_times_records_end_at_the_limit_of_a_batch),
        cmocka_unit_test(a_body_that_is_not_a_request_is_rejected),
        cmocka_unit_test(responses_have_the_encoding_of_the_request),
        cmocka_unit_test(a_span_is_the_same_line_in_both_encodings),
        cmocka_unit_test(only_an_invalid_span_is_rejected),
        cmocka_unit_test(zipkin_members_become_those_of_a_span),
        cmocka_unit_test(metric_names_get_their_units_as_in_prometheus),
        cmocka_unit_test(histograms_and_summaries_are_the_same_series_in_both_encodings),
        cmocka_unit_test(a_resource_names_the_job_and_the_instance),
        cmocka_unit_test(attributes_with_equal_label_names_are_joined),
        cmocka_unit_test(only_an_invalid_data_point_is_rejected),
        cmocka_unit_test(labels_times_quantiles_end_at_the_limit_of_a_batch),
    };
    arena_init(&arena, 1 << 16, 1 << 28);
    buf_init(&batch, BATCH_BYTES_MAX);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
