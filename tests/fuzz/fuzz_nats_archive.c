/* Fuzz target of the archive in which a stream is backed up. The input is read as a whole archive,
 * as the body of a compressed frame, and as the entries inside valid frames. */
#include "nats_archive/nats_archive.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void read_in_two_pieces(struct bytes archive)
{
    const struct bytes pieces[] = {bytes_of(archive.data, archive.len / 2),
                                   bytes_from(archive, archive.len / 2)};
    struct nats_archive_reader reader;
    enum err err = ERR_INCOMPLETE;
    nats_archive_reader_init(&reader);
    for (size_t i = 0; i < COUNT_OF(pieces) && err == ERR_INCOMPLETE; i++) {
        struct nats_archive_entry entry;
        err = nats_archive_feed(&reader, pieces[i]);
        while (err == ERR_OK) {
            err = nats_archive_next(&reader, &entry);
        }
    }
    nats_archive_reader_done(&reader);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct bytes input = bytes_of(data, min_u64(size, 1 << 20));
    struct buf archive;
    buf_init(&archive, 2 << 20);
    read_in_two_pieces(input);

    struct writer w = writer_of(&archive);
    nats_archive_write_start(&w);
    write_u32(&w, (uint32_t)input.len << 8);
    write_raw(&w, input);
    read_in_two_pieces(buf_bytes(&archive));

    w = writer_of_cleared_buf(&archive);
    nats_archive_write_start(&w);
    nats_archive_write_frames(&w, input);
    read_in_two_pieces(buf_bytes(&archive));
    buf_done(&archive);
    return 0;
}
