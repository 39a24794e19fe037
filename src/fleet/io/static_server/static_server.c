/* Serves the files of a static site. See static_server.h.
 *
 * The server has one thread and reads files with blocking calls. A release's files never change, so
 * the hash of its artifact is a strong validator for each file, and is the same on every node.
 *
 * Source: RFC 9110; openat2(2). */
#include "static_server/static_server.h"

#include "http/http_server.h"
#include "process/process.h"
#include "static_site/static_site.h"
#include "text/text.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <linux/openat2.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#define SERVER_FLAG  "--static-site"
#define SERVICE_FILE "/flotilla.yaml"

/* The server's arguments, and the descriptors that it inherits. */
enum {
    ARG_FLAG = 1,
    ARG_MODE,
    ARG_BASE,
    ARG_TAGS,
    ARG_IMMUTABLE,
    FD_BINARY = 3
};

enum {
    TAG_BYTES = 8,
    PIECE_BYTES = 1 << 30,
    PIECES_MAX = 8, /* enough for the largest file in an artifact */
    FIELDS_MAX = 8
};

struct site_release {
    int dir;
    struct bytes tag;
};

/* The file server, with the releases that it serves. */
struct site_server {
    struct http_server server;
    bool is_spa;
    struct bytes base;
    char **immutable;                                            /* ends with NULL */
    struct site_release releases[1 + STATIC_SERVER_EARLIER_MAX]; /* its own release first */
    size_t release_count;
    struct buf decoded; /* the current request's path */
};

/* The file that was chosen for a request. */
struct site_file {
    const struct site_release *release;
    char path[PATH_MAX]; /* starts with a slash; has no suffix for `coding` */
    int fd;
    uint64_t size;
    const char *coding; /* NULL unless `fd` is a precompressed file */
};

/* A response body that is sent from the page cache. */
struct mmap_response_body {
    struct http_loan loan;
    struct iovec pieces[PIECES_MAX];
    uint8_t *start;
    size_t len;
};

/* ---- finding a file -------------------------------------------------------------------------- */

/* Opens the regular file `path` + `suffix`, and sets `fd` and `size`. Errors: ERR_NOT_FOUND,
 * ERR_MISMATCH for a directory, ERR_IO with errno set. */
static enum err open_in_release(struct site_file *file, const char *suffix)
{
    const struct open_how how = {.flags = O_RDONLY | O_CLOEXEC,
                                 .resolve = RESOLVE_BENEATH | RESOLVE_NO_MAGICLINKS};
    char relative[PATH_MAX + 8];
    struct stat status;
    int fd = -1;
    (void)snprintf(relative, sizeof(relative), ".%s%s", file->path, suffix);
    do { /* EAGAIN: a rename or a mount anywhere on the machine has raced with ".." in a link */
        fd = (int)syscall(SYS_openat2, file->release->dir, relative, &how, sizeof(how));
    } while (fd < 0 && errno == EAGAIN);
    if (fd < 0) {
        const bool is_missing = errno == ENOENT || errno == ENOTDIR || errno == EXDEV ||
                                errno == ELOOP || errno == ENAMETOOLONG;
        return is_missing ? ERR_NOT_FOUND : ERR_IO;
    }
    const enum err err = fstat(fd, &status) != 0   ? ERR_IO
                         : S_ISREG(status.st_mode) ? ERR_OK
                                                   : ERR_MISMATCH;
    if (err != ERR_OK) {
        (void)close(fd);
        return err;
    }
    file->fd = fd;
    file->size = (uint64_t)status.st_size;
    return ERR_OK;
}

static enum err open_path(const struct site_release *release, struct bytes path, const char *ending,
                          struct site_file *file)
{
    file->release = release;
    const int len = snprintf(file->path, PATH_MAX, "%.*s%s", BYTES_PRINT(path), ending);
    return len < PATH_MAX ? open_in_release(file, "") : ERR_NOT_FOUND;
}

