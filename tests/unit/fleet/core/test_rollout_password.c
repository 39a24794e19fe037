/* Tests the rollout of a new password to a server with the key `password`. */
#include "rollout_rig.h"

#include "bytes/buf_local.h"
#include "fleet/fleet_release.h"
#include "secret_store/secret_store.h"

#define SERVER "name=shop;image=redis;run=serve;password.variable=A;env=A:secret:a,B:secret:b"

/* Deploys the same server with these versions of its two secrets. */
static void deploy_with_versions(uint32_t password, uint32_t other)
{
    uint8_t hash[FLEET_HASH_BYTES] = {0};
    const uint8_t files[FLEET_HASH_BYTES] = {1};
    BUF_LOCAL(manifest, SHAPE_BYTES_MAX);
    BUF_LOCAL(pins, SHAPE_BYTES_MAX);
    struct writer w = writer_of(&pins);
    secret_reference_write(&w, (struct secret_reference){BYTES_LITERAL("a"), password});
    secret_reference_write(&w, (struct secret_reference){BYTES_LITERAL("b"), other});
    for (uint32_t node = 1; node <= NODES; node++) {
        offer_node(node, 1024, "flotilla.containers=ready");
    }
    put_u32(hash, ++s.version);
    manifest_text(SERVER, &manifest);
    const struct fleet_release release = {{hash, sizeof(hash)},
                                          .manifest = buf_bytes(&manifest),
                                          .artifact = {files, sizeof(files)},
                                          .secrets = buf_bytes(&pins)};
    OK(fleet_deploy_encode(&release, false, &s.w->body));
    run_now(fleet_deploy_command_kind(release.manifest));
    advance_time(MINUTES);
}

static void report_text(const char *text)
{
    struct fleet_row row = read_row(SHOP, FLEET_REPORT, 1);
    row.report.text = bytes_of_str(text);
    OK(fleet_report_encode_begin(&s.w->body));
    OK(fleet_append_row(&row, &s.w->body));
    run_now(FLEET_CMD_REPORT);
    advance_time(1000);
}

static void a_new_password_keeps_the_instance_and_waits_for_its_report(void **state)
{
    (void)state;
    deploy_with_versions(1, 1);
    deploy_with_versions(3, 1);
    assert_int_equal(read_row(SHOP, FLEET_INSTANCE, 1).instance.release, 2);
    assert_int_equal(phase_of(2), FLEET_PROMOTING);
    report_text(FLEET_ACCEPTS_PASSWORD " 4, 2");
    assert_int_equal(phase_of(2), FLEET_PROMOTING);
    report_text(FLEET_ACCEPTS_PASSWORD " 4, 3, 1");
    assert_int_equal(phase_of(2), FLEET_STABLE);
}

static void a_password_that_cannot_be_set_fails_the_release_and_keeps_the_instance(void **state)
{
    (void)state;
    deploy_with_versions(1, 1);
    deploy_with_versions(2, 1);
    report_text(FLEET_PASSWORD_FAILED "the disk is full");
    assert_int_equal(phase_of(2), FLEET_FAILED);
    const struct fleet_instance instance = read_row(SHOP, FLEET_INSTANCE, 1).instance;
    assert_int_equal(instance.release, 1);
    assert_int_equal(instance.desired, FLEET_SERVING);
}

static void another_secret_still_needs_a_new_instance(void **state)
{
    (void)state;
    deploy_with_versions(1, 1);
    deploy_with_versions(1, 2);
    assert_int_equal(read_row(SHOP, FLEET_INSTANCE, 1).instance.release, 1);
    assert_int_equal(read_row(SHOP, FLEET_INSTANCE, 2).instance.release, 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        STORY(a_new_password_keeps_the_instance_and_waits_for_its_report),
        STORY(a_password_that_cannot_be_set_fails_the_release_and_keeps_the_instance),
        STORY(another_secret_still_needs_a_new_instance),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
