#include "model/registry/lease/followers.h"

#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "base/text/cstr.h"
#include "base/xalloc.h"
#include "model/registry/entry.h"
#include "model/registry/health/checks.h"
#include "model/registry/private.h"

struct follower_group {
    struct map_node node; /* The keyed hash stands for the host's address. */
    struct list members;  /* kept_instance.in_group */
};

static bool is_followed(enum finding finding)
{
    return finding == FINDING_SUSPECTED || finding == FINDING_NO_REPLY || finding == FINDING_GONE;
}

/* ── followers ── */

const char *followed_host(const struct instance_spec *d)
{
    if (d == NULL || !d->has_extra || d->lease_ms != 0 || spec_has_keeper(d) || spec_has_health_check(d, NULL))
        return NULL;
    return attribute_text(d, ATTRIBUTE_CLIENT);
}

static struct follower_group *find_group(const struct registry *r, const char *host)
{
    if (host == NULL || r->hosts.followers.len == 0)
        return NULL;
    return map_entry(map_first(&r->hosts.followers, hash_text(host, r->key)), offsetof(struct follower_group, node));
}

static void regroup(struct registry *r, struct instance *i, const struct instance_spec *old)
{
    const char *host = followed_host(i->spec);
    bool has_moved = old != NULL && i->spec != NULL && !spec_same_endpoint(old, i->spec);
    if (has_moved || !cstr_equal(cstr_or_empty(host), cstr_or_empty(followed_host(old))))
        i->kept->host_finding = FINDING_NONE;

    struct follower_group *group = find_group(r, followed_host(old));
    if (group != NULL) {
        list_remove(&i->kept->in_group);
        if (list_is_empty(&group->members)) {
            map_remove(&r->hosts.followers, &group->node);
            free(group);
        }
    }
    if (host == NULL)
        return;
    group = find_group(r, host);
    if (group == NULL) {
        group = xmalloc(sizeof(*group));
        list_init(&group->members);
        map_insert(&r->hosts.followers, &group->node, hash_text(host, r->key));
    }
    list_push(&group->members, &i->kept->in_group);
}

void followers_fini(struct map *groups)
{
    map_free_entries(groups, offsetof(struct follower_group, node));
}

/* The entry's timer starts the write. */
static void set_finding(struct registry *r, struct kept_instance *follower, enum finding finding)
{
    if (follower->host_finding == finding)
        return;
    follower->host_finding = finding;
    wheel_arm(&r->wheel, &entry_of(follower->instance)->timer, r->step_ms);
}

void followers_revive(struct registry *r, const char *host)
{
    const struct follower_group *group = find_group(r, host);
    if (group == NULL)
        return;
    LIST_FOR_EACH (struct kept_instance, follower, &group->members, in_group)
        set_finding(r, follower, FINDING_NONE);
}

/* ── neighbours ── */

/* An agent may also register other machines, whose failure says nothing about its host. */
static bool is_neighbour(const struct instance *i)
{
    char address[ADDRESS_TEXT_MAX];
    spec_target(i->spec, NULL, address);
    return spec_may_accept_tcp(i->spec) && (strcmp(address, instance_client(i)->host->address) == 0 ||
                                            cstr_equal(address, attribute_text(i->spec, ATTRIBUTE_HOST_ADDRESS)));
}

/* Returns whether a check of this silent instance would notice that its host has died. */
static bool is_probed(const struct instance *i)
{
    const struct instance_spec *d = check_source_for(const_entry_of(i), i->spec);
    for (size_t k = 0; d != NULL && k < d->n_checks; k++)
        if (d->more->checks[k].type != CHECK_TTL && !d->more->checks[k].has_tag)
            return instance_own_verdict(i).finding != FINDING_UNVERIFIED;
    return false;
}

