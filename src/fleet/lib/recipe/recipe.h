/* Declares the recipes of databases: the files of templates/recipes, which tools/embed.py embeds at
 * build time (ADR 0208). A recipe's name ends with its version, as in "postgres-1". */
#ifndef RECIPE_RECIPE_H
#define RECIPE_RECIPE_H

#include "bytes/bytes.h"

struct recipe_file {
    const char *name;     /* such as "postgres-1.yaml" */
    struct bytes content; /* followed by a zero byte */
};

extern const struct recipe_file RECIPE_FILES[];
extern const size_t RECIPE_FILE_COUNT;

/* Returns the file whose name is `stem` and then `suffix`, or NULL. */
const struct recipe_file *recipe_find_file(struct bytes stem, const char *suffix);
/* Returns the script with the recipe's operations, or a script that fails if there is none. */
const char *recipe_script(struct bytes recipe);

/* A command that begins with MANIFEST_RECIPE_COMMAND. The slices are borrowed from it. */
struct recipe_command {
    struct bytes recipe;
    struct bytes arguments; /* the operation and its arguments, separated by spaces */
};

/* Returns false for an ordinary shell command. */
bool recipe_parse_command(struct bytes text, struct recipe_command *ret_command);

/* The format of the shell program that runs a command. Its values are the command's arguments, for
 * "%.*s", and the result of recipe_script. */
#define RECIPE_PROGRAM_FORMAT "set -- %.*s; %s"

#endif
