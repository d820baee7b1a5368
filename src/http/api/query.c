/* GET /v1/query: runs a DNS query and explains the response. The control thread runs the same code as the DNS workers,
 * with its own answer_reader. The explanation comes from the registry.
 *
 *     query ──► response ──► text and explanation
 *       ├──► no response template yet: the query is retried after the event loop has built it
 *       └──► needs other clusters, which this thread cannot query: shows the local result with a note
 *
 * The request fails if the name or type is invalid, or if only another cluster can answer. Running out of memory while
 * building a response results in SERVFAIL, as it does over DNS. */
#include "http/api/api.h"

#include <stdio.h>
#include <stdlib.h>

#include "answer/answer.h"
#include "dns/message.h"
#include "dns/wire.h"

#define EDNS_SIZE    DNS_UDP_MAX
#define EXCLUDED_MAX 8 /* maximum number of excluded instances named in the explanation */

struct query {
    struct dns_name name; /* query name, in the client's letter case */
    uint16_t type;
    const char *type_name;
    uint16_t flags; /* DNS_RD at first; 0 to retry with local data only if the query would be forwarded */
    bool is_remote; /* only another cluster can answer, even without DNS_RD */
    uint8_t round;
    uint32_t build_seq; /* retry the query when this build request has completed; see answer/answer.h */
    uint8_t packet[DNS_TCP_MAX];
};

static enum http_outcome parse_request(struct http_call *call)
{
    const char *name = http_param(call, "name"), *type = http_param(call, "type");
    struct query *q = malloc(sizeof(*q));
    struct err e;
    if (q == NULL)
        return http_fail(call, 500, "%s", err_string(ERR_NOMEM));
    call->state = q;
    call->free_state = free;
    q->flags = DNS_RD;
    q->is_remote = false;
    q->round = 0;
    q->type_name = type != NULL && *type != '\0' ? type : "A";
    q->type = message_type(q->type_name);
    if (name == NULL || *name == '\0')
        return http_fail(call, 400,
                         "missing name parameter; example: ?name=web.service.local&type=SRV (Consul's prepared queries "
                         "are not supported)");
    if (dns_name_parse(name, &q->name, &e) != 0)
        return http_fail(call, 400, "%s", e.text);
    if (q->type == 0)
        return http_fail(call, 400, "unknown record type \"%.16s\"; common types are A, AAAA, SRV and TXT",
                         q->type_name);
    return HTTP_WAIT;
}

/* Writes an EDNS query like dig's, but with ID 0. Returns its length. */
static size_t write_query(struct query *q)
{
    struct wire_writer w = wire_writer(q->packet, sizeof(q->packet));
    wire_write_u16(&w, 0);
    wire_write_u16(&w, q->flags);
    wire_write_u16(&w, 1);
    wire_write_u32(&w, 0);
    wire_write_u16(&w, 1);
    wire_write(&w, q->name.wire, q->name.len);
    wire_write_u16(&w, q->type);
    wire_write_u16(&w, DNS_IN);
    wire_write_u8(&w, 0);
    wire_write_u16(&w, DNS_OPT);
    wire_write_u16(&w, EDNS_SIZE);
    wire_write_u32(&w, 0);
    wire_write_u16(&w, 0);
    return (size_t)(w.at - q->packet);
}

/* Returns the length of the DNS response, or 0 if the query was deferred or would be forwarded. */
static size_t run_query(struct http_call *call, struct query *q)
{
    struct answer_reader *reader = call->server->reader;
    const struct answer_request rq = {.now_ms = call->server->time->mono_ms, .is_tcp = true, .retries = q->round};
    struct answer_item item = {.packet = q->packet, .len = write_query(q), .cap = sizeof(q->packet)};
    answer_reader_online(reader);
    answer_batch(reader, &rq, &item, 1);
    answer_reader_offline(reader);
    q->round += item.is_build_queued;
    q->build_seq = answer_reader_posted(reader);
    if (item.forward_len != 0) {
        q->is_remote = q->flags == 0;
        q->flags = 0;
    }
    return item.len;
}

/* ── explanation ── */

static void explain_excluded(struct json *j, const struct instance *i)
{
    const char *output = NULL;
    char text[CHECK_OUTPUT_MAX + 128], summary[CHECK_OUTPUT_MAX];
    for (uint16_t k = 0; k < instance_n_checks(i) && output == NULL; k++)
        if (i->checks->states[k].status == CHECK_CRITICAL)
            output = check_output_public(i->checks->states[k].output, summary);
    snprintf(text, sizeof(text), "%s is excluded because its state is %s%s%s.", i->desc->id,
             instance_state_name(i->state), output != NULL ? "; check output: " : "", output != NULL ? output : "");
    json_text(j, NULL, text);
}

static void explain_service(struct json *j, struct publish_lookup w)
{
    struct publish_lookup second_pass = w;
    const struct instance *i;
    unsigned n = 0, n_served = 0, n_listed = 0;
    char text[256];
    for (; (i = publish_lookup_next(&w)) != NULL; n++)
        n_served += instance_is_served(i);
    if (w.is_id)
        snprintf(text, sizeof(text),
                 "This is the instance %s of %s; an instance name resolves regardless of its health.", w.label,
                 w.service->name);
    else
        snprintf(text, sizeof(text), "%u instance%s of %s%s%s, %u of them included in responses.", n, n == 1 ? "" : "s",
                 w.service->name, w.label[0] != '\0' ? " with " : "", w.label, n_served);
    json_text(j, NULL, text);
    if (!w.is_id && w.service->is_protected)
        json_text(j, NULL, "Too few instances are healthy, so protection mode also serves the failed ones.");
    while (!w.is_id && n_listed < EXCLUDED_MAX && (i = publish_lookup_next(&second_pass)) != NULL) {
        if (!instance_is_served(i)) {
            explain_excluded(j, i);
            n_listed++;
        }
    }
}

