/* Loads the zone files of the configured domains.
 * All zone files are read before anything is applied, so a reload with an invalid file changes nothing. */
#include "config.h" /* _GNU_SOURCE */

#include "dns/io/zone_file.h"
#include "nameserver/publish/io/zones.h"

#include <stdlib.h>
#include <string.h>

#include "base/log.h"
#include "base/xalloc.h"

/* Formats `owner` relative to the apex, without a trailing dot. The apex itself yields "". */
static void relative_text(const struct dns_name *owner, const struct dns_name *apex, char out[DNS_NAME_TEXT_MAX])
{
    uint8_t wire[DNS_NAME_MAX];
    size_t len = (size_t)owner->len - apex->len;
    memcpy(wire, owner->wire, len);
    wire[len] = 0;
    dns_name_text_undotted(wire, out);
}

/* Adds the names that the zone hides to those that services cannot have. */
static void reserve_zone(struct zones *n, const struct zone *z)
{
    char text[DNS_NAME_TEXT_MAX];
    for (size_t i = 0; i < z->n; i++) {
        relative_text(&z->rrsets[i].owner, &z->apex, text);
        if (text[0] == '\0' || !zone_type_hides_service(z->rrsets[i].type))
            continue;
        reserved_add(&n->reserved, text);
    }
}

/* Reserves the service names that end in the domain. */
static void reserve_suffix(struct zones *n, const struct dns_name *apex)
{
    char suffix[1 + DNS_NAME_TEXT_MAX] = ".";
    dns_name_text_undotted(apex->wire, suffix + 1);
    reserved_add(&n->reserved, suffix);
}

/* Returns true if the server adds the name ns.DOMAIN, because the zone, which may be NULL, has no NS records. */
static bool needs_default_ns(const struct zone *z, const struct dns_name *apex)
{
    return z == NULL || zone_find(z, apex, DNS_NS) == NULL;
}

/* Loads the zone file of domain i, if it has one, and reserves its static names. Adds the domain to `n`. */
static int load_domain(const struct config *c, size_t i, struct zones *n, struct err *e)
{
    struct dns_name apex = c->dns.domains[i];
    dns_name_fold_exact(&apex);

    if (c->dns.zone_files[i] != NULL) {
        int rc = zone_load(c->dns.zone_files[i], &apex, c->dns.policy.ttl_s, &n->zones[i], e);
        if (rc != 0)
            return rc;
        reserve_zone(n, n->zones[i]);
    }

    if (needs_default_ns(n->zones[i], &apex))
        reserved_add(&n->reserved, "ns");
    reserve_suffix(n, &apex);

    n->domains[i] = (struct publish_domain){.apex = apex, .zone = n->zones[i]};
    n->n_domains++;
    return 0;
}

/* Returns the index of the local domain that contains a remote cluster's subdomain. */
static size_t parent_domain(const struct config *c, const struct dns_name *cluster, const struct zones *n)
{
    size_t i = 0;
    while (i + 1 < c->dns.n_domains && !dns_name_is_under(cluster, &n->domains[i].apex))
        i++;
    return i;
}

/* Sets `e` to say that the local name `owner` lies in a remote cluster's subdomain, and returns ERR_BADARG. `file` is
 * the zone file that defines the name, or NULL. */
static int cluster_conflict(const struct dns_name *cluster, const struct dns_name *owner, const char *file,
                            struct err *e)
{
    char domain[DNS_NAME_TEXT_MAX], name[DNS_NAME_TEXT_MAX];
    const char *separator = " in ";
    if (file == NULL) {
        separator = "";
        file = "";
    }
    return err_set(e, ERR_BADARG, "%.100s is the subdomain of a cluster, but contains the local name %.100s%s%.100s",
                   dns_name_text(cluster->wire, domain), dns_name_text(owner->wire, name), separator, file);
}

/* Adds a remote cluster's subdomain. Fails if a local static name lies within it. */
static int load_cluster(const struct config *c, const struct dns_name *cluster, struct zones *n, struct err *e)
{
    size_t i = parent_domain(c, cluster, n);
    const struct dns_name *apex = &n->domains[i].apex;
    const struct zone *z = n->zones[i];
    struct dns_name ns = {.len = (uint8_t)(3 + apex->len), .wire = "\2ns"};
    memcpy(ns.wire + 3, apex->wire, apex->len);
    if (dns_name_is_equal(&ns, cluster) && needs_default_ns(z, apex))
        return cluster_conflict(cluster, &ns, NULL, e);
    for (size_t k = 0; z != NULL && k < z->n; k++) {
        struct dns_name owner = z->rrsets[k].owner;
        dns_name_fold_exact(&owner);
        if (dns_name_is_under(&owner, cluster))
            return cluster_conflict(cluster, &owner, c->dns.zone_files[i], e);
    }
    n->clusters[n->n_clusters++] = *cluster;
    return 0;
}

