/* Fuzz target for address templates: any text gives a result or an error with a message, and leaves
 * the machine's addresses unchanged. */
#include "addr_template/addr_template.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct addr_interface_address machine[] = {
        {.ip = {127, 0, 0, 1}, .len = 4, .bits = 8, .flags = IFF_UP | IFF_LOOPBACK, .name = "lo"},
        {.ip = {10, 0, 0, 7}, .len = 4, .bits = 24, .flags = IFF_UP, .name = "eth0"},
        {.ip = {0xfd, [15] = 7}, .len = 16, .bits = 64, .is_default = true, .name = "eth1"},
    };
    struct addr_list all = {.at = machine, .count = COUNT_OF(machine)};
    struct err_note note = {{0}};
    struct buf out;
    buf_init(&out, 4096);
    enum err err = addr_template_render(bytes_of(data, size), all, &out, &note);
    CHECK(err == ERR_OK || (err == ERR_BAD_INPUT && note.text[0] != '\0'));
    CHECK(machine[0].ip[3] == 1 && machine[1].ip[3] == 7 && machine[2].ip[15] == 7);
    buf_done(&out);
    return 0;
}
