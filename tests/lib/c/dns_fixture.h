/* Fixture for tests of DNS responses: a registry, a publisher and the answer database, without an event loop, a real
 * clock or a store.
 *
 *     struct dns_fixture s;
 *     dns_fixture_init(&s, &(struct dns_fixture_options){0});   // service.local, default policy, two readers
 *     dns_fixture_add(&s, "web", &(struct test_instance){.id = "a", .address = "10.0.0.1"});
 *     dns_fixture_flush(&s);
 *     size_t len = dns_fixture_lookup(&s, "web.service.local", DNS_A);   // the response is in s.packet
 *
 * Writes commit immediately. The current time is s.now_ms, which dns_fixture_advance moves. Setup errors abort the
 * test. */
#ifndef TESTS_LIB_C_DNS_FIXTURE_H
#define TESTS_LIB_C_DNS_FIXTURE_H

#include "nameserver/answer/answer.h"
#include "model/registry/reserved.h"
#include "nameserver/publish/publish.h"
#include "model/registry/registry.h"

#define DNS_FIXTURE_DOMAINS  4
#define DNS_FIXTURE_START_MS 100000
#define DNS_FIXTURE_LAG_MS   777000 /* How far the monotonic clock is ahead of the lease clock. */

struct dns_fixture_options {
    const char *domains[DNS_FIXTURE_DOMAINS]; /* Domains to serve; defaults to "service.local". */
    const char *zones[DNS_FIXTURE_DOMAINS];   /* Zone file contents for each domain, or NULL. */
    struct service_policy policy;             /* If policy.ttl_s is 0, the default policy is used instead. */
    uint32_t negative_ttl_s;                  /* 0 selects the default of 5 s. */
    bool has_ra, no_chaos;
    const char *cluster; /* Subdomain that a remote cluster serves, or NULL. */
    /* Number of the remote cluster that queries for unknown services fail over to. 0 disables failover for all
     * services. */
    uint8_t failover;
    struct regions_options regions;
    const struct loop_time *serial_clock;  /* See struct publish_options. */
    const struct config_service *services; /* For their virtual addresses. */
    size_t n_services;
};

struct test_instance {
    const char *id, *address;        /* `address` is an IPv4 address, an IPv6 address, or both with a comma. */
    unsigned port, weight, priority; /* If left at 0, port defaults to 80 and weight to 1. */
    uint32_t lease_ms;               /* Lease duration, or 0 for a permanent instance. */
    const char *tags[8];
    struct meta meta[8];
    struct port_input ports[8];
    const char *check; /* Optional TTL health check; the initial state is then `starting`. */
    const char *region, *author;
    const char *stated_id;
    struct region_input region_addresses[4]; /* Per-region addresses (the ADDR option of REGISTER). */
};

struct dns_fixture {
    struct reserved_names reserved;
    struct answer_db *answer_db;
    struct registry *registry;
    struct publisher *publisher;
    struct effects effects;
    struct zone *zones[DNS_FIXTURE_DOMAINS];
    uint64_t now_ms;
    int code;                                                   /* Result code of the registry's latest reply. */
    void (*change)(void *arg, const struct registry_change *x); /* Optional callback for each EFFECT_CHANGE. */
    void *change_arg;
    uint8_t packet[DNS_TCP_MAX];
};

void dns_fixture_init(struct dns_fixture *s, const struct dns_fixture_options *o);
void dns_fixture_fini(struct dns_fixture *s);
/* Reconfigures the publisher, as a reload does. */
void dns_fixture_configure(struct dns_fixture *s, const struct dns_fixture_options *o);
/* Submits an event to the registry and applies all resulting effects. */
void dns_fixture_event(struct dns_fixture *s, struct event *ev);
void dns_fixture_add(struct dns_fixture *s, const char *service, const struct test_instance *i);
void dns_fixture_remove(struct dns_fixture *s, const char *service, const char *id);
void dns_fixture_renew(struct dns_fixture *s, const char *service, const char *id);
void dns_fixture_report(struct dns_fixture *s, const char *service, const char *id, enum check_status status);
void dns_fixture_drain(struct dns_fixture *s, const char *service, const char *id, bool off);
/* Gives an instance the addresses of its host name. */
void dns_fixture_resolve(struct dns_fixture *s, const char *service, const char *id, const struct address_set *found);
/* Advances time in steps of 50 ms, running due timers and publishing changes after each step. */
void dns_fixture_advance(struct dns_fixture *s, uint64_t ms);
int dns_fixture_flush(struct dns_fixture *s);
/* Sets the default service policy and the per-service configuration sections. */
void dns_fixture_policy(struct dns_fixture *s, const struct service_policy *defaults,
                        const struct service_section *sections, size_t n);
/* Sets the names that services must not use; see registry_reserve. */
void dns_fixture_reserve(struct dns_fixture *s, const char *const *names, size_t n);

/* ── queries ── */

struct test_query {
    const char *name;
    uint16_t type, class; /* A class of 0 means IN. */
    bool has_edns, is_do, is_tcp;
    uint16_t udp_size;
    uint16_t option; /* Code of an EDNS option to add (its data is the bytes 1 to 8), or 0 for none. */
    bool is_refused;
    bool no_rd;
    unsigned reader;
    const char *from;   /* The client's IPv4 or IPv6 address, or NULL if unknown. */
    const char *subnet; /* EDNS Client Subnet, such as "10.1.2.0/24", or NULL for none. */
};

/* Encodes the query into `packet` and returns its length. */
size_t test_query_encode(uint8_t *packet, const struct test_query *q);
/* Runs the query, leaves the response in s->packet and returns its length. */
size_t dns_fixture_query(struct dns_fixture *s, const struct test_query *q);
/* Runs a UDP query with an EDNS payload size of 1232; see dns_fixture_query. */
size_t dns_fixture_lookup(struct dns_fixture *s, const char *name, uint16_t type);

struct test_header {
    uint16_t id, flags, qd, an, ns, ar;
};
struct test_header test_header_parse(const uint8_t *packet);

#endif
