/* Tests of io/volume: the locks of a volume, and archives that are cut off or corrupted. */
#include "volume/volume.h"

#include "archive/tar.h"
#include "file/file.h"
#include "test_dir.h"

#include <fcntl.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

#define OK(call) assert_int_equal((call), ERR_OK)

static struct {
    char root[256];
    char path[PATH_MAX];
    char copy[PATH_MAX];
    struct err_note note;
    struct volume_owner_options user;
} s;

static int set_up(void **state)
{
    (void)state;
    test_make_dir(s.root, sizeof(s.root));
    s.user = (struct volume_owner_options){geteuid(), getegid(), .writer = BYTES_LITERAL("db")};
    OK(volume_resolve_path(geteuid(), s.root, BYTES_LITERAL("data-1"), s.path, &s.note));
    OK(volume_resolve_path(geteuid(), s.root, BYTES_LITERAL("data-2"), s.copy, &s.note));
    OK(volume_create(s.path, &s.note));
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    return volume_remove(s.root, &s.note) == ERR_OK ? 0 : 1;
}

static void a_directory_name_cannot_lead_elsewhere(void **state)
{
    (void)state;
    static const char *const names[] = {"", "..", "a/b", "/etc", "a.b"};
    char text[VOLUME_DIRECTORY_MAX];
    for (size_t i = 0; i < COUNT_OF(names); i++) {
        assert_int_equal(volume_resolve_path(1, NULL, bytes_of_str(names[i]), s.copy, &s.note),
                         ERR_BAD_INPUT);
    }
    assert_int_equal(
        volume_resolve_path(geteuid() + 1, s.root, BYTES_LITERAL("a"), s.copy, &s.note),
        ERR_DENIED);
    const struct bytes name = BYTES_LITERAL("data");
    assert_int_equal(volume_directory_id(name, volume_directory_name(name, 0xabc, text)), 0xabc);
    assert_int_equal(volume_directory_id(name, BYTES_LITERAL("data-abc")), 0);
    assert_int_equal(volume_directory_id(name, BYTES_LITERAL("date-0000000000000abc")), 0);
}

static void a_service_holds_a_volume_once_and_others_share_it(void **state)
{
    (void)state;
    struct volume_attachment first;
    struct volume_attachment second;
    OK(volume_attach(s.path, &s.user, &first, &s.note));
    assert_int_equal(volume_attach(s.path, &s.user, &second, &s.note), ERR_IN_USE);
    s.user.writer = BYTES_LITERAL("backup");
    OK(volume_attach(s.path, &s.user, &second, &s.note));
    volume_detach(&first);
    assert_int_equal(volume_remove(s.path, &s.note), ERR_IN_USE);
    volume_detach(&second);
    assert_int_equal(volume_create(s.path, &s.note), ERR_IO);
    OK(volume_remove(s.path, &s.note));
    assert_int_equal(volume_attach(s.path, &s.user, &first, &s.note), ERR_NOT_FOUND);
    assert_int_equal(access(s.path, F_OK), -1);
}

