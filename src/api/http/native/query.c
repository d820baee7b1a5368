/* GET /v1/query: runs a DNS query and explains the response. The control thread runs the same code as the DNS workers,
 * with its own answer_reader. The explanation comes from api/explain/explain.h.
 *
 *     query ──► response ──► text and explanation
 *       └──► needs other clusters, which this thread cannot query: shows the local result with a note
 *
 * The request fails if the name or type is invalid, or if only another cluster can answer. */
#include "dns/header.h"
#include "api/http/native/native.h"

#include <stdlib.h>

#include "api/explain/explain.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "dns/message.h"
#include "dns/wire.h"
#include "nameserver/answer/answer.h"

struct query {
    struct dns_name name; /* query name, in the client's letter case */
    uint16_t type;
    const char *type_name;
    uint16_t flags;        /* DNS_RD at first; 0 to retry with local data only if the query would be forwarded */
    bool is_own_subdomain; /* the client's name was in this cluster's own subdomain; `name` is its local form */
    uint8_t packet[DNS_TCP_MAX];
};

/* Parses ?name and ?type. Returns false with an error response. */
static bool parse_request(struct http_call *call, struct query *q)
{
    const char *name = http_param(call, "name");
    const char *type = http_param(call, "type");
    struct err e;
    if (cstr_is_empty(name)) {
        http_fail(call, 400,
                  "missing name parameter; example: ?name=web.service.local&type=SRV (Consul's prepared queries "
                  "are not supported)");
        return false;
    }
    if (dns_name_parse(name, &q->name, &e) != 0) {
        http_fail(call, 400, "%s", e.text);
        return false;
    }

    q->type_name = !cstr_is_empty(type) ? type : "A";
    q->type = message_type(q->type_name);
    if (q->type == 0) {
        http_fail(call, 400, "unknown record type \"%.16s\"; common types are A, AAAA, SRV and TXT", q->type_name);
        return false;
    }
    return true;
}

/* Writes an EDNS query like dig's, but with ID 0. Returns its length. */
static size_t write_query(struct query *q)
{
    static const uint8_t opt[11] = {0, 0, DNS_OPT, DNS_UDP_MAX >> 8, DNS_UDP_MAX & 0xff}; /* RFC 6891 section 6.1.2 */
    struct wire_writer w = wire_writer(q->packet, sizeof(q->packet));
    wire_write_u32(&w, q->flags); /* ID and flags */
    wire_write_u16(&w, 1);        /* question count */
    wire_write_u32(&w, 0);        /* answer and authority counts */
    wire_write_u16(&w, 1);        /* additional count */
    wire_write(&w, q->name.wire, q->name.len);
    wire_write_u16(&w, q->type);
    wire_write_u16(&w, DNS_IN);
    wire_write(&w, opt, sizeof(opt));
    return (size_t)(w.at - q->packet);
}

/* Answers the query from the published snapshot, and leaves the DNS response in q->packet. Returns its length, or 0 if
 * the query would be forwarded. */
static size_t run_query(struct http_call *call, struct query *q)
{
    struct answer_reader *reader = call->server->reader;
    const struct answer_request rq = {.now_ms = call->server->time->mono_ms, .is_tcp = true};
    struct answer_item item = {.packet = q->packet, .len = write_query(q), .cap = sizeof(q->packet)};
    answer_reader_online(reader);
    answer_batch(reader, &rq, &item, 1);
    answer_reader_offline(reader);
    return item.len;
}

/* ── explanation ── */

/* Adds the explanation of `name` and the `notes`, each of which may be NULL, to the open JSON object and closes it. On
 * failure, replaces the response with an error. */
static enum http_outcome explain(struct http_call *call, const char *const notes[2], const char *name, struct json *j)
{
    const struct render_context context = api_context(call);
    struct writer w = writer_json(j);
    struct err e;
    int rc = explain_name(&context, name, notes, &w, &e);
    if (rc != 0)
        return http_fail(call, rc == ERR_NOPERM ? 403 : 400, "%s", e.text);
    return HTTP_RESPONDED;
}

/* GET /v1/explain/NAME: responds with the reasons why the name does or does not resolve. */
enum http_outcome api_explain(struct http_call *call)
{
    struct json j;
    api_begin(call, &j);
    json_open(&j, NULL, '{');
    return explain(call, (const char *[2]){NULL}, call->args[0], &j);
}

/* Returns false if `word` is an absolute DNS name of a service outside the client's scope, whether or not that service
 * exists. Any other word is allowed. */
