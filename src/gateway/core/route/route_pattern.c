/* Validates, matches and ranks the part of a route's path that begins with its first star.
 *
 * route.h describes the patterns. Matching takes one pass over the path and never backtracks,
 * because only the last segment of a pattern can stand for more than one segment. */
#include "route/route_priv.h"

/* The kinds of pattern segments, from the least to the most specific. */
enum segment_kind {
    SEGMENT_REST,   /* a final star: any number of segments */
    SEGMENT_SUFFIX, /* a final star with text after it */
    SEGMENT_ANY,    /* a star that is not final: one segment */
    SEGMENT_LITERAL,
    SEGMENT_END /* the pattern has no more segments */
};

struct pattern_segment {
    enum segment_kind kind;
    struct bytes text; /* without the slash and the star */
};

struct bytes route_take_segment(struct bytes *path)
{
    struct bytes text = bytes_from(*path, 1);
    text.len = bytes_find(text, '/');
    *path = bytes_from(*path, text.len + 1);
    return text;
}

static struct pattern_segment take_pattern_segment(struct bytes *pattern)
{
    if (pattern->len == 0) {
        return (struct pattern_segment){.kind = SEGMENT_END};
    }
    struct bytes text = route_take_segment(pattern);
    if (text.len == 0 || text.data[0] != '*') {
        return (struct pattern_segment){SEGMENT_LITERAL, text};
    }
    enum segment_kind kind = pattern->len > 0 ? SEGMENT_ANY
                             : text.len > 1   ? SEGMENT_SUFFIX
                                              : SEGMENT_REST;
    return (struct pattern_segment){kind, bytes_from(text, 1)};
}

const char *route_pattern_fault(struct bytes path)
{
    uint8_t plain[ROUTE_PATH_MAX];
    if (path.len > sizeof(plain)) {
        return route_path_fault(path);
    }
    for (size_t i = 0; i < path.len; i++) {
        plain[i] = path.data[i] == '*' ? 'x' : path.data[i];
    }
    for (struct bytes rest = path; rest.len > 0;) {
        struct pattern_segment segment = take_pattern_segment(&rest);
        if (bytes_find(segment.text, '*') < segment.text.len ||
            (segment.kind == SEGMENT_ANY && segment.text.len > 0)) {
            return "\"*\" must be a whole segment, as in /users/*/orders, or begin the last "
                   "segment, as in /*.js";
        }
    }
    return route_path_fault(bytes_of(plain, path.len));
}

bool route_pattern_fits(struct bytes pattern, struct bytes path)
{
    for (;;) {
        struct pattern_segment segment = take_pattern_segment(&pattern);
        if (segment.kind == SEGMENT_REST) {
            return true;
        }
        if (segment.kind == SEGMENT_END || path.len == 0) {
            return segment.kind == SEGMENT_END && path.len == 0;
        }
        if (segment.kind == SEGMENT_SUFFIX) {
            return path.len > segment.text.len &&
                   bytes_eq(bytes_from(path, path.len - segment.text.len), segment.text);
        }
        struct bytes text = route_take_segment(&path);
        if (segment.kind == SEGMENT_ANY ? text.len == 0 : !bytes_eq(text, segment.text)) {
            return false;
        }
    }
}

int route_pattern_cmp(struct bytes a, struct bytes b)
{
    while (a.len > 0 || b.len > 0) {
        struct pattern_segment x = take_pattern_segment(&a);
        struct pattern_segment y = take_pattern_segment(&b);
        if (x.kind != y.kind) {
            return x.kind > y.kind ? 1 : -1;
        }
        if (x.kind == SEGMENT_SUFFIX && x.text.len != y.text.len) {
            return x.text.len > y.text.len ? 1 : -1;
        }
    }
    return 0;
}
