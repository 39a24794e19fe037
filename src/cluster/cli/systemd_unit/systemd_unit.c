/* Runs systemctl to inspect and control the unit. */
#include "systemd_unit/systemd_unit.h"

#include "process/program.h"

#include <string.h>

enum {
    OUTPUT_MAX = 64 * 1024
};

bool systemd_unit_find(struct buf *ret_properties)
{
    const char *const argv[] = {"systemctl", "show", "--property=ExecStart,MainPID",
                                SYSTEMD_UNIT_NAME, NULL};
    const struct program_options show = {.argv = argv, .errors = PROGRAM_DEV_NULL};
    const struct bytes command = BYTES_LITERAL("ExecStart={");
    buf_init(ret_properties, OUTPUT_MAX);
    if (program_run(show, NULL, ret_properties, NULL) != ERR_OK) {
        buf_clear(ret_properties);
    }
    return ret_properties->len > 0 &&
           memmem(ret_properties->data, ret_properties->len, command.data, command.len) != NULL;
}

enum err systemd_unit_control(const char *verb, struct err_note *note)
{
    const char *const argv[] = {"systemctl", verb, SYSTEMD_UNIT_NAME, NULL};
    return program_run((struct program_options){.argv = argv}, NULL, NULL, NULL) == ERR_OK
               ? ERR_OK
               : err_note_set(
                     note, ERR_IO,
                     "systemctl %s flotilla failed: see journalctl -u flotilla for the cause",
                     verb);
}
