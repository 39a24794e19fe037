/* Reads and writes the archive in which nats-server 2.15 keeps the backup of a stream.
 *
 * An archive is a sequence of entries, framed and optionally compressed in the S2 stream format.
 * S2 is Snappy's framing format with larger blocks and a code that repeats the last offset.
 *
 *   archive:  "NATSARC1" | entry ...
 *   entry:    name length | time (zigzag) | sequence | header length | data length, all varints |
 *             name | headers | data
 *
 * The entries are "state.json", one "consumers/NAME" for each consumer, the messages with their
 * subjects as names, and an entry whose fields are all empty. Only messages have a sequence.
 *
 * Sources: the package server/archive of nats-server 2.15.0, Snappy's framing_format.txt, and the
 * format description of klauspost/compress/s2. */
#ifndef NATS_ARCHIVE_NATS_ARCHIVE_H
#define NATS_ARCHIVE_NATS_ARCHIVE_H

#include "bytes/bytes.h"

#define NATS_ARCHIVE_STATE     "state.json"
#define NATS_ARCHIVE_CONSUMERS "consumers/"

enum {
    NATS_ARCHIVE_ENTRY_MAX = 32 * 1024 * 1024, /* name, headers and data together */
    NATS_ARCHIVE_INPUT_MAX = 32 * 1024 * 1024  /* input that was fed but not yet decoded */
};

struct nats_archive_entry {
    struct bytes name;
    uint64_t time_ns;
    uint64_t sequence;
    struct bytes headers;
    struct bytes data;
};

/* To write an archive, call nats_archive_write_start. Then write entries into a second buffer, and
 * pass its content to nats_archive_write_frames, in pieces of any size. */
void nats_archive_write_start(struct writer *framed);
void nats_archive_write_entry(struct writer *plain, const struct nats_archive_entry *entry);
/* Frames the bytes with checksums, and without compression. */
void nats_archive_write_frames(struct writer *framed, struct bytes plain);

/* Decodes an archive that arrives in pieces. All fields are private. */
struct nats_archive_reader {
    struct buf input;
    size_t input_at;
    struct buf plain;
    size_t plain_at;
    bool has_stream_id;
    bool has_magic;
};

void nats_archive_reader_init(struct nats_archive_reader *reader);
void nats_archive_reader_done(struct nats_archive_reader *reader);
/* Appends input. Returns ERR_FULL if more than NATS_ARCHIVE_INPUT_MAX would be waiting. */
ERR_CHECKED enum err nats_archive_feed(struct nats_archive_reader *reader, struct bytes input);
/* Returns how many bytes of the input are waiting to be decoded. */
size_t nats_archive_waiting_bytes(const struct nats_archive_reader *reader);
/* Reads the next entry, whose slices are valid until the next call. Returns ERR_INCOMPLETE if more
 * input is needed, ERR_UNSUPPORTED for an S2 stream with other content (the tar file of an earlier
 * nats-server), ERR_TOO_LARGE for an entry beyond NATS_ARCHIVE_ENTRY_MAX, or ERR_CORRUPT. */
ERR_CHECKED enum err nats_archive_next(struct nats_archive_reader *reader,
                                       struct nats_archive_entry *ret_entry);

#endif
