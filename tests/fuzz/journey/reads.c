/* Whatever a server has accepted, each of its names gets a valid response, and each listing succeeds. */
#include <jansson.h>
#include <stdbool.h> /* ldns would otherwise define its own bool */
#include <ldns/ldns.h>
#include <stdio.h>

#include "base/must.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "tests/fuzz/journey/journey.h"
#include "tests/lib/c/dns_fixture.h"

/* ── DNS ── */

/* Returns the response, as another implementation understands it. The caller frees it. */
static ldns_pkt *query(struct server *s, const char *name, uint16_t type)
{
    uint8_t packet[DNS_UDP_MAX];
    const uint8_t client[] = {10, type == DNS_A ? 128 : 0, 0, 1}; /* in either region */
    struct answer_item item = {.packet = packet,
                               .len = test_query_encode(packet, &(struct test_query){.name = name, .type = type}),
                               .cap = sizeof(packet),
                               .client = {.address = client, .len = sizeof(client)}};
    struct answer_reader *reader = answer_db_reader(s->answer_db, 0);
    answer_reader_online(reader);
    answer_batch(reader, &(struct answer_request){.now_ms = s->time->mono_ms}, &item, 1);
    answer_reader_offline(reader);

    ldns_pkt *response = NULL;
    bool is_parsed = ldns_wire2pkt(&response, packet, item.len) == LDNS_STATUS_OK;
    bool is_valid = is_parsed && ldns_pkt_get_rcode(response) != LDNS_RCODE_SERVFAIL;
    if (!is_valid)
        printf("# query: %s type %u\n", name, type);
    must(is_valid);
    return response;
}

/* Queries PREFIX + LABEL + "." + PARENT, unless that is no domain name. `label` may be NULL. */
static void query_name(struct server *s, const char *prefix, const char *label, const char *parent)
{
    static const uint16_t types[] = {DNS_A, DNS_AAAA, DNS_SRV, DNS_TXT, DNS_PTR};
    struct dns_name parsed;
    if (label == NULL)
        return;
    char *name = xasprintf("%s%s.%s", prefix, label, parent);
    if (dns_name_parse(name, &parsed, NULL) == 0)
        for (size_t k = 0; k < ARRAY_LEN(types); k++)
            ldns_pkt_free(query(s, name, types[k]));
    free(name);
}

static void query_instance(struct server *s, const struct instance_spec *spec, const char *service, const char *nodes)
{
    query_name(s, "", spec->id, service);
    query_name(s, "", attribute_text(spec, ATTRIBUTE_STATED_ID), service);
    query_name(s, "", attribute_text(spec, ATTRIBUTE_HOST_NAME), nodes);
    for (size_t k = 0; k < spec->n_tags; k++) {
        query_name(s, "", spec->more->tags[k], service);
        query_name(s, "all.", spec->more->tags[k], service);
    }
    for (size_t k = 0; k < spec->n_ports; k++) {
        char *protocol = xasprintf("%s.%s", spec->more->ports[k].is_udp ? "_udp" : "_tcp", service);
        query_name(s, "_", spec->more->ports[k].name, protocol);
        free(protocol);
    }
}

static void query_domain(struct server *s, const struct dns_name *apex)
{
    char domain[DNS_NAME_TEXT_MAX];
    dns_name_text(apex->wire, domain);
    char *nodes = xasprintf("node.%s", domain);
    for (const struct service *v = registry_each(s->registry, NULL); v != NULL; v = registry_each(s->registry, v)) {
        query_name(s, "", v->name, domain);
        query_name(s, "all.", v->name, domain);
        query_name(s, "peers.", v->name, domain);
        char *service = xasprintf("%s.%s", v->name, domain);
        LIST_FOR_EACH (const struct instance, i, &v->ordered, link)
            query_instance(s, i->spec, service, nodes);
        free(service);
    }
    free(nodes);
}

void reads_check_bystander(struct server *s)
{
    ldns_pkt *response = query(s, BYSTANDER ".service.local", DNS_A);
    const ldns_rr_list *records = ldns_pkt_answer(response);
    bool has_one_record = ldns_rr_list_rr_count(records) == 1;
    char *address = has_one_record ? ldns_rdf2str(ldns_rr_rdf(ldns_rr_list_rr(records, 0), 0)) : NULL;
    bool does_bystander_resolve = cstr_equal(address, BYSTANDER_ADDRESS);
    must(does_bystander_resolve);
    free(address);
    ldns_pkt_free(response);
}

/* ── listings ── */

static void read_listing(struct server *s, const char *request)
{
    bool has_succeeded;
    if (s->interface == INTERFACE_PROTOCOL) {
        char *line = xasprintf("%s\n", request);
        has_succeeded = protocol_exchange(&s->protocol, line)[0] != '-';
        free(line);
    } else {
        has_succeeded = http_fetch_as(&s->http, s->secret, request, "") == 200;
        json_t *json = json_loads(s->http.text, JSON_DECODE_ANY, NULL);
        has_succeeded &= json != NULL;
        json_decref(json);
    }
    if (!has_succeeded)
        server_request(s, request); /* prints it with its error */
    must(has_succeeded);
}

static void read_listings(struct server *s)
{
    /* clang-format off */
    static const char *const listings[N_INTERFACES][10] = {
        [INTERFACE_PROTOCOL] = {"LIST", "OVERRIDE", "ALERTS", "AUDIT", "SILENCE", "TOKEN LIST", "VIRTUAL", "EXPLAIN"},
        [INTERFACE_HTTP] = {"GET /v1/services", "GET /v1/overrides", "GET /v1/history", "GET /v1/prometheus",
                            "GET /v1/health/state/any", "GET /v1/catalog/nodes", "GET /v1/catalog/services",
                            "GET /v1/agent/services", "GET /v1/agent/checks"},
    };
    static const char *const service_listings[N_INTERFACES][2] = {
        [INTERFACE_PROTOCOL] = {"LIST ", "REGIONS "},
        [INTERFACE_HTTP] = {"GET /v1/services/", "GET /v1/health/service/"},
    };
    /* clang-format on */
    for (const char *const *request = listings[s->interface]; *request != NULL; request++)
        read_listing(s, *request);
    for (const struct service *v = registry_each(s->registry, NULL); v != NULL; v = registry_each(s->registry, v)) {
        for (size_t k = 0; k < ARRAY_LEN(service_listings[0]); k++) {
            char *request = xasprintf("%s%s", service_listings[s->interface][k], v->name);
            read_listing(s, request);
            free(request);
        }
    }
}

void reads_check_all(struct server *s)
{
    server_login(s, ADMIN_SECRET, "127.0.0.1");
    reads_check_bystander(s);
    for (size_t i = 0; i < s->zones->n_domains; i++)
        query_domain(s, &s->zones->domains[i].apex);
    query_name(s, "", "1.0.0.10", "in-addr.arpa");
    read_listings(s);
}
