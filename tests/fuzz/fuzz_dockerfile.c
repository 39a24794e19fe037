/* Fuzzes the rewriting of Dockerfiles. The input is also the ignore file. A file without options,
 * patterns, here-documents, variables and volumes stays as it is. */
#include "bytes/buf_local.h"
#include "image/image_dockerfile.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static enum err copy_context(void *context, struct bytes ignored, struct buf *to)
{
    (void)context;
    CHECK(ignored.len > 0);
    return buf_printf(to, "image");
}

static bool mentions_volume(struct bytes file)
{
    const struct bytes word = BYTES_LITERAL("VOLUME");
    for (size_t at = 0; at + word.len <= file.len; at++) {
        if (bytes_eq_nocase(bytes_of(file.data + at, word.len), word)) {
            return true;
        }
    }
    return false;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct bytes file = bytes_of(data, size);
    BUF_LOCAL(adapted, SIZE_MAX);
    CHECK_OK(image_adapt_dockerfile(file, file, BYTES_LITERAL(""), &adapted));
    CHECK(bytes_find(file, '-') < size || bytes_find(file, '<') < size ||
          bytes_find(file, '*') < size || bytes_eq(buf_bytes(&adapted), file));
    BUF_LOCAL(rewritten, SIZE_MAX);
    CHECK_OK(image_rewrite_exclusions(
        file, &(struct image_context_copier){.copy = copy_context, .directory = "/nonexistent"},
        &rewritten));
    CHECK(bytes_find(file, '=') < size || bytes_eq(buf_bytes(&rewritten), file));
    BUF_LOCAL(resolved, SIZE_MAX);
    CHECK_OK(image_resolve_stages(file, BYTES_LITERAL("A=b"), &resolved));
    CHECK(bytes_find(file, '$') < size || bytes_eq(buf_bytes(&resolved), file));
    BUF_LOCAL(reordered, SIZE_MAX);
    CHECK_OK(image_move_volumes(file, &reordered));
    CHECK(reordered.len >= size);
    CHECK(mentions_volume(file) || bytes_eq(buf_bytes(&reordered), file));
    return 0;
}