static enum err open_in_current_release(const struct site_server *site, struct bytes path,
                                        const char *ending, struct site_file *file)
{
    const enum err err = open_path(&site->releases[0], path, ending, file);
    return err == ERR_MISMATCH ? ERR_NOT_FOUND : err;
}

static enum static_site_name_hashing classify_name_hash(const struct site_server *site,
                                                        struct bytes path)
{
    const char *type = static_site_content_type(path);
    struct bytes rest;
    if (type != NULL && bytes_has_prefix(bytes_of_str(type), BYTES_LITERAL("text/html"))) {
        return STATIC_SITE_UNHASHED;
    }
    for (char **directory = site->immutable; *directory != NULL; directory++) {
        if (static_site_is_path_in_directory(path, bytes_of_str(*directory), &rest)) {
            return STATIC_SITE_HASHED;
        }
    }
    return static_site_detect_name_hash(path);
}

/* Finds the file for a decoded path. Returns ERR_MISMATCH if the path lacks its final slash. */
static enum err find_file(const struct site_server *site, struct bytes path, struct site_file *file)
{
    if (path.len > 0 && static_site_file_name(path).len == 0) {
        return open_in_current_release(site, path, "index.html", file);
    }
    enum err err = open_path(&site->releases[0], path, "", file);
    if (err == ERR_MISMATCH && open_in_current_release(site, path, "/index.html", file) == ERR_OK) {
        (void)close(file->fd);
        return ERR_MISMATCH;
    }
    if (err == ERR_MISMATCH || err == ERR_NOT_FOUND) {
        err = open_in_current_release(site, path, ".html", file);
    }
    if (err != ERR_NOT_FOUND || classify_name_hash(site, path) == STATIC_SITE_UNHASHED) {
        return err;
    }
    for (size_t i = 1; i < site->release_count && err != ERR_OK && err != ERR_IO; i++) {
        err = open_path(&site->releases[i], path, "", file);
    }
    return err == ERR_MISMATCH ? ERR_NOT_FOUND : err;
}

/* True if the request is for a page, and not for a script, an image or data. */
static bool is_page_request(const struct http_request *request, struct bytes path)
{
    const struct bytes accept = http_request_header(request, BYTES_LITERAL("Accept"));
    const struct bytes name = static_site_file_name(path);
    if (static_site_content_type(path) != NULL) {
        return false;
    }
    if (accept.len > 0 && memmem(accept.data, accept.len, "text/html", 9) != NULL) {
        return true;
    }
    /* Browsers list text/html when they navigate, and send a Referer for a page's resources. */
    return bytes_find(name, '.') == name.len && (accept.len == 0 || bytes_eq_str(accept, "*/*")) &&
           http_request_header(request, BYTES_LITERAL("Referer")).len == 0 &&
           http_request_header(request, BYTES_LITERAL("Sec-Fetch-Dest")).len == 0;
}

/* Replaces the open file with a precompressed file beside it, if the client accepts one. */
static void select_precompressed_file(const struct http_request *request, struct site_file *file)
{
    static const char *const CODINGS[][2] = {{"br", ".br"}, {"gzip", ".gz"}};
    const struct bytes accepted = http_request_header(request, BYTES_LITERAL("Accept-Encoding"));
    const int plain = file->fd;
    file->coding = NULL;
    for (size_t i = 0; i < COUNT_OF(CODINGS) && file->coding == NULL; i++) {
        if (static_site_accepts_encoding(accepted, bytes_of_str(CODINGS[i][0])) &&
            open_in_release(file, CODINGS[i][1]) == ERR_OK) {
            file->coding = CODINGS[i][0];
            (void)close(plain);
        }
    }
}

/* ---- responses ------------------------------------------------------------------------------- */

