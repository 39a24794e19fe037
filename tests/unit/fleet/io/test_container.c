/* Tests of io/container that need no runtime: the bundle and the cgroups are replaced. */
#include "container/container.h"

#include "test_dir.h"

#include <sys/eventfd.h>
#include <sys/wait.h>
#include <unistd.h>

enum err __wrap_container_bundle_make(const struct container *container,
                                      const struct container_start_options *run,
                                      struct err_note *note);
__typeof__(cgroup_lift_memory_and_pid_limits) __wrap_cgroup_lift_memory_and_pid_limits;
__typeof__(cgroup_join) __wrap_cgroup_join;

enum err __wrap_container_bundle_make(const struct container *container,
                                      const struct container_start_options *run,
                                      struct err_note *note)
{
    (void)container;
    (void)run;
    (void)note;
    return ERR_OK;
}

void __wrap_cgroup_lift_memory_and_pid_limits(const struct cgroup *cgroup)
{
    (void)cgroup;
}

/* Ends the child that would execute the runtime. */
bool __wrap_cgroup_join(const struct cgroup *cgroup)
{
    (void)cgroup;
    _exit(0);
}

static void an_expired_lease_is_not_reported_as_a_slow_runtime(void **state)
{
    (void)state;
    const struct cgroup_limits limits = {0};
    const struct container container = {.runtime = "true", .limits = &limits};
    const struct container_start_options run = {.lease_timer = eventfd(1, EFD_CLOEXEC)};
    struct err_note note = {{0}};
    pid_t init = 0;
    assert_int_equal(container_start(&container, &run, &init, &note), ERR_TIMEOUT);
    assert_non_null(strstr(note.text, "the lease expired during true create"));
    assert_true(wait(NULL) > 0);
    assert_int_equal(close(run.lease_timer), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_expired_lease_is_not_reported_as_a_slow_runtime),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
