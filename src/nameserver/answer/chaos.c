/* Identifies the server through NSID and class CH names such as version.bind. Other CH queries are refused. */
#include <string.h>

#include "base/array.h"
#include "nameserver/answer/response.h"
#include "dns/wire.h"

#define CHAOS_TEXT_MAX 255 /* Maximum length of one TXT character-string. */

static const struct chaos_name {
    const char *wire;
    bool is_version;
} chaos_names[] = {
    {"\7version\4bind", true},
    {"\7version\6server", true},
    {"\10hostname\4bind", false},
    {"\2id\6server", false},
};

static const struct chaos_name *chaos_find(const struct parsed_query *q)
{
    for (size_t i = 0; i < ARRAY_LEN(chaos_names); i++)
        if (q->name_len == strlen(chaos_names[i].wire) + 1 && memcmp(q->exact, chaos_names[i].wire, q->name_len) == 0)
            return &chaos_names[i];
    return NULL;
}

/* Returns true if the configuration lets the server reveal its version and ID. */
static bool may_identify(const struct snapshot *snap)
{
    return snap != NULL && atomic_load_explicit(&snap->has_chaos, memory_order_relaxed);
}

size_t answer_nsid(const struct answer_reader *r, uint8_t *out, size_t cap)
{
    const struct snapshot *snap = atomic_load_explicit(&r->db->snapshot, memory_order_acquire);
    if (!may_identify(snap))
        return 0;
    size_t len = strnlen(snap->server_id, CHAOS_TEXT_MAX);
    struct wire_writer w = wire_writer(out, cap);
    wire_write_u16(&w, DNS_OPTION_NSID);
    wire_write_u16(&w, (uint16_t)len);
    wire_write(&w, snap->server_id, len);
    if (w.failed)
        return 0;
    return (size_t)(w.at - out);
}

void answer_chaos(struct response *resp)
{
    const struct chaos_name *name = chaos_find(resp->q);
    bool is_text = resp->q->type == DNS_TXT || resp->q->type == DNS_ANY;
    if (name == NULL || !is_text || !may_identify(resp->snapshot)) {
        resp->rcode = DNS_REFUSED;
        return;
    }
    const char *text = name->is_version ? resp->snapshot->version : resp->snapshot->server_id;
    uint8_t rdata[1 + CHAOS_TEXT_MAX];
    size_t len = strnlen(text, CHAOS_TEXT_MAX);
    rdata[0] = (uint8_t)len;
    memcpy(rdata + 1, text, len);
    response_put_record(resp, TEMPLATE_OWNER, DNS_TXT, DNS_CH, 0, rdata, (uint16_t)(len + 1));
}
