/* Formats DNS messages as text.
 *
 * ldns formats the records. The header and section titles are written here, to show the status first as dig does and to
 * omit the timing of a query that was never sent. */
#include "dns/message.h"

#include <ldns/ldns.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/minmax.h"
#include "base/xalloc.h"
#include "dns/header.h"
#include "dns/name.h"
#include "dns/records.h"

uint16_t message_type(const char *name)
{
    return (uint16_t)ldns_get_rr_type_by_name(name);
}

/* Appends and frees a string that ldns has formatted. Returns false for NULL, which means that ldns has failed. */
static bool put(struct buf *out, char *text)
{
    if (text == NULL)
        return false;
    buf_puts(out, text);
    free(text);
    return true;
}

static void put_hex(struct buf *out, const uint8_t *bytes, size_t len)
{
    static const char digits[] = "0123456789abcdef";
    for (size_t i = 0; i < len; i++) {
        buf_putc(out, digits[bytes[i] >> 4]);
        buf_putc(out, digits[bytes[i] & 0xf]);
    }
}

static void write_header(const ldns_pkt *p, const char *rcode, struct buf *out)
{
    const struct {
        const char *name;
        bool is_set;
    } flags[] = {{"aa", ldns_pkt_aa(p)}, {"tc", ldns_pkt_tc(p)}, {"rd", ldns_pkt_rd(p)},
                 {"ra", ldns_pkt_ra(p)}, {"ad", ldns_pkt_ad(p)}, {"cd", ldns_pkt_cd(p)}};
    buf_printf(out, ";; ->>HEADER<<- opcode: QUERY, status: %s\n;; flags: qr", rcode);
    for (size_t i = 0; i < ARRAY_LEN(flags); i++)
        if (flags[i].is_set)
            buf_printf(out, " %s", flags[i].name);
    buf_printf(out, "; QUERY: %u, ANSWER: %u, AUTHORITY: %u, ADDITIONAL: %u\n", ldns_pkt_qdcount(p),
               ldns_pkt_ancount(p), ldns_pkt_nscount(p),
               ldns_pkt_arcount(p) + ldns_pkt_edns(p)); /* ldns does not count the OPT record. */
}

/* Appends a record as one line. WKS is written in hex (RFC 3597), because ldns reads /etc/services for each port.
 * Returns false if ldns fails. */
static bool write_record(const ldns_rr *rr, struct buf *out)
{
    if (ldns_rr_get_type(rr) != LDNS_RR_TYPE_WKS || ldns_rr_is_question(rr))
        return put(out, ldns_rr2str(rr));
    if (!put(out, ldns_rdf2str(ldns_rr_owner(rr))))
        return false;
    buf_printf(out, "\t%u\tIN\tWKS\t\\# %zu ", ldns_rr_ttl(rr),
               ldns_rr_uncompressed_size(rr) - ldns_rdf_size(ldns_rr_owner(rr)) - DNS_RR_FIXED);
    for (size_t i = 0; i < ldns_rr_rd_count(rr); i++)
        put_hex(out, ldns_rdf_data(ldns_rr_rdf(rr, i)), ldns_rdf_size(ldns_rr_rdf(rr, i)));
    buf_putc(out, '\n');
    return true;
}

/* Appends a section's title and its records in the style of dig, unless it is empty. Returns false if ldns fails. */
static bool write_section(const char *name, const ldns_rr_list *records, struct buf *out)
{
    if (ldns_rr_list_rr_count(records) == 0)
        return true;
    buf_printf(out, "\n;; %s SECTION:\n", name);
    for (size_t i = 0; i < ldns_rr_list_rr_count(records); i++)
        if (!write_record(ldns_rr_list_rr(records, i), out))
            return false;
    return true;
}

/* Writes the mnemonic of an RCODE, or "RCODEn" for an extended one or if ldns fails. */
static void format_rcode(unsigned rcode, char out[MESSAGE_RCODE_MAX])
{
    char *text = ldns_pkt_rcode2str((ldns_pkt_rcode)rcode);
    if (text != NULL && rcode <= DNS_RCODE_MASK)
        snprintf(out, MESSAGE_RCODE_MAX, "%s", text);
    else
        snprintf(out, MESSAGE_RCODE_MAX, "RCODE%u", rcode);
    free(text);
}

/* Appends the Extended DNS Errors from the OPT record, each as its code and, in parentheses, any text. Commas
 * separate them. Returns the first code, or -1. */
