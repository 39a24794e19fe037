/* Implements git_protocol.h. A packet is its length in four hexadecimal digits, and its payload. */
#include "git_protocol/git_protocol.h"

#include "bytes/buf_local.h"
#include "text/text.h"

#define NO_OBJECT    "0000000000000000000000000000000000000000"
#define FLUSH        BYTES_LITERAL("0000")
#define CAPABILITIES "report-status delete-refs side-band-64k ofs-delta push-options"

enum {
    LENGTH_BYTES = 4,
    REF_OFFSET = 2 * (GIT_ID_BYTES + 1),
    REF_BYTES_MAX = 1024,
    BAND_PAYLOAD_MAX = 65515,
    BAND_DATA = 1,
    BAND_PROGRESS = 2
};

static bool contains(struct bytes text, const char *part)
{
    return text.len > 0 && memmem(text.data, text.len, part, strlen(part)) != NULL;
}

bool git_is_object_id(struct bytes text)
{
    bool ok = text.len == GIT_ID_BYTES;
    for (size_t i = 0; ok && i < text.len; i++) {
        ok = text_is_digit(text.data[i]) || (text.data[i] >= 'a' && text.data[i] <= 'f');
    }
    return ok;
}

struct bytes git_parse_push_url(bool is_post, struct bytes path, struct bytes service)
{
    struct bytes name = bytes_of(path.data, bytes_find(path, '/'));
    const struct bytes rest = bytes_from(path, name.len);
    const bool is_push =
        is_post ? bytes_eq_str(rest, "/" GIT_PUSH_SERVICE)
                : bytes_eq_str(rest, "/info/refs") && bytes_eq_str(service, GIT_PUSH_SERVICE);
    if (bytes_eq_str(bytes_from(name, bytes_find(name, '.')), ".git")) {
        name.len -= strlen(".git");
    }
    return is_push ? name : BYTES_LITERAL("");
}

/* Source: git-check-ref-format(1). */
bool git_is_branch_name(struct bytes name)
{
    static const char *const FORBIDDEN[] = {"..", "//", "/.", "@{", ".lock/", " ", "~",
                                            "^",  ":",  "?",  "*",  "[",      "\\"};
    bool ok = name.len > 0 && strchr("-./", name.data[0]) == NULL &&
              strchr("./", name.data[name.len - 1]) == NULL;
    for (size_t at = 0, len = 0; ok && at < name.len; at += len) {
        len = text_shown_len(bytes_from(name, at));
        ok = len > 0 && name.data[at] > ' ';
    }
    for (size_t i = 0; ok && i < COUNT_OF(FORBIDDEN); i++) {
        ok = !contains(name, FORBIDDEN[i]);
    }
    return ok;
}

/* Returns false at a flush packet, and after an error, which fails the reader. */
static bool read_packet(struct reader *r, struct bytes *ret_line)
{
    const struct bytes digits = read_raw(r, LENGTH_BYTES);
    size_t len = 0;
    for (size_t i = 0; reader_ok(r) && i < digits.len; i++) {
        const int digit = text_hex_digit(digits.data[i]);
        r->failed = digit < 0;
        len = len * 16 + (size_t)digit;
    }
    if (!reader_ok(r) || len == 0) {
        return false;
    }
    r->failed = len < LENGTH_BYTES;
    *ret_line = read_raw(r, len - LENGTH_BYTES);
    ret_line->len -= ret_line->len > 0 && ret_line->data[ret_line->len - 1] == '\n';
    return reader_ok(r);
}

static enum err add_command(struct git_push *push, struct bytes line)
{
    if (line.len <= REF_OFFSET || line.len > REF_OFFSET + REF_BYTES_MAX) {
        return ERR_BAD_INPUT;
    }
    const struct bytes commit = bytes_of(line.data + GIT_ID_BYTES + 1, GIT_ID_BYTES);
    TRY(git_is_object_id(commit) && line.data[REF_OFFSET - 1] == ' ' ? ERR_OK : ERR_BAD_INPUT);
    TRY(push->command_count < GIT_COMMANDS_MAX ? ERR_OK : ERR_TOO_LARGE);
    push->commands[push->command_count++] = (struct git_command){
        bytes_from(line, REF_OFFSET), bytes_eq_str(commit, NO_OBJECT) ? BYTES_LITERAL("") : commit};
    return ERR_OK;
}

