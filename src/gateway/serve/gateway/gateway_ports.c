/* Reports the TCP ports of this node: GET /v1/flotilla/ports. */
#include "gateway/gateway_mount.h"
#include "mutex/mutex.h"
#include "proxy_state/ports.h"
#include "proxy_state/state.h"
#include "traffic/traffic_table.h"
#include "web/web_route.h"
#include "json/json_out.h"

/* Returns NULL if the edge thread that owns the port has not tried to open it yet. */
static const struct gw_tcp_port *find_open_or_failed_port(struct gateway_ports *ports,
                                                          const struct traffic_service *service)
{
    LIST_FOREACH_ENTRY (struct gw_tcp_port, port, &ports->all, shared) {
        if (port->number == service->policy.tcp.port &&
            bytes_eq_str(service->name, port->service)) {
            return port->listens || port->failure.text[0] != '\0' ? port : NULL;
        }
    }
    return NULL;
}

static void write_port_json(struct json_out *out, struct gateway_ports *ports,
                            const struct traffic_service *service)
{
    const uint32_t number = service->policy.tcp.port;
    json_out_object(out);
    json_out_field_u64(out, "port", number);
    json_out_field_bytes(out, "service", service->name);
    mutex_lock(&ports->lock);
    const struct gw_tcp_port *port = find_open_or_failed_port(ports, service);
    json_out_field_str(out, "state",
                       port == NULL                                       ? "pending"
                       : port->listens                                    ? "open"
                       : gateway_port_is_allowed(&ports->allowed, number) ? "failed"
                                                                          : "disabled");
    if (port != NULL) {
        json_out_field_str(out, "address", port->addr_text);
        json_out_field_u64(out, "connections", (uint64_t)metric_gauge_get(&port->connections));
        json_out_field_str(out, "error", port->failure.text);
    }
    mutex_unlock(&ports->lock);
    json_out_object_end(out);
}

void gateway_list_ports(const struct web_ask *request)
{
    const struct gateway_mount *mount =
        CONTAINER_OF(request->frontend, struct gateway_mount, frontend);
    const struct traffic_table *table = gateway_edge_traffic(mount->proxy);
    struct json_out out;
    web_json_begin(request, &out);
    json_out_object(&out);
    json_out_key(&out, "node");
    json_out_object(&out);
    json_out_field_u64(&out, "id", node_config(request->frontend->web->node)->id);
    json_out_object_end(&out);
    json_out_field_u64(&out, "version", traffic_table_version(table));
    json_out_key(&out, "ports");
    json_out_array(&out);
    for (uint32_t i = 0; i < traffic_table_services(table); i++) {
        const struct traffic_service *service = traffic_table_service(table, i);
        if (service->policy.tcp.port != 0) {
            write_port_json(&out, mount->proxy->node_ports, service);
        }
    }
    json_out_array_end(&out);
    json_out_object_end(&out);
    web_answer_json(request, &out, NULL, 0);
}
