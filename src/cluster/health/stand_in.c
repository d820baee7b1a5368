/* Selects the health checks that this cluster node runs in place of the node that owns an instance, and their
 * intervals.
 *
 * Two limits apply. A node's probes must fit in the probe budget, which protects the node. And all nodes may probe the
 * same instance for as long as an outage lasts, so the interval grows with the cluster, which protects the instance.
 *
 * Each scan divides the budget among the tokens by what they needed in the previous one. */
#include "cluster/health/stand_in.h"

#include <stdlib.h>
#include <string.h>

#include "base/fair.h"
#include "base/minmax.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "control/core/core.h"
#include "control/health/budget.h"
#include "nameserver/publish/publish.h"
#include "model/registry/registry.h"

#define RATE_PERIOD_MS 1000000 /* Probe rates count the probes in this time. */
#define BUDGET         ((uint64_t)BUDGET_COST_PER_S * RATE_PERIOD_MS / 1000)
#define QUERIED_MS     300000 /* A query counts as recent for this long. */
#define NODE_SHARE_MS  100    /* Per node. All stand-ins together then probe a check at most ten times a second. */

/* One token's part of the budget. */
struct token_rates {
    struct fair_demand total;           /* In stand_ins.tokens. The sum of `demand`. */
    uint64_t demand[STAND_IN_RANKS];    /* The probe rates that the current scan has found to be needed. */
    uint64_t allowance[STAND_IN_RANKS]; /* The token's part, less what the lower ranks needed in the previous scan. */
    struct map_node node;               /* The hash stands for the token's name. */
};

void stand_ins_init(struct stand_ins *s, const struct shared_health_deps *deps)
{
    *s = (struct stand_ins){.deps = deps};
    list_init(&s->tokens);
}

void stand_ins_fini(struct stand_ins *s)
{
    LIST_FOR_EACH_SAFE (struct token_rates, token, &s->tokens, total.link)
        free(token);
    map_fini(&s->by_token);
}

/* Divides `rate` among the token's ranks, and forgets its demand. */
static void allot(struct token_rates *token, uint64_t rate)
{
    for (size_t rank = 0; rank < STAND_IN_RANKS; rank++) {
        token->allowance[rank] = rate;
        rate -= MIN(rate, token->demand[rank]);
        token->demand[rank] = 0;
    }
    token->total.amount = 0;
}

/* Returns the rates of the instance's token. A new token may use whatever is left. */
static struct token_rates *rates_of(struct stand_ins *s, const struct instance *i)
{
    uint64_t hash = context_hash(s->deps->ctx, cstr_or_empty(spec_token(i->spec)));
    struct token_rates *token = map_entry(map_first(&s->by_token, hash), offsetof(struct token_rates, node));
    if (token != NULL)
        return token;
    token = xcalloc(1, sizeof(*token));
    map_insert(&s->by_token, &token->node, hash);
    allot(token, BUDGET);
    list_push(&s->tokens, &token->total.link);
    return token;
}

bool stand_in_is_needed_for(const struct node *owner)
{
    if (owner->heartbeat.is_unresponsive)
        return true;
    return owner->heartbeat.has_failed && !node_has_session(owner);
}

void stand_ins_begin_scan(struct stand_ins *s, bool lacks_etcd, bool is_settling)
{
    uint64_t level = fair_level(&s->tokens, BUDGET);
    LIST_FOR_EACH_SAFE (struct token_rates, token, &s->tokens, total.link) {
        if (token->total.amount > 0) {
            allot(token, level);
        } else {
            list_remove(&token->total.link);
            map_remove(&s->by_token, &token->node);
            free(token);
        }
    }
    s->granted = 0;
    s->lacks_etcd = lacks_etcd;
    s->is_settling = is_settling;
    s->min_interval_ms = 0; /* While etcd works, an adoption ends the probes within seconds. */
    if (is_settling)
        s->min_interval_ms = NODE_SHARE_MS * membership_session_count(s->deps->membership);
}

