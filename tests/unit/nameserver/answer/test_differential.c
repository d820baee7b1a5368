/* Differential test with random registries and random queries. Every response is compared byte for byte with the
 * reference implementation (tests/unit/nameserver/answer/reference.c) and parsed with ldns. A failure prints its seed;
 * `test_differential SEED` repeats the small-registry test with that seed only. */
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>
#include <ldns/ldns.h>

#include "base/array.h"
#include "base/rng.h"
#include "tests/lib/c/dns_fixture.h"
#include "tests/unit/nameserver/answer/reference.h"

#define INSTANCES_MAX 400
#define STATICS_MAX   64

static const char zone_text[] = "@ 600 IN SOA ns1 admin 7 3600 600 86400 60\n"
                                "@ IN NS ns1\n"
                                "@ IN NS ns2.elsewhere.example.\n"
                                "@ IN MX 10 mail\n"
                                "ns1 IN A 192.0.2.1\n"
                                "ns1 IN AAAA 2001:db8::1\n"
                                "mail 60 IN A 192.0.2.25\n"
                                "mail 60 IN A 192.0.2.26\n"
                                "mail 60 IN A 192.0.2.27\n"
                                "www IN CNAME web\n"
                                "alias IN CNAME www\n"
                                "out IN CNAME www.example.org.\n"
                                "lost IN CNAME nowhere\n"
                                "tagged IN CNAME primary.web\n"
                                "back IN CNAME there.corp_x.example.\n"
                                "deep.er.than.web IN TXT \"below a service\"\n"
                                "_ldap._tcp IN SRV 0 0 389 mail\n"
                                "_ldap._tcp IN SRV 1 2 389 ns1\n"
                                "_ldap._tcp IN SRV 0 0 390 mail\n"
                                "hidden_one IN A 192.0.2.99\n"
                                "i1.db-1 IN A 192.0.2.98\n"
                                "_x._tcp IN TXT \"a static alias\"\n"
                                "web IN TXT \"beside a service\"\n"
                                "web IN MX 10 mail\n"
                                "x IN SRV 0 0 390 mail\n"
                                "user_service IN TXT \"one spelling\"\n"
                                "primary.web IN TXT \"beside a tag\"\n"
                                "peers.web IN TXT \"beside the peers\"\n"
                                "i2.web IN TXT \"in place of metadata\"\n"
                                "i3.web IN SRV 0 0 391 mail\n"
                                "_web._udp IN SRV 0 0 392 mail\n"
                                "_http._tcp.web IN TXT \"beside a named port\"\n"
                                "text IN TXT \"one\" \"two\"\n"
                                "caa IN CAA 0 issue \"ca.example\"\n";

static const char *const domains[] = {"service.local", "corp_x.example", NULL};
static const char *const services[] = {
    "user_service", "web", "db-1", "x", "hidden-one", "a_rather_long_name-of-a-service"};
static const char *const tags[] = {"primary", "v2", "eu_west", "Canary"};

static struct dns_fixture fixture;
static struct rng rng;
static struct ref_instance instances[INSTANCES_MAX];
static struct ref_static statics[STATICS_MAX];
static struct ref_model model;
static uint64_t seed;

static uint32_t random_below(uint32_t n)
{
    return rng_below(&rng, n);
}

/* ── Static records, parsed with ldns ── */

static struct ref_static *add_static(const char *owner, uint16_t type, uint32_t ttl_s)
{
    struct ref_static *s = &statics[model.n_statics++];
    assert_true(model.n_statics <= STATICS_MAX);
    snprintf(s->owner, sizeof(s->owner), "%s", owner);
    s->type = type;
    s->ttl_s = ttl_s;
    s->len = 0;
    return s;
}