static void explain_address(struct json *j, const struct publish_lookup *w)
{
    char text[SERVICE_NAME_MAX + INSTANCE_ID_MAX + 64];
    for (size_t i = 0; i < w->n_at_address; i++) {
        snprintf(text, sizeof(text), "The instance %s of %s is registered at this address.", w->at_address[i]->desc->id,
                 w->at_address[i]->service->name);
        json_text(j, NULL, text);
    }
}

/* Explains the RCODE for a name that does not belong to a service. */
static const char *explain_rcode(const char *rcode)
{
    if (strcmp(rcode, "REFUSED") == 0)
        return "The name is outside this server's domains.";
    if (strcmp(rcode, "NXDOMAIN") == 0)
        return "No registered instance or static record has this name.";
    return strcmp(rcode, "NOERROR") == 0 ? "The name is defined by static zone data." : "";
}

static void write_explanation(struct json *j, const struct query *q, const struct publish_lookup *match,
                              const char *rcode)
{
    json_open(j, "explanation", '[');
    explain_address(j, match);
    if (match->service != NULL)
        explain_service(j, *match);
    else if (match->n_at_address == 0)
        json_text(j, NULL, explain_rcode(rcode));
    if (strcmp(rcode, "NOERROR") == 0 && wire_get16(q->packet + 6) == 0)
        json_text(j, NULL,
                  (wire_get16(q->packet + 2) & DNS_AA) != 0 ? "The name has no record of this type."
                                                            : "The name is delegated to other name servers.");
    if (q->flags == 0)
        json_text(j, NULL, "DNS queries for this name fail over to other clusters.");
    json_close(j, ']');
}

/* Returns true if the token may read every service that a name refers to. */
static bool may_read(struct http_call *call, const struct publish_lookup *w)
{
    bool is_allowed = w->service == NULL || http_is_allowed(call, RIGHT_READ, w->service->name);
    for (size_t i = 0; i < w->n_at_address; i++)
        is_allowed = is_allowed && http_is_allowed(call, RIGHT_READ, w->at_address[i]->service->name);
    return is_allowed;
}

/* Checks every absolute name in the text of a response, because aliases and additional records lead to other
 * services. The presentation format escapes white space in names (RFC 1035 section 5.1). */
static bool may_read_names(struct http_call *call, const char *text)
{
    char word[DNS_NAME_TEXT_MAX];
    struct publish_lookup match;
    struct dns_name name;
    for (size_t len; *text != '\0'; text += len + (text[len] != '\0')) {
        len = strcspn(text, " \t\n");
        snprintf(word, sizeof(word), "%.*s", (int)len, text);
        if (len == 0 || text[len - 1] != '.' || dns_name_parse(word, &name, NULL) != 0)
            continue;
        dns_name_fold_exact(&name);
        if (publish_lookup(call->server->deps->publisher, &name, &match) != 0 || !may_read(call, &match))
            return false;
    }
    return true;
}

static enum http_outcome respond(struct http_call *call, const struct query *q, size_t len)
{
    char rcode[MESSAGE_RCODE_MAX], name[DNS_NAME_TEXT_MAX];
    struct dns_name folded = q->name;
    struct publish_lookup match;
    struct buf text, reason;
    struct json j;
    dns_name_fold_exact(&folded);
    if (publish_lookup(call->server->deps->publisher, &folded, &match) != 0)
        return http_fail(call, 500, "%s", err_string(ERR_NOMEM));
    if (!may_read(call, &match))
        return http_fail(call, 403, "Permission denied");
    if (!api_begin(call, &j))
        return HTTP_RESPONDED;
    buf_init(&text, 0);
    buf_init(&reason, 0);
    int rc = message_text(q->packet, len, &text, &reason, rcode);
    if (rc == 0) {
        json_open(&j, NULL, '{');
        json_text(&j, "name", dns_name_text(q->name.wire, name));
        json_text(&j, "type", q->type_name);
        json_text(&j, "status", rcode);
        json_uint(&j, "answers", wire_get16(q->packet + 6));
        json_text(&j, "extended_error", buf_cstr(&reason));
        write_explanation(&j, q, &match, rcode);
        json_text(&j, "text", buf_cstr(&text));
        json_close(&j, '}');
        if (!http_is_allowed(call, RIGHT_READ, NULL) && !may_read_names(call, buf_cstr(&text)))
            (void)http_fail(call, 403, "Permission denied");
    }
    buf_fini(&text);
    buf_fini(&reason);
    return rc == 0 ? HTTP_RESPONDED : http_fail(call, 500, "%s", err_string(rc));
}

enum http_outcome api_query(struct http_call *call)
{
    if (call->server->reader == NULL)
        return http_fail(call, 503, "this server does not serve DNS");
    if (call->state == NULL && parse_request(call) == HTTP_RESPONDED)
        return HTTP_RESPONDED;
    struct query *q = call->state;
    bool is_due = q->round == 0 || answer_is_built(q->build_seq, answer_reader_completed(call->server->reader));
    size_t len = is_due ? run_query(call, q) : 0;
    if (len > 0)
        return respond(call, q, len);
    if (q->is_remote)
        return http_fail(call, 404, "this name belongs to another cluster and can only be queried over DNS");
    call->wait = (struct http_wait){.topic = TOPIC_ALL, .until_ms = call->server->time->now_ms};
    return HTTP_WAIT;
}