/* Returns a file with the archive of a volume that has an entry of each kind. */
static int make_archive(void)
{
    char name[200] = "";
    struct volume_attachment hold;
    memset(name, 'n', sizeof(name) - 1);
    OK(volume_attach(s.path, &s.user, &hold, &s.note));
    assert_int_equal(mkdirat(hold.dir, "dir", 0700), 0);
    int fd = openat(hold.dir, "dir/file", O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    OK(file_write_fd(fd, BYTES_LITERAL("contents")));
    assert_int_equal(close(fd) | linkat(hold.dir, "dir/file", hold.dir, name, 0) |
                         symlinkat(name, hold.dir, "link") | mkfifoat(hold.dir, "fifo", 0600) |
                         fchmodat(hold.dir, "dir", 0500, 0),
                     0);
    volume_detach(&hold);
    fd = memfd_create("archive", MFD_CLOEXEC);
    OK(volume_backup(s.path, fd, &s.note));
    return fd;
}

static enum err restore_from_start(int archive)
{
    assert_int_equal(lseek(archive, 0, SEEK_SET), 0);
    return volume_restore(s.copy, archive, &s.note);
}

static void an_archive_that_is_cut_anywhere_leaves_nothing(void **state)
{
    (void)state;
    int archive = make_archive();
    OK(restore_from_start(archive));
    assert_int_equal(restore_from_start(archive), ERR_IO);
    OK(volume_check_complete(s.copy, &s.note));
    OK(volume_remove(s.copy, &s.note));
    for (off_t size = lseek(archive, 0, SEEK_END) - 256; size >= 0; size -= 256) {
        assert_int_equal(ftruncate(archive, size), 0);
        assert_int_equal(restore_from_start(archive), ERR_BAD_INPUT);
        assert_int_equal(access(s.copy, F_OK), -1);
    }
    (void)close(archive);
}

static void a_read_error_and_a_gzip_file_are_not_called_truncated(void **state)
{
    (void)state;
    int archive = open(s.root, O_RDONLY | O_CLOEXEC);
    assert_int_not_equal(volume_restore(s.copy, archive, &s.note), ERR_OK);
    assert_string_equal(s.note.text, "cannot read the archive: Is a directory");
    (void)close(archive);
    archive = memfd_create("archive", MFD_CLOEXEC);
    OK(file_write_fd(archive, BYTES_LITERAL("\x1f\x8b\x08")));
    for (off_t size = TAR_BLOCK - 1; size <= TAR_BLOCK; size++) {
        assert_int_equal(ftruncate(archive, size), 0);
        assert_int_equal(restore_from_start(archive), ERR_BAD_INPUT);
        assert_non_null(strstr(s.note.text, "compressed with gzip"));
    }
    (void)close(archive);
}

static void a_corrupt_or_erased_header_is_rejected(void **state)
{
    (void)state;
    static const char zeros[1024];
    int archive = make_archive();
    assert_int_equal(pwrite(archive, "?", 1, 512), 1);
    assert_int_equal(restore_from_start(archive), ERR_BAD_INPUT);
    assert_int_equal(pwrite(archive, zeros, sizeof(zeros), 512), sizeof(zeros));
    assert_int_equal(restore_from_start(archive), ERR_BAD_INPUT);
    assert_non_null(strstr(s.note.text, "after its end marker"));
    (void)close(archive);
}

static void repeating_an_interrupted_seed_keeps_the_files_of_others(void **state)
{
    (void)state;
    struct volume_attachment image;
    struct volume_attachment hold;
    OK(volume_create(s.copy, &s.note));
    OK(volume_attach(s.copy, &s.user, &image, &s.note));
    OK(volume_attach(s.path, &s.user, &hold, &s.note));
    assert_int_equal(mknodat(image.dir, "seed", S_IFREG | 0600, 0) |
                         mknodat(hold.use_lock, "seeding", S_IFREG | 0600, 0) |
                         mknodat(hold.dir, "upload", S_IFREG | 0600, 0),
                     0);
    OK(volume_seed_from_image(hold.path, image.dir, &s.note));
    assert_int_equal(faccessat(hold.dir, "seed", F_OK, 0) | faccessat(hold.dir, "upload", F_OK, 0),
                     0);
    volume_detach(&hold);
    volume_detach(&image);
}

/* Sends an archive with one file, and replaces that file with a link while it is being unpacked. */
static bool send_and_replace(int to, const char *target)
{
    static const uint8_t zeros[1024 * 1024]; /* more than a pipe holds */
    const struct bytes half = bytes_of(zeros, sizeof(zeros));
    uint8_t block[TAR_BLOCK];
    tar_header_encode(
        &(struct tar_header){
            .type = TAR_FILE, .mode = 0777, .size = half.len + 1, .name = BYTES_LITERAL("file")},
        block);
    return file_write_fd(to, bytes_of(block, sizeof(block))) == ERR_OK &&
           file_write_fd(to, half) == ERR_OK && chdir(s.copy) == 0 && unlink("data/file") == 0 &&
           symlink(target, "data/file") == 0 &&
           file_write_fd(to, bytes_of(zeros, 3 * sizeof(block))) == ERR_OK;
}

static void a_file_that_becomes_a_link_does_not_pass_its_mode_on(void **state)
{
    (void)state;
    struct stat target;
    int ends[2];
    int status = -1;
    assert_int_equal(pipe(ends), 0);
    const pid_t child = fork();
    if (child == 0) {
        _exit(send_and_replace(ends[1], s.path) ? 0 : 1);
    }
    (void)close(ends[1]);
    const enum err err = volume_restore(s.copy, ends[0], &s.note);
    (void)close(ends[0]);
    assert_true(waitpid(child, &status, 0) == child && status == 0);
    assert_int_equal(stat(s.path, &target), 0);
    assert_int_equal(target.st_mode & ALLPERMS, 0700);
    assert_int_not_equal(err, ERR_OK);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(a_directory_name_cannot_lead_elsewhere),
        CASE(a_service_holds_a_volume_once_and_others_share_it),
        CASE(an_archive_that_is_cut_anywhere_leaves_nothing),
        CASE(a_read_error_and_a_gzip_file_are_not_called_truncated),
        CASE(a_corrupt_or_erased_header_is_rejected),
        CASE(a_file_that_becomes_a_link_does_not_pass_its_mode_on),
        CASE(repeating_an_interrupted_seed_keeps_the_files_of_others),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
