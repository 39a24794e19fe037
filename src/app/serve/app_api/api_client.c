/* Serves the static binary, so that people and CI jobs get the command line without a compiler.
 *
 *   GET client                   the platforms for which this node has a binary, with checksums
 *   GET client/PLATFORM          the binary; PLATFORM is the output of `uname -s`-`uname -m`
 *   GET client/PLATFORM.sha256   its checksum, in the format of sha256sum
 *
 * The binary is no secret, so the routes need no token. Worker threads do all file access. A
 * download holds one piece of the file at a time, and a file is hashed only when it has changed. */
#include "app_api/app_api.h"

#include "jobs/jobs.h"
#include "mem/mem.h"
#include "node/node_ext.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <openssl/evp.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <sys/auxv.h>
#include <sys/stat.h>
#include <sys/utsname.h>
#include <unistd.h>

enum {
    /* Limit (count): The downloads of the static client that a node serves at the same time. */
    CLIENT_DOWNLOADS_MAX = 64,
    PIECE_BYTES = 64 * 1024,
    SHA256_BYTES = 32,
    SHA256_TEXT_MAX = 2 * SHA256_BYTES + 1
};

#define PLATFORM_PREFIX "Linux-"
#define CHECKSUM_SUFFIX ".sha256"

static const struct platform {
    const char *name;
    const char *architecture; /* as in the names of packages */
} PLATFORMS[] = {{PLATFORM_PREFIX "x86_64", "amd64"}, {PLATFORM_PREFIX "aarch64", "arm64"}};

/* The last checksum for each platform, and the file that it belongs to. */
static struct {
    pthread_mutex_t lock;
    struct stat files[COUNT_OF(PLATFORMS)];
    char checksums[COUNT_OF(PLATFORMS)][SHA256_TEXT_MAX];
} cache = {.lock = PTHREAD_MUTEX_INITIALIZER};

static atomic_uint download_count;

/* The state of one request. Allocated by web_op_new. */
struct client_request {
    struct web_op op; /* must be the first member */
    struct web_ask web;
    struct job job;
    size_t platform; /* the requested index in PLATFORMS, or their count */
    enum err err;
    char directory[PATH_MAX];
    char checksums[COUNT_OF(PLATFORMS)][SHA256_TEXT_MAX]; /* "" if the node has no such file */
    int fd;                                               /* of a download; otherwise -1 */
    uint8_t *piece;                                       /* of a download; otherwise NULL */
    size_t piece_len;
};

/* ---- on a worker thread ---------------------------------------------------------------------- */

/* Finds PREFIX/lib/flotilla/client for a program that is PREFIX/bin/flotilla. */
static enum err find_directory(char ret_directory[PATH_MAX])
{
    char program[PATH_MAX - 32] = "";
    if (readlink("/proc/self/exe", program, sizeof(program) - 1) < 0) {
        return err_from_errno(errno);
    }
    for (int level = 0; level < 2 && strrchr(program, '/') != NULL; level++) {
        *strrchr(program, '/') = '\0';
    }
    (void)snprintf(ret_directory, PATH_MAX, "%s/lib/flotilla/client", program);
    return ERR_OK;
}

static int open_binary(const char *directory, const struct platform *platform)
{
    struct utsname machine;
    const bool is_static = getauxval(AT_BASE) == 0;
    if (is_static && uname(&machine) == 0 &&
        strcmp(machine.machine, platform->name + strlen(PLATFORM_PREFIX)) == 0) {
        return open("/proc/self/exe", O_RDONLY | O_CLOEXEC);
    }
    char path[PATH_MAX + 32];
    (void)snprintf(path, sizeof(path), "%s/flotilla-%s", directory, platform->architecture);
    return open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
}

static enum err hash_file(int fd, char ret_text[SHA256_TEXT_MAX])
{
    uint8_t piece[8 * 1024];
    uint8_t hash[SHA256_BYTES];
    EVP_MD_CTX *state = EVP_MD_CTX_new();
    bool is_good = state != NULL && EVP_DigestInit_ex(state, EVP_sha256(), NULL) == 1;
    off_t offset = 0;
    for (ssize_t len = 0; is_good && (len = pread(fd, piece, sizeof(piece), offset)) != 0;) {
        is_good = len > 0 && EVP_DigestUpdate(state, piece, (size_t)len) == 1;
        offset += len;
    }
    is_good = is_good && EVP_DigestFinal_ex(state, hash, NULL) == 1;
    EVP_MD_CTX_free(state);
    for (size_t i = 0; is_good && i < sizeof(hash); i++) {
        (void)snprintf(ret_text + 2 * i, 3, "%02x", hash[i]);
    }
    return is_good ? ERR_OK : ERR_IO;
}