/* Returns true if the instance is bound to this node's host. Such an instance has an owner only in a local snapshot. */
static bool is_bound_here(const struct stand_ins *s, const struct instance *i)
{
    return spec_is_bound(i->spec) && strcmp(attribute_text(i->spec, ATTRIBUTE_NODE), s->deps->ctx->options.node) == 0;
}

/* Returns the rate at which this node would probe the instance, or 0 if it has no check that this node can run. A
 * script or a host-bound check would test something else here, and a TTL check has nothing to probe. An
 * agent's check costs next to nothing: during an outage, it only receives the reports that reach this node. */
static uint64_t probe_rate(const struct stand_ins *s, const struct instance *i)
{
    uint16_t n_specs = instance_n_check_specs(i);
    if (n_specs == 0)
        return 0;
    const struct check_spec *specs = instance_check_spec(i, 0);
    bool is_local = is_bound_here(s, i);
    if (!is_local && cluster_store_is_bound(s->deps->store, i->service->name, i->spec->id))
        return 0;
    uint64_t rate = 0;
    for (uint16_t k = 0; k < n_specs; k++) {
        if (specs[k].type == CHECK_SCRIPT && !is_local)
            return 0;
        if (specs[k].type != CHECK_TTL)
            rate += 1 + RATE_PERIOD_MS / MAX(specs[k].interval_ms, s->min_interval_ms);
        else if (specs[k].is_delegated && s->is_settling)
            rate += 1;
    }
    return rate;
}

/* An owner that responds may still report failures, so the instances of the others come first. Within each group, the
 * services that clients have recently queried do. */
static size_t rank_of(const struct stand_ins *s, const struct node *owner, const struct instance *i)
{
    uint64_t queried_ms = publish_queried_ms(i->service);
    bool was_queried = queried_ms != 0 && s->deps->ctx->now_ms < queried_ms + QUERIED_MS;
    size_t rank = 0;
    if (!owner->heartbeat.has_failed)
        rank += 2;
    if (!was_queried)
        rank += 1;
    return rank;
}

/* Returns true if this node should run the instance's checks, and then charges them to the budget. */
static bool admit(struct stand_ins *s, const struct instance *i)
{
    const struct node *owner = node_of_info(s->deps->membership, i->remote_owner);
    bool continues = s->is_settling && instance_n_checks(i) > 0;
    /* An owner without a session may be a new process, which replies to pings but leaves its instances to adopters. */
    bool awaits_adoption = s->is_settling && !node_has_session(owner);
    bool lacks_owner = awaits_adoption || stand_in_is_needed_for(owner);
    bool is_needed = s->lacks_etcd || continues || lacks_owner;
    bool follows_checks = i->stored.state <= STATE_CRITICAL; /* Not draining, held or lost. */
    if (!is_needed || !follows_checks)
        return false;

    uint64_t rate = probe_rate(s, i);
    if (rate == 0)
        return false;

    struct token_rates *token = rates_of(s, i);
    size_t rank = rank_of(s, owner, i);
    token->total.amount += rate;
    token->demand[rank] += rate;
    if (token->demand[rank] > token->allowance[rank] || s->granted + rate > BUDGET)
        return false;

    s->granted += rate;
    return true;
}

void stand_ins_update(struct stand_ins *s, struct instance *i)
{
    struct event ev = {.type = EVENT_STAND_IN, .service = i->service->name, .id = i->spec->id};
    ev.u.stand_in.is_on = admit(s, i);
    ev.u.stand_in.min_interval_ms = s->min_interval_ms;
    bool was_on = instance_n_checks(i) > 0;
    bool has_other_interval = was_on && i->checks->min_interval_ms != s->min_interval_ms;
    if (ev.u.stand_in.is_on != was_on || has_other_interval)
        core_event(s->deps->core, &ev, s->deps->time);
}