static void send_error(struct http_request *request, uint16_t status, const char *text)
{
    const struct http_field fields[] = {{BYTES_LITERAL("Cache-Control"), BYTES_LITERAL("no-store")},
                                        {BYTES_LITERAL("Allow"), BYTES_LITERAL("GET, HEAD")}};
    http_respond(request,
                 &(struct http_answer){.status = status,
                                       .content_type = BYTES_LITERAL("text/plain; charset=utf-8"),
                                       .fields = fields,
                                       .field_count = status == 405 ? 2 : 1,
                                       .body = bytes_of_str(text)});
}

static void send_read_error(struct http_request *request)
{
    (void)fprintf(stderr, "error: cannot read the file for %.*s: %s\n", BYTES_PRINT(request->path),
                  strerrordesc_np(errno));
    send_error(request, 503, "The file cannot be read. See the service's logs.\n");
}

/* The location is relative, so it is also right behind a route that strips a prefix. */
static void send_slash_redirect(struct http_request *request)
{
    const struct bytes query = request->query.text;
    if (buf_printf(request->out, "./%.*s/%s%.*s", BYTES_PRINT(static_site_file_name(request->path)),
                   query.len > 0 ? "?" : "", (int)query.len,
                   query.len > 0 ? (const char *)query.data : "") != ERR_OK) {
        send_error(request, 414, "The URL is too long.\n");
        return;
    }
    const struct http_field fields[] = {
        {BYTES_LITERAL("Location"), buf_bytes(request->out)},
        {BYTES_LITERAL("Cache-Control"), BYTES_LITERAL("no-cache")}};
    http_respond(request, &(struct http_answer){
                              .status = 301, .fields = fields, .field_count = COUNT_OF(fields)});
}

static void unmap_sent_body(struct http_loan *loan)
{
    struct mmap_response_body *mapping = CONTAINER_OF(loan, struct mmap_response_body, loan);
    (void)munmap(mapping->start, mapping->len);
    mem_free(mapping);
}

static void send_body(struct http_request *request, const struct http_answer *response, int fd,
                      struct static_site_range range)
{
    const uint64_t skipped = range.first % (uint64_t)sysconf(_SC_PAGESIZE);
    const size_t len = skipped + range.len;
    errno = EFBIG;
    uint8_t *start =
        range.len <= (uint64_t)PIECES_MAX * PIECE_BYTES
            ? mmap(NULL, len, PROT_READ, MAP_SHARED, fd, (off_t)(range.first - skipped))
            : MAP_FAILED;
    if (start == MAP_FAILED) {
        send_read_error(request);
        return;
    }
    struct mmap_response_body *mapping = mem_alloc(sizeof(*mapping));
    *mapping = (struct mmap_response_body){
        .loan = {.pieces = mapping->pieces, .returned = unmap_sent_body},
        .start = start,
        .len = len};
    for (size_t at = skipped; at < len; at += PIECE_BYTES) {
        mapping->pieces[mapping->loan.count++] =
            (struct iovec){start + at, min_u64(len - at, PIECE_BYTES)};
    }
    http_respond_lent(request, response, &mapping->loan);
}

/* Applies the request's preconditions and range. The status may also be 304 or 412. */
static struct static_site_range apply_preconditions_and_range(const struct http_request *request,
                                                              uint64_t size, struct bytes etag)
{
    const struct bytes if_range = http_request_header(request, BYTES_LITERAL("If-Range"));
    const struct bytes if_match = http_request_header(request, BYTES_LITERAL("If-Match"));
    const struct bytes if_none = http_request_header(request, BYTES_LITERAL("If-None-Match"));
    if (if_match.len > 0 && !static_site_etag_matches(if_match, etag, false)) {
        return (struct static_site_range){.status = 412};
    }
    if (static_site_etag_matches(if_none, etag, true)) {
        return (struct static_site_range){.status = 304};
    }
    if (request->method == HTTP1_METHOD_HEAD || (if_range.len > 0 && !bytes_eq(if_range, etag))) {
        return (struct static_site_range){200, 0, size};
    }
    return static_site_parse_range(http_request_header(request, BYTES_LITERAL("Range")), size);
}

