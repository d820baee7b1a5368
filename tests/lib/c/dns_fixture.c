/* Fixture for tests of DNS responses; see dns_fixture.h. */
#include "tests/lib/c/dns_fixture.h"

#include <arpa/inet.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "dns/wire.h"

#define CHECK(x) ((x) ? (void)0 : dns_fixture_fail(#x, __LINE__))

static void dns_fixture_fail(const char *message, int line)
{
    fprintf(stderr, "dns_fixture.c:%d: %s\n", line, message);
    abort();
}

static const struct service_policy default_policy = {
    .ttl_s = 5, .max_answers = 8, .answer = ANSWER_ALL, .order = ORDER_ROTATE, .on_empty = ON_EMPTY_NODATA};

static const struct registry_options registry_defaults = {
    .lease_default_ms = 30000,
    .lease_min_ms = 1000,
    .lease_max_ms = 86400000,
    .allow_permanent = true,
    .max_services = 1000000,
    .max_instances = 2000000,
    .expiry_slice = 100000,
};

/* ── registry ── */

/* Applies the effects of one registry step. This must finish before the next step, which frees removed objects. Moves
 * the store writes to the front of the list and returns their number. */
static size_t apply_effects(struct dns_fixture *s)
{
    size_t n_commits = 0;
    for (size_t i = 0; i < s->effects.n; i++) {
        const struct effect *x = &s->effects.items[i];
        switch (x->type) {
        case EFFECT_PERSIST:
            s->effects.items[n_commits++] = *x;
            break;
        case EFFECT_CHANGE:
        case EFFECT_LEASE:
            publish_effect(s->publisher, x);
            if (x->type == EFFECT_CHANGE && s->change != NULL)
                s->change(s->change_arg, &x->u.change);
            break;
        case EFFECT_REPLY:
            s->code = x->u.reply.code;
            break;
        case EFFECT_SETTING:
        case EFFECT_GAP:
            break;
        }
    }
    return n_commits;
}

/* Applies all effects and commits store writes in submission order. A commit can cause further writes (such as removing
 * a draining instance whose lease has expired), which join the end of the queue. */
static void apply_and_commit(struct dns_fixture *s)
{
    uint64_t *tickets = NULL;
    size_t n = 0, done = 0;
    for (;;) {
        size_t n_new = apply_effects(s);
        tickets = realloc(tickets, (n + n_new + 1) * sizeof(*tickets));
        CHECK(tickets != NULL);
        for (size_t i = 0; i < n_new; i++)
            tickets[n++] = s->effects.items[i].u.persist.ticket;
        effects_clear(&s->effects);
        if (done == n)
            break;
        const struct store_update update = {.kind = UPDATE_DONE, .ticket = tickets[done++]};
        struct event ev = {.type = EVENT_STORE, .u.update = &update};
        registry_step(s->registry, &ev, s->now_ms, &s->effects);
    }
    free(tickets);
}

void dns_fixture_event(struct dns_fixture *s, struct event *ev)
{
    ev->request = 1;
    registry_step(s->registry, ev, s->now_ms, &s->effects);
    apply_and_commit(s);
}

void dns_fixture_add(struct dns_fixture *s, const char *service, const struct test_instance *i)
{
    char port[12], weight[12], priority[12];
    snprintf(port, sizeof(port), "%u", i->port != 0 ? i->port : 80);
    snprintf(weight, sizeof(weight), "%u", i->weight != 0 ? i->weight : 1);
    snprintf(priority, sizeof(priority), "%u", i->priority);
    struct spec_input in = {.id = i->id,
                            .address = i->address,
                            .port = port,
                            .lease_ms = i->lease_ms,
                            .weight = weight,
                            .priority = priority,
                            .tags = i->tags,
                            .meta = i->meta,
                            .ports = i->ports,
                            .checks = &i->check,
                            .n_checks = i->check != NULL,
                            .region = i->region,
                            .author = i->author,
                            .stated_id = i->stated_id,
                            .region_addresses = i->region_addresses};
    while (in.n_region_addresses < 4 && i->region_addresses[in.n_region_addresses].region != NULL)
        in.n_region_addresses++;
    while (in.n_tags < 8 && i->tags[in.n_tags] != NULL)
        in.n_tags++;
    while (in.n_meta < 8 && i->meta[in.n_meta].key != NULL)
        in.n_meta++;
    while (in.n_ports < 8 && i->ports[in.n_ports].name != NULL)
        in.n_ports++;
    struct err e;
    struct instance_spec *d = NULL;
    if (spec_new(&in, &spec_default_limits, &d, &e) != 0)
        dns_fixture_fail(e.text, __LINE__);
    struct event ev = {.type = EVENT_REGISTER, .service = service, .id = i->id, .u.reg.spec = d};
    dns_fixture_event(s, &ev);
    spec_unref(d);
}

