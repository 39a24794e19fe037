/* Prepares the start of a static site's file server. Other instances are left unchanged. */
#ifndef SUPERVISOR_SUPERVISOR_STATIC_SITE_H
#define SUPERVISOR_SUPERVISOR_STATIC_SITE_H

#include "supervisor/supervisor_priv.h"

/* Requests the directories of earlier releases, which keeps them on this node until
 * supervised_static_free_old_releases. A file server that has outlived the node's process needs
 * this too. */
void supervised_static_pin_old_releases(struct supervised_instance *it);
/* Like supervised_static_pin_old_releases, and returns false while the instance waits for the
 * directories. */
bool supervised_static_await_old_releases(struct supervised_instance *it);
void supervised_static_free_old_releases(struct supervised_instance *it);
/* Sets the command of `spec`, allocated in `texts`, and adds the server's descriptors to `sockets`.
 * The caller closes the first `spec->socket_count` of them, also after a failure. */
ERR_CHECKED enum err supervised_static_fill_spec(const struct supervised_instance *it,
                                                 struct arena *texts,
                                                 struct shim_inherited_socket *sockets,
                                                 struct shim_spec *spec, struct err_note *note);

#endif
