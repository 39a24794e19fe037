/* Pipelines, by tables: a query, a line, and what comes out; and the regular expressions of Go. */
#include "logql_pipeline/logql_pipeline.h"

#include "heap_bytes.h"
#include "logql_promql_parser/ql_expr.h"
#include "regex/regex_go.h"
#include "test.h"

#include <stdio.h>

#define COUNT(rows) (sizeof(rows) / sizeof((rows)[0]))
#define STREAM      "app=a,host=h"
#define TIME        INT64_C(1700000000123456000) /* a Tuesday, 2023-11-14 22:13:20 */

struct rig {
    struct arena arena;
    struct logql_pipeline *pipeline;
    struct buf labels;
    struct buf metadata;
    struct buf shown;
    struct err_note note;
};

static int rig_up(void **state)
{
    struct rig *rig = *state = mem_alloc(sizeof(*rig));
    arena_init(&rig->arena, 4096, 4 << 20);
    buf_init(&rig->labels, 1 << 20);
    buf_init(&rig->metadata, 1 << 20);
    buf_init(&rig->shown, 4 << 20);
    return 0;
}

static int rig_down(void **state)
{
    struct rig *rig = *state;
    logql_pipeline_free(rig->pipeline);
    arena_done(&rig->arena);
    buf_done(&rig->labels);
    buf_done(&rig->metadata);
    buf_done(&rig->shown);
    mem_free(rig);
    return 0;
}

/* "a=b,c=d" */
static struct bytes set_of(const char *text, struct buf *to)
{
    struct label list[16];
    size_t count = 0;
    for (struct bytes rest = bytes_of_str(text == NULL ? "" : text); rest.len > 0; count++) {
        size_t end = bytes_find(rest, ',');
        size_t is = bytes_find(rest, '=');
        list[count] = (struct label){{rest.data, is}, {rest.data + is + 1, end - is - 1}};
        rest = bytes_from(rest, end + (end < rest.len));
    }
    buf_clear(to);
    assert_int_equal(labels_encode(list, count, to), ERR_OK);
    return buf_bytes(to);
}

static int64_t fixed_now(void)
{
    return TIME + INT64_C(90000000000);
}

static enum err berlin_only(struct bytes name, struct buf *to)
{
    return bytes_eq_str(name, "Berlin") ? buf_printf(to, "CET-1CEST,M3.5.0,M10.5.0/3")
                                        : ERR_NOT_FOUND;
}

static const struct ql_clock_and_zone_provider HOST = {fixed_now, berlin_only};

/* grouping: "by a b", "without a", or NULL. A query that begins with { has its own selector. */
static enum err prepare(struct rig *rig, const char *stages, enum logql_pipeline_output_kind goal,
                        const char *grouping)
{
    logql_pipeline_free(rig->pipeline);
    rig->pipeline = NULL;
    arena_reset(&rig->arena);
    buf_clear(&rig->shown);
    bool unwraps = goal == LOGQL_PIPELINE_VALUE;
    assert_int_equal(buf_printf(&rig->shown, "%s%s %s%s", unwraps ? "sum_over_time(" : "",
                                stages[0] == '{' ? "" : "{app=\"a\"}", stages,
                                unwraps ? " [1m])" : ""),
                     ERR_OK);
    struct ql_query query;
    if (ql_parse_with_time_source(&HOST, buf_bytes(&rig->shown), QL_DIALECT_LOGQL, &rig->arena,
                                  &query, &rig->note) != ERR_OK) {
        fail_msg("%s: %s", stages, rig->note.text);
    }
    static struct ql_matcher names[8];
    static struct ql_grouping kept;
    kept = (struct ql_grouping){.is_without = grouping != NULL && grouping[0] == 'w'};
    size_t count = 0;
    for (const char *at = grouping; at != NULL && (at = strchr(at, ' ')) != NULL; count++) {
        at++;
        names[count] =
            (struct ql_matcher){.name = bytes_of(at, strcspn(at, " ")), .next = kept.names};
        kept.names = &names[count];
    }
    return logql_pipeline_new(unwraps ? &query.expr->log : query.log, goal,
                              grouping == NULL ? NULL : &kept, &rig->pipeline, &rig->note);
}

static void show(struct rig *rig, const char *before, struct bytes text)
{
    assert_int_equal(buf_append(&rig->shown, bytes_of_str(before)), ERR_OK);
    assert_int_equal(buf_append(&rig->shown, text), ERR_OK);
}

static void show_set(struct rig *rig, struct bytes labels)
{
    const char *comma = "";
    for (struct label label; labels_next(&labels, &label); comma = ",") {
        show(rig, comma, label.name);
        show(rig, "=", label.value);
    }
    assert_int_equal(labels.len, 0);
}

enum view {
    PASSES,
    TEXT,
    PARSED,
    SETS, /* stream | metadata | parsed */
    LEVEL,
    SERIES /* and the value */
};

static const char *outcome(struct rig *rig, const char *labels, struct bytes text,
                           const char *metadata, enum view view)
{
    /* Of its own size, so that a step beyond it is seen. */
    uint8_t *copy = text.len > 0 ? memcpy(mem_alloc(text.len), text.data, text.len) : NULL;
    struct log_entry line = {TIME, {copy, text.len}, set_of(metadata, &rig->metadata)};
    struct logql_pipeline_result out = {.passes = false};
    enum err err =
        logql_pipeline_run(rig->pipeline, set_of(labels, &rig->labels), &line, &out, &rig->note);
    buf_clear(&rig->shown);
    if (err != ERR_OK || !out.passes || view == PASSES) {
        show(rig, err != ERR_OK ? err_name(err) : out.passes ? "yes" : "no", bytes_of(NULL, 0));
    } else if (view == TEXT) {
        struct bytes error = labels_get(out.parsed, BYTES_LITERAL("__error__"));
        show(rig, "", error.len > 0 ? error : out.text);
    } else if (view == LEVEL) {
        show(rig, "", labels_get(out.metadata, BYTES_LITERAL("detected_level")));
    } else if (view == SERIES) {
        show_set(rig, out.series);
        assert_int_equal(buf_printf(&rig->shown, " %g%s", out.value, out.has_error ? "!" : ""),
                         ERR_OK);
    } else {
        if (view == SETS) {
            show_set(rig, out.stream);
            show(rig, " | ", bytes_of(NULL, 0));
            show_set(rig, out.metadata);
            show(rig, " | ", bytes_of(NULL, 0));
        }
        show_set(rig, out.parsed);
    }
    show(rig, "", bytes_of("", 1));
    mem_free(copy);
    return (const char *)rig->shown.data;
}

