/* Access: a table for a node whose own settings ask for more than the rows do.
 *
 * Place: core; see access_table.h. */
#ifndef ACCESS_ACCESS_SHUT_H
#define ACCESS_ACCESS_SHUT_H

#include "access/access_table.h"

/* For its owner, before anybody decides by it: everybody is asked, and what no rule allows is
 * denied. NULL: one without tokens is made. Returns it. */
struct access_table *access_table_shut(struct access_table *table);

#endif