static void add_response_header(struct http_answer *response, struct http_field *fields,
                                const char *name, const char *value)
{
    CHECK(response->field_count < FIELDS_MAX);
    fields[response->field_count++] = (struct http_field){bytes_of_str(name), bytes_of_str(value)};
}

/* Sends the file, as the requested resource or as the page for status 404. */
static void send_file(const struct site_server *site, struct http_request *request,
                      const struct site_file *file, bool is_error_page)
{
    const struct bytes path = bytes_of_str(file->path);
    const char *type = static_site_content_type(path);
    char etag[64];
    char positions[96];
    (void)snprintf(etag, sizeof(etag), "\"%.*s-%" PRIx64 "%s%s\"", BYTES_PRINT(file->release->tag),
                   file->size, file->coding != NULL ? "-" : "",
                   file->coding != NULL ? file->coding : "");
    const struct static_site_range range =
        is_error_page ? (struct static_site_range){404, 0, file->size}
                      : apply_preconditions_and_range(request, file->size, bytes_of_str(etag));
    struct http_field fields[FIELDS_MAX];
    struct http_answer response = {.status = range.status, .fields = fields};
    add_response_header(&response, fields, "Vary", "Accept-Encoding");
    add_response_header(&response, fields, "Cache-Control",
                        range.status >= 400 ? "no-store"
                        : classify_name_hash(site, path) == STATIC_SITE_HASHED
                            ? "max-age=31536000, immutable"
                            : "no-cache");
    if (!is_error_page) {
        add_response_header(&response, fields, "ETag", etag);
        add_response_header(&response, fields, "Accept-Ranges", "bytes");
    }
    if (range.status == 206) {
        (void)snprintf(positions, sizeof(positions), "bytes %" PRIu64 "-%" PRIu64 "/%" PRIu64,
                       range.first, range.first + range.len - 1, file->size);
        add_response_header(&response, fields, "Content-Range", positions);
    } else if (range.status == 416) {
        (void)snprintf(positions, sizeof(positions), "bytes */%" PRIu64, file->size);
        add_response_header(&response, fields, "Content-Range", positions);
    }
    if (range.status != 304 && range.status != 412 && range.status != 416) {
        response.content_type = bytes_of_str(type != NULL ? type : "application/octet-stream");
        add_response_header(&response, fields, "X-Content-Type-Options", "nosniff");
        if (file->coding != NULL) {
            add_response_header(&response, fields, "Content-Encoding", file->coding);
        }
    }
    if (range.len > 0) {
        send_body(request, &response, file->fd, range);
    } else {
        http_respond(request, &response);
    }
}

static void on_site_request(struct http_request *request)
{
    struct site_server *site = CONTAINER_OF(request->server, struct site_server, server);
    struct site_file file;
    if (request->method != HTTP1_METHOD_GET && request->method != HTTP1_METHOD_HEAD) {
        send_error(request, 405, "A static site supports only GET and HEAD.\n");
        return;
    }
    buf_clear(&site->decoded);
    enum err err = static_site_decode_path(request->path, &site->decoded);
    if (err == ERR_BAD_INPUT) {
        send_error(request, 400, "The path is malformed.\n");
        return;
    }
    struct bytes path = buf_bytes(&site->decoded);
    (void)static_site_is_path_in_directory(path, site->base, &path);
    const bool is_public = err == ERR_OK && !bytes_eq_str(path, SERVICE_FILE);
    err = is_public ? find_file(site, path, &file) : ERR_NOT_FOUND;
    if (err == ERR_NOT_FOUND && is_public && site->is_spa && is_page_request(request, path)) {
        err = open_in_current_release(site, BYTES_LITERAL("/"), "index.html", &file);
    }
    const bool is_missing = err == ERR_NOT_FOUND;
    err = is_missing ? open_in_current_release(site, BYTES_LITERAL("/"), "404.html", &file) : err;
    if (err == ERR_OK) {
        select_precompressed_file(request, &file);
        send_file(site, request, &file, is_missing);
        (void)close(file.fd);
    } else if (err == ERR_MISMATCH) {
        send_slash_redirect(request);
    } else if (err == ERR_NOT_FOUND) {
        send_error(request, 404, "Not found.\n");
    } else {
        send_read_error(request);
    }
}