struct row {
    const char *stages;
    const char *line;
    const char *expected;
    const char *metadata;
    const char *grouping;
};

/* Each line is run again after another one, and often enough for machine code. */
static void check_rows(struct rig *rig, const struct row *rows, size_t count,
                       enum logql_pipeline_output_kind goal, enum view view)
{
    size_t wrong = 0;
    for (const struct row *row = rows; row < rows + count; row++) {
        if (prepare(rig, row->stages, goal, row->grouping) != ERR_OK) {
            fail_msg("%s: %s", row->stages, rig->note.text);
        }
        for (int round = 0; round < 20; round++) {
            const char *got = outcome(rig, STREAM, bytes_of_str(row->line), row->metadata, view);
            if (strcmp(got, row->expected) != 0) {
                print_error("%s on %s: %s, not %s\n", row->stages, row->line, got, row->expected);
                wrong++;
                break;
            }
            (void)outcome(rig, round % 2 == 0 ? "app=a,level=z,x=y" : STREAM,
                          BYTES_LITERAL("{\"a\":\"\\n\"} b=7 level=q"), "c=d,host=e", view);
        }
    }
    assert_int_equal(wrong, 0);
}

#pragma GCC diagnostic ignored "-Wmissing-field-initializers"

/* clang-format off */

static void line_filters_match_the_text(void **state)
{
    static const struct row rows[] = {
        {"|= `bc`", "abcd", "yes"}, {"|= `bd`", "abcd", "no"}, {"|= ``", "", "yes"},
        {"!= `bc`", "abcd", "no"}, {"|= `x` or `d`", "abcd", "yes"},
        {"!= `x` or `d`", "abcd", "no"}, {"!= `x` or `y`", "abcd", "yes"},
        {"|= `a` != `d`", "abcd", "no"}, {"|~ `b.d`", "ab\nd", "yes"}, {"|~ `^b`", "ab", "no"},
        {"|~ `(?i)äB`", "Äb", "yes"}, {"!~ `\\d+` or `x`", "a1", "no"}, {"|~ ``", "", "yes"},
        {"|~ `a.b`", "a\xff" "b", "yes"}, {"|~ `[^\\x00-\\x7f]`", "a\xc3", "yes"},
        {"|> `<_> b <_>`", "a b c", "yes"}, {"|> `<_> b <_>`", " b ", "no"},
        {"|> `<_> b`", "a b c", "no"}, {"!> `a <_>`", "a b", "no"}, {"|> ``", "", "yes"},
        {"|> ``", "a", "no"}, {"|> `<_>`", "", "no"},
        {"|= ip(`10.0.0.0/8`)", "from 10.1.2.3:80", "yes"},
        {"|= ip(`10.0.0.0/8`)", "from 110.1.2.3", "no"},
        {"|= ip(`10.0.0.1`)", "it is 10.0.0.1.", "yes"}, {"|= ip(`10.0.0.1`)", "10.0.0.11", "no"},
        {"!= ip(`10.0.0.1-10.0.1.0`)", "a=10.0.0.200", "no"},
        {"|= ip(`2001:db8::/32`)", "[2001:db8::7]:80", "yes"}, {"|= ip(`::1`)", "to ::1", "yes"},
        {"|= ip(`::/0`)", "12:30:01 1.2.3.4", "no"},
        {"| line_format `x` |= `x`", "a", "yes"},
    };
    check_rows(*state, rows, COUNT(rows), LOGQL_PIPELINE_LINES, PASSES);
}

#define NO_JSON     "__error__=JSONParserErr,__error_details__=the line is not a JSON object"
#define BROKEN_JSON "__error__=JSONParserErr,__error_details__=the line contains invalid JSON"

