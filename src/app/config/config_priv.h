/* What the files of app/config give each other. */
#ifndef CONFIG_CONFIG_PRIV_H
#define CONFIG_CONFIG_PRIV_H

#include "config/config.h"

/* ERR_BAD_INPUT with a note that names the flag and its range. */
ERR_CHECKED enum err config_check_numbers(const struct config *config, struct err_note *note);

#endif
