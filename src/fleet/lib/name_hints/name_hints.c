/* Compares the words of names and paths with lists of words. */
#include "name_hints/name_hints.h"

static const char PLAIN_FILES[] =
    " asset assets attachments avatars certs htdocs html images media mediafiles photos public "
    "static staticfiles upload uploads www ";
/* These also name the data of Redis, Loki and Kafka, so the name of a volume is not enough. */
static const char SCRATCH_FILES[] = " cache log logs tmp ";
static const char NAME_SUFFIXES[] =
    " content data dev dir files prod root shared storage store v vol volume ";

static bool is_letter(uint8_t c)
{
    return (c | 0x20) >= 'a' && (c | 0x20) <= 'z';
}

struct bytes name_hints_take_word(struct bytes *text)
{
    while (text->len > 0 && !is_letter(text->data[0])) {
        *text = bytes_from(*text, 1);
    }
    size_t len = 0;
    while (len < text->len && is_letter(text->data[len])) {
        len++;
    }
    const struct bytes word = bytes_of(text->data, len);
    *text = bytes_from(*text, len);
    return word;
}

bool name_hints_is_listed(const char *list, struct bytes word)
{
    for (struct bytes rest = bytes_of_str(list + 1); rest.len > 0;) {
        const size_t end = bytes_find(rest, ' ');
        if (bytes_eq_nocase(bytes_of(rest.data, end), word)) {
            return true;
        }
        rest = bytes_from(rest, end + 1);
    }
    return false;
}

bool name_hints_has_word(const char *list, struct bytes text)
{
    while (text.len > 0) {
        if (name_hints_is_listed(list, name_hints_take_word(&text))) {
            return true;
        }
    }
    return false;
}

struct bytes name_hints_main_word(struct bytes name)
{
    struct bytes last = {NULL, 0};
    for (struct bytes word = name_hints_take_word(&name); word.len > 0;
         word = name_hints_take_word(&name)) {
        last = name_hints_is_listed(NAME_SUFFIXES, word) ? last : word;
    }
    return last;
}

struct bytes name_hints_basename(struct bytes path)
{
    while (bytes_find(path, '/') < path.len) {
        path = bytes_from(path, bytes_find(path, '/') + 1);
    }
    return path;
}

bool name_hints_suggest_plain_files(struct bytes name, struct bytes path)
{
    const struct bytes directory = name_hints_basename(path);
    return name_hints_is_listed(PLAIN_FILES, name_hints_main_word(name)) ||
           name_hints_has_word(PLAIN_FILES, directory) ||
           name_hints_has_word(SCRATCH_FILES, directory) ||
           (name_hints_has_word(SCRATCH_FILES, name) && name_hints_has_word(SCRATCH_FILES, path));
}
