/* Declares the classification of single lines. */
#ifndef STACK_TRACE_STACK_TRACE_PRIV_H
#define STACK_TRACE_STACK_TRACE_PRIV_H

#include "stack_trace/stack_trace.h"

enum output_line_kind {
    LINE_PLAIN,
    LINE_BLANK,
    LINE_INDENTED,
    LINE_LOG,          /* has a time or a log level near its beginning */
    LINE_JSON,         /* a structured log entry, which joining would make invalid */
    LINE_EXCEPTION,    /* java.io.IOException: gone */
    LINE_UNCAUGHT,     /* Exception in thread "main", or panic: gone */
    LINE_AT_FRAME,     /* at demo.App.main(App.java:3), or ... 5 more */
    LINE_CAUSE,        /* Caused by: java.io.IOException */
    LINE_NODE_SOURCE,  /* /app/index.js:3 */
    LINE_NODE_CARET,   /* ^^^ */
    LINE_NODE_END,     /* }, or Node.js v20.1.0 */
    LINE_TRACEBACK,    /* Traceback (most recent call last): */
    LINE_PYTHON_FRAME, /* File "app.py", line 3, in main */
    LINE_PYTHON_CHAIN, /* During handling of the above exception, another exception occurred: */
    LINE_GOROUTINE,    /* goroutine 1 [running]: */
    LINE_GO_LOCATION,  /* /app/main.go:3 +0x1d */
    LINE_GO_REGISTER   /* rax    0xca */
};

enum output_line_level {
    LINE_NO_LEVEL,
    LINE_BELOW_WARNING,
    LINE_WARNING_OR_ABOVE
};

enum output_line_kind stack_trace_classify(struct bytes line);
/* Returns the class of the first log level near the beginning of the line. */
enum output_line_level stack_trace_level_of(struct bytes line);
/* True if a frame is typical of a trace that the runtime has printed, and not a logger. */
bool stack_trace_is_frame_of_runtime(struct bytes frame);
/* True if the line is indented and belongs to the drawing of a Python exception group. */
bool stack_trace_is_group_line(struct bytes line);

#endif
