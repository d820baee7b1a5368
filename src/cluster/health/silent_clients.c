#include "cluster/health/silent_clients.h"

#include "base/minmax.h"
#include "cluster/health/confirm.h"
#include "cluster/membership/messages.h"
#include "cluster/store/record.h"
#include "control/core/core.h"
#include "model/registry/backlog.h"
#include "model/registry/lease/overdue.h"

#define CLOSED_PROBES 2 /* A port that has been open counts as closed after this many failures in a row. */

static unsigned count_failed_nodes(const struct membership *m)
{
    unsigned n_failed = 0;
    LIST_FOR_EACH (const struct node, n, membership_nodes(m), link)
        n_failed += node_has_session(n) && n->heartbeat.has_failed;
    return n_failed;
}

/* After a crash, etcd still has the session of the previous process, which does not count. */
static bool has_own_session(const struct membership *m)
{
    return session_status(m)->had_key && node_has_session(node_of_info(m, NULL));
}

void silent_clients_begin_scan(struct silent_clients *s, bool lacks_etcd, uint64_t settling_ms)
{
    bool has_working_peer = cluster_store_progress(s->deps->store).feeder != NULL; /* The clients renew there. */
    bool is_down = lacks_etcd && !has_working_peer;
    bool is_full = s->deps->ctx->full_ms != 0;
    bool was_listening = s->is_listening;
    s->is_listening = is_down || is_full;
    if (!s->is_listening)
        return;

    s->until_ms = s->deps->time->now_ms;
    if (!was_listening)
        s->outage++;
    else if (!s->hears_any && registry_silent_counts(core_deps(s->deps->core)->registry).n_remote >= 2)
        s->blind_ms = s->until_ms;
    s->hears_any = false;
    s->has_etcd = !lacks_etcd;
    bool was_deaf = was_listening && s->is_deaf; /* A session does not make up for what it has missed. */
    s->is_deaf = is_full && (was_deaf || !has_own_session(s->deps->membership));
    s->has_failed_nodes = count_failed_nodes(s->deps->membership) > 1;
    s->settled_ms = s->until_ms + settling_ms;
}

/* Returns the record of the instance's client, or NULL if there is none or it has become void: by time, or by a write
 * of the instance. That write may come while this node still listens, because it notices late that etcd has space. */
static struct last_heard *find_current(const struct silent_clients *s, const struct instance *i)
{
    if (i->kept == NULL || s->deps->time->now_ms >= s->settled_ms)
        return NULL;
    struct last_heard *c = &i->kept->heard;
    return c->outage == s->outage && c->revision == i->revision && renew_timeout_ms(i->spec) != 0 ? c : NULL;
}

static bool has_live_owner(const struct silent_clients *s, const struct instance *i)
{
    const struct node *owner = node_of_info(s->deps->membership, i->remote_owner);
    return node_has_session(owner) && !node_is_self(owner) && !owner->heartbeat.has_failed;
}

/* Returns whether it is time to probe. This and is_silent need a record that is current. */
static bool is_quiet(const struct silent_clients *s, const struct instance *i)
{
    return s->until_ms - i->kept->heard.since_ms >= (uint64_t)renew_timeout_ms(i->spec) * PROBE_PERCENT / 100;
}

static bool is_silent(const struct silent_clients *s, const struct instance *i)
{
    const struct last_heard *c = &i->kept->heard;
    uint64_t limit_ms = renew_timeout_ms(i->spec);
    if (s->has_failed_nodes)
        limit_ms += limit_ms / 2;
    bool seems_dead = (c->open_ms != 0 || c->was_found_silent) && c->port != SIGN_SUCCESS;
    bool has_owner = node_has_session(node_of_info(s->deps->membership, i->remote_owner));
    bool may_renew_elsewhere = s->is_deaf && has_owner && !seems_dead;
    return s->until_ms - c->since_ms >= limit_ms && !may_renew_elsewhere;
}

/* Returns whether this node judges the client itself, instead of leaving that to a live owner. */
bool silent_clients_know(const struct silent_clients *s, const struct instance *i)
{
    const struct last_heard *c = find_current(s, i);
    if (c == NULL)
        return false;
    if (!has_live_owner(s, i))
        return true;
    bool is_port_open = c->port == SIGN_SUCCESS;
    if (c->was_found_silent && !is_port_open) /* The owner's first report comes some time after its new session. */
        return true;
    if (!s->is_listening && is_port_open) /* This node may have been the only one that did not hear the client. */
        return false;
    /* While etcd is only full, the owner judges its clients, and may not know yet that it should notify its peers. */
    return !s->has_etcd || s->is_deaf;
}

void silent_clients_receive(struct silent_clients *s, const struct instance *i)
{
    struct last_heard *c = find_current(s, i);
    if (c == NULL)
        return;
    c->since_ms = s->until_ms;
    c->was_heard = true;
    c->was_found_silent = false;
    c->port = SIGN_PENDING;
    c->n_failures = 0;
    c->replied_ms = 0;
}

