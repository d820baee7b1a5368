#include "nameserver/querylog/querylog.h"

#include <arpa/inet.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/hash.h"
#include "base/xalloc.h"
#include "dns/host_lookup.h"
#include "dns/message.h"
#include "dns/wire.h"
#include "nameserver/querylog/ranking.h"
#include "model/spec/spec.h"

/* These two bound the time that one poll spends on formatting. */
#define PAGE_ENTRIES 250
#define PAGE_BYTES   (128 << 10)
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

/* Returns the length of the labels before the longest local domain that contains the name, or 0 if none does. */
static size_t relative_len(const struct querylog *q, const struct dns_name *name)
{
    const struct dns_name *longest = NULL;
    for (size_t i = 0; i < q->n_domains; i++) {
        const struct dns_name *domain = &q->domains[i];
        if (!dns_name_is_under(name, domain))
            continue;
        if (longest == NULL || domain->len > longest->len)
            longest = domain;
    }
    if (longest == NULL)
        return 0;
    return (size_t)name->len - longest->len;
}

/* Copies `len` bytes of a label as a string, with '-' for '_'. */
static void copy_loosely(char *out, const uint8_t *label, size_t len)
{
    for (size_t i = 0; i < len; i++)
        out[i] = label[i] == '_' ? '-' : (char)label[i];
    out[len] = '\0';
}

void querylog_service_of(const struct querylog *q, const struct dns_name *name, char out[DNS_LABEL_MAX + 1])
{
    out[0] = '\0';
    size_t apex_at = relative_len(q, name);
    if (apex_at == 0)
        return;
    size_t last_at = label_before(name, apex_at);
    const uint8_t *last = &name->wire[last_at];
    if (last[1] != '_') {
        copy_loosely(out, last + 1, last[0]);
        return;
    }
    if (last_at == 0)
        return;
    const uint8_t *previous = &name->wire[label_before(name, last_at)];
    if (previous[1] == '_')
        copy_loosely(out, previous + 2, previous[0] - 1U);
}

/* Parses "*" (all queries), a service name, or a domain name if it has a dot. A domain name that belongs to a service
 * also sets out->service. Returns 0, or an error with its message in `e`. */
static int filter_parse(const struct querylog *q, const char *name, struct querylog_filter *out, struct err *e)
{
    *out = (struct querylog_filter){.suffix.len = 1}; /* The root. */
    if (strcmp(name, "*") == 0)
        return 0;

    bool is_service = strchr(name, '.') == NULL;
    if (is_service) {
        int rc = service_name_check(name, e);
        if (rc != 0)
            return rc;
        if (strlen(name) > DNS_LABEL_MAX)
            return err_set(e, ERR_BADARG, "the service name \"%.40s...\" is too long to appear in DNS", name);
        label_fold(name, out->service);
        return 0;
    }

    int rc = dns_name_parse(name, &out->suffix, e);
    if (rc != 0)
        return rc;
    dns_name_fold_exact(&out->suffix);
    querylog_service_of(q, &out->suffix, out->service);
    dns_name_fold_loose(&out->suffix);
    return 0;
}