void dns_fixture_remove(struct dns_fixture *s, const char *service, const char *id)
{
    dns_fixture_event(s, &(struct event){.type = EVENT_DEREGISTER, .service = service, .id = id});
}

void dns_fixture_renew(struct dns_fixture *s, const char *service, const char *id)
{
    dns_fixture_event(s, &(struct event){.type = EVENT_RENEW, .service = service, .id = id});
}

void dns_fixture_report(struct dns_fixture *s, const char *service, const char *id, enum check_status status)
{
    dns_fixture_event(s,
                      &(struct event){.type = EVENT_REPORT, .service = service, .id = id, .u.report.status = status});
}

void dns_fixture_drain(struct dns_fixture *s, const char *service, const char *id, bool off)
{
    dns_fixture_event(s, &(struct event){.type = EVENT_DRAIN, .service = service, .id = id, .u.drain.off = off});
}

void dns_fixture_resolve(struct dns_fixture *s, const char *service, const char *id, const struct address_set *found)
{
    struct address_set *set = address_set_new(found);
    CHECK(set != NULL);
    struct event ev = {.type = EVENT_RESOLVED, .service = service, .id = id, .u.resolved = set};
    dns_fixture_event(s, &ev);
    address_set_unref(set);
}

void dns_fixture_advance(struct dns_fixture *s, uint64_t ms)
{
    for (uint64_t end = s->now_ms + ms; s->now_ms < end;) {
        s->now_ms = end - s->now_ms > 50 ? s->now_ms + 50 : end;
        dns_fixture_event(s, &(struct event){.type = EVENT_TIME});
        CHECK(dns_fixture_flush(s) == 0);
    }
}

void dns_fixture_policy(struct dns_fixture *s, const struct service_policy *defaults,
                        const struct service_section *sections, size_t n)
{
    CHECK(registry_configure(s->registry, &registry_defaults, defaults, sections, n, s->now_ms, &s->effects) == 0);
    apply_and_commit(s);
}

void dns_fixture_reserve(struct dns_fixture *s, const char *const *names, size_t n)
{
    reserved_fini(&s->reserved);
    for (size_t i = 0; i < n; i++)
        reserved_add(&s->reserved, names[i]);
    registry_reserve(s->registry, &s->reserved, &s->effects);
    apply_and_commit(s);
}

/* ── publisher ── */

int dns_fixture_flush(struct dns_fixture *s)
{
    return publish_flush(s->publisher, s->now_ms, s->now_ms + DNS_FIXTURE_LAG_MS);
}

static struct zone *parse_zone(const char *text, const struct dns_name *apex)
{
    struct zone *z = NULL;
    struct err e;
    if (text != NULL && zone_parse(&(struct zone_source){text, strlen(text), "zone", NULL}, apex, 300, &z, &e) != 0)
        dns_fixture_fail(e.text, __LINE__);
    return z;
}

void dns_fixture_configure(struct dns_fixture *s, const struct dns_fixture_options *o)
{
    static const uint8_t ns_v4[1][4] = {{192, 0, 2, 53}};
    static const uint8_t ns_v6[1][16] = {{0x20, 1, 0xd, 0xb8, [15] = 0x53}};
    struct publish_domain domains[DNS_FIXTURE_DOMAINS];
    struct zone *zones[DNS_FIXTURE_DOMAINS] = {0};
    size_t n = 0;
    do {
        const char *text = o->domains[n] != NULL ? o->domains[n] : "service.local";
        CHECK(dns_name_parse(text, &domains[n].apex, NULL) == 0);
        dns_name_fold_exact(&domains[n].apex);
        zones[n] = parse_zone(o->zones[n], &domains[n].apex);
        domains[n].zone = zones[n];
        n++;
    } while (n < DNS_FIXTURE_DOMAINS && o->domains[n] != NULL);
    struct dns_name cluster;
    CHECK(dns_name_parse(o->cluster != NULL ? o->cluster : ".", &cluster, NULL) == 0);
    struct publish_options po = {
        .domains = domains,
        .n_domains = n,
        .negative_ttl_s = o->negative_ttl_s != 0 ? o->negative_ttl_s : 5,
        .ttl_min_s = 1,
        .ttl_s = 5,
        .ns_v4 = ns_v4,
        .n_ns_v4 = 1,
        .ns_v6 = ns_v6,
        .n_ns_v6 = 1,
        .regions = o->regions,
        .services = o->services,
        .n_services = o->n_services,
        .serial_clock = o->serial_clock,
        .answer = {.is_ra_always = o->has_ra,
                   .has_chaos = !o->no_chaos,
                   .txt_meta = "*",
                   .version = "rollcall 0",
                   .server_id = "node1"},
        .clusters = &cluster,
        .n_clusters = o->cluster != NULL,
        .failover = {o->failover},
        .has_failover = o->failover != 0,
    };
    publish_configure(s->publisher, &po, s->now_ms);
    for (size_t i = 0; i < DNS_FIXTURE_DOMAINS; i++) {
        zone_free(s->zones[i]);
        s->zones[i] = zones[i];
    }
}

