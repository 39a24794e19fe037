/* Tests address templates on a fixed list of addresses. tests/wire/consul/consul_files_diff.py
 * compares templates with a real Consul. */
#include "addr_template/addr_template.h"
#include "test.h"

/* clang-format off */
static struct addr_interface_address machine[] = {
    {{127, 0, 0, 1},   4,  8,   false, IFF_UP | IFF_LOOPBACK, "lo"},
    {{[15] = 1},       16, 128, false, IFF_UP | IFF_LOOPBACK, "lo"},
    {{172, 17, 0, 1},  4,  16,  false, IFF_UP, "veth0a"},
    {{10, 0, 0, 7},    4,  24,  true,  IFF_UP, "eth0"},
    {{0xfd, [15] = 7}, 16, 64,  true,  IFF_UP, "eth0"},
    {{8, 8, 4, 9},     4,  28,  false, IFF_UP, "eth1"},
    {{192, 168, 1, 2}, 4,  24,  false, 0,      "eth2"},
};

/* clang-format on */

/* Returns the template's result, or its error message. */
static const char *render(const char *text, enum err wanted)
{
    static struct err_note note;
    struct buf out;
    buf_init(&out, sizeof(note.text) - 1);
    struct addr_list all = {.at = machine, .count = COUNT_OF(machine)};
    enum err err = addr_template_render(bytes_of_str(text), all, &out, &note);
    if (err == ERR_OK) {
        assert_int_equal(bytes_to_cstr(buf_bytes(&out), note.text, sizeof(note.text)), ERR_OK);
    }
    buf_done(&out);
    if (err != wanted) {
        fail_msg("%s: %s", text, note.text);
    }
    return note.text;
}

static void templates_select_and_print_addresses(void **state)
{
    static const char *const CASES[][2] = {
        {"{{ GetPrivateIP }}:8301", "10.0.0.7:8301"},
        {"{{ GetPrivateIPs }}", "172.17.0.1 10.0.0.7 fd00::7"},
        {"{{GetPublicIP}} {{ GetInterfaceIP `lo` }}", "8.8.4.9 127.0.0.1"},
        {"{{ GetInterfaceIP \"eth0\" }}", "10.0.0.7"},
        {"{{ GetInterfaceIP \"nosuch\" }}", ""},
        {"{{ GetInterfaceIPs \"^eth\\\\d$\" }}", "10.0.0.7 192.168.1.2 8.8.4.9 fd00::7"},
        {"{{ GetDefaultInterfaces | include `type` `IPv6` | attr `string` }}", "fd00::7/64"},
        {"{{ . | include `network` `8.0.0.1/8|10.0.0.0/8` | join `name` `,` }}", "eth1,eth0"},
        {"{{ . | exclude `rfc` `1918|1122` | exclude `size` `128` }}", "fd00::7 8.8.4.9"},
        {"{{ . | include `flags` `down` | attr `network` }}", "192.168.1.0"},
        {"{{ . | include `address` `/16$` | attr `name` }}", "veth0a"},
        {"{{ . | sort `type,-address` | offset 1 | limit 2 }}", "172.17.0.1 127.0.0.1"},
        {"{{ . | sort `-private` | attr `address` }}", "8.8.4.9"},
        {"{{ . | unique `name` | offset -3 | len }}", "3"},
        {"{{ GetDefaultInterfaces | math `address` `-8` }}",
         "9.255.255.255 fcff:ffff:ffff:ffff:ffff:ffff:ffff:ffff"},
        {"{{ GetDefaultInterfaces | math `network` `-2` }}",
         "10.0.0.254 fd00::ffff:ffff:ffff:fffe"},
        {"{{ GetPublicInterfaces | math `mask` `15` | attr `string` }}", "8.8.0.0/15"},
        {"{{ with $all := GetDefaultInterfaces -}} {{ range $i, $one := $all }}{{ if $i }},{{ end "
         "}}"
         " {{- attr `address` $one }}{{ end }}{{ end }}",
         "10.0.0.7,fd00::7"},
        {"{{ range limit 0 . }}{{ nosuch }}{{ else }}none{{ end }}{{/* why */}}", "none"},
        {"{{ if GetInterfaceIP `x` }}a{{ else if gt (len .) 7 }}b{{ else }}c{{ end }}", "c"},
        {"{{ $a := 1 }}{{ if eq $a 1 }}{{ $a = 2 }}{{ else }}{{ $a = 3 }}{{ end }}{{ $a }}", "2"},
        {"{{ or (GetInterfaceIP `x`) GetPublicIP | printf `%d:%s` 1 }}", "1:8.8.4.9"},
        {"{{ index . 3 | attr `address` }}", "10.0.0.7"},
    };
    (void)state;
    for (size_t i = 0; i < COUNT_OF(CASES); i++) {
        assert_string_equal(render(CASES[i][0], ERR_OK), CASES[i][1]);
    }
}

static void invalid_and_endless_templates_are_rejected_with_the_cause(void **state)
{
    static const char *const CASES[][2] = {
        {"{{ GetPrivateIP", "needs }}"},
        {"{{ GetInterfaceIP \"eth0 }}", "a closing quote"},
        {"{{ with . }}", "needs {{ end }}"},
        {"{{ end }}", "without if"},
        {"{{ $a }}", "$a is not defined"},
        {"{{ GetPrivateIP | limit 1 }}", "limit: argument 2 must be a list"},
        {"{{ limit 0 . | sort `age` }}", "unsupported sort key \"age\""},
        {"{{ . | include `name` `(` }}", "include: "},
        {"{{ . | offset -8 }}", "outside a list of 7"},
        {"{{ ((((((((((((((((((((1)))))))))))))))))))) }}", "too complex"},
        {"{{range $}}{{range $}}{{range $}}{{range $}}{{range $}}{{range $}}{{range $}}{{range $}}"
         "{{range $}}{{end}}{{end}}{{end}}{{end}}{{end}}{{end}}{{end}}{{end}}{{end}}",
         "too complex"},
    };
    (void)state;
    for (size_t i = 0; i < COUNT_OF(CASES); i++) {
        const char *message = render(CASES[i][0], ERR_BAD_INPUT);
        if (strstr(message, CASES[i][1]) == NULL) {
            fail_msg("%s: %s", CASES[i][0], message);
        }
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(templates_select_and_print_addresses),
        cmocka_unit_test(invalid_and_endless_templates_are_rejected_with_the_cause),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