/* An etcd member without a quorum can replace the local snapshot during the outage. That is no sign of life. */
static void follow_initial_load(struct silent_clients *s, const struct instance *i)
{
    if (s->is_listening && !s->has_etcd && i->kept->heard.revision == PRELOADED_REVISION)
        i->kept->heard.revision = i->revision;
}

void silent_clients_update(struct silent_clients *s, struct instance *i)
{
    if (i->kept == NULL)
        return;

    follow_initial_load(s, i);
    bool was_heard = instance_take_heard(i);
    struct last_heard *c = find_current(s, i);
    if (c != NULL && was_heard) { /* Before the record existed, the flag may have been set at any time. */
        const struct proxy_request q = {.kind = PEER_HEARD, .service = i->service->name, .id = i->spec->id};
        silent_clients_receive(s, i);
        LIST_FOR_EACH (const struct node, n, membership_nodes(s->deps->membership), link)
            if (node_has_session(n))
                message_send(s->deps->membership, n, q);
    }

    if (!s->is_listening || renew_timeout_ms(i->spec) == 0)
        return;
    if (c == NULL) {
        c = &i->kept->heard;
        *c = (struct last_heard){
            .revision = i->revision, .outage = s->outage, .since_ms = s->until_ms, .port = SIGN_PENDING};
    }
    if (!c->was_found_silent) /* The client may be waiting for this node. */
        c->since_ms = MAX(c->since_ms, MIN(instance_excused_ms(i), s->until_ms));
    c->was_found_silent = silent_clients_know(s, i) && is_silent(s, i);

    bool is_heard = !is_quiet(s, i) && (c->was_heard || !i->is_silent);
    if (s->is_deaf && c->port == SIGN_SUCCESS) /* All clients may use other nodes, so a port must stand in. */
        is_heard = true;
    const struct host_client *client = instance_client(i);
    if (client != NULL && client->host->is_remote && !instance_is_drained(i))
        s->hears_any |= is_heard;
}

bool silent_clients_missed_restart(const struct silent_clients *s, const struct instance *i)
{
    const struct last_heard *c = find_current(s, i);
    bool is_port_open = c != NULL && c->port == SIGN_SUCCESS;
    bool misses_reports_of_owner = s->is_deaf && has_live_owner(s, i);
    if (!is_port_open || !misses_reports_of_owner)
        return false;
    const struct observation reported = instance_evidence(i, s->deps->time->now_ms).reported;
    bool has_opened_since = s->deps->time->now_ms - c->open_ms < reported.failing_ms;
    return reported.sign == SIGN_REFUSED && has_opened_since;
}

static bool may_probe_port(const struct instance *i)
{
    return spec_has_keeper(i->spec) && spec_may_accept_tcp(i->spec);
}

static void on_port_result(void *arg, const struct instance *i, const struct probe_result *result)
{
    const struct silent_clients *s = arg;
    struct last_heard *c = find_current(s, i);
    if (c == NULL)
        return;
    if (result->kind != FAILURE_TIMEOUT && c->replied_ms == 0)
        c->replied_ms = s->until_ms;
    if (result->status != CHECK_CRITICAL) {
        c->port = SIGN_SUCCESS;
        c->open_ms = s->until_ms;
        c->n_failures = 0;
    } else if (result->kind == FAILURE_ERROR) { /* This node may not probe the address. */
        c->port = SIGN_ABSENT;
    } else if (++c->n_failures >= CLOSED_PROBES || c->open_ms == 0) {
        c->port = result->kind == FAILURE_REFUSED ? SIGN_REFUSED : SIGN_NO_REPLY;
    }
}

void silent_clients_probe(struct silent_clients *s, struct confirmer *confirmer, const struct instance *i)
{
    if (!silent_clients_know(s, i) || !may_probe_port(i))
        return;
    if (s->is_deaf || is_quiet(s, i) || instance_is_overdue(i)) /* A deaf node must see the port while it is open. */
        confirm_probe_port(confirmer, i, (struct port_listener){.on_result = on_port_result, .arg = s});
}

struct client_observation silent_clients_observe(const struct silent_clients *s, const struct instance *i)
{
    const struct last_heard *c = &i->kept->heard;
    bool runs_stored_probe = i->is_silent && instance_n_checks(i) > 0; /* The registry then has the results. */
    bool is_checked = spec_is_checked_by_server(i->spec, i->service->policy.check);
    return (struct client_observation){
        .is_silent = is_silent(s, i),
        .is_heard = c->was_heard,
        .until_ms = s->until_ms,
        .renewed_ms = c->since_ms,
        .blind_ms = s->blind_ms,
        .knows_address = !runs_stored_probe,
        .has_timed_out = c->port == SIGN_NO_REPLY,
        .replied_ms = c->replied_ms,
        .knows_port = !runs_stored_probe && !is_checked && may_probe_port(i),
        .port = {c->port, (uint32_t)(s->until_ms - MAX(c->since_ms, c->open_ms))},
    };
}
