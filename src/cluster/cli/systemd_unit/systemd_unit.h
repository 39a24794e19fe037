/* Finds and controls Flotilla's systemd unit through systemctl(1). Asking systemd finds the unit
 * wherever it is installed: below /lib, /usr/local or /etc. The functions block. */
#ifndef SYSTEMD_UNIT_SYSTEMD_UNIT_H
#define SYSTEMD_UNIT_SYSTEMD_UNIT_H

#include "bytes/bytes.h"

#define SYSTEMD_UNIT_NAME "flotilla.service"

/* Returns whether the unit exists. Initializes `ret_properties`, which the caller frees, with the
 * unit's "ExecStart=" and "MainPID=" lines. */
bool systemd_unit_find(struct buf *ret_properties);
/* Runs `systemctl VERB` on the node's unit. Fails with ERR_IO; systemctl prints its own error
 * messages. */
ERR_CHECKED enum err systemd_unit_control(const char *verb, struct err_note *note);

#endif
