/* Reads the cluster's origin from its status, which needs no token. */
#include "client/client_origin.h"

#include "level/level.h"

int client_is_older_cluster(const struct client *client, bool *ret_is_older)
{
    json_t *status = NULL;
    CLIENT_TRY(client_json(client, BYTES_LITERAL("/v1/flotilla/status"), &status));
    *ret_is_older = client_number(json_object_get(status, "level"), "origin") < LEVEL_FIFTH;
    json_decref(status);
    return CLIENT_OK;
}