static void parsers_make_labels(void **state)
{
    static const struct row rows[] = {
        {"| logfmt", "a-b=1 9x=2 d=1 d=2 m=\"x y\" e= f größe=3", "_9x=2,a_b=1,d=1,gr__e=3,m=x y"},
        {"| logfmt", "q=\"a\\\"b\\u00e4\" bad=\"\\q\" z=1", "q=a\"bä,z=1"},
        {"| logfmt", "a=\"o\\'b\" b=\"\\\\'\" c=\"\\\\\\'\\n\"", "a=o'b,b=\\',c=\\'\n"},
        {"| logfmt", "a=1 b=x=y =3 c\"d e=5 f=\"open", "a=1,e=5"}, {"| logfmt", "", ""},
        {"| logfmt", "a= a=2", "a=2"}, {"| logfmt --keep-empty", "a= a=2", ""},
        {"| logfmt --strict", "a=1 b=x=y e=5", "__error__=LogfmtParserErr,__error_details__="
         "logfmt syntax error at pos 8 : unexpected '=',a=1"},
        {"| logfmt --strict | drop __error_details__", "a=\"\\", "__error__=LogfmtParserErr"},
        {"| logfmt a, n=\"x-y\", o", "a=1 b=2 x-y=3 a=4", "a=1,n=3"},
        {"| label_format a=`old` | logfmt a, b", "b=2", "a=old,b=2"},
        {"| logfmt host", "host=1", "host_extracted=1"},
        {"| logfmt", "__error__=x", "__error___extracted=x"},
        {"| json", "{\"a\":{\"b\":1,\"c\":{\"9\":true}},\"n\":null,\"l\":[1],\"f\":-1.5e3,\" k.x \":\"\\t\"}",
         "a_b=1,a_c_9=true,f=-1.5e3,k_x=\t"},
        {"| json", " {\"d\":\"\",\"d\":2,\"\":3,\"\\u0061\":\"\xff\",\"e\":{}} tail", "a=\xff"},
        {"| json", "text", NO_JSON}, {"| json", "", NO_JSON}, {"| json", "[1]", NO_JSON},
        {"| json", "{\"a\":1,\"b\":\"cut", BROKEN_JSON ",a=1"},
        {"| json u=\"a.b\", v=\"l[1][\\\"x y\\\"]\", w=\"a\", l2=\"l[2]\", n",
         "{\"l\":[0,{\"x y\":\"\\\"\"}],\"a\":{\"b\":\"\\n\"},\"n\":null}", "u=\n,v=\",w={\"b\":\"\\n\"}"},
        {"| json a", "text", NO_JSON}, {"| json a, b", "{\"a\":1,\"b", "a=1"},
        {"| json | line_format `{{.in}}` | json", "{\"a\":\"\\t\",\"in\":\"{\\\"a\\\":2,\\\"b\\\":\\\"\\\\n\\\"}\"}",
         "a=\t,b=\n,in={\"a\":2,\"b\":\"\\n\"}"},
        {"| pattern `<m> <_> <s>`", "GET /x 200 ok", "m=GET,s=200 ok"},
        {"| pattern `<m> <p>`", "GET", "m=GET"}, {"| pattern `[<m>]`", "x [a]", ""},
        {"| pattern `<1> <<a>> <b`", "<1> <x> <b", "a=x"},
        {"| regexp `(?P<a>\\w+) (\\d)(?<b>x)?(?P<host>.*)`", "- k 1z", "a=k,host_extracted=z"},
        {"| regexp `(?P<a>\\d)`", "none", ""}, {"| regexp `a(?P<a>.)`", "a\xff", "a=\xef\xbf\xbd"},
        {"| unpack | logfmt", "{\"p\":\"\\n\",\"n\":1,\"_entry\":\"c=\\\"4 2\\\"\",\"app\":\"b\"}",
         "app_extracted=b,c=4 2,p=\n"},
        {"| unpack", "{\"p\":\"1\"}", ""}, {"| unpack", "text", NO_JSON},
    };
    check_rows(*state, rows, COUNT(rows), LOGQL_PIPELINE_LINES, PARSED);
}

static void a_name_is_in_one_set(void **state)
{
    static const struct row rows[] = {
        {"", "x", STREAM " | detected_level=unknown,host_extracted=m,t=1 | ", "host=m,t=1"},
        {"| logfmt", "app=p host=p t=p", STREAM " | detected_level=unknown,t=1 | "
         "app_extracted=p,host_extracted=p,t_extracted=p", "host=m,t=1"},
        {"| label_format host=t, n=`{{.host}}{{.t}}`, app=`{{.n}}!`", "",
         " | detected_level=unknown | app=!,host=1,n=1", "t=1"},
        {"| label_format host=none", "", STREAM " | detected_level=unknown | "},
        {"| logfmt | drop host, t, a=`2`, b=~`.`, detected_level", "a=1 b=2", "app=a |  | a=1", "t=1"},
        {"| logfmt | keep host, a=`2`, b=`2`", "a=1 b=2 c=3", "host=h |  | b=2", "t=1"},
        {"| json | keep app", "", "app=a |  | " NO_JSON},
        {"| drop host | logfmt | keep host, host_extracted", "host=1", " |  | host_extracted=1"},
    };
    check_rows(*state, rows, COUNT(rows), LOGQL_PIPELINE_LINES, SETS);
    assert_int_equal(prepare(*state, "| logfmt", LOGQL_PIPELINE_LINES, NULL), ERR_OK);
    assert_string_equal(outcome(*state, "a=1,a_extracted=2", BYTES_LITERAL("a=3"), NULL, SETS),
                        "a=1,a_extracted=2 | detected_level=unknown | a_extracted_extracted=3");
}

static void label_filters_know_units_and_errors(void **state)
{
    static const struct row rows[] = {
        {"| t=`1`", "", "yes", "t=1"}, {"| t=``", "", "yes"}, {"| host=~`h|x`", "", "yes"},
        {"| t=~`1`", "", "no", "t=12"}, {"| t!~`1|2`", "", "yes", "t=12"},
        {"| logfmt | a > 5", "a=5", "no"}, {"| logfmt | a >= 5", "a=5.0", "yes"},
        {"| logfmt | a != 5", "b=1", "no"}, {"| logfmt | a != 5", "a=NaN", "yes"},
        {"| logfmt | a <= 5", "a=NaN", "no"}, {"| logfmt | a == 5", "a=5", "yes"},
        {"| logfmt | a < 1s", "a=999ms", "yes"}, {"| logfmt | a > 1kB", "a=1KiB", "yes"},
        {"| logfmt | a > 5", "a=x", "yes"}, {"| logfmt | a > 5 | __error__=``", "a=x", "no"},
        {"| logfmt | a > 5 | __error__=`LabelFilterErr`", "a=x", "yes"},
        {"| json | t > 5 | __error__=`JSONParserErr`", "", "yes", "t=x"},
        {"| logfmt a | a > 5 | __error__!=``", "b=1", "yes"},
        {"| logfmt | a=1 or b=2 and c=3", "a=1", "yes"},
        {"| logfmt | (a=1 or b=2), c=3", "a=1", "no"},
        {"| logfmt | a=ip(`10.0.0.0/8`)", "a=10.0.0.1", "yes"},
        {"| logfmt | a!=ip(`10.0.0.0/8`)", "a=10.0.0.1", "no"},
        {"| logfmt | a!=ip(`10.0.0.0/8`)", "b=1", "no"},
        {"| detected_level=`warn`", "WARNING: x", "yes"},
    };
    check_rows(*state, rows, COUNT(rows), LOGQL_PIPELINE_LINES, PASSES);
}