static void add_rr(const ldns_rr *rr)
{
    char *owner = ldns_rdf2str(ldns_rr_owner(rr));
    owner[strlen(owner) - 1] = '\0';
    for (char *c = owner; *c != '\0'; c++)
        *c = (char)(*c >= 'A' && *c <= 'Z' ? *c + 32 : *c);
    struct ref_static *s = add_static(owner, (uint16_t)ldns_rr_get_type(rr), ldns_rr_ttl(rr));
    free(owner);
    for (size_t i = 0; i < ldns_rr_rd_count(rr); i++) {
        const ldns_rdf *rdf = ldns_rr_rdf(rr, i);
        memcpy(s->rdata + s->len, ldns_rdf_data(rdf), ldns_rdf_size(rdf));
        s->len += ldns_rdf_size(rdf);
    }
}

static void read_zone(const char *text, const char *apex)
{
    char *copy = strdup(text);
    FILE *f = fmemopen(copy, strlen(copy), "r");
    ldns_rdf *origin = ldns_dname_new_frm_str(apex), *prev = NULL;
    int line = 0;
    while (!feof(f)) {
        ldns_rr *rr = NULL;
        uint32_t default_ttl = 300;
        if (ldns_rr_new_frm_fp_l(&rr, f, &default_ttl, &origin, &prev, &line) == LDNS_STATUS_OK)
            add_rr(rr);
        ldns_rr_free(rr);
    }
    ldns_rdf_deep_free(origin);
    ldns_rdf_deep_free(prev);
    fclose(f);
    free(copy);
}

/* Adds the SOA, NS and name server address records that the server generates for a domain without a zone file. */
static void add_default_apex(const char *apex)
{
    char name[128];
    struct ref_static *s = add_static(apex, 6, 5);
    const char *const labels[] = {"ns", "hostmaster"};
    for (int i = 0; i < 2; i++) {
        snprintf(name, sizeof(name), "%s.%s", labels[i], apex);
        ldns_rdf *d = ldns_dname_new_frm_str(name);
        memcpy(s->rdata + s->len, ldns_rdf_data(d), ldns_rdf_size(d));
        s->len += ldns_rdf_size(d);
        ldns_rdf_deep_free(d);
    }
    static const uint8_t numbers[20] = {0, 0, 0, 0, 0, 0, 0x0e, 0x10, 0, 0, 2, 0x58, 0, 1, 0x51, 0x80, 0, 0, 0, 5};
    memcpy(s->rdata + s->len, numbers, 20);
    s->len += 20;
    snprintf(name, sizeof(name), "ns.%s", apex);
    struct ref_static *ns = add_static(apex, 2, 5);
    ldns_rdf *d = ldns_dname_new_frm_str(name);
    memcpy(ns->rdata, ldns_rdf_data(d), ns->len = ldns_rdf_size(d));
    ldns_rdf_deep_free(d);
    static const uint8_t v4[] = {192, 0, 2, 53}, v6[16] = {0x20, 1, 0xd, 0xb8, [15] = 0x53};
    struct ref_static *a = add_static(name, 1, 5);
    memcpy(a->rdata, v4, a->len = 4);
    struct ref_static *aaaa = add_static(name, 28, 5);
    memcpy(aaaa->rdata, v6, aaaa->len = 16);
}

/* ── Random changes, applied to both the registry and the reference model ── */

static void random_instance(struct ref_instance *i, const char *service, const char *id)
{
    memset(i, 0, sizeof(*i));
    snprintf(i->service, sizeof(i->service), "%s", service);
    snprintf(i->id, sizeof(i->id), "%s", id);
    i->has_v4 = random_below(4) != 0;
    i->has_v6 = !i->has_v4 || random_below(3) == 0;
    memcpy(i->v4, (uint8_t[]){10, 0, 0, (uint8_t)random_below(40)}, 4);
    memcpy(i->v6, (uint8_t[16]){0x20, 1, 0xd, 0xb8, [14] = (uint8_t)random_below(2), [15] = (uint8_t)random_below(40)},
           16);
    i->port = (uint16_t)(1 + random_below(60000));
    i->weight = random_below(3) == 0 ? (uint16_t)(1 + random_below(8)) : 1;
    i->priority = random_below(4) == 0 ? (uint16_t)random_below(3) : 0;
    for (size_t k = 0, n = 0; k < ARRAY_LEN(tags); k++)
        if (random_below(3) == 0)
            snprintf(i->tags[n++], sizeof(i->tags[0]), "%s", tags[k]);
    if (random_below(2) == 0)
        i->ports[0] = (struct ref_port){"http", (uint16_t)(1 + random_below(60000)), false};
    if (i->ports[0].number != 0 && random_below(2) == 0)
        i->ports[1] = (struct ref_port){"metrics", (uint16_t)(1 + random_below(60000)), true};
    for (size_t k = 0; k < random_below(3); k++)
        snprintf(i->meta[k], sizeof(i->meta[0]), "key%zu=value %u", k, random_below(1000));
}

