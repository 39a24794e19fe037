/* Advice: errors in a candidate's lines whose templates the stable release never wrote.
 *
 *   the candidate's errors --> suspects --> the stable release's templates --> the rest: it fails
 *                                           (and its errors, if it has too many templates)
 *
 * The stable release is asked a pause after the candidate, so that what hits both has shown in
 * both. An answer to which a node is missing convicts nobody. */
#include "advice/advice_priv.h"
#include "part/part.h"
#include "text/text.h"

#define ONLY_ERRORS " | detected_level=~\"error|critical|fatal\""
#define OTHER_LINES BYTES_LITERAL("<_>")
#define LINES_LATE  CLK_S(30)            /* between the time of a line and its arrival */
#define LINES_BACK  CLK_S(7 * 24 * 3600) /* how far the stable release is looked at */
#define LINES_FIRST CLK_S(3600)          /* and the candidate, at the first look */

enum {
    CANDIDATE_LINES_MAX = 1000,
    STABLE_LINES_MAX = 10000
};

static int64_t lines_now(const struct advised *advised)
{
    return (int64_t)CLK_MS(loop_wall_ms(advised_loop(advised)));
}

static uint64_t template_hash(const struct advised *advised, struct bytes line)
{
    uint8_t room[PART_TEMPLATE_BYTES_MAX];
    return hash_bytes(advised->advice->seed, part_template_of(line, room));
}

static bool is_noted(const struct advice_lines *lines, uint64_t template)
{
    bool noted = false;
    for (size_t i = 0; i < lines->known_count && i < ADVICE_KNOWN_MAX; i++) {
        noted = noted || lines->known[i] == template;
    }
    for (size_t i = 0; i < lines->suspect_count; i++) {
        noted = noted || lines->suspects[i].template == template;
    }
    return noted;
}

static void acquit(struct advice_lines *lines, uint64_t template)
{
    for (size_t i = 0; i < lines->suspect_count; i++) {
        if (lines->suspects[i].template == template) {
            lines->suspects[i] = lines->suspects[--lines->suspect_count];
            lines->known[lines->known_count++ % ADVICE_KNOWN_MAX] = template;
            return;
        }
    }
}

static void take_candidate_errors(struct advised *advised, const struct search_result *result)
{
    struct advice_lines *lines = &advised->trial->lines;
    size_t seen = 0;
    for (; seen < result->line_count && lines->suspect_count < ADVICE_SUSPECTS_MAX; seen++) {
        struct bytes text = result->lines[seen].text;
        const uint64_t template = template_hash(advised, text);
        if (!is_noted(lines, template)) {
            struct advice_suspect *suspect = &lines->suspects[lines->suspect_count++];
            *suspect = (struct advice_suspect){.template = template};
            text.len = bytes_find(text, '\n');
            memcpy(suspect->line, text.data,
                   text.len < sizeof(suspect->line) ? text.len : sizeof(suspect->line) - 1);
        }
    }
    const int64_t settled = lines_now(advised) - (int64_t)LINES_LATE;
    if (seen < result->line_count || seen == CANDIDATE_LINES_MAX) {
        lines->since = result->lines[seen - 1].time + 1;
    } else if (!result->is_partial && lines->suspect_count == 0 && settled > lines->since) {
        lines->since = settled;
    }
}

static void take_stable_lines(struct advised *advised, const struct search_result *result)
{
    struct advice_lines *lines = &advised->trial->lines;
    bool is_vague = false;
    for (size_t i = 0; i < result->tally_count; i++) {
        acquit(lines, hash_bytes(advised->advice->seed, result->tallies[i].key));
        is_vague = is_vague || bytes_eq(result->tallies[i].key, OTHER_LINES);
    }
    for (size_t i = 0; i < result->line_count; i++) {
        acquit(lines, template_hash(advised, result->lines[i].text));
    }
    lines->is_vague = is_vague && lines->suspect_count > 0;
    if (lines->is_vague) {
        return;
    }
    if (lines->suspect_count > 0 && !result->is_partial) {
        advice_trial_fail(advised, "it writes an error that the stable release never wrote",
                          bytes_of_str(lines->suspects[0].line));
    }
    /* With a node missing, or too much to read, they would hold up every step. */
    while (lines->suspect_count > 0) {
        acquit(lines, lines->suspects[0].template);
    }
}

static void on_trial_lines(struct advised *advised, const struct search_result *result)
{
    if (result != NULL && advised->trial->lines.suspect_count == 0) {
        take_candidate_errors(advised, result);
    } else if (result != NULL) {
        take_stable_lines(advised, result);
    }
}

void advice_lines_init(struct advised *advised)
{
    struct advice_lines *lines = &advised->trial->lines;
    advice_query_init(&lines->query, advised, on_trial_lines);
    lines->since = lines_now(advised) - (int64_t)LINES_FIRST;
}

void advice_lines_tick(struct advised *advised)
{
    struct advice_trial *trial = advised->trial;
    struct advice_lines *lines = &trial->lines;
    if (!advice_query_is_due(&lines->query)) {
        return;
    }
    const int64_t now = lines_now(advised);
    const bool of_stable = lines->suspect_count > 0;
    const bool of_templates = of_stable && !lines->is_vague;
    buf_clear(&lines->query.text);
    enum err err = buf_printf(
        &lines->query.text, "{service=\"%.*s\", release=\"%u\"}%s", BYTES_PRINT(advised->name),
        of_stable ? trial->stable : trial->candidate, of_templates ? "" : ONLY_ERRORS);
    CHECK(err == ERR_OK);
    const int64_t start = of_stable ? now - (int64_t)LINES_BACK : lines->since;
    advice_query_start(&lines->query,
                       (struct search){.kind = of_templates ? SEARCH_TEMPLATES : SEARCH_QUERY,
                                       .grid = {start, now + (int64_t)LINES_LATE, 0},
                                       .limit = of_stable ? STABLE_LINES_MAX : CANDIDATE_LINES_MAX,
                                       .backward = of_stable});
}