static bool shows_life(const struct instance *i)
{
    const struct verdict v = instance_own_verdict(i);
    if (i->is_silent && !is_probed(i))
        return false;
    if (instance_state_is_healthy(v.state))
        return v.finding != FINDING_SUSPECTED;
    if (i->is_silent)
        return v.finding == FINDING_REFUSED || v.finding == FINDING_CLOSED;
    /* A failing check hides a suspicion, and a drained instance is never marked as silent. */
    return i->kept->host_finding != FINDING_SUSPECTED && (v.state == STATE_STARTING || v.state == STATE_CRITICAL);
}

/* Returns what the neighbour says about its host, or else what it has last said. */
static enum finding testimony(const struct instance *i)
{
    enum finding finding = instance_own_verdict(i).finding;
    if (is_followed(finding))
        return finding;
    if (finding == FINDING_VACANT)
        return FINDING_NO_REPLY;
    return shows_life(i) ? FINDING_NONE : i->kept->host_finding;
}

/* Returns whether a missing reply may only mean that a firewall hides a port of a host whose agent has crashed. */
static bool may_be_alive(const struct client_host *host)
{
    if (!host->has_answered_probe && (host->has_shown_life || host->has_missed_probe))
        return true;
    unsigned n_seen = 0;
    LIST_FOR_EACH (const struct host_client, client, &host->clients, in_host) {
        LIST_FOR_EACH (const struct kept_instance, kept, &client->instances, in_client) {
            if (++n_seen > INSTANCE_SEARCH_MAX)
                return false;
            if (shows_life(kept->instance) && is_neighbour(kept->instance))
                return true;
        }
    }
    return false;
}

static bool has_address(const struct instance *i, const char *address)
{
    struct override_host host;
    return override_host_parse(address, &host, NULL) == 0 && override_host_has(&host, i);
}

/* Passes on what a neighbour with the spec `d` says instead of `last`. A client may register other machines too, so
 * only the followers at the host's addresses leave. */
static void pass_on(struct registry *r, const struct client_host *host, const struct instance_spec *d,
                    enum finding last, enum finding finding)
{
    char address[ADDRESS_TEXT_MAX];
    const struct follower_group *group = find_group(r, host->address);
    if (finding == FINDING_NONE)
        followers_revive(r, host->address);
    if (group == NULL || finding == FINDING_NONE)
        return;
    /* Old news must not take out a follower again whose client has returned. */
    bool is_evidence = finding == FINDING_SUSPECTED || (last != FINDING_NO_REPLY && !may_be_alive(host));
    spec_target(d, NULL, address);
    LIST_FOR_EACH (struct kept_instance, follower, &group->members, in_group) {
        const struct instance *i = follower->instance;
        if (follower->host_finding >= finding)
            continue;
        bool is_out = follower->host_finding != FINDING_NONE;
        if (is_out || (is_evidence && (has_address(i, host->address) || has_address(i, address))))
            set_finding(r, follower, finding);
    }
}

void followers_set_spec(struct registry *r, struct instance *i, const struct instance_spec *old)
{
    enum finding last = i->kept->host_finding;
    bool has_doubts = i->kept->client != NULL && (last == FINDING_SUSPECTED || last == FINDING_NO_REPLY);
    if (i->spec == NULL && has_doubts) /* Unless it is silent, its own client has deregistered it. */
        pass_on(r, i->kept->client->host, old, FINDING_NO_REPLY, spec_is_silent(old) ? FINDING_GONE : FINDING_NONE);
    regroup(r, i, old);
}

void followers_set_state(struct registry *r, const struct instance *i, enum instance_state old)
{
    struct kept_instance *kept = i->kept;
    if (followed_host(i->spec) != NULL && (old == STATE_NONE || i->remote_owner != NULL)) { /* The store knows. */
        enum finding stored = instance_own_verdict(i).finding;
        if (stored == FINDING_NONE || is_followed(stored))
            kept->host_finding = stored;
    }
    if (kept->client == NULL || !kept->client->host->is_remote || !is_neighbour(i))
        return;
    enum finding last = kept->host_finding;
    kept->host_finding = testimony(i);
    if (kept->host_finding != last || (old == STATE_NONE && shows_life(i)))
        pass_on(r, kept->client->host, i->spec, last, kept->host_finding);
}
