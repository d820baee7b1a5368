#include "querylog/querylog.h"

#include <arpa/inet.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/hash.h"
#include "dns/message.h"
#include "dns/wire.h"
#include "querylog/ranking.h"
#include "spec/spec.h"

#define PAGE_ENTRIES 250 /* Bounds the time that one poll spends on formatting. */
#define TOP_ROWS     100

enum ranking_kind { BY_NAME, BY_CLIENT, BY_NXDOMAIN, RANKING_KINDS };

struct querylog_filter {
    char service[DNS_LABEL_MAX + 1]; /* If not empty, only names of this service match, and its read scope suffices. */
    struct dns_name suffix;          /* Only this name and its subdomains match. Folded loosely. */
};

struct query_reader {
    struct list link;
    struct querylog_filter filter;
    char cursor[17];
    uint64_t token_hash, polled_ms, matched, delivered;
    uint64_t dropped_before;  /* querylog.worker_dropped when the reader was created */
    struct query_ring *ring;  /* NULL if the reader has rankings */
    struct ranking *rankings; /* RANKING_KINDS of them, or NULL */
};

/* ── filters ── */

/* Returns the offset of the label that precedes `end`, or 0 if there is none. */
static size_t label_before(const struct dns_name *name, size_t end)
{
    size_t at = 0;
    while (at + 1 + name->wire[at] < end)
        at += 1 + name->wire[at];
    return at;
}

/* Extracts SERVICE from [LABELS.]SERVICE.DOMAIN or _SERVICE._PROTOCOL.DOMAIN. Yields "" for other names. */
static void service_of(const struct querylog *q, const struct dns_name *name, char out[DNS_LABEL_MAX + 1])
{
    size_t end = SIZE_MAX;
    out[0] = '\0';
    for (size_t i = 0; i < q->n_domains; i++)
        if (dns_name_is_under(name, &q->domains[i]) && (size_t)(name->len - q->domains[i].len) < end)
            end = name->len - q->domains[i].len;
    if (end == SIZE_MAX || end == 0)
        return;
    size_t at = label_before(name, end);
    bool is_srv_form = name->wire[at + 1] == '_';
    const uint8_t *label = &name->wire[is_srv_form ? label_before(name, at) : at];
    if (is_srv_form && (at == 0 || label[1] != '_'))
        return;
    for (size_t i = 1 + is_srv_form; i <= label[0]; i++)
        *out++ = label[i] == '_' ? '-' : (char)label[i];
    *out = '\0';
}

static int filter_parse(const struct querylog *q, const char *name, struct querylog_filter *out, struct err *e)
{
    *out = (struct querylog_filter){.suffix.len = 1};
    if (strcmp(name, "*") == 0)
        return 0;
    bool is_service = strchr(name, '.') == NULL;
    int rc = is_service ? service_name_check(name, e) : dns_name_parse(name, &out->suffix, e);
    if (rc == 0 && is_service && strlen(name) > DNS_LABEL_MAX)
        return err_set(e, ERR_BADARG, "the service name \"%.40s...\" is too long to appear in DNS", name);
    if (rc == 0 && is_service) {
        (void)label_fold(name, out->service);
    } else if (rc == 0) {
        dns_name_fold_exact(&out->suffix);
        service_of(q, &out->suffix, out->service);
        dns_name_fold_loose(&out->suffix);
    }
    return rc;
}

static bool matches(const struct querylog *q, const struct querylog_filter *f, const struct dns_name *name)
{
    if (f->service[0] != '\0') {
        char service[DNS_LABEL_MAX + 1];
        service_of(q, name, service);
        if (strcmp(service, f->service) != 0)
            return false;
    }
    if (f->suffix.len == 1)
        return true;
    struct dns_name loose = *name;
    dns_name_fold_loose(&loose);
    return dns_name_is_under(&loose, &f->suffix);
}

