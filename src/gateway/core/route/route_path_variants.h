/* Compares paths as services do, which is less exact than the gateway's route matching.
 *
 * Express ignores case and a final slash, WSGI servers decode every escape, and servlet containers
 * strip path parameters. A *variant* is a set of such changes. Every variant folds case, decodes
 * escapes and drops final slashes, because those changes never make a path leave a pattern. The
 * other changes can, so a caller has to try each combination of them.
 *
 * A *path set* is the set of paths that one route pattern stands for, in the form that variants
 * have. */
#ifndef ROUTE_ROUTE_PATH_VARIANTS_H
#define ROUTE_ROUTE_PATH_VARIANTS_H

#include "route/route.h"

enum route_path_normalization_flag {
    /* /a.json is /a (Rails); /a/index.html is /a (file servers) */
    ROUTE_VARIANT_FORMAT = 1 << 0,
    ROUTE_VARIANT_SCRIPT = 1 << 1,     /* /a.php/b is /a.php (CGI's PATH_INFO) */
    ROUTE_VARIANT_INDEX_PHP = 1 << 2,  /* /index.php/a is /a (PHP frameworks) */
    ROUTE_VARIANT_TRIMMED = 1 << 3,    /* a segment loses outer white space and final dots */
    ROUTE_VARIANT_MERGED = 1 << 4,     /* //a is /a (nginx) */
    ROUTE_VARIANT_AUTHORITY = 1 << 5,  /* //host/a is /a (URL parsers) */
    ROUTE_VARIANT_SLASH = 1 << 6,      /* %2F separates segments (WSGI) */
    ROUTE_VARIANT_BACKSLASH = 1 << 7,  /* %5C separates segments (IIS) */
    ROUTE_VARIANT_PARAMETERS = 1 << 8, /* /a;b is /a (servlet containers) */
    ROUTE_VARIANT_TWICE = 1 << 9,      /* %2561 is a (an application behind a decoding proxy) */
    ROUTE_VARIANT_KEEP_CASE = 1 << 10  /* not a change: the variant does not fold case */
};

/* Returns the changes that can affect a normalized path. */
unsigned route_path_applicable_variants(struct bytes path);
/* Writes one variant of a normalized path to `dest`, which holds `path.len` bytes and may be the
 * path's own memory. The root is the empty text. */
struct bytes route_path_write_variant(struct bytes path, unsigned variant, uint8_t *dest);
/* True if a variant has the segment "..", which normalization did not see, and with which a service
 * might leave any prefix. */
bool route_path_has_dot_dot(struct bytes path);

/* What may follow the segments of a path set. */
enum route_path_set_tail {
    ROUTE_TAIL_NOTHING,
    ROUTE_TAIL_ANYTHING,
    ROUTE_TAIL_SUFFIX
};

/* A single path is the path set with these `segments` and no tail. */
struct route_path_set {
    struct bytes segments; /* each begins with a slash; a NUL byte stands for any one segment */
    struct bytes suffix;
    enum route_path_set_tail tail;
};

/* Returns the set of the paths that begin with `start` and continue as a place's `pattern`
 * says. The path set borrows `dest`, which must hold as many bytes as both arguments have. */
struct route_path_set route_path_set_from_pattern(struct route_target start, struct bytes pattern,
                                                  unsigned variant, uint8_t *dest);
/* True if every path of `inner` is in `outer`. */
bool route_path_set_covers(const struct route_path_set *outer, const struct route_path_set *inner);

#endif