void dns_fixture_init(struct dns_fixture *s, const struct dns_fixture_options *o)
{
    memset(s, 0, sizeof(*s));
    s->now_ms = DNS_FIXTURE_START_MS;
    effects_init(&s->effects);
    const struct service_policy *policy = o->policy.ttl_s != 0 ? &o->policy : &default_policy;
    s->registry = registry_new(&registry_defaults, policy, 1000, 42, s->now_ms);
    s->answer_db = answer_db_new(2, 4711);
    s->publisher = publisher_new(s->answer_db, s->registry);
    dns_fixture_configure(s, o);
    CHECK(dns_fixture_flush(s) == 0);
}

void dns_fixture_fini(struct dns_fixture *s)
{
    publisher_free(s->publisher);
    answer_db_free(s->answer_db);
    registry_free(s->registry);
    reserved_fini(&s->reserved);
    effects_fini(&s->effects);
    for (size_t i = 0; i < DNS_FIXTURE_DOMAINS; i++)
        zone_free(s->zones[i]);
}

/* ── queries ── */

static void write_subnet(struct wire_writer *w, const char *subnet)
{
    char host[64];
    uint8_t address[16];
    unsigned bits = (unsigned)atoi(strchr(subnet, '/') + 1), len = (bits + 7) / 8;
    snprintf(host, sizeof(host), "%.*s", (int)strcspn(subnet, "/"), subnet);
    bool is_v6 = strchr(host, ':') != NULL;
    CHECK(inet_pton(is_v6 ? AF_INET6 : AF_INET, host, address) == 1);
    wire_write_u16(w, DNS_OPTION_SUBNET);
    wire_write_u16(w, (uint16_t)(4 + len));
    wire_write_u16(w, is_v6 ? 2 : 1);
    wire_write_u8(w, (uint8_t)bits);
    wire_write_u8(w, 0);
    wire_write(w, address, len);
}

size_t test_query_encode(uint8_t *packet, const struct test_query *q)
{
    struct dns_name name;
    CHECK(dns_name_parse(q->name, &name, NULL) == 0);
    struct wire_writer w = wire_writer(packet, 512);
    wire_write_u16(&w, 0xbeef);
    wire_write_u16(&w, q->no_rd ? 0 : DNS_RD);
    wire_write_u16(&w, 1);
    wire_write_u32(&w, 0);
    wire_write_u16(&w, q->has_edns);
    wire_write(&w, name.wire, name.len);
    wire_write_u16(&w, q->type);
    wire_write_u16(&w, q->class != 0 ? q->class : DNS_IN);
    if (q->has_edns) {
        wire_write_u8(&w, 0);
        wire_write_u16(&w, DNS_OPT);
        wire_write_u16(&w, q->udp_size);
        wire_write_u16(&w, 0);
        wire_write_u16(&w, q->is_do ? DNS_EDNS_DO : 0);
        uint8_t *options = w.at;
        wire_write_u16(&w, 0);
        if (q->option != 0) {
            wire_write_u16(&w, q->option);
            wire_write_u16(&w, 8);
            wire_write(&w, "\1\2\3\4\5\6\7\10", 8);
        }
        if (q->subnet != NULL)
            write_subnet(&w, q->subnet);
        wire_put16(options, (uint16_t)(w.at - options - 2));
    }
    CHECK(!w.failed);
    return (size_t)(w.at - packet);
}

size_t dns_fixture_query(struct dns_fixture *s, const struct test_query *q)
{
    size_t len = test_query_encode(s->packet, q);
    struct answer_item item = {
        .packet = s->packet, .len = len, .cap = q->is_tcp ? DNS_TCP_MAX : DNS_UDP_MAX, .is_refused = q->is_refused};
    uint8_t from[16];
    if (q->from != NULL) {
        bool is_v6 = strchr(q->from, ':') != NULL;
        CHECK(inet_pton(is_v6 ? AF_INET6 : AF_INET, q->from, from) == 1);
        item.client = (struct cookie_client){.address = from, .len = is_v6 ? 16 : 4};
    }
    struct answer_request rq = {.now_ms = s->now_ms + DNS_FIXTURE_LAG_MS, .is_tcp = q->is_tcp, .tcp_keepalive = 100};
    struct answer_reader *reader = answer_db_reader(s->answer_db, q->reader);
    answer_batch(reader, &rq, &item, 1);
    return item.len;
}

size_t dns_fixture_lookup(struct dns_fixture *s, const char *name, uint16_t type)
{
    return dns_fixture_query(s, &(struct test_query){.name = name, .type = type, .has_edns = true, .udp_size = 1232});
}

struct test_header test_header_parse(const uint8_t *packet)
{
    return (struct test_header){wire_get16(packet),     wire_get16(packet + 2), wire_get16(packet + 4),
                                wire_get16(packet + 6), wire_get16(packet + 8), wire_get16(packet + 10)};
}
