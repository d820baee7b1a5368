/* ldns formats the records. The header and section titles are written here, to show the status first as dig does and to
 * omit the timing of a query that was never sent. */
#include "dns/message.h"

#include <ldns/ldns.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/minmax.h"
#include "dns/header.h"
#include "dns/name.h"

uint16_t message_type(const char *name)
{
    return (uint16_t)ldns_get_rr_type_by_name(name);
}

/* Appends and frees a string that ldns allocated. NULL means that ldns ran out of memory. */
static void put(struct buf *out, char *text)
{
    if (text == NULL)
        out->failed = true;
    else
        buf_puts(out, text);
    free(text);
}

static void write_header(const ldns_pkt *p, const char *rcode, struct buf *out)
{
    const struct {
        const char *name;
        bool is_set;
    } flags[] = {{"aa", ldns_pkt_aa(p)}, {"tc", ldns_pkt_tc(p)}, {"rd", ldns_pkt_rd(p)},
                 {"ra", ldns_pkt_ra(p)}, {"ad", ldns_pkt_ad(p)}, {"cd", ldns_pkt_cd(p)}};
    buf_printf(out, ";; ->>HEADER<<- opcode: QUERY, status: %s\n;; flags: qr", rcode);
    for (size_t i = 0; i < sizeof(flags) / sizeof(flags[0]); i++)
        if (flags[i].is_set)
            buf_printf(out, " %s", flags[i].name);
    buf_printf(out, "; QUERY: %u, ANSWER: %u, AUTHORITY: %u, ADDITIONAL: %u\n", ldns_pkt_qdcount(p),
               ldns_pkt_ancount(p), ldns_pkt_nscount(p),
               ldns_pkt_arcount(p) + ldns_pkt_edns(p)); /* ldns does not count the OPT record. */
}

/* Appends a section's title and its records in the style of dig, unless it is empty. */
static void write_section(const char *name, const ldns_rr_list *records, struct buf *out)
{
    if (ldns_rr_list_rr_count(records) == 0)
        return;
    buf_printf(out, "\n;; %s SECTION:\n", name);
    for (size_t i = 0; i < ldns_rr_list_rr_count(records); i++)
        put(out, ldns_rr2str(ldns_rr_list_rr(records, i)));
}

/* Writes the mnemonic of an RCODE, or "RCODEn" for an extended one or if memory runs out. */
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
 * separate them. */
static void write_reason(const ldns_pkt *p, struct buf *out)
{
    const ldns_rdf *options = ldns_pkt_edns_data(p);
    if (options == NULL || ldns_rdf_size(options) == 0)
        return;
    struct wire_reader r = wire_reader(ldns_rdf_data(options), ldns_rdf_size(options));
    const char *separator = "";
    while (r.at < r.end) {
        uint16_t code = wire_u16(&r);
        uint16_t len = wire_u16(&r);
        const uint8_t *option = wire_take(&r, len);
        if (option == NULL)
            return;
        if (code != DNS_OPTION_EDE || len < 2)
            continue;
        buf_printf(out, "%s%u", separator, wire_get16(option));
        separator = ", ";
        if (len > 2)
            buf_printf(out, " (%.*s)", len - 2, (const char *)option + 2);
    }
}

void message_status(const ldns_pkt *p, struct buf *reason, char rcode[MESSAGE_RCODE_MAX])
{
    format_rcode(ldns_pkt_get_rcode(p) | (unsigned)ldns_pkt_edns_extended_rcode(p) << 4, rcode);
    write_reason(p, reason);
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
    write_section("QUESTION", ldns_pkt_question(p), out);
    write_section("ANSWER", ldns_pkt_answer(p), out);
    write_section("AUTHORITY", ldns_pkt_authority(p), out);
    write_section("ADDITIONAL", ldns_pkt_additional(p), out);
    ldns_pkt_free(p);
    if (out->failed || reason->failed)
        return ERR_NOMEM;
    return 0;
}

/* ── summary ── */

#define SUMMARY_RECORDS  16
#define SUMMARY_DATA_MAX 1000 /* Bytes of the answer section that are formatted; bounds the time per message. */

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

/* Writes the array "answer", with the RDATA text of up to SUMMARY_RECORDS answer records from offset `at`. Stops at one
 * that is malformed or ends beyond SUMMARY_DATA_MAX bytes. `text` is an empty scratch buffer. */
static void write_answers(const uint8_t *wire, size_t len, size_t at, ldns_buffer *text, struct writer *w)
{
    ldns_rr *rr;
    size_t end = MIN(len, at + SUMMARY_DATA_MAX);
    writer_open_array(w, "answer");
    for (unsigned i = 0; i < dns_answer_count(wire) && i < SUMMARY_RECORDS; i++) {
        if (ldns_wire2rr(&rr, wire, end, &at, LDNS_SECTION_ANSWER) != LDNS_STATUS_OK)
            break;
        for (size_t k = 0; k < ldns_rr_rd_count(rr); k++) {
            if (k > 0)
                ldns_buffer_printf(text, " ");
            ldns_rdf2buffer_str(text, ldns_rr_rdf(rr, k));
        }
        flush_text(w, NULL, text);
        ldns_rr_free(rr);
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
    ldns_buffer *text = ldns_buffer_new(SUMMARY_DATA_MAX);
    if (text == NULL) {
        w->out->failed = true;
        return;
    }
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