#define FORMAT(template) "| logfmt | line_format `" template "`"

static void templates_behave_as_in_go(void **state)
{
    static const struct row rows[] = {
        {FORMAT("{{.a}}-{{ .none }}-{{.host}} {{__line__}}"), "a=1", "1--h a=1"},
        {FORMAT("a {{- /* c */ -}} b {{- .a -}}\n c{{-1}}"), "a=1", "ab1c-1"}, {FORMAT(""), "a", ""},
        {FORMAT("{{if eq .a \"0\" \"1\"}}x{{else if .b}}y{{else}}z{{end}}."), "a=1", "x."},
        {FORMAT("{{if eq .a \"0\"}}x{{else if .b}}y{{else}}z{{end}}."), "b=1", "y."},
        {FORMAT("{{if .a}}x{{else}}{{if .a}}y{{end}}z{{end}}."), "", "z."},
        {FORMAT("{{with .a}}{{.}}{{$.b}}{{end}}{{with .c}}x{{else}}y{{end}}"), "a=1 b=2", "12y"},
        {FORMAT("{{$v := .a}}{{if true}}{{$v = add $v 1}}{{$v := 7}}{{end}}{{$v}}"), "a=1", "2"},
        {FORMAT("{{\"\\u00e4\\ud83d\\U0000DE00.\"}}"), "", "ä\xef\xbf\xbd\xef\xbf\xbd."},
        {FORMAT("{{.a | upper}} {{lower .a}} {{title .a}}"), "a=\"äb Cд\"", "ÄB CД äb cд Äb Cд"},
        {FORMAT("{{trim .a}}|{{trimAll \" x\" .a}}|{{TrimLeft .a \" \"}}"), "a=\" xax \"", "xax|a|xax "},
        {FORMAT("{{trimPrefix \"a\" .a}} {{trimSuffix \"a\" .a}} {{TrimSuffix .a \"x\"}}"), "a=aba", "ba ab aba"},
        {FORMAT("{{.a | replace \"a\" \"xx\"}} {{Replace .a \"a\" \"\" 1}} {{replace \"\" \"-\" .a}}"),
         "a=aäa", "xxäxx äa -a-ä-a-"},
        {FORMAT("{{trunc 2 .a}} {{trunc -2 .a}} {{trunc -9 .a}} {{substr 1 3 .a}} {{substr 2 -1 .a}}"),
         "a=äbcd", "äb cd äbcd bc cd"},
        {FORMAT("{{alignLeft 3 .a}}|{{alignRight 3 .a}}|{{alignLeft 1 .a}}{{alignRight 1 .a}}"), "a=äb", "äb | äb|äb"},
        {FORMAT("{{contains \"b\" .a}} {{hasPrefix \"b\" .a}} {{hasSuffix \"b\" .a}} {{len .a}}"), "a=ab", "true false true 2"},
        {FORMAT("{{.x | default \"-\"}}{{default \"-\" .a}}{{or .x .a}}{{and .a .x}}{{not .x}}"), "a=1", "-11true"},
        {FORMAT("{{and false (div 1 0)}} {{lt (int .a) 10}} {{lt .a \"10\"}} {{ge 1.5 1}}"), "a=9", "false true false true"},
        {FORMAT("{{add .a 1 2}} {{sub 1 .a}} {{mul .a 2}} {{div .a 2}} {{mod .a 4}} {{max 1 .a}} {{min 1 .a}}"),
         "a=7", "10 -6 14 3 3 7 1"},
        {FORMAT("{{divf .a 2}} {{mulf .a 1e6}} {{mulf 1e21 1}} {{divf 1 1e5}} {{round 2.346 2}} {{ceil 1.2}}"),
         "a=7", "3.5 7000000 1e+21 1e-05 2.35 2"},
        {FORMAT("{{printf \"%-3s|%3.1s|%03d|%+.2f|%v|%q|%x%%\" .a .a -5 .b 1.5 \"a\\n\" 255}}"),
         "a=äb b=2", "äb |  ä|-05|+2.00|1.5|\"a\\n\"|ff%"},
        {FORMAT("{{print 1 2 \"a\" \"\\x41\\101\\u00e4\"}}{{repeat 2 \"b\"}}{{nindent 1 \"c\\nd\"}}"), "", "1 2aAAäbb\n c\n d"},
        {FORMAT("{{b64enc .a}} {{b64dec \"YQ\"}} {{urlencode .a}} {{urldecode \"a+%41\"}}"), "a=\"a &\"", "YSAm a a+%26 a A"},
        {FORMAT("{{bytes .a}} {{duration .b}}"), "a=2kB b=1m30s", "2000 90"},
        {FORMAT("{{regexReplaceAll \"(a)(?P<n>x*)\" .a \"${1}$n$$$9-\"}} {{count \"a\" .a}}"), "a=baxa", "bax$-a$- 2"},
        {FORMAT("{{regexReplaceAllLiteral \"x*\" .a \"$1\"}}"), "a=äxb", "$1ä$1b$1"},
        {FORMAT("{{__timestamp__}} {{__timestamp__ | unixEpoch}} {{unixEpochMillis __timestamp__}}"), "",
         "2023-11-14 22:13:20.123456 +0000 UTC 1700000000 1700000000123"},
        {FORMAT("{{date \"Mon January _2 06 3:04:05.00PM Z07:00\" __timestamp__}}"), "", "Tue November 14 23 10:13:20.12PM Z"},
        {FORMAT("{{toDate \"02/Jan/2006:15:04:05 -0700\" .a | date \"2006-1-2T15:04:05.999\"}}"),
         "a=\"01/Mar/2024:00:30:00.5 +0100\"", "2024-2-29T23:30:00.5"},
        {FORMAT("{{unixToTime .a | date \"2006\"}}"), "a=1700000000000", "2023"},
        {FORMAT("{{div 1 .a}}"), "a=0", "TemplateFormatErr"}, {FORMAT("{{gt .a 1}}"), "a=2", "TemplateFormatErr"},
        {FORMAT("{{toDate \"2006\" .a}}"), "a=x", "TemplateFormatErr"},
        {FORMAT("{{sub (unixEpoch now) (unixEpoch __timestamp__)}} {{now | date \"2006\"}}"), "", "90 2023"},
        {FORMAT("{{toDateInZone \"2006-01-02T15\" \"Berlin\" .a}}"), "a=2026-01-05T12", "2026-01-05 11:00:00 +0000 UTC"},
        {FORMAT("{{toDateInZone \"2006-01-02T15\" \"Berlin\" .a}}"), "a=2026-03-29T01", "2026-03-29 00:00:00 +0000 UTC"},
        {FORMAT("{{toDateInZone \"2006-01-02T15\" \"Berlin\" .a}}"), "a=2026-03-29T03", "2026-03-29 01:00:00 +0000 UTC"},
        {FORMAT("{{toDateInZone \"2006T15Z07\" \"Berlin\" .a | date \"15\"}}"), "a=2026T12-03", "15"},
        {FORMAT("{{toDateInZone \"2006\" .a \"2026\"}}"), "a=Mars", "TemplateFormatErr"},
        {FORMAT("{{range $i, $_ := fromJson __line__}}{{if $i}}{{toDateInZone \"2006\" \"Berlin\" \"2026\" | date \"15\"}}{{end}}{{end}}"), "[0,0,0]", "2323"},
        {FORMAT("{{$j := fromJson __line__}}{{$j.a.b}} {{(fromJson __line__).c}} {{index $j \"d\" 1}} {{len $j.d}} {{$j.x.y}}{{$j.a}}"),
         "{\"a\":{\"b\":\"\\u00e4\"},\"c\":true,\"d\":[1,2.5]}", "ä true 2.5 2 {\"b\":\"\\u00e4\"}"},
        {FORMAT("{{range $q := fromJson __line__}}{{$q.q}}{{.n}}{{$.host}};{{end}}"), "[{\"q\":\"x\",\"n\":1},{\"q\":\"y\"}]", "x1h;yh;"},
        {FORMAT("{{range $k, $v := fromJson __line__}}{{$k}}={{if $v}}{{$v}}{{end}} {{end}}"), "{\"a\":[ ],\"b\":null,\"c\":3}", "a= b= c=3 "},
        {FORMAT("{{range fromJson __line__}}x{{else}}none{{end}}{{with .host}}{{.host}}{{end}}"), "[1,", "noneh"},
        {FORMAT("{{range .a}}{{end}}"), "a=1", "TemplateFormatErr"},
        {FORMAT("{{$j := fromJson __line__}}{{range $j}}{{range $j}}{{range $j}}{{range $j}}{{end}}{{end}}{{end}}{{end}}"),
         "[0,1,2,3,4,5,6,7,8,9]", "TemplateFormatErr"},
        {FORMAT("{{div 1 0}}") " | drop __error__", "kept", "kept"},
        {"| decolorize", "\033[1;31ma\033[0m\033]0;t\ab\033(B\033", "ab\033"},
    };
    check_rows(*state, rows, COUNT(rows), LOGQL_PIPELINE_LINES, TEXT);
}

