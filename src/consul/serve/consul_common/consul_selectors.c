/* Defines the fields that Consul filter expressions can select in each kind of row. The fields of
 * Consul's service mesh are included even where they are always empty, so that a filter on them is
 * as valid as in Consul.
 *
 * Source: the "Filtering" tables of the endpoints in Consul's HTTP API. */
#include "consul_common/consul_rows.h"

/* clang-format off */
static const struct filter_type text_type = {FILTER_TEXT, NULL, NULL};
static const struct filter_type number_type = {FILTER_NUMBER, NULL, NULL};
static const struct filter_type flag_type = {FILTER_FLAG, NULL, NULL};
static const struct filter_type texts_type = {FILTER_LIST, NULL, &text_type};
static const struct filter_type pairs_type = {FILTER_MAP, NULL, &text_type};

static const struct filter_schema_field place_fields[] = {
    {"Address", &text_type}, {"Port", &number_type}, {NULL, NULL}};
static const struct filter_type place_type = {FILTER_RECORD, place_fields, NULL};
static const struct filter_type places_type = {FILTER_MAP, NULL, &place_type};

static const struct filter_schema_field weights_fields[] = {
    {"Passing", &number_type}, {"Warning", &number_type}, {NULL, NULL}};
static const struct filter_type weights_type = {FILTER_RECORD, weights_fields, NULL};

static const struct filter_schema_field mode_fields[] = {
    {"Mode", &text_type}, {NULL, NULL}};
static const struct filter_type mode_type = {FILTER_RECORD, mode_fields, NULL};

static const struct filter_schema_field upstream_fields[] = {
    {"DestinationType", &text_type}, {"DestinationNamespace", &text_type},
    {"DestinationPartition", &text_type}, {"DestinationPeer", &text_type},
    {"DestinationName", &text_type}, {"Datacenter", &text_type}, {"LocalBindAddress", &text_type},
    {"LocalBindPort", &number_type}, {"LocalBindSocketPath", &text_type},
    {"LocalBindSocketMode", &text_type}, {"MeshGateway", &mode_type}, {NULL, NULL}};
static const struct filter_type upstream_type = {FILTER_RECORD, upstream_fields, NULL};
static const struct filter_type upstreams_type = {FILTER_LIST, NULL, &upstream_type};

static const struct filter_schema_field exposed_fields[] = {
    {"ListenerPort", &number_type}, {"Path", &text_type}, {"LocalPathPort", &number_type},
    {"Protocol", &text_type}, {"ParsedFromCheck", &flag_type}, {NULL, NULL}};
static const struct filter_type exposed_type = {FILTER_RECORD, exposed_fields, NULL};
static const struct filter_type paths_type = {FILTER_LIST, NULL, &exposed_type};

static const struct filter_schema_field expose_fields[] = {
    {"Checks", &flag_type}, {"Paths", &paths_type}, {NULL, NULL}};
static const struct filter_type expose_type = {FILTER_RECORD, expose_fields, NULL};

static const struct filter_schema_field transparent_fields[] = {
    {"OutboundListenerPort", &number_type}, {"DialedDirectly", &flag_type}, {NULL, NULL}};
static const struct filter_type transparent_type = {FILTER_RECORD, transparent_fields, NULL};

static const struct filter_schema_field proxy_fields[] = {
    {"DestinationServiceName", &text_type}, {"DestinationServiceID", &text_type},
    {"LocalServiceAddress", &text_type}, {"LocalServicePort", &number_type},
    {"LocalServiceSocketPath", &text_type}, {"Mode", &text_type}, {"Upstreams", &upstreams_type},
    {"MeshGateway", &mode_type}, {"Expose", &expose_type}, {"TransparentProxy", &transparent_type},
    {NULL, NULL}};
static const struct filter_type proxy_type = {FILTER_RECORD, proxy_fields, NULL};

static const struct filter_schema_field connect_fields[] = {
    {"Native", &flag_type}, {NULL, NULL}};