/* ---- starting -------------------------------------------------------------------------------- */

enum err static_server_build_command_line(const struct manifest_static *site,
                                          const struct bytes *artifacts, size_t count,
                                          struct buf *to)
{
    const struct bytes base = site->base.len > 0 ? site->base : BYTES_LITERAL("/");
    TRY(buf_printf(to, "/proc/self/fd/%d " SERVER_FLAG " %s %.*s", FD_BINARY,
                   site->spa ? "spa" : "files", BYTES_PRINT(base)));
    for (size_t i = 0; i < count; i++) {
        CHECK(artifacts[i].len >= TAG_BYTES);
        TRY(buf_printf(to, "%c%016" PRIx64, i > 0 ? ',' : ' ', get_u64_be(artifacts[i].data)));
    }
    for (uint32_t i = 0; i < site->immutable.count; i++) {
        TRY(buf_printf(to, " %.*s", BYTES_PRINT(site->immutable.at[i].name)));
    }
    return ERR_OK;
}

static enum err listen_on_port(struct site_server *site, struct err_note *note)
{
    const struct loop_config config = {.backend = LOOP_BACKEND_EPOLL};
    struct http_limits limits = HTTP_LIMITS_DEFAULT;
    const char *host = getenv("HOST");
    const char *digits = getenv("PORT");
    struct loop *loop = NULL;
    struct net_addr addr;
    uint64_t port = 0;
    if (host == NULL || digits == NULL || text_parse_u64(bytes_of_str(digits), &port) != ERR_OK ||
        port > UINT16_MAX || net_addr_make(bytes_of_str(host), (uint16_t)port, &addr) != ERR_OK) {
        return err_note_set(note, ERR_BAD_INPUT,
                            "$HOST:$PORT is not a numeric address: remove HOST from \"env\"");
    }
    /* The gateway decides when a client is too slow, and it adds headers of its own. */
    limits.write_timeout = CLK_S(3600);
    limits.http1.field_block_max = HTTP1_OWN_BLOCK_MAX;
    limits.http1.field_count_max = HTTP1_OWN_COUNT_MAX;
    TRY(loop_new(&config, &loop, note));
    http_server_init(&site->server, loop, &limits, on_site_request);
    return http_server_listen(&site->server, &addr, NULL, false, note);
}

void static_server_main(int argc, char **argv)
{
    if (argc < ARG_IMMUTABLE || strcmp(argv[ARG_FLAG], SERVER_FLAG) != 0) {
        return;
    }
    struct err_note note = {{0}};
    struct site_server *site = mem_alloc(sizeof(*site));
    /* Other processes of this user must not reach the data directory through /proc/PID/fd. */
    (void)prctl(PR_SET_DUMPABLE, 0);
    (void)prctl(PR_SET_NAME, "flotilla-static");
    process_lift_files();
    site->is_spa = strcmp(argv[ARG_MODE], "spa") == 0;
    site->base = bytes_of_str(argv[ARG_BASE]);
    site->immutable = argv + ARG_IMMUTABLE;
    buf_init(&site->decoded, PATH_MAX);
    struct bytes tags = bytes_of_str(argv[ARG_TAGS]);
    for (struct bytes tag;
         site->release_count < COUNT_OF(site->releases) && text_next_item(&tags, &tag);) {
        const size_t i = site->release_count++;
        site->releases[i] = (struct site_release){i > 0 ? FD_BINARY + (int)i : AT_FDCWD, tag};
    }
    if (listen_on_port(site, &note) == ERR_OK) {
        loop_run(site->server.loop);
    }
    (void)fprintf(stderr, "error: cannot serve the static site: %s\n", note.text);
    _exit(1);
}