static void the_level_is_detected(void **state)
{
    static const struct row rows[] = {
        {"", "level=error", "warn", "severity=WARNING"}, {"", "", "loud", "severity=loud"},
        {"", "", "error", "severity_number=17"}, {"", "info", "debug", "detected_level=DBG"},
        {"", "{\"msg\":\"error\",\"log\":{\"level\":\"INF\"}}", "info"},
        {"", "{\"level\":40,\"msg\":\"error\"}", "warn"},
        {"", "msg=\"an error\" lvl=info Level=debug", "debug"},
        {"", "12:00 [Fatal] an error", "fatal"}, {"", "no errors misc:error info2", "unknown"},
    };
    check_rows(*state, rows, COUNT(rows), LOGQL_PIPELINE_LINES, LEVEL);
}

static void a_series_keeps_what_its_grouping_says(void **state)
{
    static const struct row counts[] = {
        {"| logfmt", "a=1", "a=1,app=a,detected_level=unknown,host=h,t=1 1", "t=1"},
        {"| logfmt", "b=2 a=1 c=3", "a=1,b=2,host=h 1", NULL, "by b host a b none"},
        {"| logfmt", "a=1 b=2", "app=a,b=2 1", NULL, "without a host detected_level"},
        {"| logfmt", "a-b=1 9=2 ä=3", "_=3,_9=2,a_b=1 1", NULL, "by a_b _9 _"},
        {"| logfmt", "host=p t=p", "host_extracted=p,t_extracted=p 1", "t=1", "by host_extracted t_extracted"},
        {"| json", "{\" a \":1,\"b\":{\"c\":2}}", "a=1,b_c=2 1", NULL, "by a b_c"},
        {"", "error", "detected_level=error 1", NULL, "by detected_level"},
        {"| json", "{\"b\":1,", BROKEN_JSON ",app=a,b=1,host=h 1!", NULL, "by a"},
        /* As in Loki, what is behind the last label that is looked at is not judged. */
        {"| json", "{\"a\":1,", "a=1 1", NULL, "by a"}, {"| json", "text", " 1", NULL, "by"},
        {"| json | __error__=``", "{\"a\":1,", "no", NULL, "by a"},
        {"| json", "text", "__error__=JSONParserErr 1", NULL, "by __error__"},
    };
    static const struct row sizes[] = {{"| line_format `{{.host}}ä`", "a", " 3", NULL, "by"}};
    static const struct row values[] = {
        {"| logfmt | unwrap a", "a=1.5 b=2", "app=a,b=2,detected_level=unknown,host=h 1.5"},
        {"| logfmt | unwrap duration(a)", "a=2m", "a=2m 120", NULL, "by a"},
        {"| logfmt | unwrap bytes(a) | b=`2`", "a=1KiB b=2", " 1024", NULL, "by"},
        {"| logfmt | unwrap a", "b=2", "no"}, {"| logfmt | unwrap a | __error__=``", "a=x", "no"},
        {"| unwrap t", "", "__error__=SampleExtractionErr,__error_details__=t is \"x\", which is not a "
         "number,app=a,host=h,t=x 0!", "t=x", "by"},
    };
    check_rows(*state, counts, COUNT(counts), LOGQL_PIPELINE_COUNT, SERIES);
    check_rows(*state, sizes, COUNT(sizes), LOGQL_PIPELINE_BYTES, SERIES);
    check_rows(*state, values, COUNT(values), LOGQL_PIPELINE_VALUE, SERIES);
}

