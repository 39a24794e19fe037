/* Writes an instance as the JSON document that Curator clients read.
 *
 * Sources: Apache Curator, x-discovery's JSON form; the payloads of Spring Cloud ZooKeeper and of
 * Dubbo's application-level registration. These clients reject unknown fields. */
#include "catalog/instance.h"
#include "curator_mirror/curator_mirror_priv.h"
#include "text/text.h"
#include "json/json_out.h"

/* The metadata key of Spring's instance status. Spring's load balancer skips an instance whose
 * status is not "UP". */
#define SPRING_STATUS "instance_status"

bool curator_mirror_can_write_instance(enum curator_mirror_payload_format dialect,
                                       const struct registry_instance *instance)
{
    struct registry_list meta = instance->meta;
    struct registry_pair pair;
    bool fits = dialect != CURATOR_MIRROR_DUBBO;
    while (!fits && registry_pair_next(&meta, &pair)) {
        fits = bytes_has_prefix(pair.key, BYTES_LITERAL("dubbo."));
    }
    return fits;
}

/* Writes the metadata that monitoring tools need, unless the instance already has these keys. */
static void write_management(const struct curator_mirror_document *document, struct json_out *out)
{
    const struct catalog_management *management = &document->management;
    char digits[TEXT_U64_MAX];
    const struct registry_pair pairs[] = {
        {INSTANCE_META_HEALTH_URL, management->health_url},
        {INSTANCE_META_MANAGEMENT_PORT,
         management->port != 0 ? text_u64(management->port, digits) : BYTES_LITERAL("")}};
    for (size_t i = 0; i < COUNT_OF(pairs); i++) {
        if (pairs[i].value.len > 0 &&
            instance_meta_get(document->instance, pairs[i].key).data == NULL) {
            json_out_key_bytes(out, pairs[i].key);
            json_out_bytes(out, pairs[i].value);
        }
    }
}

static void write_payload(const struct curator_mirror_document *document, struct json_out *out)
{
    bool of_spring = document->dialect == CURATOR_MIRROR_SPRING;
    struct registry_list meta = document->instance->meta;
    struct registry_pair pair;
    json_out_object(out);
    json_out_field_str(out, "@class",
                       of_spring ? "org.springframework.cloud.zookeeper.discovery.ZookeeperInstance"
                                 : "org.apache.dubbo.registry.zookeeper.ZookeeperInstance");
    json_out_field_bytes(out, "id", document->id);
    json_out_field_bytes(out, "name", document->service);
    json_out_field_object(out, "metadata");
    while (registry_pair_next(&meta, &pair)) {
        if (!of_spring || !bytes_eq_str(pair.key, SPRING_STATUS)) {
            json_out_key_bytes(out, pair.key);
            json_out_bytes(out, pair.value);
        }
    }
    if (of_spring) {
        write_management(document, out);
        json_out_field_str(out, SPRING_STATUS, "UP");
    }
    json_out_object_end(out);
    json_out_object_end(out);
}

/* Writes the URI template {scheme}://{address}:{port}, which Spring needs because it builds the URI
 * immediately. The scheme is https if the document has an sslPort. */
static void write_uri_spec(bool needs_brackets, struct json_out *out)
{
    const char *const parts[] = {"scheme", needs_brackets ? "://[" : "://", "address",
                                 needs_brackets ? "]:" : ":", "port"};
    json_out_object(out);
    json_out_field_array(out, "parts");
    for (size_t i = 0; i < COUNT_OF(parts); i++) {
        json_out_object(out);
        json_out_field_str(out, "value", parts[i]);
        json_out_field_bool(out, "variable", i % 2 == 0);
        json_out_object_end(out);
    }
    json_out_array_end(out);
    json_out_object_end(out);
}

enum err curator_mirror_document_write(const struct curator_mirror_document *document,
                                       struct buf *to)
{
    const struct registry_instance *instance = document->instance;
    const uint16_t secure_port = instance_secure_port(instance);
    /* Spring prefers the HTTPS port, whose certificate has the host name. */
    const struct bytes name = instance_meta_get(instance, INSTANCE_META_HOST_NAME);
    const bool needs_name =
        secure_port != 0 && name.len > 0 && instance->origin == REGISTRY_ORIGIN_EUREKA;
    const struct bytes address = needs_name ? name : document->address;
    struct json_out out;
    json_out_init(&out, to, false);
    json_out_object(&out);
    json_out_field_bytes(&out, "name", document->service);
    json_out_field_bytes(&out, "id", document->id);
    json_out_field_bytes(&out, "address", address);
    json_out_field_u64(&out, "port", instance->port);
    json_out_key(&out, "sslPort");
    if (secure_port != 0) {
        json_out_u64(&out, secure_port);
    } else {
        json_out_null(&out);
    }
    json_out_key(&out, "payload");
    if (document->dialect == CURATOR_MIRROR_PLAIN) {
        json_out_null(&out);
    } else {
        write_payload(document, &out);
    }
    /* The registry stores indices, not times. */
    json_out_field_u64(&out, "registrationTimeUTC", 0);
    json_out_field_str(&out, "serviceType", "DYNAMIC");
    json_out_key(&out, "uriSpec");
    write_uri_spec(bytes_find(address, ':') < address.len && address.data[0] != '[', &out);
    json_out_object_end(&out);
    return out.err;
}