static int write_reason(const ldns_pkt *p, struct buf *out)
{
    const ldns_rdf *options = ldns_pkt_edns_data(p);
    if (options == NULL || ldns_rdf_size(options) == 0)
        return -1;

    struct wire_reader r = wire_reader(ldns_rdf_data(options), ldns_rdf_size(options));
    int first = -1;
    while (r.at < r.end) {
        uint16_t code = wire_u16(&r);
        uint16_t len = wire_u16(&r);
        const uint8_t *option = wire_take(&r, len);
        if (option == NULL)
            break;
        if (code != DNS_OPTION_EDE || len < 2)
            continue;

        if (first < 0)
            first = wire_get16(option);
        else
            buf_puts(out, ", ");
        buf_printf(out, "%u", wire_get16(option));
        if (len > 2)
            buf_printf(out, " (%.*s)", len - 2, (const char *)option + 2);
    }
    return first;
}

int message_status(const ldns_pkt *p, struct buf *reason, char rcode[MESSAGE_RCODE_MAX])
{
    format_rcode(ldns_pkt_get_rcode(p) | (unsigned)ldns_pkt_edns_extended_rcode(p) << 4, rcode);
    return write_reason(p, reason);
}

int message_text(const uint8_t *wire, size_t len, struct buf *out, struct buf *reason, char rcode[MESSAGE_RCODE_MAX])
{
    ldns_pkt *p = NULL;
    ldns_status status = ldns_wire2pkt(&p, wire, len);
    if (status == LDNS_STATUS_MEM_ERR)
        return ERR_NOMEM;
    if (status != LDNS_STATUS_OK)
        return ERR_BADARG;

    message_status(p, reason, rcode);
    write_header(p, rcode, out);
    if (ldns_pkt_edns(p))
        buf_printf(out, "\n;; OPT PSEUDOSECTION:\n; EDNS: version: %u, flags:%s; udp: %u\n", ldns_pkt_edns_version(p),
                   ldns_pkt_edns_do(p) ? " do" : "", ldns_pkt_edns_udp_size(p));
    if (reason->len > 0)
        buf_printf(out, "; EDE: %s\n", buf_cstr(reason));
    bool is_complete = write_section("QUESTION", ldns_pkt_question(p), out) &&
                       write_section("ANSWER", ldns_pkt_answer(p), out) &&
                       write_section("AUTHORITY", ldns_pkt_authority(p), out) &&
                       write_section("ADDITIONAL", ldns_pkt_additional(p), out);

    ldns_pkt_free(p);
    return is_complete ? 0 : ERR_NOMEM;
}

/* ── summary ── */

#define SUMMARY_RECORDS  16
#define SUMMARY_DATA_MAX 1000 /* Bytes of the answer section that are formatted; bounds the time per message. */

/* The types that ldns formats. The data may come from any name server, and ldns is slow for some other types. */
static const struct common_type {
    uint16_t type;
    uint8_t names_at, n_names; /* The offset and the number of the consecutive domain names in the RDATA. */
} common_types[] = {
    {LDNS_RR_TYPE_A, 0, 0},   {LDNS_RR_TYPE_AAAA, 0, 0},  {LDNS_RR_TYPE_CNAME, 0, 1}, {LDNS_RR_TYPE_DNAME, 0, 1},
    {LDNS_RR_TYPE_NS, 0, 1},  {LDNS_RR_TYPE_PTR, 0, 1},   {LDNS_RR_TYPE_SOA, 0, 2},   {LDNS_RR_TYPE_MX, 2, 1},
    {LDNS_RR_TYPE_SRV, 6, 1}, {LDNS_RR_TYPE_TXT, 0, 0},   {LDNS_RR_TYPE_HINFO, 0, 0}, {LDNS_RR_TYPE_CAA, 0, 0},
    {LDNS_RR_TYPE_DS, 0, 0},  {LDNS_RR_TYPE_SSHFP, 0, 0}, {LDNS_RR_TYPE_TLSA, 0, 0},
};

/* Writes `text` as a JSON string, and empties it. */
static void flush_text(struct writer *w, const char *key, ldns_buffer *text)
{
    ldns_buffer_printf(text, "%c", '\0');
    writer_text(w, key, ldns_buffer_status_ok(text) ? (const char *)ldns_buffer_begin(text) : "");
    ldns_buffer_clear(text);
}

