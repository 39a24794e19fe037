/* Fails a candidate release if it often logs an error whose template the stable release never
 * logged.
 *
 *   1. Search the candidate's logs for errors. Their templates become suspects, and are counted.
 *   2. If a suspect is frequent (canary.h), search the stable release's templates (and its errors,
 *      if it has too many templates).
 *   3. If a frequent suspect remains that the stable release did not log, the candidate fails.
 *
 * The stable release is searched a short time after the candidate, so that a problem that affects
 * both has appeared in both logs. A result that lacks a node's data never fails the candidate.
 * Templates keep all words without digits, even variable words. So a suspect also counts as known
 * if two of the stable release's templates differ from it in just one word. */
#include "lines/labels.h"
#include "release_analysis/release_analysis_priv.h"
#include "text/text.h"

#include <inttypes.h>
#include <stdio.h>

/* LogQL filter that selects error lines by their log level. Lines without a level match if they
 * look like an exception or panic from Node, Python, Java or Go. */
#define ONLY_ERRORS                                                                                \
    " | regexp `(?P<thrown>(Error|Exception)( \\[\\w+\\])?(:|$)|^panic: |^SEVERE: )`"              \
    " | detected_level=~\"error|critical|fatal\" or (detected_level=\"unknown\" and thrown!=\"\")"
#define OTHER_LINES BYTES_LITERAL("<_>")
#define LINES_LATE  CLK_S(30) /* allowed delay between a log line's timestamp and its arrival */
#define LINES_BACK  CLK_S(7 * 24 * 3600) /* how far back the stable release's logs are searched */

enum {
    CANDIDATE_LINES_MAX = 1000,
    STABLE_LINES_MAX = 10000
};

static int64_t lines_now(const struct advised *advised)
{
    return (int64_t)CLK_MS(loop_wall_ms(advised_loop(advised)));
}

static bool is_known_error(const struct release_analysis_lines *lines, uint64_t hash)
{
    bool is_known = false;
    for (size_t i = 0; i < lines->known_count && i < RELEASE_ANALYSIS_KNOWN_MAX; i++) {
        is_known = is_known || lines->known[i] == hash;
    }
    return is_known;
}

static bool is_one_word(struct bytes text)
{
    bool is_one = true;
    for (const char *gap = " \t\"=:,"; *gap != '\0'; gap++) {
        is_one = is_one && bytes_find(text, (uint8_t)*gap) == text.len;
    }
    return is_one;
}

static bool differ_in_one_word(struct bytes a, struct bytes b)
{
    while (a.len > 0 && b.len > 0 && a.data[a.len - 1] == b.data[b.len - 1]) {
        a.len--;
        b.len--;
    }
    while (a.len > 0 && b.len > 0 && a.data[0] == b.data[0]) {
        a = bytes_from(a, 1);
        b = bytes_from(b, 1);
    }
    return is_one_word(a) && is_one_word(b);
}

/* Removes the suspected new errors that `template`, a log template of the stable release, shows to
 * be known. */
static void acquit(struct advised *advised, struct bytes template)
{
    struct release_analysis_lines *lines = &advised->trial->lines;
    const uint64_t hash = hash_bytes(advised->advice->seed, template);
    for (size_t i = lines->suspect_count; i-- > 0;) {
        struct release_analysis_suspect *suspect = &lines->suspects[i];
        if (!differ_in_one_word(template, bytes_of(suspect->template, suspect->len))) {
            continue;
        }
        if (suspect->hash == hash || (suspect->alike != 0 && suspect->alike != hash)) {
            lines->known[lines->known_count++ % RELEASE_ANALYSIS_KNOWN_MAX] = suspect->hash;
            *suspect = lines->suspects[--lines->suspect_count];
        } else {
            suspect->alike = hash;
        }
    }
}

/* Returns the suspect that an error line belongs to, or NULL if the stable release logs that error
 * too. Templates that differ in one word count together. If there is no space for a new suspect, it
 * replaces the rarest suspect that was seen longest ago. */
