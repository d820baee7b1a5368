/* Joining the cluster at the start, leaving it at the end, and what a turn begins with in between. A server that is
 * alone has none of this.
 *
 * The start: workers run already, and say SERVFAIL, so that clients ask another server at once; the loop turns until
 * the registry is read. The end is the reverse: the session is given up first, so that the other nodes take over at
 * once what this one has, and names are answered until that is done. */
#include "config.h" /* _GNU_SOURCE */

#include "base/io/clock.h"
#include "base/log.h"
#include "daemon/server.h"

void server_begin_turn(void *arg)
{
    struct server *s = arg;
    if (successor_has_registry(s))
        return; /* who has the node's name by now: names are answered as they are */
    enum node_news news = node_begin(s->node, s->answers);
    core_begin(s->core, turn_time(s->turn));
    if (news == NODE_IS_READY) {
        control_set_starting(s->control, false);
        ev_break(s->loop, EVBREAK_ALL);
    } else if (news == NODE_IS_SUPERSEDED) {
        s->end = SERVER_IS_SUPERSEDED;
        ev_break(s->loop, EVBREAK_ALL);
    }
}

bool server_is_outrun(void *arg)
{
    return cluster_is_outrun(node_cluster(((struct server *)arg)->node), clock_mono_ms());
}

void server_imported(void *arg, bool is_complete)
{
    struct server *s = arg;
    if (!is_complete && s->predecessor.fd >= 0) {
        log_event(LOG_LEVEL_ERROR, "start_failed", "why",
                  "etcd does not give what is to be imported; the running server, which may have it, goes on", NULL);
        s->end = SERVER_HAS_FAILED;
        ev_break(s->loop, EVBREAK_ALL);
        return;
    }
    if (!is_complete) {
        log_event(LOG_LEVEL_WARN, "import_late", "why", "etcd has not given all of it in time", "now",
                  "names are answered without the rest", NULL);
    }
    server_store_presume(s);
    changes_restart(s->changes, registry_revision(s->registry)); /* the copy was not told one by one */
    control_changed(s->control);
    answers_set_view(s->answers, VIEW_CURRENT);
    ev_break(s->loop, EVBREAK_ALL);
}

static bool has_joined(const struct server *s)
{
    return (s->node == NULL || node_is_ready(s->node)) && imports_is_ready(s->imports);
}

bool server_join(struct server *s)
{
    if (!has_joined(s) && s->workers == NULL) { /* another server answers still */
        struct worker_options o;
        server_worker_options(s, s->inputs, &o); /* the resolver, which begins now, is told whom to ask */
    }
    if (!has_joined(s))
        turn_begin(s->turn);
    while (!has_joined(s) && s->end == SERVER_GOES_ON)
        ev_run(s->loop, 0);
    return s->end == SERVER_GOES_ON;
}

static void on_left(void *arg)
{
    struct server *s = arg;
    s->is_leaving = false;
    ev_break(s->loop, EVBREAK_ALL);
}

void server_leave(struct server *s)
{
    if (s->node == NULL || s->end == SERVER_IS_SUPERSEDED || s->end == SERVER_IS_REPLACED)
        return;
    s->is_leaving = true;
    notifying_flush(s);
    cluster_leave(node_cluster(s->node), on_left, s);
    if (s->is_leaving)
        ev_run(s->loop, 0); /* one more signal ends this, too */
}
