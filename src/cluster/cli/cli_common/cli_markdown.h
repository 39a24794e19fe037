/* Prints texts that are written in Markdown because a page of the manual is generated from them. */
#ifndef CLI_COMMON_CLI_MARKDOWN_H
#define CLI_COMMON_CLI_MARKDOWN_H

#include "cli_common/cli_command.h"

/* Like cli_write_help_row, but leaves out backticks and the targets of links. The formatted text
 * must be shorter than 2 KiB. */
void cli_write_markdown_row(struct writer *w, const char *left, size_t column, const char *format,
                            ...) __attribute__((format(printf, 4, 5)));

#endif
