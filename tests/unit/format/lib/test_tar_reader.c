/* Tests the reader of tar members. Its input arrives one byte at a time. */
#include "archive/tar_reader.h"

#include "test.h"

#define OK(call) assert_int_equal((call), ERR_OK)

enum {
    PATH_BYTES_MAX = 10
};

static struct buf archive;
static struct buf other_keys;
static size_t position;
static struct tar_reader reader;
static struct err_note note;

static enum err read_one_byte(void *self, uint8_t *dest, size_t max, size_t *ret_len)
{
    (void)self;
    assert_true(max > 0);
    *ret_len = position < archive.len ? 1 : 0;
    if (*ret_len > 0) {
        *dest = archive.data[position++];
    }
    return ERR_OK;
}

static enum err collect_key(void *self, const struct tar_pax_record *record)
{
    (void)self;
    return buf_append(&other_keys, record->key);
}

static int set_up(void **state)
{
    (void)state;
    position = 0;
    buf_init(&archive, SIZE_MAX);
    buf_init(&other_keys, SIZE_MAX);
    tar_reader_init(&reader, (struct tar_reader_options){.read = read_one_byte,
                                                         .on_pax_record = collect_key,
                                                         .path_bytes_max = PATH_BYTES_MAX,
                                                         .note = &note});
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    tar_reader_done(&reader);
    buf_done(&archive);
    buf_done(&other_keys);
    return 0;
}

static void add(enum tar_type type, const char *content)
{
    uint8_t block[TAR_BLOCK];
    const size_t len = strlen(content);
    tar_header_encode(&(struct tar_header){.type = (uint8_t)type,
                                           .name = BYTES_LITERAL("short"),
                                           .user = 7,
                                           .group = 7,
                                           .size = len},
                      block);
    OK(buf_append(&archive, bytes_of(block, TAR_BLOCK)));
    memset(block, 0, TAR_BLOCK);
    OK(buf_append(&archive, bytes_of_str(content)));
    OK(buf_append(&archive, bytes_of(block, tar_padding(len))));
}

static void assert_rejected(const char *why)
{
    assert_int_equal(tar_reader_next(&reader), ERR_BAD_INPUT);
    assert_non_null(strstr(note.text, why));
    buf_clear(&archive);
    position = 0;
}

static void extension_headers_apply_to_one_member(void **state)
{
    (void)state;
    add(TAR_PAX_GLOBAL, "12 path=all\n");
    add(TAR_PAX, "19 path=0123456789\n11 mtime=1\n18 uid=4294967296\n");
    add(TAR_LONG_TARGET, "target");
    add(TAR_LINK, "");
    add(TAR_FILE, "");
    OK(tar_reader_next(&reader));
    assert_string_equal((const char *)reader.member.name.data, "0123456789");
    assert_string_equal((const char *)reader.member.target.data, "target");
    assert_int_equal(reader.member.user, UINT32_MAX);
    assert_true(bytes_eq_str(buf_bytes(&other_keys), "mtime"));
    OK(tar_reader_next(&reader));
    assert_string_equal((const char *)reader.member.name.data, "short");
    assert_string_equal((const char *)reader.member.target.data, "");
    assert_int_equal(reader.member.user, 7);
}

static void a_pax_value_of_zero_overrides_the_header(void **state)
{
    (void)state;
    add(TAR_PAX, "8 uid=0\n9 size=0\n7 gid=\n");
    add(TAR_FILE, "text");
    OK(tar_reader_next(&reader));
    assert_int_equal(reader.member.user, 0);
    assert_int_equal(reader.member.size, 0);
    assert_int_equal(reader.member.group, 7);
}

static void invalid_extension_headers_are_rejected(void **state)
{
    (void)state;
    static const char *const INVALID[] = {"11 mtime=12", "9 mtime1\n", "99 a=b\n", "2 a=b\n",
                                          "8 uid=x\n"};
    for (size_t i = 0; i < COUNT_OF(INVALID); i++) {
        add(TAR_PAX, INVALID[i]);
        assert_rejected("is corrupt");
    }
    add(TAR_LONG_NAME, "0123456789x");
    assert_rejected("too long");
    reader.options.on_pax_record = NULL;
    add(TAR_LONG_NAME, "no zero");
    assert_rejected("malformed long name");
}

static void the_end_marker_may_be_missing_only_on_request(void **state)
{
    (void)state;
    uint8_t content[4];
    add(TAR_FILE, "text");
    archive.len = TAR_BLOCK + sizeof(content);
    OK(tar_reader_next(&reader));
    OK(tar_reader_read(&reader, content, sizeof(content)));
    assert_memory_equal(content, "text", sizeof(content));
    assert_int_equal(tar_reader_read(&reader, content, 1), ERR_BAD_INPUT);
    assert_string_equal(note.text, "the archive is truncated: short");
    assert_rejected("is truncated");
    reader.options.may_lack_end_marker = true;
    OK(tar_reader_next(&reader));
    assert_true(reader.is_at_end);
}

static void paths_are_normalized_and_confined(void **state)
{
    (void)state;
    char path[] = "./a//./..b/";
    assert_true(tar_confine_path(path, 2));
    assert_string_equal(path, "a/..b");
    assert_false(tar_confine_path(path, 1));
    assert_false(tar_confine_path((char[]){"/a"}, 2));
    assert_false(tar_confine_path((char[]){"a/.."}, 2));
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(extension_headers_apply_to_one_member),
        TEST(a_pax_value_of_zero_overrides_the_header),
        TEST(invalid_extension_headers_are_rejected),
        TEST(the_end_marker_may_be_missing_only_on_request),
        TEST(paths_are_normalized_and_confined),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