static void register_instance(const struct ref_instance *i, uint32_t lease_ms, bool has_check)
{
    char address[96], v4[16], v6[48], numbers[REF_PORTS][16], keys[REF_META][64];
    snprintf(v4, sizeof(v4), "%u.%u.%u.%u", i->v4[0], i->v4[1], i->v4[2], i->v4[3]);
    snprintf(v6, sizeof(v6), "2001:db8::%x:%x", i->v6[13], i->v6[14] << 8 | i->v6[15]);
    snprintf(address, sizeof(address), "%s%s%s", i->has_v4 ? v4 : "", i->has_v4 && i->has_v6 ? "," : "",
             i->has_v6 ? v6 : "");
    struct test_instance s = {.id = i->id,
                              .address = address,
                              .port = i->port,
                              .weight = i->weight,
                              .priority = i->priority,
                              .lease_ms = lease_ms,
                              .check = has_check ? "ttl 1h" : NULL};
    for (int k = 0; k < REF_TAGS && i->tags[k][0] != '\0'; k++)
        s.tags[k] = i->tags[k];
    for (int k = 0; k < REF_PORTS && i->ports[k].name[0] != '\0'; k++) {
        snprintf(numbers[k], sizeof(numbers[k]), "%u%s", i->ports[k].number, i->ports[k].is_udp ? "/udp" : "");
        s.ports[k] = (struct port_input){i->ports[k].name, numbers[k]};
    }
    for (int k = 0; k < REF_META && i->meta[k][0] != '\0'; k++) {
        snprintf(keys[k], sizeof(keys[k]), "%s", i->meta[k]);
        char *value = strchr(keys[k], '=');
        *value = '\0';
        s.meta[k] = (struct meta){keys[k], value + 1};
    }
    dns_fixture_add(&fixture, i->service, &s);
    assert_int_equal(fixture.code, 0);
}

static size_t find_instance(const char *service, const char *id)
{
    size_t at = 0;
    while (at < model.n_instances && (strcmp(instances[at].service, service) != 0 || strcmp(instances[at].id, id) != 0))
        at++;
    return at;
}

static void set_state(size_t at, bool has_check)
{
    struct ref_instance *i = &instances[at];
    i->is_served = !has_check;
    i->is_starting = has_check;
    if (!has_check || random_below(3) == 0)
        return;
    i->is_starting = false;
    i->is_served = random_below(2) == 0;
    dns_fixture_report(&fixture, i->service, i->id,
                       i->is_served ? (random_below(2) == 0 ? CHECK_WARNING : CHECK_PASSING) : CHECK_CRITICAL);
}

static void register_random(void)
{
    char id[16];
    const char *service = services[random_below(ARRAY_LEN(services))];
    snprintf(id, sizeof(id), "%s%u", random_below(2) == 0 ? "i" : "Node-",
             random_below(model.n_instances > 30 ? 300 : 12));
    size_t at = find_instance(service, id);
    if (at == model.n_instances && at == INSTANCES_MAX)
        return;
    struct ref_instance i;
    random_instance(&i, service, id);
    uint32_t lease_ms = random_below(2) == 0 ? 0 : 1000 + random_below(20) * 1000;
    bool has_check = random_below(3) == 0;
    /* Deregister first, because replacing an instance would preserve the state of its unchanged checks. */
    if (at < model.n_instances) {
        dns_fixture_remove(&fixture, service, id);
        memmove(&instances[at], &instances[at + 1], (model.n_instances - at - 1) * sizeof(i));
        model.n_instances--;
    }
    i.expiry_ms = lease_ms == 0 ? UINT64_MAX : fixture.now_ms + lease_ms;
    register_instance(&i, lease_ms, has_check);
    if (registry_instance(registry_service(fixture.registry, service), id) == NULL)
        return;
    instances[model.n_instances++] = i;
    set_state(model.n_instances - 1, has_check);
}

