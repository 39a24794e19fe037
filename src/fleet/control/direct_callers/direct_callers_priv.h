/* Declares what the files of the direct_callers module share. */
#ifndef DIRECT_CALLERS_DIRECT_CALLERS_PRIV_H
#define DIRECT_CALLERS_DIRECT_CALLERS_PRIV_H

#include "direct_callers/direct_callers.h"

/* Updates `names` and `has_own_znode` from the catalog. With `deletes`, also starts to delete the
 * ephemeral znodes of the process, and returns true if there are any. */
bool direct_callers_scan_registrations(struct direct_callers *callers, bool deletes);

#endif
