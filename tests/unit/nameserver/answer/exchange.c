/* Responses are decoded by ldns, so every one must also be well-formed. */
#include "tests/unit/nameserver/answer/exchange.h"

#include <arpa/inet.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>
#include <ldns/ldns.h>

#include "dns/wire.h"

static char text[1 << 20];
static size_t text_len;

static void PRINTF_LIKE(1, 2) print(const char *format, ...)
{
    va_list arguments;
    va_start(arguments, format);
    text_len += (size_t)vsnprintf(text + text_len, sizeof(text) - text_len, format, arguments);
    va_end(arguments);
    assert_true(text_len < sizeof(text));
}

/* The string comes from ldns, so it is freed there too. The counts of tests/lib/c/heap.h then stay balanced. */
static void print_and_free(const char *prefix, char *word)
{
    print("%s%s", prefix, word);
    ldns_rdf_deep_free(ldns_rdf_new(LDNS_RDF_TYPE_STR, 0, word));
}

static size_t print_section(const char *name, const ldns_rr_list *rrs)
{
    for (size_t i = 0; i < ldns_rr_list_rr_count(rrs); i++) {
        const ldns_rr *rr = ldns_rr_list_rr(rrs, i);
        print("%s", name);
        print_and_free(" ", ldns_rdf2str(ldns_rr_owner(rr)));
        print(" %u", ldns_rr_ttl(rr));
        print_and_free(" ", ldns_rr_type2str(ldns_rr_get_type(rr)));
        for (size_t k = 0; ldns_rr_get_type(rr) != LDNS_RR_TYPE_SOA && k < ldns_rr_rd_count(rr); k++)
            print_and_free(" ", ldns_rdf2str(ldns_rr_rdf(rr, k)));
        print("\n");
    }
    return ldns_rr_list_rr_count(rrs);
}

static void print_option(uint16_t code, const uint8_t *value, int len)
{
    switch (code) {
    case DNS_OPTION_EDE:
        print("opt ede %u", wire_get16(value));
        if (len > 2)
            print(" %.*s", len - 2, (const char *)value + 2);
        break;
    case DNS_OPTION_NSID:
        print("opt nsid %.*s", len, (const char *)value);
        break;
    case DNS_OPTION_KEEPALIVE:
        print("opt keepalive %u", wire_get16(value));
        break;
    case DNS_OPTION_SUBNET:
        print("opt subnet /%u scope %u", value[SUBNET_SOURCE_AT], value[SUBNET_SCOPE_AT]);
        break;
    case DNS_OPTION_COOKIE:
        print("opt cookie");
        break;
    default:
        fail_msg("unexpected EDNS option %u", code);
    }
    print("\n");
}

static void print_options(const ldns_rdf *options)
{
    if (options == NULL)
        return;
    const uint8_t *at = ldns_rdf_data(options);
    const uint8_t *end = at + ldns_rdf_size(options);
    for (; at < end; at += 4 + wire_get16(at + 2))
        print_option(wire_get16(at), at + 4, wire_get16(at + 2));
    assert_ptr_equal(at, end);
}

/* ldns ignores bytes after the last record. */
static void assert_no_trailing_bytes(const uint8_t *packet, size_t len)
{
    ldns_pkt *shorter = NULL;
    assert_int_not_equal(ldns_wire2pkt(&shorter, packet, len - 1), LDNS_STATUS_OK);
}

static struct outcome describe_response(const uint8_t *packet, size_t len)
{
    ldns_pkt *p = NULL;
    assert_int_equal(ldns_wire2pkt(&p, packet, len), LDNS_STATUS_OK);
    assert_no_trailing_bytes(packet, len);
    if ((ldns_pkt_edns_extended_rcode(p) << 4 | (int)ldns_pkt_get_rcode(p)) == DNS_BADCOOKIE)
        print("BADCOOKIE");
    else
        print_and_free("", ldns_pkt_rcode2str(ldns_pkt_get_rcode(p)));
    print("%s", ldns_pkt_aa(p) ? " aa" : "");
    print("%s", ldns_pkt_tc(p) ? " tc" : "");
    print("%s\n", ldns_pkt_ra(p) ? " ra" : "");
    struct outcome out = {.text = text, .len = len, .is_truncated = ldns_pkt_tc(p)};
    out.n_answers = print_section("an", ldns_pkt_answer(p));
    out.n_authority = print_section("ns", ldns_pkt_authority(p));
    out.n_additional = print_section("ar", ldns_pkt_additional(p));
    print_options(ldns_pkt_edns_data(p));
    ldns_pkt_free(p);
    return out;
}

static struct outcome describe_forwarding(const struct answer_item *item)
{
    assert_int_not_equal(item->forward_len, 0);
    print("forward");
    if (item->is_partial)
        print(" partial");
    if (item->is_ra)
        print(" ra");
    if (item->failover != NULL)
        print(" failover %u", item->failover->clusters[0]);
    print("\n");
    return (struct outcome){.text = text};
}

/* Appends options to the OPT record that ends the query. Returns the new length. */
static size_t append_options(uint8_t *packet, size_t len, const struct exchange *x)
{
    size_t question_len = dns_name_len(packet + DNS_HEADER_LEN, len - DNS_HEADER_LEN) + 4;
    uint8_t *rdlength = packet + DNS_HEADER_LEN + question_len + DNS_OPT_LEN - 2;
    wire_put16(rdlength, (uint16_t)(wire_get16(rdlength) + x->options_len));
    memcpy(packet + len, x->options, x->options_len);
    return len + x->options_len;
}

struct outcome exchange_run(struct dns_fixture *f, const struct exchange *x)
{
    const struct test_query *q = &x->query;
    memset(f->packet, 0xa5, sizeof(f->packet));
    struct answer_item item = {.packet = f->packet,
                               .len = test_query_encode(f->packet, q),
                               .cap = x->cap,
                               .is_refused = q->is_refused,
                               .is_unverified = x->rrl != NULL,
                               .client = {.cookies = x->cookies},
                               .path = x->path,
                               .out_of_zone = (uint8_t)x->out_of_zone};
    if (x->options_len > 0)
        item.len = append_options(f->packet, item.len, x);
    if (item.cap == 0)
        item.cap = q->is_tcp ? DNS_TCP_MAX : DNS_UDP_MAX;
    uint8_t from[16];
    if (q->from != NULL) {
        bool is_v6 = strchr(q->from, ':') != NULL;
        assert_int_equal(inet_pton(is_v6 ? AF_INET6 : AF_INET, q->from, from), 1);
        item.client.address = from;
        item.client.len = is_v6 ? 16 : 4;
    }
    const struct answer_request rq = {
        .now_ms = f->now_ms + DNS_FIXTURE_LAG_MS, .is_tcp = q->is_tcp, .tcp_keepalive = 100, .rrl = x->rrl};
    answer_batch(answer_db_reader(f->answer_db, q->reader), &rq, &item, 1);

    assert_true(item.len <= item.cap);
    text_len = 0;
    if (item.len == 0)
        return describe_forwarding(&item);
    return describe_response(f->packet, item.len);
}

const char *exchange_text(struct dns_fixture *f, const char *name, uint16_t type)
{
    const struct exchange x = {.query = {.name = name, .type = type, .has_edns = true, .udp_size = DNS_UDP_MAX}};
    return exchange_run(f, &x).text;
}

size_t count_occurrences(const char *whole, const char *part)
{
    size_t n = 0;
    for (const char *at = strstr(whole, part); at != NULL; at = strstr(at + 1, part))
        n++;
    return n;
}