/* Reads the query name in lower case. A response without a question, such as FORMERR, yields the root. */
static void read_name(const struct query_entry *entry, struct dns_name *out)
{
    const uint8_t *question = entry->message + DNS_HEADER_LEN;
    size_t len = wire_get16(entry->message + 4) > 0 ? dns_name_len(question, entry->len - DNS_HEADER_LEN) : 0;
    out->wire[0] = 0;
    out->len = len > 0 ? (uint8_t)len : 1;
    memcpy(out->wire, question, len);
    dns_name_fold_exact(out);
}

void querylog_add(struct querylog *q, const struct query_entry *entry)
{
    struct dns_name name;
    q->entries++;
    if (q->n_readers == 0)
        return;
    read_name(entry, &name);
    LIST_FOR_EACH (struct query_reader, r, &q->readers, link) {
        if (!matches(q, &r->filter, &name))
            continue;
        r->matched++;
        if (r->ring != NULL) {
            q->reader_dropped += !query_ring_push(r->ring, entry, entry->message);
            continue;
        }
        ranking_add(&r->rankings[BY_NAME], name.wire, name.len, q->seed);
        ranking_add(&r->rankings[BY_CLIENT], entry->address, entry->address_len, q->seed);
        if ((entry->message[3] & DNS_RCODE_MASK) == DNS_NXDOMAIN)
            ranking_add(&r->rankings[BY_NXDOMAIN], name.wire, name.len, q->seed);
    }
}

/* ── readers ── */

static void reader_free(struct querylog *q, struct query_reader *r)
{
    list_remove(&r->link);
    q->n_readers--;
    free(r->ring);
    free(r->rankings);
    free(r);
}

void querylog_expire(struct querylog *q, uint64_t now_ms)
{
    LIST_FOR_EACH_SAFE (struct query_reader, r, &q->readers, link)
        if (now_ms >= r->polled_ms + QUERYLOG_IDLE_MS)
            reader_free(q, r);
}

/* Clients do not close their readers, so a new one replaces the least recently polled of the token with the most. */
static void evict_reader(struct querylog *q)
{
    struct query_reader *victim = CONTAINER_OF(q->readers.next, struct query_reader, link);
    size_t most = 0;
    LIST_FOR_EACH (struct query_reader, r, &q->readers, link) {
        size_t n = 0;
        LIST_FOR_EACH (struct query_reader, other, &q->readers, link)
            n += other->token_hash == r->token_hash;
        victim = n > most ? r : victim;
        most = n > most ? n : most;
    }
    reader_free(q, victim);
}

static struct query_reader *reader_new(struct querylog *q, const struct querylog_request *rq, uint64_t token_hash)
{
    struct query_reader *r = malloc(sizeof(*r));
    if (r == NULL)
        return NULL;
    *r = (struct query_reader){.token_hash = token_hash, .dropped_before = q->worker_dropped};
    r->rankings = rq->is_top ? calloc(RANKING_KINDS, sizeof(struct ranking)) : NULL;
    r->ring = rq->is_top ? NULL : query_ring_new();
    if (r->rankings == NULL && r->ring == NULL) {
        free(r);
        return NULL;
    }
    q->n_created++;
    snprintf(r->cursor, sizeof(r->cursor), "%016" PRIx64, hash_bytes(&q->n_created, sizeof(q->n_created), q->seed));
    list_push(&q->readers, &r->link);
    q->n_readers++;
    return r;
}

/* The filter must be the same, because only that of the request is authorized. */
static struct query_reader *reader_find(struct querylog *q, const struct querylog_request *rq,
                                        const struct querylog_filter *filter)
{
    LIST_FOR_EACH (struct query_reader, r, &q->readers, link)
        if (strcmp(r->cursor, rq->cursor) == 0 && rq->is_top == (r->ring == NULL) &&
            strcmp(r->filter.service, filter->service) == 0 && dns_name_is_equal(&r->filter.suffix, &filter->suffix))
            return r;
    return NULL;
}

/* ── replies ── */

