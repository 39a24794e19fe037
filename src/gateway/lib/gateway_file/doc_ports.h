/* Validates the TCP ports of a gateway file, which concern more than one service. */
#ifndef GATEWAY_FILE_DOC_PORTS_H
#define GATEWAY_FILE_DOC_PORTS_H

#include "traffic/traffic_plan.h"

/* Checks that each `tcp` setting in the valid rows of `plan` has a port of its own. Returns
 * ERR_BAD_INPUT with the line and the cause in `note`. */
ERR_CHECKED enum err doc_check_ports(const struct traffic_plan *plan, uint32_t level,
                                     struct err_note *note);

#endif