static void remove_random(void)
{
    if (model.n_instances == 0)
        return;
    size_t at = random_below((uint32_t)model.n_instances);
    dns_fixture_remove(&fixture, instances[at].service, instances[at].id);
    memmove(&instances[at], &instances[at + 1], (model.n_instances - at - 1) * sizeof(instances[0]));
    model.n_instances--;
}

static void advance_time(void)
{
    /* 61 seconds is long enough for unused names to be evicted from the response cache. */
    dns_fixture_advance(&fixture, random_below(12) == 0 ? 61000 : 500 + random_below(3000));
    for (size_t i = 0; i < model.n_instances;) {
        struct service *s = registry_service(fixture.registry, instances[i].service);
        if (s != NULL && registry_instance(s, instances[i].id) != NULL) {
            i++;
            continue;
        }
        assert_true(instances[i].expiry_ms <= fixture.now_ms);
        memmove(&instances[i], &instances[i + 1], (model.n_instances - i - 1) * sizeof(instances[0]));
        model.n_instances--;
    }
}

static void random_change(void)
{
    switch (random_below(6)) {
    case 0:
        remove_random();
        break;
    case 1:
        advance_time();
        break;
    case 2:
        if (model.n_instances > 0) {
            struct ref_instance *i = &instances[random_below((uint32_t)model.n_instances)];
            dns_fixture_drain(&fixture, i->service, i->id, false);
            i->is_served = i->is_starting = false;
            i->is_drained = true;
        }
        break;
    default:
        register_random();
        break;
    }
}

/* ── Random queries ── */

static void random_case(char *name)
{
    for (; *name != '\0'; name++)
        if (random_below(4) == 0 && ((*name >= 'a' && *name <= 'z') || (*name >= 'A' && *name <= 'Z')))
            *name ^= 0x20;
}

static void random_name(char out[512])
{
    static const char *const plain[] = {
        "",     "www.",        "alias.",      "out.",     "lost.",    "tagged.",  "back.",        "mail.",
        "ns1.", "ns.",         "_ldap._tcp.", "_tcp.",    "text.",    "nowhere.", "er.than.web.", "than.web.",
        "caa.", "hidden_one.", "hidden-one.", "_x._tcp.", "i1.db-1.", "i1.db_1.", "a.b.c.d."};
    const char *domain = domains[random_below(2)];
    const char *service = services[random_below(ARRAY_LEN(services))], *tag = tags[random_below(ARRAY_LEN(tags))];
    const char *peers = random_below(3) == 0 ? "peers." : "";
    switch (random_below(11)) {
    case 10:
        snprintf(out, 512, "peers.%s.%s", service, domain);
        break;
    case 0:
        snprintf(out, 512, "%s%s", plain[random_below(ARRAY_LEN(plain))], domain);
        break;
    case 1:
        snprintf(out, 512, "%s%s.%s.%s", peers, tag, service, domain);
        break;
    case 2:
        snprintf(out, 512, "%s%u.%s.%s", random_below(2) == 0 ? "i" : "node_", random_below(12), service, domain);
        break;
    case 3:
        snprintf(out, 512, "_%s._%s.%s", service,
                 random_below(2) == 0   ? tag
                 : random_below(2) == 0 ? "tcp"
                                        : "udp",
                 domain);
        break;
    case 4:
        snprintf(out, 512, "_%s.%s.%s%s.%s", random_below(2) == 0 ? "http" : "metrics",
                 random_below(2) == 0 ? "_tcp" : "_udp", peers, service, domain);
        break;
    case 5:
        snprintf(out, 512, "%s",
                 random_below(2) == 0   ? "example.org"
                 : random_below(2) == 0 ? "xservice.local"
                                        : "corp-x.example");
        break;
    case 6:
        snprintf(out, 512, "%u.0.0.10.in-addr.arpa", random_below(12));
        break;
    default:
        snprintf(out, 512, "%s.%s", service, domain);
        break;
    }
    /* Randomly swap '_' and '-'. They are equivalent in service names, but not in static names or domains. */
    for (char *c = out; *c != '\0'; c++)
        if ((*c == '_' || *c == '-') && c != out && c[-1] != '.' && random_below(8) == 0)
            *c = *c == '_' ? '-' : '_';
    random_case(out);
}

