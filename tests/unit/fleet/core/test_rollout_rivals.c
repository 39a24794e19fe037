/* Tests which services count as servers of the same database, and that they never overlap. */
#include "manifest/manifest_database.h"
#include "rollout_rig.h"

#define POSTGRES "image=postgres:16;volumes=v:/var/lib/postgresql/data;"
#define REDIS    "image=redis;volumes=v:/data;"
#define UNKNOWN  "image=couchdb:3;volumes=v:/opt/couchdb/data;"
#define DUMPS    "volumes=v;backup.dump=dump;backup.restore=load;"
#define ONE_FILE "volume_group.volumes=v;"
#define DATABASE "run=exec postgres;volumes=v;rollout.watch=0;"

static struct manifest load(const char *name, const char *fields)
{
    char text[512];
    struct manifest manifest;
    const char *reason = NULL;
    (void)snprintf(text, sizeof(text), "name=%s;%s", name, fields);
    buf_clear(&s.reports);
    manifest_text(text, &s.reports);
    const struct bytes row = bytes_of(arena_dup(&s.arena, buf_bytes(&s.reports)), s.reports.len);
    if (manifest_load(row, &s.arena, &manifest, &reason) != ERR_OK) {
        fail_msg("%s: %s", fields, reason);
    }
    return manifest;
}

static void only_servers_of_the_same_files_are_rivals(void **state)
{
    static const struct {
        bool are_rivals;
        const char *a;
        const char *b;
    } PAIRS[] = {
        {true, POSTGRES, POSTGRES},
        {true, POSTGRES, POSTGRES "image=hub.test:5000/postgis/postgis:17@sha256:00"},
        {true, POSTGRES, POSTGRES "container.args=-c,fsync=on"},
        {true, POSTGRES, POSTGRES "container.args=postgres,-N,200"},
        {true, POSTGRES "image=own:1", POSTGRES "image=own:2"},
        {true, REDIS, REDIS "run=exec docker-entrypoint.sh redis-server -"},
        {true, DUMPS "run=a", DUMPS "run=b"},
        {true, UNKNOWN, UNKNOWN},
        {true, UNKNOWN "volumes=v:/var/lib/couchdb", UNKNOWN "volumes=v:/var/lib/couchdb"},
        {false, UNKNOWN ONE_FILE, UNKNOWN ONE_FILE},
        {false, UNKNOWN, UNKNOWN "container.args=backup"},
        {false, UNKNOWN "volumes=v:/couchdb/uploads", UNKNOWN "volumes=v:/couchdb/uploads"},
        {true, DATABASE, DATABASE},
        {true, DATABASE, DATABASE "run=set -e\n  postgres"},
        {true, POSTGRES ONE_FILE, POSTGRES ONE_FILE "container.args=-N,200"},
        {true, REDIS ONE_FILE, REDIS ONE_FILE},
        {false, DATABASE, DATABASE "run=pg_dump \\\n  postgres"},
        {false, REDIS ONE_FILE "volumes=v:/sockets", REDIS ONE_FILE "volumes=v:/sockets"},
        {false, REDIS ONE_FILE, REDIS ONE_FILE "container.args=redis-server,/etc/replica.conf"},
        {false, POSTGRES "volumes=a:/var/lib/postgresql,v:/data",
         POSTGRES "volumes=b:/var/lib/postgresql,v:/data"},
        {false, POSTGRES, POSTGRES "container.args=pg_dump,-U,postgres"},
        {false, POSTGRES, POSTGRES "image=postgres-backup-local"},
        {false, POSTGRES, POSTGRES "volumes=v:/var/lib/postgresql/data:ro"},
        {false, POSTGRES, POSTGRES "volumes=v/other:/var/lib/postgresql/data"},
        {false, POSTGRES, POSTGRES "backup.staged=v"},
        {false, POSTGRES, POSTGRES "shareable_volumes=v"},
        {false, POSTGRES, POSTGRES "job.count=1"},
        {false, POSTGRES, REDIS},
        {false, POSTGRES "volumes=a:/var/lib/postgresql,v:/wal",
         POSTGRES "volumes=b:/var/lib/postgresql,v:/wal"},
        {false, REDIS, REDIS "container.args=--dbfilename,other.rdb"},
        {false, DUMPS "run=a", DUMPS "run=b;volume_group.volumes=v"},
        {false, DUMPS "run=a;backup.dump=sqlite3", DUMPS "run=a;backup.dump=sqlite3"},
        {false, "run=work;volumes=v", "run=work;volumes=v"},
    };

    (void)state;
    for (size_t i = 0; i < COUNT_OF(PAIRS); i++) {
        const struct manifest a = load("a", PAIRS[i].a);
        const struct manifest b = load("b", PAIRS[i].b);
        if ((manifest_find_contested_volume(&a, &b).len > 0) != PAIRS[i].are_rivals ||
            (manifest_find_contested_volume(&b, &a).len > 0) != PAIRS[i].are_rivals) {
            fail_msg("%s and %s", PAIRS[i].a, PAIRS[i].b);
        }
    }
}

static void servers_with_different_data_directories_share_a_volume(void **state)
{
    struct shape_item one = {.name = BYTES_LITERAL("PGDATA"), .text = BYTES_LITERAL("/v/one")};
    struct shape_item two = one;
    struct manifest a = load("a", POSTGRES "volumes=v:/v");
    struct manifest b = load("b", POSTGRES "volumes=v:/v");
    (void)state;
    a.env = (struct shape_list){.at = &one, .count = 1};
    b.env = (struct shape_list){.at = &two, .count = 1};
    assert_int_equal(manifest_find_contested_volume(&a, &b).len, 1);
    two.text = BYTES_LITERAL("/v/two");
    assert_int_equal(manifest_find_contested_volume(&a, &b).len, 0);
}

static void a_variable_may_choose_the_role_of_one_program(void **state)
{
    struct shape_item role = {.name = BYTES_LITERAL("ROLE"), .text = BYTES_LITERAL("worker")};
    const struct manifest a = load("a", DUMPS ONE_FILE "run=app");
    struct manifest b = load("b", DUMPS ONE_FILE "run=app");
    (void)state;
    assert_int_equal(manifest_find_contested_volume(&a, &b).len, 1);
    b.env = (struct shape_list){.at = &role, .count = 1};
    assert_int_equal(manifest_find_contested_volume(&a, &b).len, 0);
}

static void a_server_waits_for_a_rival_of_the_same_plan_until_that_has_exited(void **state)
{
    (void)state;
    submit(DATABASE "name=db");
    deploy(DATABASE, 10000);
    assert_int_equal(read_deployment().last_instance, 0);
    assert_non_null(strstr(text_of(read_deployment().waiting), "waiting for db to stop"));
    s.awaits_callers = true;
    OK(fleet_operation_encode(FLEET_REMOVE, BYTES_LITERAL("db"), 0, &s.w->body));
    run_now(FLEET_CMD_ORDER);
    advance_time(30000);
    assert_int_equal(read_deployment().last_instance, 0);
    s.awaits_callers = false;
    advance_time(1000);
    assert_int_equal(summarize_service(0, FLEET_SERVING).up, 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        STORY(only_servers_of_the_same_files_are_rivals),
        STORY(servers_with_different_data_directories_share_a_volume),
        STORY(a_variable_may_choose_the_role_of_one_program),
        STORY(a_server_waits_for_a_rival_of_the_same_plan_until_that_has_exited),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
