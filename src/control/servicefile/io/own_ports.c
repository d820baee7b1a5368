#include "control/servicefile/io/own_ports.h"

#include <stdlib.h>

#include "base/xalloc.h"
#include "platform/sys/thread.h"

struct watched_instance {
    struct map_node node;          /* The hash is spec_key. */
    struct service_file_item item; /* as its file defines it; the spec is counted */
    char *file;
    const char *check; /* the form of CHECK_OF_PORT that the registry has, or NULL */
    struct port_check port;
    bool has_port_check;
    bool may_move, is_on_loopback, has_moved; /* See port_scan_needs_loopback. */
    bool is_probed;                           /* in the latest round, */
    enum port_event event;                    /* and with this outcome */
};

/* ── definitions ── */

static struct watched_instance *find(const struct own_ports *o, const char *service, const char *id)
{
    return map_entry(map_first(&o->watched, spec_key(service, id)), offsetof(struct watched_instance, node));
}

static void forget(struct own_ports *o, struct watched_instance *w)
{
    if (w == NULL)
        return;
    map_remove(&o->watched, &w->node);
    spec_unref(w->item.spec);
    free(w->file);
    free(w);
}

/* A large table of remote addresses must cost no system calls. */
static bool is_on_this_host(const struct own_ports *o, const struct instance_spec *d)
{
    char address[ADDRESS_TEXT_MAX];
    const struct hostnet *network = o->deps->network;
    if (network == NULL || d->has_host)
        return false;

    bool has_v4 = d->has_v4 && hostnet_has_address(network, false, d->v4);
    bool has_v6 = d->has_v6 && hostnet_has_address(network, true, d->more->v6);
    return has_v4 || has_v6 || host_is_loopback(spec_target(d, NULL, address));
}

static bool has_default_check(const struct own_ports *o, const struct service_file_item *item)
{
    const struct service *s = registry_service(o->deps->registry, item->service);
    return item->spec->n_checks == 0 && s != NULL && s->policy.check != NULL;
}

static bool needs_loopback(const struct watched_instance *w, struct port_scan *scan)
{
    char address[ADDRESS_TEXT_MAX];
    return w->may_move &&
           port_scan_moves_spec(scan, spec_address(w->item.spec, address), w->item.spec, w->is_on_loopback);
}

/* Returns a reference to the definition, at the address that DNS gives. */
static struct instance_spec *located_spec(const struct watched_instance *w)
{
    struct instance_spec *moved;
    if (w->is_on_loopback && spec_with_address(w->item.spec, LOOPBACK_ADDRESS, &moved) == 0)
        return moved;
    return spec_ref(w->item.spec);
}

/* Prepares the port check for the present address, and returns the form of it that the registry should have. */
static const char *define_check(const struct own_ports *o, struct watched_instance *w, struct port_scan *scan)
{
    struct instance_spec *d = located_spec(w);
    w->has_port_check = port_check_define(&w->port, d, spec_port_cover(d), o->state_path);
    spec_unref(d);
    if (!w->has_port_check || has_default_check(o, &w->item))
        return NULL;
    return w->port.due_ms != 0 ? w->check : port_check_expected_form(&w->port, scan);
}

static int add_with_check(const struct own_ports *o, struct watched_instance *w, const char *file, const char *check,
                          struct err *e)
{
    struct service_file_item item = w->item;
    struct instance_spec *located = located_spec(w);
    item.spec = check != NULL ? spec_with_port_check(located, check) : spec_ref(located);
    spec_unref(located);
    int rc = o->registry_sink.add(o->registry_sink.arg, &item, file, e);
    spec_unref(item.spec);
    if (rc == 0)
        w->check = check;
    return rc;
}

int own_ports_add(void *self, const struct service_file_item *item, const char *file, struct err *e)
{
    struct own_ports *o = self;
    struct watched_instance *old = find(o, item->service, item->spec->id);
    struct watched_instance next = old != NULL ? *old : (struct watched_instance){.check = NULL};
    bool is_here = is_on_this_host(o, item->spec);
    next.item = *item;
    next.may_move = is_here && item->has_default_address && host_is_loopback(o->deps->local_address);
    next.is_on_loopback = needs_loopback(&next, &o->scan);
    int rc = add_with_check(o, &next, file, is_here ? define_check(o, &next, &o->scan) : NULL, e);
    if (rc != 0)
        return rc;

    forget(o, old);
    if (!is_here || (!next.has_port_check && !next.may_move))
        return 0;
    struct watched_instance *w = xmalloc(sizeof(*w));
    *w = next;
    w->file = xstrdup(file);
    spec_ref(w->item.spec);
    map_insert(&o->watched, &w->node, spec_key(item->service, item->spec->id));
    o->due_ms = 0;
    return 0;
}

