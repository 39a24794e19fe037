/* Prepares the start of a static site's file server. Other instances are left unchanged. */
#ifndef SUPERVISOR_SUPERVISOR_STATIC_H
#define SUPERVISOR_SUPERVISOR_STATIC_H

#include "supervisor/supervisor_priv.h"

/* Requests the directories of earlier releases. Returns false while the instance waits for them. */
bool supervised_static_equip(struct supervised *it);
void supervised_static_release(struct supervised *it);
/* Sets the command of `spec`, allocated in `texts`, and adds the server's descriptors to `sockets`.
 * The caller closes the first `spec->socket_count` of them, also after a failure. */
ERR_CHECKED enum err supervised_static_describe(const struct supervised *it, struct arena *texts,
                                                struct shim_socket *sockets, struct shim_spec *spec,
                                                struct err_note *note);

#endif
