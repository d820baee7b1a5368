#include "control/alerts/certificates.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/clock.h"
#include "base/text/ascii.h"
#include "base/text/cstr.h"

#define DAY_US             (INT64_C(24) * 3600 * 1000000)
#define EXPIRY_WARNING_US  (30 * DAY_US)
#define EXPIRY_CRITICAL_US (7 * DAY_US)
#define CLUSTER_DIR        ROLLCALL_CONFIG_DIR "/cluster/"

static bool expires_soon(const struct certificate *c, uint64_t wall_us)
{
    return wall_us + EXPIRY_WARNING_US > c->expiry_us;
}

/* Returns NULL if the table is full. */
static struct certificate *find_or_add(struct certificates *all, const char *name)
{
    for (size_t i = 0; i < all->n; i++)
        if (strncmp(all->items[i].name, name, CERTIFICATE_NAME_MAX - 1) == 0)
            return &all->items[i];
    if (all->n == CERTIFICATES_MAX)
        return NULL;
    struct certificate *c = &all->items[all->n++];
    CSTR_COPY(c->name, name);
    return c;
}

void certificates_begin_round(struct certificates *all)
{
    for (size_t i = 0; i < all->n; i++)
        all->items[i].is_reported = false;
}

static void write_remedy(const struct certificates *all, const char *file, uint64_t wall_us, char out[ERR_TEXT_MAX])
{
    bool is_of_cluster = file != NULL ? ascii_has_prefix(file, CLUSTER_DIR) : all->cluster_ca_expiry_us != 0;
    const char *host = file != NULL ? all->node : "NAME";
    if (is_of_cluster && wall_us + EXPIRY_WARNING_US > all->cluster_ca_expiry_us)
        snprintf(out, ERR_TEXT_MAX, "replace the cluster's CA; start on a server with `sudo rollcall cluster ca add`");
    else if (is_of_cluster)
        snprintf(out, ERR_TEXT_MAX,
                 "on the server that has the CA key, run `sudo rollcall cluster renew %.50s | ssh %.50s sudo rollcall "
                 "cluster join`%s",
                 host, host, file != NULL ? "" : " for that member's host");
    else if (file != NULL)
        snprintf(out, ERR_TEXT_MAX, "replace %.160s, and reload rollcalld", file);
    else
        snprintf(out, ERR_TEXT_MAX, "renew it on that member's host");
}

void certificates_report(struct certificates *all, const char *name, const char *file, uint64_t expiry_us,
                         uint64_t wall_us)
{
    if (expiry_us == 0)
        return;
    struct certificate *c = find_or_add(all, name);
    if (c == NULL)
        return;
    c->expiry_us = expiry_us;
    c->is_reported = true;
    if (cstr_equal(file, CLUSTER_DIR "ca.pem"))
        all->cluster_ca_expiry_us = expiry_us;

    char reason[2 * ERR_TEXT_MAX], remedy[ERR_TEXT_MAX], date[CLOCK_TEXT_MAX];
    write_remedy(all, file, wall_us, remedy);
    snprintf(reason, sizeof(reason), "expires at %s; %s", clock_format(expiry_us, CLOCK_ISO, date), remedy);
    bool is_last_week = wall_us + EXPIRY_CRITICAL_US > expiry_us;
    struct condition condition = {
        .subject = c->name, .severity = is_last_week ? SEVERITY_CRITICAL : SEVERITY_WARNING, .updates_reason = true};
    if (expires_soon(c, wall_us))
        condition.reason = reason;
    all->report(all->arg, &condition);
}

void certificates_end_round(struct certificates *all)
{
    size_t n_kept = 0;
    for (size_t i = 0; i < all->n; i++) {
        const struct certificate c = all->items[i];
        if (c.is_reported)
            all->items[n_kept++] = c;
        else
            all->report(all->arg, &(struct condition){.subject = c.name, .is_removed = true});
    }
    all->n = n_kept;
}

size_t certificates_expiring(const struct certificates *all, uint64_t wall_us)
{
    size_t n = 0;
    for (size_t i = 0; i < all->n; i++)
        if (expires_soon(&all->items[i], wall_us))
            n++;
    return n;
}

bool certificates_have_expired(const struct certificates *all, uint64_t wall_us)
{
    for (size_t i = 0; i < all->n; i++)
        if (all->items[i].expiry_us <= wall_us)
            return true;
    return false;
}

/* ── metrics ── */

struct certificate_values {
    const struct certificates *all;
    uint64_t wall_us, n_expiring;
};

static void emit_certificates(const void *values, struct metric_sink *sink)
{
    const struct certificate_values *v = values;
    for (size_t i = 0; i < v->all->n; i++) {
        const struct certificate *c = &v->all->items[i];
        char index[24], date[CLOCK_TEXT_MAX];
        int64_t days_left = ((int64_t)c->expiry_us - (int64_t)v->wall_us) / DAY_US;
        snprintf(index, sizeof(index), "%zu", i);
        metric_field(sink, index, "name=%s,expires=%s,days_left=%" PRId64, c->name,
                     clock_format(c->expiry_us, CLOCK_ISO, date), days_left);
        metric_sample(sink, c->expiry_us / 1000, "certificate", c->name, NULL);
    }
}

#define AT(member) METRIC_MEMBER(struct certificate_values, member)
static const struct metric rows[] = {
    {"certificate<n>", "rollcall_certificate_expiry_timestamp_seconds",
     "When each certificate or CA that this server depends on expires.", .emit = emit_certificates},
    {"certificates_expiring", NULL, "Certificates that expire within 30 days, or have expired.", AT(n_expiring)},
};
const struct metric_table certificate_metrics = METRIC_TABLE(INFO_NOTIFY, rows);

void certificates_collect(const struct certificates *all, uint64_t wall_us, struct metric_sink *sink)
{
    const struct certificate_values v = {
        .all = all, .wall_us = wall_us, .n_expiring = certificates_expiring(all, wall_us)};
    metrics_emit(sink, &certificate_metrics, &v);
}
