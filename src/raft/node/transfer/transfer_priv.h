/* Declares the internals of snapshot transfers: the frames, the state machines of sender and
 * receiver, and the rules for their jobs.
 *
 *   out:  WAITING -> OPENING -> OFFERED -> STREAMING -> ENDED -> (reported, file closed) -> freed
 *   in:   WAITING -> OPENING -> RECEIVING -> FINISHING -> HELD -> CLOSING -> (file closed)
 *         -> freed
 *
 * Any state may change to ENDED or CLOSING at any time. Each transfer has one job. While the job is
 * busy, a worker thread owns the fields marked accordingly, and the core thread changes only
 * `state`, `result` and the fields marked as its own. The *_advance functions take the next
 * possible step, and are called after every event. */
#ifndef TRANSFER_TRANSFER_PRIV_H
#define TRANSFER_TRANSFER_PRIV_H

#include "transfer/transfer.h"

#include "clk/clk.h"
#include "jobs/jobs.h"
#include "list/list.h"
#include "loop/loop.h"
#include "request_table/request_table.h"
#include "store/snapshot_file.h"
#include "terms/terms.h"

enum {
    TRANSFER_PEERS = 256, /* size of arrays indexed by node id */
    TRANSFER_HEAD = 16,
    TRANSFER_CHUNK_HEAD = TRANSFER_HEAD + 8,
    TRANSFER_TICK_MS = 200,
    TRANSFER_TELL_MS = 1000, /* interval of WAIT frames while the receiver's disk is busy */
    /* the sender times out after this long without a frame from the receiver */
    TRANSFER_SENDER_MS = 5000,
    TRANSFER_RECEIVER_MS = 30000, /* the receiver times out after this long without a chunk */
    /* minimum time from the start of a send until its failure is reported */
    TRANSFER_CALM_MS = 1000,
};

/* ---- frames: transfer_wire.c ----------------------------------------------------------------- */

enum transfer_kind {
    TRANSFER_OFFER = 1,
    TRANSFER_ACCEPT = 2,
    TRANSFER_REFUSE = 3,
    TRANSFER_CHUNK = 4,
    TRANSFER_ACK = 5,
    TRANSFER_DONE = 6,
    TRANSFER_WAIT = 7,
};

struct transfer_msg {
    enum transfer_kind kind;
    raft_group_id group;
    uint64_t number;
    raft_index index;   /* used by OFFER */
    raft_term term;     /* used by OFFER */
    uint64_t size;      /* used by OFFER */
    uint64_t offset;    /* used by ACCEPT, CHUNK and ACK */
    bool ok;            /* used by DONE */
    struct bytes bytes; /* borrowed; the data of a CHUNK, or the text of a REFUSE or DONE */
};

/* Decodes a transfer frame. Returns ERR_BAD_INPUT if it is malformed. */
ERR_CHECKED enum err transfer_decode(struct bytes body, struct transfer_msg *ret_msg);
/* Encodes a frame and returns its length. `dest` must hold TRANSFER_CHUNK_HEAD + ERR_NOTE_MAX
 * bytes. The data of a CHUNK is not written; the caller places it after the first
 * TRANSFER_CHUNK_HEAD bytes. */
size_t transfer_encode(const struct transfer_msg *msg, uint8_t *dest);

/* ---- state ----------------------------------------------------------------------------------- */

/* The snapshot transfers that one node sends and receives. */
struct transfer {
    struct transfer_cfg cfg;
    struct request_table outs; /* outgoing transfers, in the order of their transfer_send calls */
    struct list ins;
    size_t out_count;
    struct loop_timer tick;
    struct loop_call report; /* deferred call that reports the sends that have ended */
    bool stopping;

    /* By peer id: the file whose transfer was interrupted, so that the next send can resume it.
     * `index` is 0 if there is none. */
    struct {
        raft_group_id group;
        raft_index index;
        uint64_t offset; /* the offset that the peer had acknowledged */
    } broken[TRANSFER_PEERS];
};

