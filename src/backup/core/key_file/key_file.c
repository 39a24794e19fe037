/* Recognizes key files. See key_file.h. */
#include "key_file/key_file.h"

/* Plurals such as "keys" are missing on purpose, because databases name their tables so. */
static const char *const KEY_TERMS[] = {
    "key", "secret", "secretkey", "salt",  "pepper",  "pem",     "crt",      "cert",
    "p12", "jks",    "rsa",       "ecdsa", "ed25519", "keyfile", "keystore", "env"};
/* The files of a table can have any name, so a key must end with a term above or one of these. */
static const char *const KEY_EXTENSIONS[] = {"txt",  "json", "yml", "yaml", "conf",
                                             "toml", "php",  "pub", "der",  "local"};

static bool is_word_char(uint8_t c)
{
    return (c >= '0' && c <= '9') || (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z');
}

static bool is_among(struct bytes word, const char *const *terms, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (bytes_eq_nocase(word, bytes_of_str(terms[i]))) {
            return true;
        }
    }
    return false;
}

bool key_file_matches(struct bytes path, uint64_t size)
{
    bool has_key_word = false;
    bool has_extension = false;
    struct bytes word = {0};
    size_t start = 0;
    for (size_t at = 0; at <= path.len; at++) {
        if (at < path.len && is_word_char(path.data[at])) {
            continue;
        }
        word = bytes_of(path.data + start, at - start);
        start = at + 1;
        const bool is_directory = at < path.len && path.data[at] == '/';
        has_extension = !is_directory && (has_extension || (at < path.len && path.data[at] == '.'));
        has_key_word =
            !is_directory && (has_key_word || is_among(word, KEY_TERMS, COUNT_OF(KEY_TERMS)));
    }
    return has_key_word && size > 0 && size <= KEY_FILE_BYTES_MAX &&
           (!has_extension || is_among(word, KEY_TERMS, COUNT_OF(KEY_TERMS)) ||
            is_among(word, KEY_EXTENSIONS, COUNT_OF(KEY_EXTENSIONS)));
}
