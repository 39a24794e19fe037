/* A problem: a state of the cluster that an operator must know of (ADR 0114).
 *
 * A problem is identified by its code, its subject and its part. Its texts are not stored: they are
 * made from the code's templates (codes.h) and the parameters. */
#ifndef PROBLEM_PROBLEM_H
#define PROBLEM_PROBLEM_H

#include "bytes/bytes.h"
#include "clk/clk.h"
#include "problem/codes.h"

enum problem_code {
#define X(id, ...) id,
    PROBLEM_CODES(X)
#undef X
    PROBLEM_CODE_COUNT
};

enum problem_severity {
    PROBLEM_WARNING = 1, /* needs attention, but not at night */
    PROBLEM_CRITICAL = 2 /* requests fail, or data is at risk */
};

/* The kind of a problem's subject. It decides which permission a token needs to see the problem. */
enum problem_subject_kind {
    PROBLEM_OF_CLUSTER, /* the subject is empty; a part is the name of a volume */
    PROBLEM_OF_NODE,
    PROBLEM_OF_SERVICE, /* a registered or deployed service, or a job */
    PROBLEM_OF_STREAM,
    PROBLEM_OF_CERTIFICATE,
    PROBLEM_OF_ALERTING, /* a rule or a receiver */
    PROBLEM_OF_PROJECT,
    PROBLEM_OF_TOKEN /* the subject is the token's ID */
};

/* A problem with the trait AFTER_X is grouped under a problem with the trait IS_X. */
enum problem_grouping_flag {
    IS_QUORUM = 1 << 0,
    IS_GROUP = 1 << 1,
    IS_NODE = 1 << 2,    /* explains only problems that involve one of its nodes */
    IS_DISK = 1 << 3,    /* explains only problems that involve one of its nodes */
    IS_SERVICE = 1 << 4, /* explains only problems with the same subject */
    AFTER_SHIFT = 8,
    AFTER_QUORUM = IS_QUORUM << AFTER_SHIFT,
    AFTER_GROUP = IS_GROUP << AFTER_SHIFT,
    AFTER_NODE = IS_NODE << AFTER_SHIFT,
    AFTER_DISK = IS_DISK << AFTER_SHIFT,
    AFTER_SERVICE = IS_SERVICE << AFTER_SHIFT,
    /* Only the node that finds the problem can know of it, so that node reports it to the others.
     * Without this trait, every node must find the problem by itself. */
    IS_LOCAL = 1 << 16,
    /* A problem of a node or of the cluster that needs no token, like the status of a node. */
    IS_PUBLIC = 1 << 17,
    /* A problem of a service that needs read access to deployments, and not to the service. */
    IS_OF_DEPLOYMENT = 1 << 18,
    /* Calls to the service, or to the instances on the node, may fail. See problem_incident.c. */
    IS_OUTAGE = 1 << 19,
    /* A problem of a service that an outage elsewhere can cause. */
    IS_SYMPTOM = 1 << 20
};

/* One row of codes.h. */
struct problem_code_definition {
    const char *name;
    enum problem_subject_kind subject;
    enum problem_severity severity;
    uint32_t delay_s;
    unsigned traits;
    const char *summary;
    const char *cause;
    const char *next_step;
};

extern const struct problem_code_definition PROBLEM_KINDS[PROBLEM_CODE_COUNT];

enum {
    PROBLEM_PARAMS_MAX = 6,
    PROBLEM_VALUE_MAX = 512, /* bytes of a subject, a part or a text parameter; the rest is cut */
    PROBLEM_TEXT_MAX = 8192, /* enough for every result of problem_expand_text_template */
    PROBLEM_NODE_SET_LEN = 4,
    PROBLEM_OWNER_NAME_MAX = 63,
    PROBLEM_RANKS = 5
};

/* The project to which a subject belongs. All fields are zero if there is none. */
struct problem_owner {
    char project[PROBLEM_OWNER_NAME_MAX + 1];     /* the full name, such as "shop-staging" */
    char environment[PROBLEM_OWNER_NAME_MAX + 1]; /* "" for production */
    bool is_preview;
    bool labels_alerts; /* built-in alerts have the project among their labels */
};