enum transfer_out_state {
    OUT_WAITING,
    OUT_OPENING,
    OUT_OFFERED,
    OUT_STREAMING,
    OUT_ENDED,
};

enum transfer_out_work {
    OUT_OPEN,
    OUT_READ,
    OUT_CLOSE
};

struct transfer_out {
    struct job job;
    struct pending_request request; /* its ID is the number of the transfer */
    struct transfer *transfer;
    enum transfer_out_state state;
    enum transfer_out_work work;
    bool job_busy;
    bool reported;
    raft_group_id group;
    raft_node_id to;
    raft_index at_least;
    raft_index begun; /* index of a file that the peer has partly received; 0 if unknown */
    enum err result;  /* valid once the state is OUT_ENDED */
    char why[ERR_NOTE_MAX];
    clk_ns started_at;
    clk_ns heard_at;
    uint64_t next;    /* offset of the next chunk to read */
    uint64_t acked;   /* the receiver has written everything before this offset */
    size_t frame_len; /* if > 0, `frame` is filled and waits to be sent */

    /* The worker thread owns the following fields while job_busy is set. */
    uint8_t *frame; /* allocated in the states OPENING through STREAMING */
    struct snapshot_dir *dir;
    struct snapshot_source *source;
    struct snapshot_info info;
    uint64_t read_offset;
    size_t read_len;
    enum err job_err;
    struct err_note job_note;
};

enum transfer_in_state {
    IN_WAITING, /* waits for another transfer of this peer or group to end */
    IN_OPENING,
    IN_RECEIVING,
    IN_FINISHING,
    IN_HELD, /* see transfer_cfg.is_held */
    IN_CLOSING,
};

enum transfer_in_work {
    IN_OPEN,
    IN_WRITE,
    IN_FINISH,
    IN_CLOSE
};

struct transfer_chunk {
    struct list link;
    uint64_t offset;
    size_t len;
    uint8_t bytes[];
};

struct transfer_in {
    struct job job;
    struct list link;
    struct transfer *transfer;
    enum transfer_in_state state;
    enum transfer_in_work work;
    bool job_busy;
    raft_node_id from;
    uint64_t number;
    struct snapshot_offer offer;
    uint64_t came; /* offset of the next expected chunk */
    uint32_t chunk_count;
    struct list chunks; /* received chunks that wait to be written */
    clk_ns heard_at;
    clk_ns told_at; /* when the last frame was sent to the sender */

    /* The worker thread owns the following fields while job_busy is set. */
    struct snapshot_dir *dir;
    struct snapshot_sink *sink;
    struct transfer_chunk *writing;
    struct snapshot_info info;
    struct terms terms;
    uint64_t written;
    uint64_t size_bytes_max;
    raft_index floor; /* snapshot files below this index may be removed */
    enum err job_err;
    struct err_note job_note;
};

/* transfer.c */
void transfer_keep_ticking(struct transfer *transfer);
/* Logs one line about a failed transfer. */
void transfer_log_failure(const char *direction, raft_group_id group, raft_node_id node,
                          const char *why);

/* transfer_out.c */
void transfer_out_advance(struct transfer_out *out);
/* Ends an outgoing transfer with `result`, unless it has already ended. `why` is for the log and
 * may be "". */
void transfer_out_end(struct transfer_out *out, enum err result, const char *why);
void transfer_out_frame(struct transfer *transfer, raft_node_id from,
                        const struct transfer_msg *msg);
void transfer_out_tick(struct transfer_out *out, clk_ns now);
void transfer_out_start_next(struct transfer *transfer, raft_node_id to);
void transfer_out_free(struct transfer_out *out);

/* transfer_in.c */
void transfer_in_frame(struct transfer *transfer, raft_node_id from,
                       const struct transfer_msg *msg);
void transfer_in_look(struct transfer_in *in);
void transfer_in_close(struct transfer_in *in);
void transfer_in_tick(struct transfer_in *in, clk_ns now);
void transfer_in_free(struct transfer_in *in);

#endif