static uint8_t packets[ANSWER_BATCH][DNS_TCP_MAX];

/* One query in a batch. */
struct batch_query {
    char name[512];
    struct test_query q;
    uint8_t query[512];
    size_t len;
    bool is_well_formed;
};

static void random_query(struct batch_query *a, bool is_tcp)
{
    static const uint16_t types[] = {1, 1, 1, 28, 28, 33, 33, 33, 16, 255, 5, 2, 6, 15, 12, 12, 12, 65};
    static const uint16_t sizes[] = {0, 100, 512, 700, 1232, 4096, 65535};
    random_name(a->name);
    a->q = (struct test_query){.name = a->name,
                               .type = types[random_below(ARRAY_LEN(types))],
                               .has_edns = random_below(3) != 0,
                               .is_do = random_below(2) == 0,
                               .is_tcp = is_tcp,
                               .udp_size = sizes[random_below(ARRAY_LEN(sizes))],
                               .option = random_below(3) == 0   ? 11
                                         : random_below(3) == 0 ? 65001
                                                                : 0,
                               .no_rd = random_below(2) == 0};
    a->len = test_query_encode(a->query, &a->q);
    a->is_well_formed = random_below(8) != 0;
    if (!a->is_well_formed && random_below(4) == 0)
        a->query[2] |= 0x80; /* Set QR, which marks the message as a response. */
    else if (!a->is_well_formed)
        a->len = random_below((uint32_t)a->len);
}

static void verify_malformed(const struct batch_query *a, const uint8_t *response, size_t len)
{
    if (a->len < DNS_HEADER_LEN || (a->query[2] & 0x80) != 0) {
        assert_int_equal(len, 0);
        return;
    }
    assert_true(len >= DNS_HEADER_LEN);
    assert_int_equal(response[3] & DNS_RCODE_MASK, DNS_FORMERR);
}

static void verify_response(const struct batch_query *a, const uint8_t *response, size_t len)
{
    const char *failure = reference_verify(&model, a->query, a->len, response, len);
    ldns_pkt *p = NULL;
    ldns_status status = ldns_wire2pkt(&p, response, len);
    if (failure != NULL || status != LDNS_STATUS_OK) {
        fprintf(stderr, "seed %llu: %s type %u %s edns %d size %u: %s; ldns: %s\n", (unsigned long long)seed, a->name,
                a->q.type, a->q.is_tcp ? "tcp" : "udp", a->q.has_edns, a->q.udp_size, failure != NULL ? failure : "-",
                ldns_get_errorstr_by_id(status));
        if (p != NULL)
            ldns_pkt_print(stderr, p);
    }
    ldns_pkt_free(p);
    assert_null(failure);
    assert_int_equal(status, LDNS_STATUS_OK);
}

