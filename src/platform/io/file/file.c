/* Reads and writes small files as a whole, with blocking calls. */
#include "file/file.h"

#include "text/text.h"

#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

static enum err set_note_from_errno(int cause, struct err_note *note)
{
    return err_note_set(note, err_from_errno(cause), "%s", strerrordesc_np(cause));
}

enum err file_read_fd(int fd, struct buf *to, struct err_note *note)
{
    ssize_t got = 1;
    while (got != 0) {
        uint8_t one_more;
        bool full = buf_reserve(to, 1) != ERR_OK;
        got = full ? read(fd, &one_more, 1) : read(fd, to->data + to->len, to->cap - to->len);
        if (got < 0 && errno != EINTR) {
            return set_note_from_errno(errno, note);
        }
        if (got > 0 && full) {
            return err_note_set(note, ERR_FULL, "longer than %zu bytes", to->max);
        }
        to->len += got > 0 ? (size_t)got : 0;
    }
    return ERR_OK;
}

enum err file_read(const char *path, struct buf *to, struct err_note *note)
{
    int fd = open(path, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return set_note_from_errno(errno, note);
    }
    enum err err = file_read_fd(fd, to, note);
    (void)close(fd);
    return err;
}

enum err file_read_text(const char *path, struct buf *to, struct err_note *note)
{
    struct buf raw;
    struct buf scratch;
    struct bytes text = {NULL, 0};
    struct text_place bad;
    buf_init(&raw, to->max);
    buf_init(&scratch, 2 * to->max);
    enum err err = file_read(path, &raw, note);
    if (err == ERR_OK) {
        err = text_to_utf8(buf_bytes(&raw), &scratch, &text, &bad);
        bool binary = err == ERR_BAD_INPUT && bytes_find(buf_bytes(&raw), '\0') < raw.len;
        if (binary) {
            err = err_note_set(note, err, "line %u, column %u: not a text file", bad.line,
                               bad.column);
        } else if (err == ERR_BAD_INPUT) {
            err = text_from_latin1(buf_bytes(&raw), to);
        } else if (err == ERR_OK) {
            err = buf_append(to, text);
        }
        err = err == ERR_FULL ? err_note_set(note, err, "longer than %zu bytes", to->max) : err;
    }
    buf_done(&scratch);
    buf_done(&raw);
    return err;
}

enum err file_write_fd(int fd, struct bytes bytes)
{
    while (bytes.len > 0) {
        ssize_t put = write(fd, bytes.data, bytes.len);
        if (put < 0 && errno != EINTR) {
            return err_from_errno(errno);
        }
        bytes = bytes_from(bytes, put > 0 ? (size_t)put : 0);
    }
    return ERR_OK;
}
