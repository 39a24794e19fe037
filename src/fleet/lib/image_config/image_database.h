/* Recognizes the images of database servers. Tags such as `latest` tell nothing, so the version
 * comes from a variable of the official images, which derived images inherit. */
#ifndef IMAGE_CONFIG_IMAGE_DATABASE_H
#define IMAGE_CONFIG_IMAGE_DATABASE_H

#include "image_config/image_config.h"

struct image_database {
    const char *name;           /* such as "MariaDB"; NULL if the image starts another program */
    struct bytes major_version; /* such as "10.11"; a slice of the configuration */
};

struct image_database image_identify_database(const struct image_config *config);

#endif
