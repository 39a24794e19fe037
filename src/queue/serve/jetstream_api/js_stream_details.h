/* Collects the optional details of STREAM.INFO: a page of subjects, and the deleted sequence
 * numbers. The work is done in steps, so that other clients are served in between. */
#ifndef JETSTREAM_API_JS_STREAM_DETAILS_H
#define JETSTREAM_API_JS_STREAM_DETAILS_H

#include "jetstream_runtime/js_request.h"
#include "stream/stream.h"

enum {
    JS_SUBJECTS_PAGE = 100000
};

/* Set the first three fields and zero the others. */
struct js_stream_subjects_and_deleted {
    struct bytes filter; /* the subjects to list; empty for none */
    uint64_t offset;
    bool lists_deleted;
    uint64_t total; /* output: the number of matching subjects */
    /* The remaining fields are private. */
    bool has_subjects;   /* the scan of the subjects is finished */
    uint64_t next;       /* the sequence number at which the search for gaps continues */
    struct buf subjects; /* {name blob | messages} ... */
    struct buf gaps;     /* {first | count} ... */
};

/* Does the next step, continuing from request->progress. Returns true if the details are complete.
 * Otherwise the request was rejected, or its handler will be called again. Call
 * js_subjects_and_deleted_done in either case. */
bool js_collect_subjects_and_deleted(struct js_stream_subjects_and_deleted *details,
                                     const struct js_request *request, const struct stream *stream);
/* Writes the JSON fields "subjects" and "deleted", unless they would be empty. */
void js_out_subjects_and_deleted(struct json_out *out,
                                 const struct js_stream_subjects_and_deleted *details,
                                 const struct stream *stream);
void js_subjects_and_deleted_done(struct js_stream_subjects_and_deleted *details);

#endif