static void what_is_wrong_is_refused_by_name(void **state)
{
    static const char *const rows[][2] = {
        {"{a=~`.*`, b!=`x`}", "needs a matcher"}, {"|~ `(a`", "missing closing )"}, {"|~ `a)|(b`", "unexpected closing )"},
        {"|~ `(a)\\1`", "backreferences"}, {"|~ `a(?=b)`", "lookaround"}, {"|~ `(?<!a)b`", "lookaround"},
        {"|~ `a++`", "nothing to repeat"}, {"|~ `(*ACCEPT)`", "repeat"}, {"|~ `(?R)`", "flags"}, {"|~ `\\K`", "invalid escape"},
        {"|~ `a{1001}`", "1000"}, {"|~ `[b-a]`", "range"}, {"|~ `[a`", "missing closing ]"},
        {"|= ip(`10.0.0.0/33`)", "ADDRESS/BITS"}, {"| a=ip(`::2-::1`)", "FIRST-LAST"},
        {"| regexp `(a)`", "named group"}, {"| regexp `(?P<a>.)(?P<a>.)`", "same name"},
        {"| pattern `<_> x`", "at least one"}, {"| pattern `<a><b>`", "before <b>"},
        {"| pattern `<a> <a>`", "twice"}, {"|> `<a>`", "only use <_>"}, {"| json a=`b[`", "not a path"},
        {FORMAT("{{toJson .a}}"), "toJson"}, {FORMAT("{{range .a}}"), "{{end}}"},
        {FORMAT("{{fromJson.a}}"), "number of arguments"}, {FORMAT("{{range $v := .a}}{{end}}{{$v}}"), "$v"},
        {FORMAT("{{.a"), "}}"}, {FORMAT("{{if .a}}"), "{{end}}"}, {FORMAT("{{end}}"), "matching if"},
        {FORMAT("{{upper}}"), "number of arguments for upper"}, {FORMAT("{{.a | .b}}"), "a function"},
        {FORMAT("{{.a.b}}"), ".b"}, {FORMAT("{{$v}}"), "$v"}, {FORMAT("{{count .a .a}}"), "a quoted"},
        {FORMAT("{{((((((((((((((((((1))))))))))))))))))}}"), "nesting"}, {FORMAT("{{\"\\ud83\"}}"), "an escape"},
    };
    struct rig *rig = *state;
    for (size_t i = 0; i < COUNT(rows); i++) {
        rig->note.text[0] = '\0';
        if (prepare(rig, rows[i][0], LOGQL_PIPELINE_LINES, NULL) != ERR_BAD_INPUT ||
            strstr(rig->note.text, rows[i][1]) == NULL) {
            fail_msg("%s: %s", rows[i][0], rig->note.text);
        }
    }
}

static void hints_say_only_what_every_line_has(void **state)
{
    static const char *const rows[][3] = {
        {"|= `a` != `b` |= `c` or `d` |= `` |= ip(`::1`) |> `<_>e<_>f`", " 'a 'e 'f -metadata", "by"},
        {"|~ `ab+cde\\.f?(gh)\\Qi.\\E`", " 'cde. 'i. 'a -metadata", "by"},
        {"|~ `ab|c` |~ `(?i)ab` |~ `a(?i:b)c` !~ `d` |~ `\\x41\\pLb{2}`", " 'a -metadata", "by"},
        {"| json |= `a` | decolorize |= `b`", " 'a -metadata", "by"},
        {"| line_format `x` |= `x`", " -metadata", "by"}, {"| unpack |= `x`", " -metadata", "by"},
        {"| a=`1`, b=`2` | c=`3` or d=`4` | e!=`5` | f=`` | g=~`6` | h=7", " a=1 b=2 -text", "by"},
        {"| detected_level=`info` | __error__=`x`", "", "by"},
        {"| drop b | a=`1` | logfmt | c=`2`", " a=1", "by"},
        {"| label_format a=b | a=`1`", "", "by"},
        {"", " -text -metadata", "by app"}, {"", " -text", "by host"}, {"", "", "without a"},
    };
    /* clang-format on */
    struct rig *rig = *state;
    for (size_t i = 0; i < COUNT(rows); i++) {
        assert_int_equal(prepare(rig, rows[i][0], LOGQL_PIPELINE_COUNT, rows[i][2]), ERR_OK);
        struct part_search_hints hints = logql_pipeline_scan_hints(rig->pipeline);
        buf_clear(&rig->shown);
        for (size_t k = 0; k < hints.needle_count; k++) {
            show(rig, " '", hints.needles[k]);
        }
        for (size_t k = 0; k < hints.label_count; k++) {
            show(rig, " ", hints.labels[k].name);
            show(rig, "=", hints.labels[k].value);
        }
        show(rig, hints.no_text ? " -text" : "", bytes_of(NULL, 0));
        show(rig, hints.no_metadata ? " -metadata" : "", bytes_of("", 1));
        assert_string_equal((const char *)rig->shown.data, rows[i][1]);
    }
}

