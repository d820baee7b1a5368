/* Tables of the fields that a ?filter expression may test: the selectors that Consul's API reference lists for each
 * endpoint. A member that rollcall does not write, such as Kind, has the zero value of its type. */
#include "api/http/consul/filter.h"

static const struct http_selector strings[] = {{"", SELECT_STRING, NULL}};
static const struct http_selector address[] = {{"Address", SELECT_STRING, NULL}, {"Port", SELECT_NUMBER, NULL}, {0}};
static const struct http_selector addresses[] = {{"", SELECT_OBJECT, address}};
static const struct http_selector weights[] = {{"Passing Warning", SELECT_NUMBER, NULL}, {0}};
static const struct http_selector locality[] = {{"Region Zone", SELECT_STRING, NULL}, {0}};
static const struct http_selector mesh[] = {{"Native", SELECT_BOOL, NULL}, {0}};
static const struct http_selector gateway[] = {{"Mode", SELECT_STRING, NULL}, {0}};
static const struct http_selector transparent[] = {{"OutboundListenerPort", SELECT_NUMBER, NULL}, {0}};

static const struct http_selector upstream[] = {
    {"Datacenter DestinationName DestinationNamespace DestinationType LocalBindAddress", SELECT_STRING, NULL},
    {"LocalBindPort", SELECT_NUMBER, NULL},
    {"MeshGateway", SELECT_OBJECT, gateway},
    {0},
};

static const struct http_selector proxy[] = {
    {"DestinationServiceID DestinationServiceName LocalServiceAddress Mode", SELECT_STRING, NULL},
    {"LocalServicePort", SELECT_NUMBER, NULL},
    {"MeshGateway", SELECT_OBJECT, gateway},
    {"TransparentProxy", SELECT_OBJECT, transparent},
    {"Upstreams", SELECT_OBJECTS, upstream},
    {0},
};

const struct http_selector http_service_selectors[] = {
    {"Address ID Kind Service SocketPath PeerName", SELECT_STRING, NULL},
    {"Port", SELECT_NUMBER, NULL},
    {"EnableTagOverride", SELECT_BOOL, NULL},
    {"Tags", SELECT_STRINGS, NULL},
    {"Meta", SELECT_MAP, strings},
    {"TaggedAddresses", SELECT_MAP, addresses},
    {"Weights", SELECT_OBJECT, weights},
    {"Locality", SELECT_OBJECT, locality},
    {"Connect", SELECT_OBJECT, mesh},
    {"Proxy", SELECT_OBJECT, proxy},
    {0},
};

const struct http_selector http_catalog_selectors[] = {
    {"Address Datacenter ID Node ServiceAddress ServiceID ServiceKind ServiceName ServiceSocketPath", SELECT_STRING,
     NULL},
    {"ServicePort", SELECT_NUMBER, NULL},
    {"ServiceEnableTagOverride", SELECT_BOOL, NULL},
    {"ServiceTags", SELECT_STRINGS, NULL},
    {"NodeMeta ServiceMeta TaggedAddresses", SELECT_MAP, strings},
    {"ServiceTaggedAddresses", SELECT_MAP, addresses},
    {"ServiceWeights", SELECT_OBJECT, weights},
    {"ServiceConnect", SELECT_OBJECT, mesh},
    {"ServiceProxy", SELECT_OBJECT, proxy},
    {0},
};

const struct http_selector http_node_selectors[] = {
    {"Address Datacenter ID Node PeerName", SELECT_STRING, NULL}, {"Meta TaggedAddresses", SELECT_MAP, strings}, {0}};

const struct http_selector http_check_selectors[] = {
    {"CheckID Name Node Notes Output ServiceID ServiceName Status Type", SELECT_STRING, NULL},
    {"ServiceTags", SELECT_STRINGS, NULL},
    {0}};

const struct http_selector http_health_selectors[] = {
    {"Node", SELECT_OBJECT, http_node_selectors},
    {"Service", SELECT_OBJECT, http_service_selectors},
    {"Checks", SELECT_OBJECTS, http_check_selectors},
    {0},
};
