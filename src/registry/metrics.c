/* Metrics of the registry. */
#include "registry/registry.h"

#include <inttypes.h>

#include "registry/private.h"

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
    {"expiries_total", "rollcall_leases_expired_total", "Leases that expired.", AT(counts.expiries)},
    {"state_changes_total", "rollcall_state_changes_total", "Instance state changes.", AT(counts.state_changes)},
    {"store_failures_total", "rollcall_store_failures_total", "Failed store writes.", AT(counts.store_failures)},
    {"flap_suppressions_total", "rollcall_flap_suppressions_total", "Times a flapping instance was suppressed.",
     AT(counts.suppressions)},
    {"services_protected", "rollcall_services_protected",
     "Services in protection mode, which serves unhealthy instances.", AT(counts.protections)},
    {"protections_total", NULL, "Times a service entered protection mode.", AT(counts.protections_started)},
};
const struct metric_table registry_metrics = METRIC_TABLE(INFO_REGISTRY, rows);
