/* Runs the rules of `flotilla init`, which are the Lua files of templates/rules (ADR 0214). */
#ifndef PROJECT_INIT_PROJECT_RULES_H
#define PROJECT_INIT_PROJECT_RULES_H

#include "bytes/bytes.h"

#include <jansson.h>

struct detected_project;
struct lua_State;

/* tools/embed.py generates the table. */
struct project_rule_file {
    const char *name; /* such as "java.lua" */
    struct bytes content;
};

extern const struct project_rule_file PROJECT_RULE_FILES[];
extern const size_t PROJECT_RULE_FILE_COUNT;

/* Returns an interpreter, which the caller ends with lua_close. Its `require` finds only the rules,
 * and the module "host", which reads the files of `p`; NULL suits code that reads none.
 * It can neither write a file, nor start a
 * program, nor load other code. */
struct lua_State *project_rules_open(struct detected_project *p);
/* Calls the function that the rule file `file`, such as "init", returns. Returns the result for
 * `input` as a new object. A fault in a rule becomes the member "error". */
json_t *project_rules_run(struct detected_project *p, const char *file, json_t *input);

#endif
