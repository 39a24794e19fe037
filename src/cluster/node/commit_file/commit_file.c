/* Reads the `commit` file at startup, and overwrites it in a background job at most every 250
 * ms. */
#include "commit_file/commit_file.h"

#include "check/check.h"
#include "crc/crc32c.h"
#include "mem/mem.h"

#define COMMIT_NAME  "commit"
#define COMMIT_EVERY CLK_MS(250)

enum {
    META_GROUP = 1,
    COMMIT_FIELDS_BYTES = 24,
    COMMIT_BYTES = COMMIT_FIELDS_BYTES + 4
};

/* The open `commit` file. At most one write job runs at a time. */
struct commit_file {
    struct job job;
    struct disk_file *file;
    bool writing;
    clk_ns write_at;
    raft_index written;
    uint8_t content[COMMIT_BYTES]; /* owned by the write job while it runs */
};

static struct raft_position decode_commit_file(const uint8_t content[COMMIT_BYTES],
                                               uint64_t cluster_id)
{
    struct reader r = reader_of(bytes_of(content, COMMIT_BYTES));
    bool is_same_cluster = read_u64(&r) == cluster_id;
    struct raft_position committed;
    committed.index = read_u64(&r);
    committed.term = read_u64(&r);
    bool is_whole = read_u32(&r) == crc32c(0, content, COMMIT_FIELDS_BYTES);
    return is_same_cluster && is_whole ? committed : (struct raft_position){0};
}

struct raft_position commit_file_open(struct disk *disk, uint64_t cluster_id,
                                      struct commit_file **ret_commit)
{
    struct err_note note;
    struct disk_file *file = NULL;
    enum err err = disk_open(disk, COMMIT_NAME, &file, &note);
    if (err == ERR_NOT_FOUND) {
        err = disk_create(disk, COMMIT_NAME, &file, &note);
    }
    if (err != ERR_OK) {
        /* for example on a full disk; the node runs without the file */
        return (struct raft_position){0};
    }
    struct commit_file *commit = mem_alloc(sizeof(*commit));
    size_t got = 0;
    commit->file = file;
    *ret_commit = commit;
    err = disk_read(file, 0, commit->content, COMMIT_BYTES, &got, &note);
    return err == ERR_OK && got == COMMIT_BYTES ? decode_commit_file(commit->content, cluster_id)
                                                : (struct raft_position){0};
}

static void write_commit_file(struct job *job)
{
    struct commit_file *commit = CONTAINER_OF(job, struct commit_file, job);
    struct err_note note;
    enum err err = disk_write(commit->file, 0, bytes_of(commit->content, COMMIT_BYTES), &note);
    (void)err; /* a failing disk is reported by the WAL */
}

static void on_commit_file_written(struct job *job)
{
    CONTAINER_OF(job, struct commit_file, job)->writing = false;
}

void commit_file_turn(struct commit_file *commit, struct jobs *jobs, struct engine *engine,
                      raft_index index, clk_ns now)
{
    if (commit == NULL || commit->writing || now < commit->write_at || index == commit->written) {
        return;
    }
    put_u64(commit->content, engine_cluster_id(engine));
    put_u64(commit->content + 8, index);
    put_u64(commit->content + 16, raft_term_at(engine_raft(engine), META_GROUP, index));
    put_u32(commit->content + COMMIT_FIELDS_BYTES, crc32c(0, commit->content, COMMIT_FIELDS_BYTES));
    commit->job = (struct job){.work = write_commit_file, .done = on_commit_file_written};
    commit->writing = jobs_run(jobs, &commit->job) == ERR_OK;
    commit->written = commit->writing ? index : commit->written;
    commit->write_at = now + COMMIT_EVERY;
}

void commit_file_free(struct commit_file *commit)
{
    if (commit != NULL) {
        CHECK(!commit->writing);
        disk_close(commit->file);
        mem_free(commit);
    }
}