enum err git_parse_push(struct bytes request, struct git_push *ret_push)
{
    struct reader r = reader_of(request);
    struct bytes capabilities = {NULL, 0};
    *ret_push = (struct git_push){.command_count = 0};
    for (struct bytes line; read_packet(&r, &line);) {
        const size_t end = bytes_find(line, 0);
        if (bytes_has_prefix(line, BYTES_LITERAL("shallow "))) {
            ret_push->is_shallow = true;
            continue;
        }
        capabilities = ret_push->command_count == 0 ? bytes_from(line, end) : capabilities;
        TRY(add_command(ret_push, bytes_of(line.data, end)));
    }
    ret_push->has_sideband = contains(capabilities, "side-band-64k");
    for (struct bytes line; contains(capabilities, "push-options") && read_packet(&r, &line);) {
        TRY(ret_push->option_count < GIT_OPTIONS_MAX ? ERR_OK : ERR_TOO_LARGE);
        ret_push->options[ret_push->option_count++] = line;
    }
    ret_push->pack_offset = request.len - reader_left(&r);
    return reader_ok(&r) ? ERR_OK : ERR_BAD_INPUT;
}

/* ---- responses ------------------------------------------------------------------------------- */

static enum err write_line(struct buf *to, struct bytes first, const char *middle,
                           struct bytes last)
{
    TRY(buf_printf(to, "%04zx", LENGTH_BYTES + first.len + strlen(middle) + last.len + 1));
    TRY(buf_append(to, first));
    TRY(buf_append(to, bytes_of_str(middle)));
    TRY(buf_append(to, last));
    return buf_append(to, BYTES_LITERAL("\n"));
}

static bool next_line(struct bytes *text, struct bytes *ret_line)
{
    const bool has_line = text->len > 0;
    *ret_line = bytes_of(text->data, bytes_find(*text, '\n'));
    *text = bytes_from(*text, min_u64(ret_line->len + 1, text->len));
    return has_line;
}

enum err git_write_advertisement(struct bytes branches, struct bytes commits, struct buf *to)
{
    const struct bytes none = BYTES_LITERAL(NO_OBJECT);
    TRY(write_line(to, BYTES_LITERAL("# service"), "=", BYTES_LITERAL("git-receive-pack")));
    TRY(buf_append(to, FLUSH));
    /* After the placeholder "capabilities^{}", git accepts no ref, so an unused ref comes first. */
    TRY(write_line(to, none, " ", BYTES_LITERAL("refs/flotilla/capabilities\0" CAPABILITIES)));
    for (struct bytes line; next_line(&branches, &line);) {
        TRY(git_is_branch_name(line) ? write_line(to, none, " refs/heads/", line) : ERR_OK);
    }
    for (struct bytes line; next_line(&commits, &line);) {
        TRY(git_is_object_id(line) ? write_line(to, line, " ", BYTES_LITERAL(".have")) : ERR_OK);
    }
    return buf_append(to, FLUSH);
}

static enum err write_band(struct buf *to, char band, struct bytes data)
{
    do {
        const size_t len = min_u64(data.len, BAND_PAYLOAD_MAX);
        TRY(buf_printf(to, "%04zx%c", LENGTH_BYTES + 1 + len, band));
        TRY(buf_append(to, bytes_of(data.data, len)));
        data = bytes_from(data, len);
    } while (data.len > 0);
    return ERR_OK;
}

enum err git_write_progress(struct bytes text, struct buf *to)
{
    return write_band(to, text.len > 0 ? BAND_PROGRESS : BAND_DATA, text);
}

enum err git_write_report(const struct git_push *push, const char *const *errors, struct buf *to)
{
    BUF_LOCAL(report, SIZE_MAX);
    BUF_LOCAL(reason, SIZE_MAX);
    TRY(write_line(&report, BYTES_LITERAL("unpack"), " ", BYTES_LITERAL("ok")));
    for (size_t i = 0; i < push->command_count; i++) {
        buf_clear(&reason);
        TRY(buf_append(&reason, push->commands[i].ref));
        TRY(errors[i] != NULL ? buf_printf(&reason, " %s", errors[i]) : ERR_OK);
        TRY(write_line(&report, bytes_of_str(errors[i] != NULL ? "ng" : "ok"), " ",
                       buf_bytes(&reason)));
    }
    TRY(buf_append(&report, FLUSH));
    if (!push->has_sideband) {
        return buf_append(to, buf_bytes(&report));
    }
    TRY(write_band(to, BAND_DATA, buf_bytes(&report)));
    return buf_append(to, FLUSH);
}

void git_follow_framing(struct git_framing *framing, struct bytes piece)
{
    while (piece.len > 0) {
        const size_t skipped = min_u64(framing->payload_left, piece.len);
        framing->payload_left -= skipped;
        framing->is_complete = false;
        if (skipped == 0) {
            framing->length = framing->length * 16 + ((size_t)text_hex_digit(piece.data[0]) & 0xf);
            framing->digit_count++;
        }
        if (framing->digit_count == LENGTH_BYTES) {
            *framing = (struct git_framing){.payload_left = framing->length -
                                                            min_u64(framing->length, LENGTH_BYTES),
                                            .is_complete = framing->length == 0};
        }
        piece = bytes_from(piece, max_u64(skipped, 1));
    }
}