/* Returns the environment's name for people, or "" without a project. */
static inline const char *problem_owner_environment(const struct problem_owner *owner)
{
    return owner->project[0] != '\0' && owner->environment[0] == '\0' ? "production"
                                                                      : owner->environment;
}

/* Returns the rank of a problem, from 0 for the most serious to PROBLEM_RANKS - 1 for a preview's.
 * Within a severity, production and the cluster precede other environments. No limit may drop a
 * problem in favor of a less serious one. */
static inline unsigned problem_rank(enum problem_severity severity,
                                    const struct problem_owner *owner)
{
    return owner->is_preview ? PROBLEM_RANKS - 1
                             : (severity == PROBLEM_CRITICAL ? 0U : 2U) +
                                   (owner->environment[0] != '\0' ? 1U : 0U);
}

struct problem_param {
    const char *name; /* NULL ends the parameters */
    bool is_text;
    struct bytes text;
    uint64_t number;
};

/* clang-format off */
#define PROBLEM_NUMBER(name, value) {(name), false, {NULL, 0}, (value)}
#define PROBLEM_BYTES(name, slice)  {(name), true, (slice), 0}
#define PROBLEM_STRING(name, text)  {(name), true, bytes_of_str(text), 0}

/* clang-format on */

struct problem {
    enum problem_code code;
    /* The name of the node, service, stream, certificate or rule. If it is empty in a problem of a
     * node, the subject is the node that finds the problem. */
    struct bytes subject;
    struct bytes part; /* distinguishes problems of one subject, such as a stream's consumers */
    enum problem_severity severity; /* 0 selects the code's severity */
    clk_ms since_ms;                /* wall clock time of the start; 0 selects the first sighting */
    struct problem_param params[PROBLEM_PARAMS_MAX];
    /* The nodes that the problem involves; see problem_add_involved_node. A local problem that
     * names no node involves the node that finds it. */
    uint64_t nodes[PROBLEM_NODE_SET_LEN];
    bool has_subsided; /* the failures have stopped, although the problem is still listed */

    /* The list sets the remaining fields. */
    struct problem_owner owner;
    /* The problem that this one is a consequence of, or NULL. A root has no root itself. */
    const struct problem *root;
    /* the highest severity of this problem and its consequences */
    enum problem_severity group_severity;
    clk_ns found_at;
    /* Set by problem_list_find_incidents: the ID of the problem that leads the incident, and the
     * number of steps from this problem's group to that problem. */
    uint64_t incident;
    uint32_t incident_depth;
};

/* Records that the problem involves the node with this ID, which is at most 255. */
static inline void problem_add_involved_node(struct problem *problem, uint32_t node)
{
    CHECK(node < 64 * PROBLEM_NODE_SET_LEN);
    problem->nodes[node / 64] |= UINT64_C(1) << (node % 64);
}

static inline const struct problem_code_definition *
problem_definition_of(const struct problem *problem)
{
    return &PROBLEM_KINDS[problem->code];
}

static inline bool problem_has_trait(const struct problem *problem, unsigned trait)
{
    return (problem_definition_of(problem)->traits & trait) != 0;
}

bool problem_shares_node(const struct problem *a, const struct problem *b);
/* Returns "warning" or "critical". */
const char *problem_severity_name(enum problem_severity severity);
/* Returns the name of the kind, such as "cluster" or "service". */
const char *problem_subject_kind_name(enum problem_subject_kind subject);
/* Returns the parameter with this name, or NULL. */
const struct problem_param *problem_param(const struct problem *problem, struct bytes name);
/* Returns a hash of the code's name, the subject and the part. It is the same on all nodes. */
uint64_t problem_id(const struct problem *problem);
/* Appends `pattern`, one of the code's templates, with {subject}, {part} and each {parameter}
 * replaced. A number whose name ends in _bytes or _ms is written as a size or a duration. Control
 * characters are replaced, and a subject within double quotes is quoted for the shell. Error:
 * ERR_FULL. */
ERR_CHECKED enum err problem_expand_text_template(const struct problem *problem,
                                                  const char *pattern, struct buf *to);

#endif