static struct release_analysis_suspect *suspect_of_line(struct advised *advised, struct bytes text)
{
    struct release_analysis_lines *lines = &advised->trial->lines;
    struct release_analysis_suspect *rarest = lines->suspects;
    uint8_t room[PART_TEMPLATE_BYTES_MAX];
    const struct bytes template = part_derive_template(text, room);
    const uint64_t hash = hash_bytes(advised->advice->seed, template);
    if (is_known_error(lines, hash)) {
        return NULL;
    }
    for (size_t i = 0; i < lines->suspect_count; i++) {
        struct release_analysis_suspect *it = &lines->suspects[i];
        if (differ_in_one_word(template, bytes_of(it->template, it->len))) {
            return it;
        }
        const bool is_older = it->all.lines == rarest->all.lines && it->all.last < rarest->all.last;
        rarest = it->all.lines < rarest->all.lines || is_older ? it : rarest;
    }
    struct release_analysis_suspect *suspect = lines->suspect_count < COUNT_OF(lines->suspects)
                                                   ? &lines->suspects[lines->suspect_count++]
                                                   : rarest;
    *suspect = (struct release_analysis_suspect){.hash = hash, .len = template.len};
    bytes_copy(suspect->template, template);
    text.len = bytes_find(text, '\n');
    bytes_copy(suspect->line, text_truncate(text, sizeof(suspect->line) - 1));
    return suspect;
}

/* Returns a suspect that is frequent enough to fail the candidate, or NULL. Lines are compared with
 * responses. A candidate with few responses, such as a queue consumer, is also judged by the
 * seconds in which it logs the error. */
static const struct release_analysis_suspect *
frequent_suspect(const struct release_analysis_trial *trial)
{
    const struct release_analysis_lines *lines = &trial->lines;
    const uint64_t responses = (uint64_t)((double)lines->responses * lines->covered);
    const uint64_t seconds = (uint64_t)((double)lines->seconds * lines->covered);
    const uint64_t stable = trial->baseline.responses + trial->all.stable.responses;
    for (size_t i = 0; i < lines->suspect_count; i++) {
        const struct release_analysis_frequency *all = &lines->suspects[i].all;
        if (canary_is_error_significant(all->lines, responses, stable, &trial->limit) ||
            (lines->responses < CANARY_MIN_RESPONSES &&
             canary_is_error_significant(all->seconds, seconds, 0, &trial->limit))) {
            return &lines->suspects[i];
        }
    }
    return NULL;
}

/* Counts the errors from `since` on. The lines of the last LINES_LATE are searched and counted
 * again next time, because more of them may arrive. */
static void take_candidate_errors(struct advised *advised, const struct search_result *result)
{
    struct release_analysis_lines *lines = &advised->trial->lines;
    const int64_t now = lines_now(advised);
    const bool is_cut = result->line_count == CANDIDATE_LINES_MAX;
    if (is_cut) {
        lines->since = result->lines[result->line_count - 1].time + 1;
    } else if (!result->is_partial && now - (int64_t)LINES_LATE > lines->since) {
        lines->since = now - (int64_t)LINES_LATE;
    }
    lines->covered = is_cut && lines->since < now && lines->since > lines->began
                         ? (double)(lines->since - lines->began) / (double)(now - lines->began)
                         : 1;
    for (size_t i = 0; i < lines->suspect_count; i++) {
        lines->suspects[i].all = lines->suspects[i].settled;
    }
    for (size_t i = 0; i < result->line_count; i++) {
        const struct search_line *line = &result->lines[i];
        struct release_analysis_suspect *suspect = suspect_of_line(advised, line->text);
        if (suspect == NULL) {
            continue;
        }
        if (suspect->all.lines++ == 0 || line->time - suspect->all.last >= (int64_t)CLK_S(1)) {
            suspect->all.seconds++;
            suspect->all.last = line->time;
        }
        suspect->settled = line->time < lines->since ? suspect->all : suspect->settled;
    }
    lines->is_comparing = frequent_suspect(advised->trial) != NULL;
}

