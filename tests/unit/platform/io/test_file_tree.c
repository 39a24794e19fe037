/* Tests the walking and the removal of directory trees. */
#include "file_tree/file_tree.h"

#include "process/program.h"
#include "test_dir.h"

#include <errno.h>
#include <sched.h>
#include <signal.h>
#include <string.h>
#include <sys/mount.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/wait.h>
#include <unistd.h>

#define OK(call)   assert_int_equal((call), ERR_OK)
#define DONE(call) assert_int_equal((call), 0)

enum {
    NOBODY = 65534,
    NO_NAMESPACE = 77
};

static char root[256];
static struct err_note note;

static bool exists(const char *path)
{
    return faccessat(AT_FDCWD, path, F_OK, AT_SYMLINK_NOFOLLOW) == 0;
}

static void make_file(const char *path)
{
    DONE(mknod(path, S_IFREG | 0600, 0));
}

/* Creates tree/sub/file and outside/file. */
static int set_up(void **state)
{
    (void)state;
    test_make_dir(root, sizeof(root));
    DONE(chdir(root));
    DONE(mkdir("tree", 0700));
    DONE(mkdir("tree/sub", 0700));
    DONE(mkdir("outside", 0700));
    make_file("tree/sub/file");
    make_file("outside/file");
    return 0;
}

static int tear_down(void **state)
{
    (void)state;
    const bool is_intact = exists("outside/file");
    return file_tree_remove(root, NULL) != ERR_OK || !is_intact;
}

/* Runs `body` in a child process, and returns its result. */
static int run_in_child(int (*body)(void))
{
    const pid_t child = fork();
    if (child == 0) {
        _exit(body());
    }
    return program_wait(child);
}

static void links_are_removed_and_never_followed(void **state)
{
    (void)state;
    DONE(symlink("../outside", "tree/link"));
    DONE(symlink("outside", "link"));
    OK(file_tree_remove("tree", &note));
    OK(file_tree_remove("link", &note));
    OK(file_tree_remove("missing", &note));
    assert_false(exists("tree") || exists("link"));
}

static int remove_with_few_descriptors(void)
{
    return setrlimit(RLIMIT_NOFILE, &(struct rlimit){100, 100}) != 0 ||
           file_tree_remove("tree", NULL) != ERR_OK;
}

static void a_tree_may_be_deeper_than_paths_and_descriptors_allow(void **state)
{
    (void)state;
    DONE(chdir("tree"));
    for (int depth = 0; depth < PATH_MAX; depth++) {
        make_file("file");
        DONE(mkdir("d", 0700));
        DONE(chdir("d"));
    }
    DONE(chdir(root));
    DONE(run_in_child(remove_with_few_descriptors));
    assert_false(exists("tree"));
}

static bool give_up_root(void)
{
    return geteuid() != 0 || ((chown(".", NOBODY, NOBODY) | chown("tree", NOBODY, NOBODY) |
                               chown("tree/sub", NOBODY, NOBODY)) == 0 &&
                              setuid(NOBODY) == 0);
}

static int remove_without_root(void)
{
    return !give_up_root() || file_tree_remove("tree", NULL) != ERR_OK;
}

static void directories_without_permissions_are_removed(void **state)
{
    (void)state;
    DONE(chmod("tree/sub", 0));
    DONE(chmod("tree", 0500));
    DONE(run_in_child(remove_without_root));
    assert_false(exists("tree"));
}

static int remove_around_bind_mount(void)
{
    if (unshare(CLONE_NEWNS | (geteuid() != 0 ? CLONE_NEWUSER : 0)) != 0 ||
        mount(NULL, "/", NULL, MS_REC | MS_PRIVATE, NULL) != 0 ||
        mount("outside", "tree/mounted", NULL, MS_BIND, NULL) != 0) {
        return NO_NAMESPACE;
    }
    return file_tree_remove("tree/mounted", NULL) == ERR_OK ||
           file_tree_remove("tree", &note) == ERR_OK ||
           strcmp(note.text, "cannot delete mounted in tree: it is a mount point") != 0;
}

static void a_bind_mount_is_reported_and_the_rest_is_removed(void **state)
{
    (void)state;
    DONE(mkdir("tree/mounted", 0700));
    const int code = run_in_child(remove_around_bind_mount);
    if (code == NO_NAMESPACE) {
        skip();
    }
    DONE(code);
    assert_true(exists("outside/file"));
    assert_false(exists("tree/sub"));
}

static int walk_without_root(void)
{
    static struct file_tree_walk walk;
    struct file_tree_entry entry;
    return !give_up_root() || !file_tree_enter(&walk, AT_FDCWD, "tree/sub") ||
           chmod("tree/sub", 0400) != 0 || file_tree_next(&walk, &entry) || walk.error != EACCES;
}

static void a_walk_records_an_entry_that_it_cannot_read(void **state)
{
    (void)state;
    DONE(run_in_child(walk_without_root));
}

static int start_cleaner_and_die(void)
{
    struct file_tree_cleaner cleaner;
    if (setpgid(0, 0) != 0 || !file_tree_cleaner_start(&cleaner, "tree") ||
        !exists("tree/sub/file")) {
        return 1;
    }
    return kill(0, SIGKILL);
}

static void the_cleaner_outlives_a_killed_process_group(void **state)
{
    (void)state;
    DONE(prctl(PR_SET_CHILD_SUBREAPER, 1));
    assert_int_equal(run_in_child(start_cleaner_and_die), -SIGKILL);
    assert_true(wait(NULL) > 0);
    assert_false(exists("tree"));
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, set_up, tear_down)
    const struct CMUnitTest tests[] = {
        TEST(links_are_removed_and_never_followed),
        TEST(a_tree_may_be_deeper_than_paths_and_descriptors_allow),
        TEST(directories_without_permissions_are_removed),
        TEST(a_bind_mount_is_reported_and_the_rest_is_removed),
        TEST(a_walk_records_an_entry_that_it_cannot_read),
        TEST(the_cleaner_outlives_a_killed_process_group),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