static void a_selector_takes_lines_or_samples(void **state)
{
    struct rig *rig = *state;
    assert_int_equal(prepare(rig, "{a=~`x|y`, b!=`1`, c=``}", LOGQL_PIPELINE_LINES, NULL), ERR_OK);
    assert_true(logql_pipeline_selects_stream(rig->pipeline, set_of("a=y,b=2", &rig->labels)));
    static const char *const others[] = {"a=xy", "a=x,b=1", "a=x,c=1", "b=2", "a=x,__name__=up"};
    for (size_t i = 0; i < COUNT(others); i++) {
        assert_false(logql_pipeline_selects_stream(rig->pipeline, set_of(others[i], &rig->labels)));
    }
    logql_pipeline_free(rig->pipeline);
    const struct ql_log_query all = {.dialect = QL_DIALECT_PROMQL};
    assert_int_equal(logql_pipeline_new(&all, LOGQL_PIPELINE_VALUE, NULL, &rig->pipeline, NULL),
                     ERR_OK);
    assert_false(logql_pipeline_selects_stream(rig->pipeline, set_of("a=x", &rig->labels)));
    assert_true(logql_pipeline_selects_stream(rig->pipeline, set_of("__name__=up", &rig->labels)));
    assert_false(logql_pipeline_scan_hints(rig->pipeline).no_text);
    assert_string_equal(outcome(rig, "__name__=up,a=x", BYTES_LITERAL("2.5"), NULL, SERIES),
                        "__name__=up,a=x 2.5");
}

static void what_one_line_may_cost_is_bounded(void **state)
{
    struct rig *rig = *state;
    assert_int_equal(
        prepare(rig, FORMAT("{{repeat 9999 (repeat 9999 .a)}}"), LOGQL_PIPELINE_LINES, NULL),
        ERR_OK);
    assert_string_equal(outcome(rig, STREAM, BYTES_LITERAL("a=1"), NULL, TEXT), "too_large");
    assert_string_equal(outcome(rig, STREAM, BYTES_LITERAL("b=1"), NULL, TEXT), "");
    struct buf keys;
    buf_init(&keys, 1 << 20);
    for (int i = 0; i < 3000; i++) {
        assert_int_equal(buf_printf(&keys, "k%d=1 ", i), ERR_OK);
    }
    assert_int_equal(prepare(rig, "| logfmt", LOGQL_PIPELINE_LINES, NULL), ERR_OK);
    assert_string_equal(outcome(rig, STREAM, buf_bytes(&keys), NULL, TEXT), "TooManyLabelsErr");
    assert_string_equal(outcome(rig, STREAM, BYTES_LITERAL("k7=2"), NULL, PARSED), "k7=2");
    buf_done(&keys);
    /* Minutes, if each part of a layout looked at all digits behind it. */
    assert_int_equal(prepare(rig, FORMAT("{{date (repeat 300000 .a) __timestamp__ | len}}"),
                             LOGQL_PIPELINE_LINES, NULL),
                     ERR_OK);
    assert_string_equal(outcome(rig, STREAM, BYTES_LITERAL("a=7"), NULL, TEXT), "300000");
}

static void a_cancel_ends_a_line_and_a_selector(void **state)
{
    struct rig *rig = *state;
    struct progress progress = {0};
    assert_int_equal(prepare(rig, "{app=~`a`} | logfmt", LOGQL_PIPELINE_LINES, NULL), ERR_OK);
    logql_pipeline_watch_cancel(rig->pipeline, &progress);
    assert_string_equal(outcome(rig, STREAM, BYTES_LITERAL("a=1"), NULL, PASSES), "yes");
    progress_cancel(&progress);
    assert_string_equal(outcome(rig, STREAM, BYTES_LITERAL("a=1"), NULL, PASSES), "canceled");
    assert_true(logql_pipeline_selects_stream(rig->pipeline, set_of("app=b", &rig->labels)));
}

static void expressions_mean_what_they_do_in_go(void **state)
{
    (void)state;
    /* clang-format off */
    static const char *const rows[][3] = { /* what fits, and what does not */
        {"a$", "a", "a\n"}, {"a.", "a\r", "a\n"}, {"(?m)a\n^$", "a\n", "a\nb"}, {"\\s", "\f", "\v"},
        {"[\\s]", " ", "\v"}, {"\\S", "\v", " "}, {"\\v", "\v", "\n"}, {"a{,2}", "a{,2}", "aa"},
        {"[\\d-z]", "-", "a"}, {"[]a]", "]", "b"}, {"[^[:alpha:]]", "1", "a"}, {"[:a:]", ":", "b"},
        {"\\101\\Q.\\E+$", "A..", "A.x"}, {"\\Qa)", "a)", "a"}, {"\\p{Greek}", "λ", "l"},
        {"\\w", "_", "ä"}, {"^(a|b)*c", "abc", "axc"}, {"(?U)^a+?$", "aa", "ab"}, {"^a\\b", "a.", "ab"},
    };
    /* clang-format on */
    for (size_t i = 0; i < COUNT(rows); i++) {
        struct regex_go *regex = NULL;
        struct err_note note = {{0}};
        if (regex_go_new(bytes_of_str(rows[i][0]), REGEX_GO_PLAIN, &regex, &note) != ERR_OK) {
            fail_msg("%s", note.text);
        }
        for (size_t k = 0; k < 40; k++) {
            bool found = false;
            struct bytes text = bytes_of_str(rows[i][1 + k % 2]);
            assert_int_equal(regex_go_matches(regex, text, &found, NULL), ERR_OK);
            if (found != (k % 2 == 0)) {
                fail_msg("%s on %.*s", rows[i][0], BYTES_PRINT(text));
            }
        }
        regex_go_free(regex);
    }
}

static enum err compile_list(const char *const form[3], size_t bytes, struct regex_go **ret_regex)
{
    struct buf pattern = {.max = QL_TEXT_MAX};
    CHECK_OK(buf_printf(&pattern, "%s", form[0]));
    for (unsigned i = 0; pattern.len < bytes; i++) {
        CHECK_OK(buf_printf(&pattern, "pod%s%u|", form[1], i));
    }
    CHECK_OK(buf_printf(&pattern, "last%s", form[2]));
    struct err_note note = {{0}};
    const enum err err = regex_go_new(buf_bytes(&pattern), REGEX_GO_WHOLE, ret_regex, &note);
    buf_done(&pattern);
    return err;
}