static void take_stable_lines(struct advised *advised, const struct search_result *result)
{
    struct release_analysis_lines *lines = &advised->trial->lines;
    uint8_t room[PART_TEMPLATE_BYTES_MAX];
    bool is_vague = false;
    for (size_t i = 0; i < result->tally_count; i++) {
        acquit(advised, result->tallies[i].key);
        is_vague = is_vague || bytes_eq(result->tallies[i].key, OTHER_LINES);
    }
    for (size_t i = 0; i < result->line_count; i++) {
        acquit(advised, part_derive_template(result->lines[i].text, room));
    }
    const struct release_analysis_suspect *suspect = frequent_suspect(advised->trial);
    lines->is_vague = is_vague && suspect != NULL;
    if (!is_vague && suspect != NULL && !result->is_partial) {
        char why[RELEASE_ANALYSIS_REASON_MAX / 4];
        (void)snprintf(why, sizeof(why),
                       "%" PRIu64 " times in %" PRIu64 " responses and %" PRIu64
                       "s, the release logged an error that the stable release never logged",
                       suspect->all.lines, lines->responses, lines->seconds);
        release_analysis_trial_fail(advised, why, bytes_of_str(suspect->line));
    }
}

static void on_trial_lines(struct advised *advised, const struct search_result *result)
{
    struct release_analysis_lines *lines = &advised->trial->lines;
    if (!lines->is_comparing) {
        if (result != NULL) {
            take_candidate_errors(advised, result);
        }
        return;
    }
    lines->is_vague = false;
    if (result != NULL) {
        take_stable_lines(advised, result);
    }
    /* End the comparison unless a second search is needed. With a node missing or too much to read,
     * it would block every canary step; a later search repeats it. */
    lines->is_comparing = lines->is_vague;
}

static bool are_lines_judged(const struct release_analysis_trial *trial)
{
    return trial->limit.new_logs && trial->stable > 0;
}

bool release_analysis_lines_are_open(const struct release_analysis_trial *trial)
{
    return are_lines_judged(trial) && (!trial->lines.query.has_ended || trial->lines.is_comparing);
}

void release_analysis_lines_init(struct advised *advised)
{
    release_analysis_query_init(&advised->trial->lines.query, advised, on_trial_lines);
}

void release_analysis_lines_tick(struct advised *advised)
{
    struct release_analysis_trial *trial = advised->trial;
    struct release_analysis_lines *lines = &trial->lines;
    const int64_t now = lines_now(advised);
    /* Count from the first tick with traffic, and again if the wall clock has stepped back. */
    if (lines->began == 0 || lines->since > now + (int64_t)LINES_LATE) {
        lines->began = lines->since = now - (int64_t)CLK_S(1);
    }
    lines->seconds++;
    if (!are_lines_judged(trial) || !release_analysis_query_is_due(&lines->query)) {
        return;
    }
    const bool of_stable = lines->is_comparing;
    const bool of_templates = of_stable && !lines->is_vague;
    buf_clear(&lines->query.text);
    char digits[TEXT_U64_MAX];
    const struct bytes releases =
        of_stable ? bytes_of_str(trial->stable_alike) : text_u64(trial->candidate, digits);
    /* Exclude the output of tests, which may log errors on purpose. */
    CHECK_OK(buf_printf(&lines->query.text, "{%.*s=\"%.*s\", release=~\"%.*s\", test=\"\"}%s",
                        BYTES_PRINT(LABEL_SERVICE), BYTES_PRINT(advised->name),
                        BYTES_PRINT(releases), of_templates ? "" : ONLY_ERRORS));
    const int64_t start = of_stable ? now - (int64_t)LINES_BACK : lines->since;
    release_analysis_query_start(
        &lines->query, (struct search){.kind = of_templates ? SEARCH_TEMPLATES : SEARCH_QUERY,
                                       .grid = {start, now + (int64_t)LINES_LATE, 0},
                                       .limit = of_stable ? STABLE_LINES_MAX : CANDIDATE_LINES_MAX,
                                       .backward = of_stable});
}
