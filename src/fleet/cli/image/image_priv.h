/* Private declarations of the image module. */
#ifndef IMAGE_IMAGE_PRIV_H
#define IMAGE_IMAGE_PRIV_H

#include "image/image.h"

enum {
    IMAGE_PATH_MAX = PATH_MAX + 128
};

/* A run of another program. Its output goes to standard error unless it is redirected. */
struct image_subprocess_spec {
    const char *const *argv;
    const char *cwd;    /* NULL for this process's */
    const char *output; /* name of a temporary file for its standard output, or NULL */
    const char *errors; /* the same for its standard error */
};

/* Creates the temporary directory. It is removed by image_close, or when this process is killed. */
int image_make_temp_dir(struct image *image);
/* Writes to `dest` the path of a temporary file after `prefix`, and returns `dest`. */
const char *image_temp_path(const struct image *image, const char *prefix, const char *name,
                            char dest[IMAGE_PATH_MAX]);
/* Reads a temporary file into `ret_text`, which the caller frees. It is empty after a failure. */
void image_read_temp_file(const struct image *image, const char *name, struct buf *ret_text);
bool image_tool_exists(const char *program);
/* Runs a program to its end. Returns true if it has exited with 0. */
bool image_tool_run(const struct image *image, const struct image_subprocess_spec *tool);

/* Builds the image, and saves it as the archive of `ret_source`. */
int image_build(const struct image *image, struct image_source *ret_source);

#endif