/* Returns true if a lower-case query name belongs to the filter's service, if any, and lies at or below its suffix. */
static bool matches(const struct querylog *q, const struct querylog_filter *f, const struct dns_name *name)
{
    if (f->service[0] != '\0') {
        char service[DNS_LABEL_MAX + 1];
        querylog_service_of(q, name, service);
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
    bool has_question = wire_get16(entry->message + 4) > 0; /* QDCOUNT */
    size_t len = 0;
    if (has_question)
        len = dns_name_len(question, entry->len - DNS_HEADER_LEN);
    if (len == 0) {
        *out = (struct dns_name){.len = 1};
        return;
    }
    out->len = (uint8_t)len;
    memcpy(out->wire, question, len);
    dns_name_fold_exact(out);
}

/* A lookalike outside the local domains is logged, or the name would hide any query that leaves the site. */
static bool is_agents_lookup(const struct querylog *q, const struct dns_name *name)
{
    const uint8_t *domain = host_lookup_domain(name->wire);
    if (domain == NULL)
        return false;
    struct dns_name parent = {.len = (uint8_t)(name->wire + name->len - domain)};
    memcpy(parent.wire, domain, parent.len);
    for (size_t i = 0; i < q->n_domains; i++)
        if (dns_name_is_equal(&parent, &q->domains[i]))
            return true;
    return false;
}

void querylog_add(struct querylog *q, const struct query_entry *entry)
{
    struct dns_name name;
    q->entries++;
    if (q->n_readers == 0)
        return;

    read_name(entry, &name);
    if (is_agents_lookup(q, &name))
        return;

    LIST_FOR_EACH (struct query_reader, r, &q->readers, link) {
        if (!matches(q, &r->filter, &name))
            continue;
        r->matched++;

        if (r->ring != NULL) {
            if (!query_ring_push(r->ring, entry, entry->message))
                q->reader_dropped++;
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

/* Frees the least recently polled reader of the access token that has the most. Clients do not close their readers, so
 * this makes room for a new one. */
static void evict_reader(struct querylog *q)
{
    struct query_reader *victim = CONTAINER_OF(q->readers.next, struct query_reader, link);
    size_t most = 0;
    LIST_FOR_EACH (struct query_reader, r, &q->readers, link) {
        size_t n = 0;
        LIST_FOR_EACH (struct query_reader, other, &q->readers, link)
            n += other->token_hash == r->token_hash;
        if (n > most) {
            victim = r;
            most = n;
        }
    }
    reader_free(q, victim);
}

/* Adds a reader with a new cursor to the log, with rankings if rq->is_top and a ring of entries otherwise. The caller
 * sets its filter. */
static struct query_reader *reader_new(struct querylog *q, const struct querylog_request *rq, uint64_t token_hash)
{
    struct query_reader *r = xmalloc(sizeof(*r));
    *r = (struct query_reader){.token_hash = token_hash, .dropped_before = q->worker_dropped};
    if (rq->is_top)
        r->rankings = xcalloc(RANKING_KINDS, sizeof(struct ranking));
    else
        r->ring = query_ring_new();
    q->n_created++;
    snprintf(r->cursor, sizeof(r->cursor), "%016" PRIx64, hash_bytes(&q->n_created, sizeof(q->n_created), q->seed));
    list_push(&q->readers, &r->link);
    q->n_readers++;
    return r;
}

static bool filter_is_equal(const struct querylog_filter *a, const struct querylog_filter *b)
{
    return strcmp(a->service, b->service) == 0 && dns_name_is_equal(&a->suffix, &b->suffix);
}

/* Returns the reader with the request's cursor, or NULL. The filter must be the same, because only that of the request
 * is authorized. */
static struct query_reader *reader_find(struct querylog *q, const struct querylog_request *rq,
                                        const struct querylog_filter *filter)
{
    LIST_FOR_EACH (struct query_reader, r, &q->readers, link) {
        bool is_top = r->rankings != NULL;
        if (strcmp(r->cursor, rq->cursor) == 0 && is_top == rq->is_top && filter_is_equal(&r->filter, filter))
            return r;
    }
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

/* Writes the TOP_ROWS most frequent keys of a ranking, with their counts, as a named array. */
static void write_ranking(struct writer *w, const struct ranking *r, enum ranking_kind kind)
{
    static const char *const titles[RANKING_KINDS] = {"names", "clients", "nxdomains"};
    size_t slots[TOP_ROWS];
    size_t n = ranking_top(r, slots, TOP_ROWS);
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

/* Writes and removes the reader's next entries, until the page is full. */
static void write_page(struct query_reader *r, struct writer *w)
{
    size_t end = w->out->len + PAGE_BYTES;
    for (size_t i = 0; i < PAGE_ENTRIES && w->out->len < end; i++) {
        if (query_ring_drain(r->ring, 1, write_entry, w) == 0)
            return;
        r->delivered++;
    }
}

/* Writes the reader's rankings, or the next page of its entries, which it removes. */
static void write_reply(const struct querylog *q, struct query_reader *r, struct writer *w)
{
    writer_open_map(w, NULL);
    writer_text(w, "cursor", r->cursor);
    writer_number(w, "total", r->matched);
    uint64_t dropped_by_workers = q->worker_dropped - r->dropped_before;
    if (r->rankings != NULL) {
        writer_number(w, "dropped", dropped_by_workers);
        for (enum ranking_kind kind = 0; kind < RANKING_KINDS; kind++)
            write_ranking(w, &r->rankings[kind], kind);
    } else {
        writer_number(w, "dropped", dropped_by_workers + r->ring->dropped);
        writer_open_array(w, "queries");
        write_page(r, w);
        writer_close_array(w);
        writer_number(w, "backlog", r->matched - r->ring->dropped - r->delivered);
    }
    writer_close_map(w);
}

/* Returns 0, or ERR_NOPERM if the client may not read these queries. The queries for one service need its read scope.
 * Any other filter shows what the users of this host look up. It needs the admin scope, and a client that has that
 * without a token must be an operator of the host. */
static int authorize(const struct access_client *client, const struct querylog_filter *filter, struct err *e)
{
    bool has_service = filter->service[0] != '\0';
    if (!access_allows(client, has_service ? RIGHT_READ : RIGHT_ADMIN, filter->service))
        return err_set(e, ERR_NOPERM, "token %s needs the scope %s%s to read these queries", access_name(client),
                       has_service ? "read=" : "admin", filter->service);
    if (has_service || access_is_authenticated(client) || access_is_operator(client))
        return 0;
    return err_set(e, ERR_NOPERM,
                   "permission denied for the queries of all programs: name a service, run as root on the server's "
                   "host, join the group " OPERATOR_GROUP " and use the Unix socket, or present an admin token");
}

/* Returns the hash of the tenant that a new reader is charged to: its token. Readers that only an operator can
 * create are kept apart from those of the other local users. */
static uint64_t tenant_of(const struct querylog *q, const struct access_client *client,
                          const struct querylog_filter *filter)
{
    const char *name = access_name(client);
    bool needs_operator = filter->service[0] == '\0' && !access_is_authenticated(client);
    return hash_text(name, q->seed + needs_operator);
}

int querylog_poll(struct querylog *q, const struct querylog_request *rq, struct writer *w, struct err *e)
{
    struct querylog_filter filter;
    int rc = filter_parse(q, rq->name, &filter, e);
    if (rc != 0)
        return rc;
    rc = authorize(rq->client, &filter, e);
    if (rc != 0)
        return rc;

    struct query_reader *r;
    if (rq->cursor != NULL) {
        r = reader_find(q, rq, &filter);
        if (r == NULL)
            return err_set(e, ERR_NOTFOUND,
                           "cursor \"%.20s\" has expired or belongs to another request; omit it to restart",
                           rq->cursor);
    } else {
        if (q->n_readers == QUERYLOG_READERS_MAX)
            evict_reader(q);
        r = reader_new(q, rq, tenant_of(q, rq->client, &filter));
        r->filter = filter;
    }

    r->polled_ms = rq->now_ms;
    list_move(&q->readers, &r->link);
    write_reply(q, r, w);
    return 0;
}
