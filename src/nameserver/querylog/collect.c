/* Reads the workers' feeds, and records each query's client as a caller of the services that the query has reached. */
#include "nameserver/querylog/querylog.h"

#include "dns/header.h"
#include "dns/records.h"
#include "model/registry/registry.h"
#include "nameserver/querylog/caller_feed.h"

static struct caller caller_of_entry(const struct query_entry *entry)
{
    struct caller caller = {.wall_us = entry->wall_us, .address.s6_addr = {[10] = 0xff, [11] = 0xff}};
    memcpy(caller.address.s6_addr + sizeof(caller.address) - entry->address_len, entry->address, entry->address_len);
    return caller;
}

/* `name` is in lower case. */
static void add_caller(struct querylog *q, const struct dns_name *name, const struct caller *caller)
{
    char service[DNS_LABEL_MAX + 1];
    querylog_service_of(q, name, service);
    if (service[0] != '\0')
        callers_add(q->callers, service, registry_service(q->registry, service) != NULL, caller);
}

static bool is_alias(const struct dns_records *record)
{
    return record->section == DNS_SECTION_ANSWER && (record->type == DNS_CNAME || record->type == DNS_DNAME);
}

static void on_entry(void *arg, const struct query_entry *entry)
{
    struct querylog *q = arg;
    const struct caller caller = caller_of_entry(entry);
    struct dns_name name;
    size_t name_end = dns_read_name(entry->message, entry->len, DNS_HEADER_LEN, &name);
    if (name_end == 0)
        return;
    dns_name_fold_exact(&name);
    add_caller(q, &name, &caller);

    /* A client that uses an alias in a zone file depends on its target too. */
    struct dns_records record = {.packet = entry->message, .len = entry->len, .at = name_end + DNS_QUESTION_FIXED};
    while (dns_records_next(&record) && is_alias(&record))
        if (record.type == DNS_CNAME && dns_records_target(&record, &name))
            add_caller(q, &name, &caller);
}

void querylog_collect_callers(struct querylog *q, size_t max_per_feed)
{
    uint64_t n_dropped = 0;
    for (size_t i = 0; i < q->n_feeds; i++) {
        struct caller_feed *feed = q->feeds[i];
        query_ring_drain(feed->ring, max_per_feed, on_entry, q);
        callers_note_unregistered_gap(q->callers, counter_get(&feed->skipped_us));
        n_dropped += counter_get(&feed->ring->dropped);
    }
    if (n_dropped != q->feeds_dropped)
        callers_note_gap(q->callers, q->feeds[0]->hooks.wall_us());
    q->feeds_dropped = n_dropped;
}

int querylog_callers(struct querylog *q, const char *service, struct caller_list *out, struct err *e)
{
    int rc = stored_service_name_check(service, e);
    if (rc != 0)
        return rc;
    /* An empty list would suggest that nobody uses the service. */
    if (!service_name_is_in_dns(service))
        return err_set(e, ERR_BADARG, "no service \"%s\" can be in DNS, because its name has a dot", service);

    char folded[SERVICE_NAME_MAX + 1];
    label_fold(service, folded);
    querylog_collect_callers(q, SIZE_MAX); /* A client that has its response must be in the list. */
    *out = callers_of(q->callers, folded, registry_service(q->registry, folded) != NULL);
    return 0;
}
