/* Encodes and decodes the owner, the creator and the spelled ID of a token. */
#include "access/access_token_info.h"

static struct bytes take_line(struct bytes *text)
{
    const struct bytes line = bytes_of(text->data, bytes_find(*text, '\n'));
    *text = line.len < text->len ? bytes_from(*text, line.len + 1) : BYTES_LITERAL("");
    return line;
}

struct access_token_info access_token_info_of(const struct access_object *token)
{
    struct access_token_info info = {.creator = token->rules};
    info.spelled_id = take_line(&info.creator);
    info.owner = take_line(&info.creator);
    return info;
}

static struct bytes concatenate(const struct bytes *parts, size_t count, struct arena *arena)
{
    size_t len = 0;
    for (size_t i = 0; i < count; i++) {
        len += parts[i].len;
    }
    uint8_t *text = arena_alloc(arena, len + 1);
    for (size_t i = 0, at = 0; text != NULL && i < count; at += parts[i++].len) {
        bytes_copy(text + at, parts[i]);
    }
    return bytes_of(text, text != NULL ? len : 0);
}

enum err access_token_set_info(struct access_object *token, const struct access_token_info *info,
                               struct arena *arena)
{
    const struct bytes parts[] = {info->spelled_id, BYTES_LITERAL("\n"), info->owner,
                                  BYTES_LITERAL("\n"), info->creator};
    const size_t count = info->owner.len + info->creator.len > 0 ? COUNT_OF(parts) : 1;
    token->rules = concatenate(parts, count, arena);
    return token->rules.data != NULL ? ERR_OK : ERR_FULL;
}

struct bytes access_token_label(const struct access_object *token, struct arena *arena)
{
    const struct access_token_info info = access_token_info_of(token);
    if (info.owner.len + token->description.len == 0 && info.creator.len > 0) {
        return concatenate((struct bytes[]){BYTES_LITERAL("created by "), info.creator}, 2, arena);
    }
    const bool has_both = info.owner.len > 0 && token->description.len > 0;
    const struct bytes parts[] = {info.owner, bytes_of_str(has_both ? ": " : ""),
                                  token->description};
    return concatenate(parts, COUNT_OF(parts), arena);
}