static enum err get_checksum(int fd, size_t platform, char ret_text[SHA256_TEXT_MAX])
{
    struct stat file;
    if (fstat(fd, &file) != 0 || !S_ISREG(file.st_mode)) {
        return ERR_IO;
    }
    enum err err = ERR_OK;
    (void)pthread_mutex_lock(&cache.lock);
    const struct stat *known = &cache.files[platform];
    if (file.st_dev != known->st_dev || file.st_ino != known->st_ino ||
        file.st_size != known->st_size || file.st_ctim.tv_sec != known->st_ctim.tv_sec ||
        file.st_ctim.tv_nsec != known->st_ctim.tv_nsec) {
        err = hash_file(fd, cache.checksums[platform]);
    }
    if (err == ERR_OK) {
        cache.files[platform] = file;
        memcpy(ret_text, cache.checksums[platform], SHA256_TEXT_MAX);
    }
    (void)pthread_mutex_unlock(&cache.lock);
    return err;
}

/* Gets the checksums of all binaries. A download keeps its file open. */
static void inspect_binaries(struct job *job)
{
    struct client_request *request = CONTAINER_OF(job, struct client_request, job);
    request->err = find_directory(request->directory);
    for (size_t i = 0; i < COUNT_OF(PLATFORMS) && request->err == ERR_OK; i++) {
        const int fd = open_binary(request->directory, &PLATFORMS[i]);
        if (fd < 0) {
            request->err = errno == ENOENT ? ERR_OK : err_from_errno(errno);
            continue;
        }
        request->err = get_checksum(fd, i, request->checksums[i]);
        if (i == request->platform && request->piece != NULL) {
            request->fd = fd;
        } else {
            (void)close(fd);
        }
    }
}

static void read_piece(struct job *job)
{
    struct client_request *request = CONTAINER_OF(job, struct client_request, job);
    const ssize_t len = read(request->fd, request->piece, PIECE_BYTES);
    request->err = len < 0 ? ERR_IO : ERR_OK;
    request->piece_len = len < 0 ? 0 : (size_t)len;
}

/* ---- on the request's thread ----------------------------------------------------------------- */

static void release(struct web_op *op)
{
    struct client_request *request = CONTAINER_OF(op, struct client_request, op);
    jobs_stop(&request->job);
    if (request->fd >= 0) {
        (void)close(request->fd);
    }
    if (request->piece != NULL) {
        mem_free(request->piece);
        atomic_fetch_sub(&download_count, 1);
    }
}

/* Returns the HTTP request, which the caller must end. */
static struct http_request *finish(struct client_request *request)
{
    release(&request->op);
    web_op_end(&request->op);
    return request->op.request;
}

/* A disconnection does not cancel a job, because this thread would have to wait for it. */
static enum err run_job(struct client_request *request, void (*work)(struct job *job),
                        void (*done)(struct job *job))
{
    request->op.for_client_only = false;
    request->job = (struct job){.work = work, .done = done, .rank = JOB_WEB};
    return jobs_run(node_jobs(request->op.frontend->web->edge), &request->job);
}

static void on_piece_read(struct job *job);

static void read_next_piece(struct client_request *request)
{
    if (run_job(request, read_piece, on_piece_read) != ERR_OK) {
        http_request_cancel(finish(request));
    }
}

static void send_piece(struct http_request *http)
{
    struct client_request *request = CONTAINER_OF(http->user, struct client_request, op);
    const enum err err = http_respond_write(http, bytes_of(request->piece, request->piece_len));
    if (err == ERR_OK) {
        read_next_piece(request);
    } else if (err == ERR_FULL) {
        request->op.for_client_only = true;
        http_respond_on_room(http, send_piece);
    } else {
        http_request_cancel(finish(request));
    }
}

static void on_piece_read(struct job *job)
{
    struct client_request *request = CONTAINER_OF(job, struct client_request, job);
    struct http_request *http = request->op.request;
    if (request->err != ERR_OK || http->gone) {
        http_request_cancel(finish(request));
    } else if (request->piece_len == 0 || http->method == HTTP1_METHOD_HEAD) {
        http_respond_end(finish(request));
    } else {
        send_piece(http);
    }
}