/* Adds the subdomains of all remote clusters, and reserves their names. */
static int load_clusters(const struct config *c, struct zones *n, struct err *e)
{
    n->clusters = xcalloc(c->n_clusters, sizeof(*n->clusters));
    for (size_t i = 0; i < c->n_clusters; i++) {
        const struct dns_name *cluster = c->clusters[i];
        int rc = load_cluster(c, cluster, n, e);
        if (rc != 0)
            return rc;
        char text[DNS_NAME_TEXT_MAX];
        relative_text(cluster, &n->domains[parent_domain(c, cluster, n)].apex, text);
        reserved_add(&n->reserved, text);
    }
    return 0;
}

static int load_all(const struct config *c, struct zones *n, struct err *e)
{
    for (size_t i = 0; i < c->dns.n_domains; i++) {
        int rc = load_domain(c, i, n, e);
        if (rc != 0)
            return rc;
    }
    return load_clusters(c, n, e);
}

/* A failed template or a full disk leaves an empty file, which is seldom meant to delete all its records. */
static int refuse_emptied_file(const char *path, struct err *e)
{
    return err_in_file(e, ERR_BLOCKED, path, 0,
                       "%.150s: the zone file is empty; to delete all its records, leave a comment in it", path);
}

int zones_verify_files(const struct zones *n, struct err *e)
{
    for (size_t i = 0; i < n->n_domains; i++) {
        const char *path = n->zones[i] != NULL ? zone_file_find_emptied(n->zones[i]) : NULL;
        if (path != NULL)
            return refuse_emptied_file(path, e);
    }
    return 0;
}

static int compare_with_current(const struct zones *current, const struct zones *next, struct err *e)
{
    for (size_t i = 0; i < current->n_domains; i++) {
        for (size_t k = 0; k < next->n_domains; k++) {
            if (current->zones[i] == NULL || next->zones[k] == NULL)
                continue;
            const char *path = zone_find_emptied_file(current->zones[i], next->zones[k]);
            if (path != NULL)
                return refuse_emptied_file(path, e);
        }
    }
    return 0;
}

static bool is_current(const struct zones *n, const struct config *c)
{
    bool is_same = n != NULL && n->n_domains == c->dns.n_domains && n->n_clusters == c->n_clusters;
    for (size_t i = 0; is_same && i < n->n_clusters; i++)
        is_same = dns_name_is_equal(&n->clusters[i], c->clusters[i]);
    for (size_t i = 0; is_same && i < n->n_domains; i++) {
        struct dns_name apex = c->dns.domains[i];
        dns_name_fold_exact(&apex);
        const char *path = c->dns.zone_files[i];
        if (path != NULL && n->zones[i] != NULL)
            is_same = zone_file_is_current(n->zones[i], path, &apex, c->dns.policy.ttl_s);
        else
            is_same = path == NULL && n->zones[i] == NULL && dns_name_is_equal(&apex, &n->domains[i].apex);
    }
    return is_same;
}

static void log_warnings(const struct zone *z, const char *path)
{
    if (z == NULL)
        return;
    if (zone_find(z, &z->apex, DNS_RRSIG) != NULL)
        log_event(LOG_LEVEL_WARN, "zone_served_unsigned", "file", path, "impact",
                  "responses have no signatures; remove the zone's DS record or trust anchor", NULL);
    if (z->blank_files.len > 0)
        log_event(LOG_LEVEL_WARN, "zone_file_empty", "file", (const char *)z->blank_files.data, NULL);
    if (z->n_skipped > 0)
        log_event(LOG_LEVEL_WARN, "zone_records_skipped", "records", LOG_NUM(z->n_skipped), "reason",
                  z->first_skipped.text, NULL);
}

int zones_load(const struct config *c, struct zones *current, struct zones **out, struct err *e)
{
    struct zones *n = is_current(current, c) ? current : xcalloc(1, sizeof(*n));
    n->refs++;
    int rc = n != current ? load_all(c, n, e) : 0;
    if (rc == 0 && current != NULL && n != current)
        rc = compare_with_current(current, n, e);
    for (size_t i = 0; i < n->n_domains; i++)
        log_warnings(n->zones[i], c->dns.zone_files[i]);
    if (rc == 0)
        *out = n;
    else
        zones_unref(n);
    return rc;
}

void zones_unref(struct zones *n)
{
    if (n == NULL || --n->refs > 0)
        return;
    for (size_t i = 0; i < CONFIG_LIST_MAX; i++)
        zone_free(n->zones[i]);
    reserved_fini(&n->reserved);
    free(n->clusters);
    free(n);
}