static void write_client(struct writer *w, const uint8_t *address, size_t len)
{
    char text[INET6_ADDRSTRLEN];
    writer_text(w, "client", inet_ntop(len == 16 ? AF_INET6 : AF_INET, address, text, sizeof(text)));
}

static void write_entry(void *w, const struct query_entry *entry)
{
    writer_open_map(w, NULL);
    writer_number(w, "time_us", entry->wall_us);
    write_client(w, entry->address, entry->address_len);
    writer_number(w, "port", entry->port);
    writer_text(w, "transport", entry->is_tcp ? "tcp" : "udp");
    message_summary(entry->message, entry->len, w);
    writer_close_map(w);
}

static void write_ranking(struct writer *w, const struct ranking *r, enum ranking_kind kind)
{
    static const char *const titles[RANKING_KINDS] = {"names", "clients", "nxdomains"};
    size_t slots[TOP_ROWS], n = ranking_top(r, slots, TOP_ROWS);
    char name[DNS_NAME_TEXT_MAX];
    writer_open_array(w, titles[kind]);
    for (size_t i = 0; i < n; i++) {
        const struct ranking_key *key = &r->keys[slots[i]];
        writer_open_map(w, NULL);
        if (kind == BY_CLIENT)
            write_client(w, key->bytes, key->len);
        else
            writer_text(w, "name", dns_name_text(key->bytes, name));
        writer_number(w, "count", r->counts[slots[i]]);
        writer_close_map(w);
    }
    writer_close_array(w);
}

static void write_reply(const struct querylog *q, struct query_reader *r, struct writer *w)
{
    writer_open_map(w, NULL);
    writer_text(w, "cursor", r->cursor);
    writer_number(w, "total", r->matched);
    writer_number(w, "dropped", q->worker_dropped - r->dropped_before + (r->ring != NULL ? r->ring->dropped : 0));
    for (enum ranking_kind kind = 0; r->rankings != NULL && kind < RANKING_KINDS; kind++)
        write_ranking(w, &r->rankings[kind], kind);
    if (r->ring != NULL) {
        writer_open_array(w, "queries");
        r->delivered += query_ring_drain(r->ring, PAGE_ENTRIES, write_entry, w);
        writer_close_array(w);
        writer_number(w, "backlog", r->matched - r->ring->dropped - r->delivered);
    }
    writer_close_map(w);
}

int querylog_poll(struct querylog *q, const struct querylog_request *rq, struct writer *w, struct err *e)
{
    const char *token = access_name(rq->client);
    uint64_t token_hash = hash_bytes(token, strlen(token), q->seed);
    struct querylog_filter filter;
    if (filter_parse(q, rq->name, &filter, e) != 0)
        return e->code;
    if (!access_allows(rq->client, filter.service[0] != '\0' ? RIGHT_READ : RIGHT_ADMIN, filter.service))
        return err_set(e, ERR_NOPERM, "token %s needs the scope %s%s to read these queries", token,
                       filter.service[0] != '\0' ? "read=" : "admin", filter.service);
    if (rq->cursor == NULL && q->n_readers == QUERYLOG_READERS_MAX)
        evict_reader(q);
    struct query_reader *r = rq->cursor != NULL ? reader_find(q, rq, &filter) : reader_new(q, rq, token_hash);
    if (r == NULL && rq->cursor == NULL)
        return err_set(e, ERR_NOMEM, "%s", err_string(ERR_NOMEM));
    if (r == NULL)
        return err_set(e, ERR_NOTFOUND,
                       "cursor \"%.20s\" has expired or belongs to another request; omit it to restart", rq->cursor);
    r->filter = filter;
    r->polled_ms = rq->now_ms;
    list_remove(&r->link);
    list_push(&q->readers, &r->link);
    write_reply(q, r, w);
    return w->out->failed ? err_set(e, ERR_NOMEM, "%s", err_string(ERR_NOMEM)) : 0;
}
