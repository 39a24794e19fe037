/* Confines a query to the data of some projects. See attribution.h. */
#include "attribution/attribution.h"

#include "lines/owner.h"
#include "logql_promql_parser/ql_rewrite.h"

/* A name in `register:` may have characters that a list of owners or a query gives a meaning. */
static bool is_plain_name(struct bytes name)
{
    for (size_t i = 0; i < name.len; i++) {
        if (name.data[i] <= ' ' || strchr(",\"\\", name.data[i]) != NULL) {
            return false;
        }
    }
    return true;
}

static struct bytes expand_short_name(const void *context, const struct ql_matcher *matcher)
{
    const struct attribution_scope *scope = context;
    const bool names_service = bytes_eq_str(matcher->name, "service") ||
                               bytes_eq_str(matcher->name, "job") ||
                               bytes_eq(matcher->name, LABEL_SERVICE);
    if (!scope->has_short_names || !names_service) {
        return BYTES_LITERAL("");
    }
    for (size_t i = 0; i < scope->members.count; i++) {
        const struct access_member *member = &scope->members.at[i];
        if (bytes_eq(member->short_name, matcher->value) && is_plain_name(member->name)) {
            return member->name;
        }
    }
    return BYTES_LITERAL("");
}

enum err attribution_confine_query(const struct attribution_scope *scope, struct bytes text,
                                   enum ql_dialect dialect, bool is_selector, struct buf *to,
                                   struct err_note *note)
{
    struct buf matcher;
    buf_init(&matcher, SIZE_MAX);
    /* With =~, functions such as absent() do not take the matcher for a label. */
    CHECK_OK(buf_printf(&matcher, OWNER_MATCHER "=~\"none"));
    for (size_t i = 0; i < scope->members.count; i++) {
        const struct access_member *member = &scope->members.at[i];
        if (i == 0 || !bytes_eq(member->project, scope->members.at[i - 1].project)) {
            CHECK_OK(buf_printf(&matcher, "," OWNER_PROJECT "%.*s", BYTES_PRINT(member->project)));
        }
        if (is_plain_name(member->name) &&
            !bytes_eq(attribution_unreserved_name(member->name), BATCH_NO_SERVICE)) {
            CHECK_OK(buf_printf(&matcher, ",%s%.*s",
                                member->is_isolated ? OWNER_ISOLATED : OWNER_SERVICE,
                                BYTES_PRINT(member->name)));
        }
    }
    CHECK_OK(buf_printf(&matcher, "\""));
    const struct ql_rewrite rewrite = {.matcher = buf_bytes(&matcher),
                                       .is_selector = is_selector,
                                       .replace_value = expand_short_name,
                                       .context = scope};
    const enum err err = ql_rewrite_selectors(&rewrite, text, dialect, to, note);
    buf_done(&matcher);
    return err;
}