static void respond_with_list(const struct client_request *request)
{
    struct json_out out;
    web_json_object_begin(&request->web, &out);
    json_out_field_str(&out, "directory", request->directory);
    json_out_field_array(&out, "clients");
    for (size_t i = 0; i < COUNT_OF(PLATFORMS); i++) {
        if (request->checksums[i][0] != '\0') {
            json_out_object(&out);
            json_out_field_str(&out, "platform", PLATFORMS[i].name);
            json_out_field_str(&out, "sha256", request->checksums[i]);
            json_out_object_end(&out);
        }
    }
    json_out_array_end(&out);
    web_send_json_object(&request->web, &out);
}

static void reject_platform(const struct client_request *request)
{
    const char *available = "none";
    if (request->platform == COUNT_OF(PLATFORMS)) {
        web_refuse(request->op.frontend, request->op.request, ERR_NOT_FOUND,
                   "there is no client for %.*s: Flotilla runs on Linux, on x86_64 or aarch64. On "
                   "macOS or Windows, use a Linux virtual machine, a container or WSL 2",
                   BYTES_PRINT(request->web.rest));
        return;
    }
    for (size_t i = 0; i < COUNT_OF(PLATFORMS); i++) {
        available = request->checksums[i][0] != '\0' ? PLATFORMS[i].name : available;
    }
    const struct platform *platform = &PLATFORMS[request->platform];
    web_refuse(request->op.frontend, request->op.request, ERR_NOT_FOUND,
               "this node has no static client for your architecture, %s (it has: %s): copy "
               "flotilla-static_VERSION_%s to %s/flotilla-%s on each node",
               platform->name, available, platform->architecture, request->directory,
               platform->architecture);
}

static void on_binaries_inspected(struct job *job)
{
    struct client_request *request = CONTAINER_OF(job, struct client_request, job);
    if (request->err == ERR_OK && request->fd >= 0) {
        http_respond_begin(
            request->op.request,
            &(struct http_answer){.status = 200,
                                  .content_type = BYTES_LITERAL("application/octet-stream")});
        read_next_piece(request);
        return;
    }
    struct http_request *http = finish(request);
    if (request->err != ERR_OK) {
        web_refuse(request->op.frontend, http, ERR_IO, "cannot read the static client in %s: %s",
                   request->directory, err_text(request->err));
    } else if (request->web.rest.len == 0) {
        respond_with_list(request);
    } else if (request->platform == COUNT_OF(PLATFORMS) ||
               request->checksums[request->platform][0] == '\0') {
        reject_platform(request);
    } else {
        http_respond_text(http, 200, "%s  flotilla\n", request->checksums[request->platform]);
    }
}

void api_get_static_client(const struct web_ask *web)
{
    struct client_request *request = web_op_new(web->frontend, web->http, sizeof(*request));
    if (request == NULL) {
        return;
    }
    const struct bytes suffix = BYTES_LITERAL(CHECKSUM_SUFFIX);
    const bool wants_checksum = web->rest.len > suffix.len &&
                                bytes_eq(bytes_from(web->rest, web->rest.len - suffix.len), suffix);
    request->web = *web;
    request->web.rest.len -= wants_checksum ? suffix.len : 0;
    while (request->platform < COUNT_OF(PLATFORMS) &&
           !bytes_eq_str(request->web.rest, PLATFORMS[request->platform].name)) {
        request->platform++;
    }
    if (!wants_checksum && request->platform < COUNT_OF(PLATFORMS)) {
        if (atomic_fetch_add(&download_count, 1) >= CLIENT_DOWNLOADS_MAX) {
            atomic_fetch_sub(&download_count, 1);
            web_refuse(web->frontend, web->http, ERR_FULL,
                       "this node already serves %d downloads of the client: try again later",
                       CLIENT_DOWNLOADS_MAX);
            return;
        }
        request->piece = mem_alloc(PIECE_BYTES);
    }
    request->fd = -1;
    request->op.cancel = release;
    web_op_begin(&request->op);
    const enum err err = run_job(request, inspect_binaries, on_binaries_inspected);
    if (err != ERR_OK) {
        web_refuse(web->frontend, finish(request), err, NULL);
    }
}
