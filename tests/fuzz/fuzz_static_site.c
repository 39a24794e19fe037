/* Fuzz target of a static site's requests: the input is a path, and the value of each header. */
#include "check/check.h"
#include "static_site/static_site.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_path(struct bytes path)
{
    struct bytes rest = path;
    CHECK(path.data[0] == '/' && bytes_find(path, 0) == path.len);
    CHECK(memmem(path.data, path.len, "//", 2) == NULL);
    CHECK(memmem(path.data, path.len, "/..", 3) == NULL);
    CHECK(!static_site_is_path_in_directory(path, BYTES_LITERAL("/a/"), &rest) ||
          rest.len == path.len - 2);
    (void)static_site_content_type(path);
    (void)static_site_detect_name_hash(path);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const uint64_t SIZES[] = {0, 1, 1000, UINT64_MAX};
    const struct bytes input = bytes_of(data, size);
    struct buf path;
    buf_init(&path, 4096);
    if (static_site_decode_path(input, &path) == ERR_OK) {
        check_path(buf_bytes(&path));
    }
    buf_done(&path);
    for (size_t i = 0; i < COUNT_OF(SIZES); i++) {
        const struct static_site_range range = static_site_parse_range(input, SIZES[i]);
        CHECK(range.first <= SIZES[i] && range.len <= SIZES[i] - range.first);
        CHECK(range.status != 206 || range.len > 0);
    }
    (void)static_site_accepts_encoding(input, BYTES_LITERAL("br"));
    (void)static_site_etag_matches(input, BYTES_LITERAL("\"a\""), true);
    return 0;
}