int own_ports_adopt(void *self, const struct service_file_item *item, const char *file, struct err *e)
{
    bool is_new = is_on_this_host(self, item->spec) && find(self, item->service, item->spec->id) == NULL;
    return is_new ? own_ports_add(self, item, file, e) : 0;
}

void own_ports_remove(void *self, const char *service, const char *id)
{
    struct own_ports *o = self;
    forget(o, find(o, service, id));
    o->registry_sink.remove(o->registry_sink.arg, service, id);
}

/* ── probes ── */

static void *run_round(void *self)
{
    struct own_ports *o = self;
    struct port_scan scan = {.is_read = false};
    MAP_FOR_EACH (struct watched_instance, w, &o->watched, node) {
        w->has_moved = needs_loopback(w, &scan) != w->is_on_loopback;
        w->is_probed = w->has_port_check && w->port.due_ms <= o->round_ms && !w->has_moved;
        if (w->is_probed)
            w->event = port_check_probe(&w->port, &scan, o->round_ms);
    }
    port_scan_fini(&scan);

    o->is_thread_done = true;
    main_loop_wake(o->deps->main_loop);
    return NULL;
}

static void move(struct own_ports *o, struct watched_instance *w)
{
    struct err ignored;
    w->is_on_loopback = !w->is_on_loopback;
    if (add_with_check(o, w, w->file, define_check(o, w, &o->scan), &ignored) != 0)
        w->is_on_loopback = !w->is_on_loopback;
}

/* The instance has the check only while that has a result, so that its listing shows whether anything checks it. */
static void report(const struct own_ports *o, struct watched_instance *w)
{
    struct err ignored;
    bool is_displaced = has_default_check(o, &w->item);
    if (!is_displaced)
        port_check_log(&w->port, w->event, w->item.service, w->item.spec->id);

    const char *form = is_displaced ? NULL : port_check_form(&w->port);
    if ((form != NULL) != (w->check != NULL))
        (void)add_with_check(o, w, w->file, form, &ignored);
    if (form == NULL)
        return;

    const struct event ev = {.type = EVENT_REPORT,
                             .service = w->item.service,
                             .id = w->item.spec->id,
                             .u.report = port_check_report(&w->port, o->deps->time->mono_ms)};
    core_event(o->deps->core, &ev, o->deps->time);
}

void own_ports_probe(struct own_ports *o)
{
    port_scan_fini(&o->scan);
    o->scan = (struct port_scan){.is_read = false};
    if (own_ports_next_ms(o) > o->deps->time->mono_ms)
        return;

    o->round_ms = o->deps->time->mono_ms;
    o->due_ms = o->round_ms + CHECK_ADAPTIVE_INTERVAL_MS; /* for another attempt, if the thread does not start */
    o->is_thread_done = false;
    o->has_thread = thread_start(&o->thread, NULL, run_round, o) == 0;
}

bool own_ports_collect(struct own_ports *o)
{
    if (!o->has_thread || !o->is_thread_done)
        return !o->has_thread;
    pthread_join(o->thread, NULL);
    o->has_thread = false;

    o->due_ms = UINT64_MAX;
    MAP_FOR_EACH (struct watched_instance, w, &o->watched, node) {
        if (w->has_moved)
            move(o, w);
        else if (w->is_probed)
            report(o, w);
        o->due_ms =
            clock_earlier(o->due_ms, w->has_port_check ? w->port.due_ms : o->round_ms + CHECK_ADAPTIVE_INTERVAL_MS);
    }
    return true;
}

uint64_t own_ports_next_ms(const struct own_ports *o)
{
    return o->watched.len == 0 || o->has_thread ? UINT64_MAX : o->due_ms;
}

void own_ports_fini(struct own_ports *o)
{
    if (o->has_thread)
        pthread_join(o->thread, NULL);
    MAP_FOR_EACH_SAFE (struct watched_instance, w, &o->watched, node)
        forget(o, w);
    map_fini(&o->watched);
    port_scan_fini(&o->scan);
}
