/* Defines the registry's metrics, such as the numbers of instances, registrations and expired leases, and each token's
 * quota usage. */
#include "model/registry/registry.h"

#include <inttypes.h>
#include <stdio.h>

#include "model/registry/private.h"

static void emit_revision(const void *registry, struct metric_sink *sink)
{
    metric_field(sink, "", "%" PRIu64, registry_revision(registry));
}

static void emit_states(const void *registry, struct metric_sink *sink)
{
    const struct registry *r = registry;
    for (enum instance_state s = STATE_STARTING; s <= STATE_LOST; s++) {
        metric_field(sink, instance_state_name(s), "%" PRIu64, r->counts.by_state[s]);
        metric_sample(sink, r->counts.by_state[s], "state", instance_state_name(s), NULL);
    }
}

/* The accounts of hosts that have been removed would otherwise pile up in the output. */
static bool is_obsolete(const struct accounts *all, const struct account *a)
{
    struct quota q = {0};
    return account_storage(a) == 0 && accounts_quota(all, a->token, &q) && q.is_revoked;
}

/* Lists the usage and the quotas of each token in INFO, and its storage for Prometheus. */
static void emit_usage(const void *registry, struct metric_sink *sink)
{
    const struct accounts *all = &((const struct registry *)registry)->accounts;
    size_t n = 0;
    LIST_FOR_EACH (const struct account, a, &all->order, link) {
        if (is_obsolete(all, a))
            continue;
        struct quota q = {0};
        char key[24];
        (void)accounts_quota(all, a->token, &q);
        snprintf(key, sizeof(key), "%zu", n++);
        metric_field(sink, key,
                     "name=%s,stored_bytes=%" PRIu64 ",storage_quota=%" PRIu64 ",storage_refusals=%" PRIu64
                     ",written_bytes=%" PRIu64 ",rate_quota=%" PRIu64 ",rate_refusals=%" PRIu64,
                     a->token, account_storage(a), q.storage_bytes, a->refusals[QUOTA_STORAGE], a->written_bytes,
                     q.bytes_per_s, a->refusals[QUOTA_RATE]);
        metric_sample(sink, account_storage(a), "token", a->token, NULL);
    }
}

static void emit_written(const void *registry, struct metric_sink *sink)
{
    const struct registry *r = registry;
    LIST_FOR_EACH (const struct account, a, &r->accounts.order, link)
        if (!is_obsolete(&r->accounts, a))
            metric_sample(sink, a->written_bytes, "token", a->token, NULL);
}

static void emit_quotas(const void *registry, struct metric_sink *sink)
{
    const struct registry *r = registry;
    LIST_FOR_EACH (const struct account, a, &r->accounts.order, link) {
        struct quota q;
        if (is_obsolete(&r->accounts, a) || !accounts_quota(&r->accounts, a->token, &q))
            continue;
        metric_sample(sink, q.storage_bytes, "token", a->token, "quota", "storage", NULL);
        metric_sample(sink, q.bytes_per_s, "token", a->token, "quota", "rate", NULL);
    }
}

static void emit_refusals(const void *registry, struct metric_sink *sink)
{
    const struct registry *r = registry;
    LIST_FOR_EACH (const struct account, a, &r->accounts.order, link) {
        if (is_obsolete(&r->accounts, a))
            continue;
        metric_sample(sink, a->refusals[QUOTA_STORAGE], "token", a->token, "quota", "storage", NULL);
        metric_sample(sink, a->refusals[QUOTA_RATE], "token", a->token, "quota", "rate", NULL);
    }
}

#define AT(member) METRIC_MEMBER(struct registry, member)
static const struct metric rows[] = {
    {"revision", NULL, "Revision of the latest change.", .emit = emit_revision},
    {"services", "rollcall_services", "Services that have an instance or a configuration section.",
     AT(counts.services)},
    {"instances", NULL, "Registered instances.", AT(counts.instances)},
    {"served", "rollcall_instances_served", "Instances included in DNS responses.", AT(counts.served)},
    {"state_<state>", "rollcall_instances", "Registered instances by state.", .emit = emit_states},
    {"registers_total", "rollcall_registrations_total", "Registrations that added or changed an instance.",
     AT(counts.registers)},
    {"renews_total", "rollcall_leases_renewed_total", "Leases renewed.", AT(counts.renews)},
    {"deregisters_total", "rollcall_deregistrations_total", "Instances deregistered.", AT(counts.deregisters)},
    {"crashes_total", "rollcall_crashes_total", "Instances removed after a crash.", AT(counts.crashes)},
    {"expiries_total", "rollcall_leases_expired_total", "Leases that expired.", AT(counts.expiries)},
    {"state_changes_total", "rollcall_state_changes_total", "Instance state changes.", AT(counts.state_changes)},
    {"store_failures_total", "rollcall_store_failures_total", "Failed store writes.", AT(counts.store_failures)},
    {"flap_suppressions_total", "rollcall_flap_suppressions_total", "Times a flapping instance was suppressed.",
     AT(counts.suppressions)},
    {"quiet_changes_total", NULL, "Changes that WATCH omits: options, zones, resolved addresses.",
     AT(counts.quiet_changes)},
};
const struct metric_table registry_metrics = METRIC_TABLE(INFO_REGISTRY, rows);

static const struct metric token_rows[] = {
    {"token<n>", "rollcall_token_stored_bytes",
     "Estimated memory of a token's instances, and in INFO its quotas and refusals.", .emit = emit_usage},
    {NULL, "rollcall_token_written_bytes_total", "Bytes that count towards a token's write rate, at all nodes.",
     .emit = emit_written},
    {NULL, "rollcall_token_quota_bytes", "A token's quotas: storage in bytes, and rate in bytes per second.",
     .emit = emit_quotas},
    {NULL, "rollcall_quota_refusals_total", "Requests that this server refused, by token and quota.",
     .emit = emit_refusals},
};
const struct metric_table token_metrics = METRIC_TABLE(INFO_TOKENS, token_rows);
