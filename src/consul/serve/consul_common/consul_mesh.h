/* Decodes and writes the service mesh fields of a Consul service (Proxy, Connect, SocketPath).
 *
 * Flotilla has no service mesh. The fields are stored because programs with their own mesh read
 * them back. A field that would need Consul's mesh to act is rejected with an error that names the
 * field. */
#ifndef CONSUL_COMMON_CONSUL_MESH_H
#define CONSUL_COMMON_CONSUL_MESH_H

#include "consul_common/consul_common.h"

/* Decodes the mesh fields of a service's JSON object into `registration->instance`. Returns
 * ERR_BAD_INPUT or ERR_TOO_LARGE with a message in `note`. */
ERR_CHECKED enum err consul_decode_mesh(const json_t *root,
                                        struct consul_registration *registration,
                                        struct err_note *note);

enum consul_mesh_json_variant {
    CONSUL_MESH_AGENT,   /* only the fields that the registration set */
    CONSUL_MESH_SERVICE, /* Proxy and Connect are always written */
    CONSUL_MESH_ROW      /* always written, named ServiceProxy and ServiceConnect */
};

/* Writes the instance's mesh fields into the JSON object that is currently open. */
void consul_write_mesh(struct json_out *out, const struct registry_instance *instance,
                       enum consul_mesh_json_variant form);

#endif