static const struct filter_type connect_type = {FILTER_RECORD, connect_fields, NULL};

static const struct filter_schema_field node_fields[] = {
    {"ID", &text_type}, {"Node", &text_type}, {"Address", &text_type}, {"Datacenter", &text_type},
    {"Partition", &text_type}, {"PeerName", &text_type}, {"TaggedAddresses", &pairs_type},
    {"Meta", &pairs_type}, {NULL, NULL}};
const struct filter_type CONSUL_ROW_NODE = {FILTER_RECORD, node_fields, NULL};

static const struct filter_schema_field service_fields[] = {
    {"Kind", &text_type}, {"ID", &text_type}, {"Service", &text_type}, {"Tags", &texts_type},
    {"Address", &text_type}, {"TaggedAddresses", &places_type}, {"Meta", &pairs_type},
    {"Port", &number_type}, {"SocketPath", &text_type}, {"Weights", &weights_type},
    {"EnableTagOverride", &flag_type}, {"Proxy", &proxy_type}, {"Connect", &connect_type},
    {"PeerName", &text_type}, {NULL, NULL}};
const struct filter_type CONSUL_ROW_SERVICE = {FILTER_RECORD, service_fields, NULL};

static const struct filter_schema_field catalog_fields[] = {
    {"ID", &text_type}, {"Node", &text_type}, {"Address", &text_type}, {"Datacenter", &text_type},
    {"TaggedAddresses", &pairs_type}, {"NodeMeta", &pairs_type}, {"ServiceKind", &text_type},
    {"ServiceID", &text_type}, {"ServiceName", &text_type}, {"ServiceTags", &texts_type},
    {"ServiceAddress", &text_type}, {"ServiceTaggedAddresses", &places_type},
    {"ServiceWeights", &weights_type}, {"ServiceMeta", &pairs_type}, {"ServicePort", &number_type},
    {"ServiceSocketPath", &text_type}, {"ServiceEnableTagOverride", &flag_type},
    {"ServiceProxy", &proxy_type}, {"ServiceConnect", &connect_type}, {"PeerName", &text_type},
    {NULL, NULL}};
const struct filter_type CONSUL_ROW_CATALOG = {FILTER_RECORD, catalog_fields, NULL};

static const struct filter_schema_field check_fields[] = {
    {"Node", &text_type}, {"CheckID", &text_type}, {"Name", &text_type}, {"Status", &text_type},
    {"Notes", &text_type}, {"Output", &text_type}, {"ServiceID", &text_type},
    {"ServiceName", &text_type}, {"ServiceTags", &texts_type}, {"Type", &text_type},
    {"Interval", &text_type}, {"Timeout", &text_type}, {"ExposedPort", &number_type},
    {"PeerName", &text_type}, {NULL, NULL}};
const struct filter_type CONSUL_ROW_CHECK = {FILTER_RECORD, check_fields, NULL};
static const struct filter_type checks_type = {FILTER_LIST, NULL, &CONSUL_ROW_CHECK};

static const struct filter_schema_field health_fields[] = {
    {"Node", &CONSUL_ROW_NODE}, {"Service", &CONSUL_ROW_SERVICE}, {"Checks", &checks_type},
    {NULL, NULL}};
const struct filter_type CONSUL_ROW_HEALTH = {FILTER_RECORD, health_fields, NULL};

static const struct filter_schema_field member_fields[] = {
    {"Name", &text_type}, {"Addr", &text_type}, {"Port", &number_type}, {"Tags", &pairs_type},
    {"Status", &number_type}, {"ProtocolMin", &number_type}, {"ProtocolMax", &number_type},
    {"ProtocolCur", &number_type}, {"DelegateMin", &number_type}, {"DelegateMax", &number_type},
    {"DelegateCur", &number_type}, {NULL, NULL}};
const struct filter_type CONSUL_ROW_MEMBER = {FILTER_RECORD, member_fields, NULL};
/* clang-format on */