/* Tests the limit REGEX_GO_PATTERN_MAX. */
static void a_list_of_alternatives_may_have_any_length(void **state)
{
    (void)state;
    /* clang-format off */
    static const char *const rows[][5] = { /* before, within, after; a match, and no match */
        {"", "\\.", "", "pod.7", "podx7"}, {"(", "\\|", ")", "pod|7", "7"}, {"^(?:", "-", "|)$", "", "pod"},
        {"(", ".", ")", "podx7", "podx7x"}, {"a-(", "[|)]", "):[0-9]+", "a-last:80", "last:80"},
        {"(?i)", "-", "", "LAST", "lastx"}, {"(?i:(", "(x|y)", "))z", "podY7z", "lastZ"},
    };
    /* clang-format on */
    struct regex_go *regex = NULL;
    for (size_t i = 0; i < 2 * COUNT(rows); i++) {
        const struct bytes *values = NULL;
        assert_int_equal(compile_list(rows[i / 2], i % 2 == 0 ? 200 : 100000, &regex), ERR_OK);
        assert_int_equal(regex_go_exact_values(regex, &values) > 0, i / 2 < 3);
        for (size_t k = 0; k < 2; k++) {
            bool found = false;
            assert_int_equal(
                regex_go_matches(regex, bytes_of_str(rows[i / 2][3 + k]), &found, NULL), ERR_OK);
            assert_int_equal(found, k == 0);
        }
        regex_go_free(regex);
    }
    static const char *const undividable[][3] = {
        {"(", "", ")+"}, {"a|(?i)", "", ""}, {"(", "", ""}};
    for (size_t i = 0; i < COUNT(undividable); i++) {
        assert_int_equal(compile_list(undividable[i], REGEX_GO_PATTERN_MAX, &regex), ERR_BAD_INPUT);
    }
    assert_int_equal(compile_list(undividable[0], REGEX_GO_PATTERN_MAX - 16, &regex), ERR_OK);
    regex_go_free(regex);
}

/* Backtracking alone would take years for some of these. */
static void no_expression_takes_long(void **state)
{
    /* clang-format off */
    static const char *const rows[][2] = {
        {"|~ `(a+)+$`", "no"}, {"|~ `(a+)+$|b!`", "yes"}, {"|~ `(a|aa)*\\d`", "no"},
        {"|~ `\\w+\\s`", "no"}, {"|~ `.*a.*a.*a.*\\d`", "no"}, {"|~ `^(?:a|b)*!`", "yes"},
        {"|~ `(a|a)(a|a)(a|a)(a|a)(a|a)(a|a)(a|a)(a|a)(a|a)(a|a)(a|a)(a|a)(a|a)\\d`", "no"},
        {"| regexp `(?P<x>a+)+$`", "yes"}, {"| regexp `(?P<x>a+)+$|b!`", "too_large"},
        {"| regexp `^(?P<x>a|b)*!` | x=`b`", "yes"}, {"|~ `(a?){900}\\d`", "too_large"},
        {"|~ `[ab]{1,300}\\d`", "no"},
    };
    /* clang-format on */
    static uint8_t text[5000];
    memset(text, 'a', sizeof(text));
    text[sizeof(text) - 2] = 'b';
    text[sizeof(text) - 1] = '!';
    struct rig *rig = *state;
    for (size_t i = 0; i < COUNT(rows); i++) {
        assert_int_equal(prepare(rig, rows[i][0], LOGQL_PIPELINE_LINES, NULL), ERR_OK);
        for (int round = 0; round < 2; round++) {
            const char *got = outcome(rig, STREAM, bytes_of(text, sizeof(text)), NULL, PASSES);
            if (strcmp(got, rows[i][1]) != 0) {
                fail_msg("%s: %s in round %d", rows[i][0], got, round);
            }
            for (int k = 0; k < 20; k++) {
                (void)outcome(rig, STREAM, BYTES_LITERAL("ab!"), NULL, PASSES);
            }
        }
    }
}

static void a_deep_search_leaves_no_memory_behind(void **state)
{
    static uint8_t text[5000];
    memset(text, 'a', sizeof(text));
    text[sizeof(text) - 1] = 'b';
    struct rig *rig = *state;
    assert_int_equal(prepare(rig, "| regexp `(?P<x>a|b)*`", LOGQL_PIPELINE_LINES, NULL), ERR_OK);
    size_t before = heap_bytes();
    assert_string_equal(outcome(rig, STREAM, bytes_of(text, sizeof(text)), NULL, PARSED), "x=b");
    assert_true(heap_bytes() < before + 256 * 1024);
}

int main(void)
{
#define WITH_RIG(test) cmocka_unit_test_setup_teardown(test, rig_up, rig_down)
    const struct CMUnitTest tests[] = {
        WITH_RIG(line_filters_match_the_text),
        WITH_RIG(parsers_make_labels),
        WITH_RIG(a_name_is_in_one_set),
        WITH_RIG(label_filters_know_units_and_errors),
        WITH_RIG(templates_behave_as_in_go),
        WITH_RIG(the_level_is_detected),
        WITH_RIG(a_series_keeps_what_its_grouping_says),
        WITH_RIG(what_is_wrong_is_refused_by_name),
        WITH_RIG(hints_say_only_what_every_line_has),
        WITH_RIG(a_selector_takes_lines_or_samples),
        WITH_RIG(what_one_line_may_cost_is_bounded),
        WITH_RIG(a_cancel_ends_a_line_and_a_selector),
        cmocka_unit_test(expressions_mean_what_they_do_in_go),
        cmocka_unit_test(a_list_of_alternatives_may_have_any_length),
        WITH_RIG(no_expression_takes_long),
        WITH_RIG(a_deep_search_leaves_no_memory_behind),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
