/* Guesses what a service or a volume is from the words in its name (ADR 0131). A word is a run of
 * ASCII letters. A list of words has a space before and after every word, and case is ignored. */
#ifndef NAME_HINTS_NAME_HINTS_H
#define NAME_HINTS_NAME_HINTS_H

#include "bytes/bytes.h"

/* Removes and returns the next word, which is empty at the end. */
struct bytes name_hints_take_word(struct bytes *text);
bool name_hints_is_listed(const char *list, struct bytes word);
/* True if any word of `text` is in the list. */
bool name_hints_has_word(const char *list, struct bytes text);
/* Returns the word that says what a name stands for: "media" in "shop-media-data". */
struct bytes name_hints_main_word(struct bytes name);
/* Returns what follows the last slash. */
struct bytes name_hints_basename(struct bytes path);

/* True if a volume's name, without its project, or its path in the container suggests files that
 * two instances can share, such as uploads. */
bool name_hints_suggest_plain_files(struct bytes name, struct bytes path);

#endif