/* Returns the RCODE, including the upper bits in the OPT record (RFC 6891 section 6.1.3). `r` follows the question. */
static unsigned full_rcode(const uint8_t *header, struct wire_reader r)
{
    unsigned rcode = dns_rcode(header);
    for (;;) {
        const uint8_t *rdata;
        const uint8_t *fixed = wire_take_record(&r, &rdata);
        if (fixed == NULL)
            return rcode;
        if (wire_get16(fixed) == DNS_OPT)
            rcode |= (unsigned)fixed[DNS_RR_TTL_AT] << 4;
    }
}

/* Returns true if the latest record has a common type and valid names. ldns would follow a loop of compression pointers
 * 65,535 times. */
static bool is_safe_to_format(const struct dns_records *r)
{
    for (size_t i = 0; i < ARRAY_LEN(common_types); i++) {
        const struct common_type *common = &common_types[i];
        if (common->type != r->type)
            continue;
        struct dns_name name;
        size_t at = r->at - r->rdata_len + common->names_at;
        for (unsigned k = 0; k < common->n_names && at != 0; k++)
            at = dns_read_name(r->packet, r->at, at, &name);
        return at != 0;
    }
    return false;
}

/* Appends the RDATA of the latest record, which starts at `record_at`, to `text`. Returns false if it is malformed. */
static bool format_rdata(const struct dns_records *r, size_t record_at, ldns_buffer *text)
{
    ldns_rr *rr;
    if (ldns_wire2rr(&rr, r->packet, r->at, &record_at, LDNS_SECTION_ANSWER) != LDNS_STATUS_OK)
        return false;
    for (size_t k = 0; k < ldns_rr_rd_count(rr); k++) {
        if (k > 0)
            ldns_buffer_printf(text, " ");
        ldns_rdf2buffer_str(text, ldns_rr_rdf(rr, k));
    }
    ldns_rr_free(rr);
    return true;
}

/* Writes the RDATA of the latest record as a JSON string in the generic format of RFC 3597 section 5. */
static void write_generic_rdata(const struct dns_records *r, struct writer *w)
{
    struct buf text = {0};
    buf_printf(&text, "\\# %u", r->rdata_len);
    if (r->rdata_len > 0)
        buf_putc(&text, ' ');
    put_hex(&text, dns_records_rdata(r), r->rdata_len);
    writer_text(w, NULL, buf_cstr(&text));
    buf_fini(&text);
}

/* Writes the array "answer", with the RDATA text of up to SUMMARY_RECORDS answer records from offset `at`. Stops at one
 * that is incomplete or ends beyond SUMMARY_DATA_MAX bytes. `text` is an empty scratch buffer. */
static void write_answers(const uint8_t *wire, size_t len, size_t at, ldns_buffer *text, struct writer *w)
{
    struct dns_records r = {.packet = wire, .len = MIN(len, at + SUMMARY_DATA_MAX), .at = at};
    writer_open_array(w, "answer");
    for (unsigned i = 0; i < dns_answer_count(wire) && i < SUMMARY_RECORDS; i++) {
        size_t record_at = r.at;
        if (!dns_records_next(&r))
            break;
        if (is_safe_to_format(&r) && format_rdata(&r, record_at, text))
            flush_text(w, NULL, text);
        else
            write_generic_rdata(&r, w);
    }
    writer_close_array(w);
}

void message_summary(const uint8_t *wire, size_t len, struct writer *w)
{
    char name[DNS_NAME_TEXT_MAX];
    name[0] = '\0';
    char rcode[MESSAGE_RCODE_MAX];
    struct wire_reader r = wire_reader(wire + DNS_HEADER_LEN, len - DNS_HEADER_LEN);
    size_t name_len = dns_name_len(r.at, len - DNS_HEADER_LEN);
    const uint8_t *question = NULL;
    if (dns_question_count(wire) > 0 && name_len > 0)
        question = wire_take(&r, name_len + DNS_QUESTION_FIXED);

    ldns_buffer *text = xcheck(ldns_buffer_new(SUMMARY_DATA_MAX));
    if (question != NULL) {
        dns_name_text(question, name);
        ldns_rr_type2buffer_str(text, wire_get16(question + name_len));
    }
    writer_text(w, "name", name);
    flush_text(w, "type", text);

    format_rcode(full_rcode(wire, r), rcode);
    writer_text(w, "rcode", rcode);
    writer_number(w, "answer_count", dns_answer_count(wire));
    write_answers(wire, len, (size_t)(r.at - wire), text, w);
    ldns_buffer_free(text);
}