static bool may_read_word(struct http_call *call, const char *word, size_t len)
{
    char text[DNS_NAME_TEXT_MAX];
    struct publish_lookup match;
    struct dns_name name;
    if (len == 0 || word[len - 1] != '.')
        return true;
    CSTR_COPY_N(text, word, len);
    if (dns_name_parse(text, &name, NULL) != 0)
        return true;

    dns_name_fold_exact(&name);
    publish_strip_own_subdomain(call->server->deps->publisher, &name);
    publish_lookup(call->server->deps->publisher, &name, &match);
    if (match.service_label[0] == '\0' || match.is_static)
        return true;
    if (match.is_service_static && match.service == NULL) /* A wildcard or DNAME may cover the name. */
        return true;
    if (match.has_supplement && match.service == NULL)
        return true;
    return http_is_allowed(call, RIGHT_READ, match.service_label);
}

/* Checks every absolute name in the text of a response, because aliases and additional records lead to other
 * services. The presentation format escapes white space in names (RFC 1035 section 5.1). */
static bool may_read_names(struct http_call *call, const char *text)
{
    static const char spaces[] = " \t\n";
    if (http_is_allowed(call, RIGHT_READ, NULL))
        return true;
    while (*text != '\0') {
        size_t len = strcspn(text, spaces);
        if (ascii_has_prefix(text, "SOA\t")) /* Its mailbox has the form of a service's name. */
            len = strcspn(text, "\n");
        else if (!may_read_word(call, text, len))
            return false;
        text += len;
        text += strspn(text, spaces);
    }
    return true;
}

/* Returns a sentence about a successful response without records, or NULL for any other response. */
static const char *no_data_note(const uint8_t *response, const char *rcode)
{
    if (strcmp(rcode, "NOERROR") != 0 || dns_answer_count(response) > 0)
        return NULL;
    bool is_authoritative = (wire_get16(response + 2) & DNS_AA) != 0;
    if (is_authoritative)
        return "The name has no record of this type.";
    return "The name is delegated to other name servers.";
}

/* Responds with the DNS response of `len` bytes in q->packet, and its explanation. Responds with 403 instead if the
 * records name a service that the client may not read. */
static enum http_outcome respond(struct http_call *call, const struct query *q, size_t len)
{
    char rcode[MESSAGE_RCODE_MAX], name[DNS_NAME_TEXT_MAX];
    struct buf text = {0}, reason = {0};
    struct json j;

    api_begin(call, &j);
    int rc = message_text(q->packet, len, &text, &reason, rcode);
    if (rc == 0) {
        json_open(&j, NULL, '{');
        json_text(&j, "type", q->type_name);
        json_text(&j, "status", rcode);
        json_uint(&j, "answers", dns_answer_count(q->packet));
        json_text(&j, "extended_error", buf_cstr(&reason));
        json_text(&j, "text", buf_cstr(&text));

        const char *notes[2] = {no_data_note(q->packet, rcode), NULL};
        if (q->is_own_subdomain)
            notes[1] = "The name is in this cluster's own subdomain, so it has the records of this local name.";
        else if (q->flags == 0)
            notes[1] = "DNS queries for this name fail over to other clusters.";
        explain(call, notes, dns_name_text(q->name.wire, name), &j);

        bool is_explained = call->response->status == 200;
        if (is_explained && !may_read_names(call, buf_cstr(&text)))
            http_deny(call, RIGHT_READ, NULL);
    }

    buf_fini(&text);
    buf_fini(&reason);
    if (rc != 0)
        return http_fail(call, 500, "%s", err_string(rc));
    return HTTP_RESPONDED;
}

/* GET /v1/query: answers the DNS query for ?name and ?type, and explains the response. A query that would be forwarded
 * is repeated without the RD flag, to show the local data. */
enum http_outcome api_query(struct http_call *call)
{
    if (call->server->reader == NULL)
        return http_fail(call, 503, "this server does not serve DNS");

    struct query *q = xmalloc(sizeof(*q));
    call->state = q;
    call->free_state = free;
    if (!parse_request(call, q))
        return HTTP_RESPONDED;

    struct dns_name local = q->name;
    dns_name_fold_exact(&local);
    q->is_own_subdomain = publish_strip_own_subdomain(call->server->deps->publisher, &local);
    if (q->is_own_subdomain)
        q->name = local;

    q->flags = DNS_RD;
    size_t len = run_query(call, q);
    if (len == 0) {
        q->flags = 0;
        len = run_query(call, q);
    }
    if (len == 0)
        return http_fail(call, 404, "this name belongs to another cluster and can only be queried over DNS");
    return respond(call, q, len);
}
