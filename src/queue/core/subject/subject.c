/* Validates NATS subjects and filters, and compares them in pairs. */
#include "subject/subject.h"

#include "subject/subject_priv.h"

bool subject_next_token(struct bytes *rest, struct bytes *ret_token)
{
    if (rest->len == 0) {
        return false;
    }
    size_t len = 0;
    while (len < rest->len && rest->data[len] != '.') {
        len++;
    }
    *ret_token = bytes_of(rest->data, len);
    *rest = bytes_from(*rest, len < rest->len ? len + 1 : len);
    return true;
}

static bool is_valid_subject(struct bytes text, bool wildcards)
{
    if (subject_has_empty_token(text)) {
        return false;
    }
    for (size_t i = 0; i < text.len; i++) {
        uint8_t c = text.data[i];
        if (c == ' ' || c == '\t' || c == '\r' || c == '\n' || c == '\f') {
            return false;
        }
    }
    struct bytes token;
    while (subject_next_token(&text, &token)) {
        bool is_rest = subject_token_is_wildcard(token, '>');
        if ((is_rest && text.len > 0) ||
            (!wildcards && (is_rest || subject_token_is_wildcard(token, '*')))) {
            return false;
        }
    }
    return true;
}

bool subject_is_filter(struct bytes text)
{
    return is_valid_subject(text, true);
}

bool subject_is_literal(struct bytes text)
{
    return is_valid_subject(text, false);
}

struct bytes subject_strip_system_prefix(struct bytes text)
{
    const struct bytes prefix = BYTES_LITERAL(SUBJECT_SYSTEM_PREFIX);
    return bytes_has_prefix(text, prefix) ? bytes_from(text, prefix.len) : text;
}

bool subject_matches(struct bytes filter, struct bytes subject)
{
    if (subject_has_empty_token(subject)) {
        return false;
    }
    struct bytes want;
    struct bytes token;
    while (subject_next_token(&filter, &want)) {
        if (!subject_next_token(&subject, &token)) {
            return false;
        }
        if (subject_token_is_wildcard(want, '>')) {
            return true;
        }
        if (!subject_token_is_wildcard(want, '*') && !bytes_eq(want, token)) {
            return false;
        }
    }
    return subject.len == 0;
}

bool subject_overlaps(struct bytes a, struct bytes b)
{
    struct bytes one;
    struct bytes other;
    while (subject_next_token(&a, &one)) {
        if (!subject_next_token(&b, &other)) {
            return false;
        }
        if (subject_token_is_wildcard(one, '>') || subject_token_is_wildcard(other, '>')) {
            return true;
        }
        if (!subject_token_is_wildcard(one, '*') && !subject_token_is_wildcard(other, '*') &&
            !bytes_eq(one, other)) {
            return false;
        }
    }
    return b.len == 0;
}

bool subject_is_subset(struct bytes part, struct bytes whole)
{
    struct bytes want;
    struct bytes token;
    while (subject_next_token(&whole, &want)) {
        if (!subject_next_token(&part, &token)) {
            return false;
        }
        if (subject_token_is_wildcard(want, '>')) {
            return true;
        }
        if (subject_token_is_wildcard(token, '>') ||
            (!subject_token_is_wildcard(want, '*') && !bytes_eq(want, token))) {
            return false;
        }
    }
    return part.len == 0;
}