/* Submits a batch of `n` random queries, some of them malformed, and verifies every response. */
static void run_batch(unsigned n)
{
    static struct batch_query queries[ANSWER_BATCH];
    struct answer_item items[ANSWER_BATCH];
    bool is_tcp = random_below(3) == 0;
    for (unsigned i = 0; i < n; i++) {
        random_query(&queries[i], is_tcp);
        memcpy(packets[i], queries[i].query, queries[i].len);
        items[i] = (struct answer_item){
            .packet = packets[i], .len = queries[i].len, .cap = is_tcp ? DNS_TCP_MAX : DNS_UDP_MAX};
    }
    struct answer_request rq = {.now_ms = fixture.now_ms + DNS_FIXTURE_LAG_MS, .is_tcp = is_tcp, .tcp_keepalive = 100};
    struct answer_reader *reader = answer_db_reader(fixture.answer_db, random_below(2));
    answer_batch(reader, &rq, items, n);
    for (unsigned i = 0; i < n; i++)
        model.now_ms = fixture.now_ms;
    model.is_tcp = is_tcp;
    for (unsigned i = 0; i < n; i++)
        if (queries[i].is_well_formed)
            verify_response(&queries[i], packets[i], items[i].len);
        else
            verify_malformed(&queries[i], packets[i], items[i].len);
}

/* ── Tests ── */

static void run_scenario(unsigned n_initial, unsigned n_rounds, unsigned n_queries)
{
    static const uint16_t max_answers[] = {8, 8, 1, 3, 0};
    rng.state = seed;
    memset(&model, 0, sizeof(model));
    model = (struct ref_model){.domains = domains,
                               .instances = instances,
                               .statics = statics,
                               .negative_ttl_s = 5,
                               .is_ttl_exact = true,
                               .keepalive = 100};
    model.policy = (struct ref_policy){.ttl_s = 1 + random_below(10),
                                       .max_answers = max_answers[random_below(5)],
                                       .order = (enum ref_order)random_below(3),
                                       .on_empty = (enum ref_empty)random_below(3)};
    read_zone(zone_text, domains[0]);
    add_default_apex(domains[1]);
    struct service_policy policy = {.ttl_s = model.policy.ttl_s,
                                    .max_answers = (uint16_t)model.policy.max_answers,
                                    .answer = model.policy.max_answers == 1 ? ANSWER_ONE : ANSWER_ALL,
                                    .order = model.policy.order == REF_ROTATE   ? ORDER_ROTATE
                                             : model.policy.order == REF_RANDOM ? ORDER_RANDOM
                                                                                : ORDER_FIXED,
                                    .on_empty = model.policy.on_empty == REF_NODATA     ? ON_EMPTY_NODATA
                                                : model.policy.on_empty == REF_NXDOMAIN ? ON_EMPTY_NXDOMAIN
                                                                                        : ON_EMPTY_ALL};
    struct dns_fixture_options o = {.domains = {domains[0], domains[1]}, .zones = {zone_text, NULL}, .policy = policy};
    dns_fixture_init(&fixture, &o);
    for (unsigned i = 0; i < n_initial; i++)
        register_random();
    for (unsigned round = 0; round < n_rounds; round++) {
        for (unsigned k = random_below(4); k > 0; k--)
            random_change();
        if (random_below(10) == 0)
            dns_fixture_configure(&fixture, &o);
        assert_int_equal(dns_fixture_flush(&fixture), 0);
        model.serial = (uint32_t)registry_revision(fixture.registry);
        for (unsigned left = n_queries; left > 0;) {
            unsigned n = 1 + random_below(left < ANSWER_BATCH ? left : ANSWER_BATCH);
            run_batch(n);
            left -= n;
        }
    }
    dns_fixture_fini(&fixture);
}

static void small_registries_match_reference(void **state)
{
    uint64_t fixed_seed = *state != NULL ? strtoull(*state, NULL, 10) : 0;
    for (uint64_t i = 1; i <= 40; i++) {
        seed = fixed_seed != 0 ? fixed_seed : i;
        run_scenario(0, 12, 60);
        if (fixed_seed != 0)
            return;
    }
}

static void large_registries_match_reference(void **state)
{
    for (uint64_t i = 1; i <= 2; i++) {
        seed = 1000 + i;
        run_scenario(500, 3, 100);
    }
}

int main(int argc, char **argv)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_prestate(small_registries_match_reference, argc > 1 ? argv[1] : NULL),
        cmocka_unit_test(large_registries_match_reference),
    };
    return cmocka_run_group_tests_name("answer_differential", tests, NULL, NULL);
}
