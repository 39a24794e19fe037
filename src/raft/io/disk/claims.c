/* Reads and writes the file `claims`, which holds the WAL sequence that this node reports to each
 * peer (see claims.h).
 *
 * Layout (little-endian): since u64 | sequence u64 for each node id | crc32c of these u32 */
#include "disk/claims.h"

#include "check/check.h"
#include "crc/crc32c.h"

enum {
    AT_CLAIMS = 8,
    AT_CHECKSUM = AT_CLAIMS + 8 * CLAIMS_NODES,
    CLAIMS_BYTES = AT_CHECKSUM + 4
};

static enum err write_claims_file(struct disk *disk, const struct claims *claims,
                                  struct err_note *note)
{
    uint8_t image[CLAIMS_BYTES];
    put_u64(image, claims->since);
    for (size_t i = 0; i < CLAIMS_NODES; i++) {
        put_u64(image + AT_CLAIMS + 8 * i, claims->seq[i]);
    }
    put_u32(image + AT_CHECKSUM, crc32c(0, image, AT_CHECKSUM));
    return disk_replace(disk, CLAIMS_NAME, bytes_of(image, sizeof(image)), note);
}

/* Lowers the claims to the values in the file, or to 0 if the file is corrupt. The file is ignored
 * if a version that keeps no claims has started since it was written, because that version reported
 * its full sequence to all peers. */
static void cap_wal_claims_to_saved_file(struct claims *claims, struct bytes image)
{
    bool is_whole = image.len == CLAIMS_BYTES &&
                    get_u32(image.data + AT_CHECKSUM) == crc32c(0, image.data, AT_CHECKSUM);
    if (is_whole && get_u64(image.data) != claims->since) {
        return;
    }
    for (size_t i = 0; i < CLAIMS_NODES; i++) {
        uint64_t kept = is_whole ? get_u64(image.data + AT_CLAIMS + 8 * i) : 0;
        claims->seq[i] = kept < claims->seq[i] ? kept : claims->seq[i];
    }
}

enum err claims_start(struct disk *disk, const struct identity *identity, uint64_t wal_seq,
                      struct claims *ret_claims, struct err_note *note)
{
    CHECK(identity->claims_since > 0 && wal_seq != CLAIMS_LIFTED);
    struct claims claims = {.since = identity->claims_since};
    for (size_t i = 0; i < CLAIMS_NODES; i++) {
        claims.seq[i] = wal_seq;
    }
    struct buf image;
    buf_init(&image, 2 * (size_t)CLAIMS_BYTES);
    struct err_note why = {""};
    enum err err = disk_read_all(disk, CLAIMS_NAME, &image, &why);
    if (err == ERR_OK || err == ERR_FULL) {
        cap_wal_claims_to_saved_file(&claims,
                                     err == ERR_OK ? buf_bytes(&image) : bytes_of(NULL, 0));
    }
    buf_done(&image);
    if (err != ERR_OK && err != ERR_FULL && err != ERR_NOT_FOUND) {
        return err_note_set(note, err, "%s", why.text);
    }
    TRY(write_claims_file(disk, &claims, note));
    *ret_claims = claims;
    return ERR_OK;
}

enum err claims_lift(struct disk *disk, struct claims *claims, uint32_t node, struct err_note *note)
{
    CHECK(node < CLAIMS_NODES);
    struct claims next = *claims;
    next.seq[node] = CLAIMS_LIFTED;
    TRY(write_claims_file(disk, &next, note));
    *claims = next;
    return ERR_OK;
}
