/* Tests the creation and the atomic replacement of small files. */
#include "file/file_replace.h"

#include "file/file.h"
#include "test_dir.h"

#include <errno.h>
#include <fcntl.h>
#include <glob.h>
#include <sys/file.h>
#include <unistd.h>

#define OK(call) assert_int_equal((call), ERR_OK)
#define OLD      BYTES_LITERAL("old")
#define NEW      BYTES_LITERAL("new")

static char root[256];
static struct err_note note;
/* One letter for each call of fsync: f for a file, d for a directory. */
static char syncs[8];
static bool fails_sync;
static bool has_rival; /* another writer creates "other" during the next fsync */

int __wrap_fsync(int fd);

int __wrap_fsync(int fd)
{
    struct stat status;
    assert_int_equal(fstat(fd, &status), 0);
    syncs[strlen(syncs)] = S_ISDIR(status.st_mode) ? 'd' : 'f';
    if (has_rival) {
        has_rival = false;
        OK(file_create("other", OLD, (struct file_options){FILE_NOT_SYNCED, 0666, NULL}, &note));
    }
    errno = ENOSPC;
    return fails_sync ? -1 : 0;
}

static int set_up(void **state)
{
    (void)state;
    test_make_dir(root, sizeof(root));
    (void)umask(022);
    memset(syncs, 0, sizeof(syncs));
    fails_sync = false;
    assert_int_equal(chdir(root), 0);
    OK(file_create("file", OLD, (struct file_options){FILE_NOT_SYNCED, 0666, NULL}, &note));
    return 0;
}

/* Fails if a temporary file is left. */
static int tear_down(void **state)
{
    (void)state;
    (void)remove("other");
    return unlink("file") | rmdir(root);
}

static void assert_file(const char *path, struct bytes contents, mode_t mode)
{
    struct buf found;
    struct stat status;
    buf_init(&found, 100);
    OK(file_read(path, &found, &note));
    assert_true(bytes_eq(buf_bytes(&found), contents));
    buf_done(&found);
    assert_int_equal(lstat(path, &status), 0);
    assert_int_equal(status.st_mode, S_IFREG | mode);
}

static void durability_decides_whether_file_and_directory_are_synced(void **state)
{
    (void)state;
    OK(file_replace("file", NEW, (struct file_options){FILE_NOT_SYNCED, 0666, NULL}, &note));
    assert_file("file", NEW, 0644);
    assert_string_equal(syncs, "");
    OK(file_replace("file", OLD, FILE_PRIVATE_SYNCED, &note));
    assert_file("file", OLD, 0600);
    assert_string_equal(syncs, "fd");
}

static void a_failure_keeps_the_old_file_and_leaves_no_other(void **state)
{
    (void)state;
    assert_int_equal(mkdir("other", 0700), 0);
    assert_int_not_equal(file_replace("other", NEW, FILE_PRIVATE_SYNCED, &note), ERR_OK);
    fails_sync = true;
    assert_int_equal(file_replace("file", NEW, FILE_PRIVATE_SYNCED, &note), ERR_NO_SPACE);
    assert_string_equal(note.text, "cannot write file: No space left on device");
    assert_file("file", OLD, 0644);
    glob_t found;
    assert_int_equal(glob("*", 0, NULL, &found), 0);
    assert_int_equal(found.gl_pathc, 2);
    globfree(&found);
}

static void the_next_writer_removes_the_file_of_a_killed_one(void **state)
{
    (void)state;
    static const char *const KEPT[] = {"file.11111111.tmp", "file.notes.tmp", "other.00000000.tmp"};
    OK(file_create("file.0123abcd.tmp", OLD, (struct file_options){FILE_NOT_SYNCED, 0600, NULL},
                   &note));
    for (size_t i = 0; i < COUNT_OF(KEPT); i++) {
        OK(file_create(KEPT[i], OLD, (struct file_options){FILE_NOT_SYNCED, 0600, NULL}, &note));
    }
    const int running_writer = open(KEPT[0], O_WRONLY | O_CLOEXEC);
    assert_int_equal(flock(running_writer, LOCK_EX), 0);
    OK(file_replace("file", NEW, FILE_PRIVATE_SYNCED, &note));
    assert_int_equal(close(running_writer), 0);
    assert_int_equal(access("file.0123abcd.tmp", F_OK), -1);
    for (size_t i = 0; i < COUNT_OF(KEPT); i++) {
        assert_int_equal(unlink(KEPT[i]), 0);
    }
}

static void a_new_file_appears_only_when_it_is_complete_and_replaces_no_rival(void **state)
{
    (void)state;
    has_rival = true;
    assert_int_equal(file_create("other", NEW, FILE_PRIVATE_SYNCED, &note), ERR_EXISTS);
    assert_file("other", OLD, 0644);
}

static void a_link_is_never_followed(void **state)
{
    (void)state;
    assert_int_equal(symlink("file", "other"), 0);
    assert_int_equal(file_create("other", NEW, FILE_PRIVATE_SYNCED, &note), ERR_EXISTS);
    OK(file_replace("other", NEW, FILE_PRIVATE_SYNCED, &note));
    assert_file("other", NEW, 0600);
    assert_file("file", OLD, 0644);
}

static void owner_and_mode_can_be_copied(void **state)
{
    (void)state;
    struct stat status = {.st_mode = S_ISUID | 0660, .st_uid = 1234};
    OK(file_replace("file", NEW, (struct file_options){.like = &status}, &note));
    assert_file("file", NEW, 0660);
    assert_int_equal(stat("file", &status), 0);
    assert_int_equal(status.st_uid, geteuid() == 0 ? 1234 : geteuid());
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(durability_decides_whether_file_and_directory_are_synced),
        TEST(a_failure_keeps_the_old_file_and_leaves_no_other),
        TEST(the_next_writer_removes_the_file_of_a_killed_one),
        TEST(a_new_file_appears_only_when_it_is_complete_and_replaces_no_rival),
        TEST(a_link_is_never_followed),
        TEST(owner_and_mode_can_be_copied),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
