/* Finds the files of recipes, and recognizes the commands that name them. See recipe.h. */
#include "recipe/recipe.h"

#include "manifest/manifest_database.h"

const struct recipe_file *recipe_find_file(struct bytes stem, const char *suffix)
{
    for (const struct recipe_file *at = RECIPE_FILES; at < RECIPE_FILES + RECIPE_FILE_COUNT; at++) {
        const struct bytes name = bytes_of_str(at->name);
        if (bytes_has_prefix(name, stem) && bytes_eq_str(bytes_from(name, stem.len), suffix)) {
            return at;
        }
    }
    return NULL;
}

const char *recipe_script(struct bytes recipe)
{
    const struct recipe_file *file = recipe_find_file(recipe, ".sh");
    return file != NULL ? (const char *)file->content.data
                        : "echo 'This version of Flotilla does not have the recipe.' >&2; exit 1";
}

bool recipe_parse_command(struct bytes text, struct recipe_command *ret_command)
{
    const struct bytes prefix = BYTES_LITERAL(MANIFEST_RECIPE_COMMAND);
    if (!bytes_has_prefix(text, prefix)) {
        return false;
    }
    text = bytes_from(text, prefix.len);
    const size_t len = bytes_find(text, ' ');
    *ret_command = (struct recipe_command){bytes_of(text.data, len),
                                           bytes_from(text, min_u64(len + 1, text.len))};
    return true;
}
