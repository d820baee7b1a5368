/* Keeps the instance of one container up to date, from the container engine's events, inspections and port probes.
 *
 * Events and listings only request an inspection, and a container has one inspection at a time. Its instance therefore
 * always follows the engine's latest word, and no listing or replayed event can bring back a removed container. The
 * exceptions are a stop signal and an exit, which take effect at once, because the engine holds the container's lock,
 * and with it the inspection, while it cleans up.
 *
 * Podman delivers events with a delay. If a kill closely follows the start, the inspection can show the exit before the
 * signal is known, and the exit then counts as a stop. */
#include "agent/container/io/container.h"

#include <stdlib.h>
#include <string.h>

#include "agent/container/registrator.h"
#include "agent/manifest.h"
#include "base/backoff.h"
#include "base/hash.h"
#include "base/io/clock.h"
#include "base/io/timer.h"
#include "base/minmax.h"
#include "base/must.h"
#include "base/text/cstr.h"
#include "base/text/typed.h"
#include "base/xalloc.h"
#include "control/health/io/port_check.h"

#define INSPECTIONS_MAX       8 /* at a time, so that a few locked containers do not delay the others */
#define SERVERS_MAX           4096
#define RETRY_MIN_MS          500U
#define RETRY_MAX_MS          30000U
#define REMARK_SIZE           sizeof(" (exit status 255)")
#define EVENT_DELAY_MAX_MS    10000
#define PODMAN_HEALTH_WAIT_MS 300 /* Podman reports a probe before it stores the result. */

static void refresh(struct container *c);
static void refresh_verdict(struct container *c);

void container_table_wake(struct container_table *t)
{
    if (ev_is_active(t->wakeup))
        return;
    ev_timer_set(t->wakeup, 0, 0.);
    ev_timer_start(t->loop, t->wakeup);
}

static void settle(struct container *c)
{
    if (c->is_settled)
        return;
    c->is_settled = true;
    if (--c->table->n_unsettled == 0)
        container_table_wake(c->table);
}

/* ── messages ── */

void container_note_labels(struct container *c, json_t *labels)
{
    const char *service = labels_claimed_service(labels, c->table->options.compose);
    c->has_labels = service != NULL;
    CSTR_COPY(c->service_label, cstr_or_empty(service));
    typed_unwrap(c->service_label);
}

static void set_skip(struct container *c, const char *reason, bool is_invalid_label)
{
    if (reason == NULL || !c->has_labels)
        reason = "";
    is_invalid_label &= reason[0] != '\0';
    c->table->has_news |= strcmp(c->skip_reason, reason) != 0 || c->has_invalid_label != is_invalid_label;
    c->has_invalid_label = is_invalid_label;
    CSTR_COPY(c->skip_reason, reason);
}

static void set_skip_reason(struct container *c, const char *reason)
{
    set_skip(c, reason, false);
}

/* Returns the last of the lines, without its ending, or NULL. */
static const char *cut_last_line(struct buf *lines)
{
    if (lines->len == 0)
        return NULL;
    lines->len--;
    const char *text = buf_cstr(lines), *end = strrchr(text, '\n');
    return end != NULL ? end + 1 : text;
}

/* Logs the lines of `warnings`, and `error` unless it is NULL, if they differ from what was logged last. */
static void report(struct container *c, const char *warnings, const char *error)
{
    uint64_t hash = hash_text(warnings, 0);
    if (error != NULL)
        hash = hash_text(error, hash);
    if (hash == c->problems_hash)
        return;
    c->problems_hash = hash;
    for (const char *at = warnings; *at != '\0'; at += strspn(at, "\n")) {
        char line[CONTAINER_MESSAGE_SIZE];
        size_t len = strcspn(at, "\n");
        CSTR_COPY_N(line, at, len);
        log_event(LOG_LEVEL_WARN, "container_warning", "container", c->name, "reason", line, NULL);
        at += len;
    }
    if (error != NULL)
        log_event(LOG_LEVEL_ERROR, "container_rejected", "container", c->name, "reason", error, NULL);
}

static bool has_other_port(const struct instance_spec *a, const struct instance_spec *b)
{
    char address_a[ADDRESS_TEXT_MAX], address_b[ADDRESS_TEXT_MAX];
    return a->port != b->port && strcmp(spec_address(a, address_a), spec_address(b, address_b)) == 0;
}

/* Warns if a new instance and another of its service are likely to confuse clients. */
static void warn_of_conflicts(const struct container *c)
{
    const struct translation *own = &c->translation;
    const char *same_address = NULL, *other_project = NULL;
    MAP_FOR_EACH (struct container, other, &c->table->by_id, node) {
        const struct translation *t = &other->translation;
        if (!other->is_put || !label_equal(t->service, own->service))
            continue;
        if (has_other_port(t->spec, own->spec))
            same_address = other->name;
        if (t->project[0] != '\0' && own->project[0] != '\0' && strcmp(t->project, own->project) != 0)
            other_project = other->name;
    }

    if (same_address != NULL)
        log_event(LOG_LEVEL_WARN, "replicas_share_address", "service", own->service, "container", c->name, "other",
                  same_address, "impact", "only clients that use SRV records learn their ports", "fix",
                  "set rollcall.address=container, or run one replica per host", NULL);
    if (other_project != NULL)
        log_event(LOG_LEVEL_WARN, "projects_share_service", "service", own->service, "container", c->name, "other",
                  other_project, "impact", "the name leads to the containers of both Compose projects", "fix",
                  "set rollcall.service, or query PROJECT.SERVICE", NULL);
}

/* ── the instance ── */

static void withdraw(struct container *c)
{
    source_remove(c->table->source, c->id);
    c->is_put = false;
}

/* Forgets all about the container's current run. */
static void end_run(struct container *c)
{
    withdraw(c);
    port_probe_cancel(&c->probe);
    spec_unref(c->translation.spec);
    c->translation = (struct translation){0};
    c->lifecycle = (struct container_lifecycle){0};
    c->open_port = 0;
}

/* `remark` follows the container's name in the instance's SOURCE. */
static void put(struct container *c, struct lifecycle_verdict verdict, const char *remark)
{
    const struct translation *t = &c->translation;
    /* Without a result, a registration would renew whatever an earlier agent has reported. */
    if (t->spec == NULL || verdict.health == CHECK_NONE)
        return;

    char origin[sizeof(SOURCE_CONTAINER) + CONTAINER_NAME_MAX + REMARK_SIZE];
    snprintf(origin, sizeof(origin), SOURCE_CONTAINER "%s%s", c->name, remark);
    const char *address = verdict.omits_ipv4 ? t->probe_ipv6 : t->probe_address;
    struct instance_spec *narrowed = NULL;
    if (verdict.omits_ipv4 || verdict.omits_ipv6)
        must(spec_with_address(t->spec, address, &narrowed) == 0);

    const struct source_instance instance = {
        .service = t->service,
        .spec = narrowed != NULL ? narrowed : t->spec,
        .origin = origin,
        .has_health = true,
        .health = verdict.health,
        .output = verdict.output,
        .is_draining = verdict.is_draining,
        .is_starting = verdict.is_starting,
        .check_address = address[0] != '\0' ? address : NULL,
        .is_confined = true,
    };
    struct err e;
    if (source_put(c->table->source, c->id, &instance, 1, &e) != 0) {
        report(c, "", e.text);
        end_run(c);
        set_skip(c, e.text, true);
    } else if (!c->is_put) {
        set_skip_reason(c, NULL);
        warn_of_conflicts(c);
        c->is_put = true;
    }

    spec_unref(narrowed);
    c->verdict = verdict;
    c->is_unseen = false;
    settle(c);
}

/* Returns whether a container of its service has accepted connections, so that this one is meant to as well. */
static bool is_known_server(const struct container *c)
{
    return c->translation.spec != NULL && json_object_get(c->table->servers, c->translation.service) != NULL;
}

static void note_server(struct container *c)
{
    struct container_table *t = c->table;
    if (t->servers == NULL)
        t->servers = xcheck(json_object());
    if (json_object_size(t->servers) == SERVERS_MAX)
        json_object_clear(t->servers);
    if (json_object_set(t->servers, c->translation.service, json_true()) != 0)
        exit_out_of_memory();
}

/* Ends a run after its exit, and reports a crash as such, even if the container has not been put yet. */
static void end_exited_run(struct container *c)
{
    int exit_status = c->state.exit_status;
    bool is_podman = c->engine->version.is_podman;
    bool is_crash = lifecycle_is_crash(&c->lifecycle, exit_status, is_podman, clock_mono_ms());
    bool should_keep_running = c->state.restarts_always || (is_known_server(c) && !c->lifecycle.was_open);
    if (!is_crash && should_keep_running && !is_podman) /* Podman does not report a stop. */
        is_crash = lifecycle_has_quit_early(&c->lifecycle, &c->state, (double)clock_wall_us() / 1e6);
    if (c->is_unseen && is_crash) {
        char remark[REMARK_SIZE];
        snprintf(remark, sizeof(remark), " (exit status %u)", (uint8_t)exit_status);
        put(c, (struct lifecycle_verdict){.health = CHECK_CRITICAL, .is_starting = true}, remark);
    }
    if (c->is_put && is_crash) {
        log_event(LOG_LEVEL_INFO, "container_crashed", "container", c->name, "status", LOG_NUM(exit_status), NULL);
        source_remove_crashed(c->table->source, c->id);
    }
    end_run(c);
}

/* A killed container is drained already. Only an inspection distinguishes `docker kill` from `docker rm --force`. */
static bool may_be_forced_removal(const struct container *c)
{
    return lifecycle_was_killed(&c->lifecycle) && !c->state.is_auto_removed;
}

/* Withdraws a container that the engine no longer knows. That answer can overtake the exit event, which alone reports
 * a crash. Returns true if the container should be kept for that event. */
static bool await_exit_event(struct container *c)
{
    if (c->is_put)
        c->is_unseen = !may_be_forced_removal(c);
    if (!c->is_unseen)
        return false;
    withdraw(c);
    set_skip_reason(c, NULL);
    port_probe_cancel(&c->probe);
    lifecycle_removed(&c->lifecycle, clock_mono_ms());
    settle(c);
    return true;
}

static void remove_container(struct container *c)
{
    withdraw(c);
    container_free(c);
}

/* ── probes and timers ── */

static void probe_address(struct container *c)
{
    const struct translation *t = &c->translation;
    const char *address = c->probes_ipv6 ? t->probe_ipv6 : t->probe_address;
    if (strcmp(address, SOURCE_HOST_ADDRESS) == 0)
        address = c->table->host_address;
    char first[ADDRESS_TEXT_MAX];
    CSTR_COPY_UNTIL(first, address, ",");
    /* If the host's address is a name, loopback is the next best. */
    struct address parsed;
    if (address_parse(first, &parsed, NULL) != 0 || parsed.host != NULL)
        strcpy(first, "127.0.0.1");
    port_probe_start(&c->probe, first, t->choices.ports[c->probed_choice].probed, t->is_proxied);
}

/* Of two addresses, one that is not known to be open comes first. */
static void start_probe(struct container *c, size_t choice)
{
    c->probed_choice = choice;
    c->probes_ipv6 = c->lifecycle.is_dual_stack && c->lifecycle.addresses.ipv4 == PORT_OPEN;
    c->is_second_probe = false;
    c->results = (struct dual_stack){0};
    probe_address(c);
}

static bool doubts_main(const struct container *c)
{
    return c->lifecycle.port != PORT_OPEN || c->lifecycle.orphan_until_ms != 0 || lifecycle_watches_port(&c->lifecycle);
}

/* Returns how many choices a round of probes tries. Once the main port has been open, only a better one replaces it. */
static size_t count_choices(const struct container *c)
{
    const struct port_choices *choices = &c->translation.choices;
    if (!c->lifecycle.was_open)
        return choices->n;
    bool includes_main = doubts_main(c) || lifecycle_seeks_address(&c->lifecycle);
    return includes_main ? choices->main + 1 : choices->main;
}

/* A round of probes tries the choices in order, until one is open. The lifecycle learns only of the main port. */
static void end_choice(struct container *c, enum port_state result)
{
    const struct port_choices *choices = &c->translation.choices;
    bool is_main = c->probed_choice == choices->main;
    if (!is_main && (result != PORT_OPEN || c->engine->state != ENGINE_UP))
        result = PORT_CLOSED;

    if (result == PORT_CLOSED && c->probed_choice + 1 < count_choices(c)) {
        start_probe(c, c->probed_choice + 1);
        return;
    }

    if (result == PORT_OPEN) {
        c->open_port = choices->ports[c->probed_choice].inner;
        note_server(c);
    }
    if (result == PORT_OPEN && !is_main) {
        container_request_inspection(c); /* Its translation changes the main port. */
        c->lifecycle.addresses = dual_stack_update((struct dual_stack){0}, c->results);
        lifecycle_probed(&c->lifecycle, PORT_UNKNOWN, clock_mono_ms());
        return;
    }

    if (c->probed_choice < choices->main)
        result = PORT_UNKNOWN;
    lifecycle_probed(&c->lifecycle, result, clock_mono_ms());
    if (c->lifecycle.may_be_stopping)
        container_request_inspection(c);

    if (c->lifecycle.port == PORT_UNREACHABLE && c->state.health == CHECK_NONE && c->state.provider_restarted_s == 0)
        log_event(LOG_LEVEL_WARN, "container_unreachable", "container", c->name, "address",
                  c->translation.probe_address, "impact", "it is served, although its port may not be open yet", "fix",
                  "give it a HEALTHCHECK, or connect the agent to its network", NULL);

    settle(c);
    refresh_verdict(c);
}

/* A choice of a dual-stack container takes two probes, and is open if either address accepts. */
static void on_probed(struct port_probe *probe, enum port_state result)
{
    struct container *c = CONTAINER_OF(probe, struct container, probe);
    struct container_lifecycle *l = &c->lifecycle;
    if (!l->is_dual_stack) {
        end_choice(c, result);
        return;
    }

    if (c->probes_ipv6)
        c->results.ipv6 = result;
    else
        c->results.ipv4 = result;

    bool is_main = c->probed_choice == c->translation.choices.main;
    struct dual_stack known = dual_stack_update(l->addresses, c->results);
    if (c->is_second_probe) {
        if (is_main)
            l->addresses = known;
        end_choice(c, c->results.ipv6 == PORT_OPEN ? PORT_OPEN : c->results.ipv4);
        return;
    }

    bool has_news = known.ipv4 != l->addresses.ipv4 || known.ipv6 != l->addresses.ipv6;
    if (is_main && !has_news && !doubts_main(c)) { /* The application is spared a needless connection. */
        end_choice(c, PORT_UNKNOWN);
        return;
    }

    c->is_second_probe = true;
    c->probes_ipv6 = !c->probes_ipv6;
    probe_address(c);
}

static void arm_timer(struct container *c)
{
    uint64_t at_ms = lifecycle_deadline_ms(&c->lifecycle);
    uint64_t probe_ms = lifecycle_next_probe_ms(&c->lifecycle);
    at_ms = MIN(at_ms, c->inspect_at_ms);
    if (!c->probe.is_active)
        at_ms = MIN(at_ms, probe_ms);
    timer_restart_at(c->table->loop, &c->timer, at_ms);
}

static void withdraw_non_server(struct container *c)
{
    const char *reason = "the container listens on none of its exposed ports, and is not registered until it does";
    set_skip_reason(c, reason);
    if (!c->is_put)
        return;
    log_event(LOG_LEVEL_WARN, "container_warning", "container", c->name, "reason", reason, NULL);
    withdraw(c);
    c->is_unseen = true; /* A crash is still reported. */
}

/* Call after any change of the lifecycle. */
static void refresh(struct container *c)
{
    lifecycle_advance(&c->lifecycle, clock_mono_ms());
    if (lifecycle_is_no_server(&c->lifecycle))
        withdraw_non_server(c);
    else if (c->lifecycle.is_inspected) /* Otherwise it does not run, and its translation only reports a crash. */
        put(c, lifecycle_verdict(&c->lifecycle), "");
    arm_timer(c);
}

/* The same after a probe or a timer. A watched port has many, and each put would build the whole manifest again. */
static void refresh_verdict(struct container *c)
{
    lifecycle_advance(&c->lifecycle, clock_mono_ms());
    bool is_watched = c->is_put && lifecycle_watches_port(&c->lifecycle);
    if (is_watched && lifecycle_verdict_is_equal(lifecycle_verdict(&c->lifecycle), c->verdict))
        arm_timer(c);
    else
        refresh(c);
}

static void on_timer(struct ev_loop *loop, ev_timer *timer, int revents)
{
    struct container *c = CONTAINER_OF(timer, struct container, timer);
    uint64_t now_ms = clock_mono_ms();
    if (lifecycle_is_abandoned(&c->lifecycle, now_ms)) {
        remove_container(c);
        return;
    }
    if (c->inspect_at_ms <= now_ms)
        container_request_inspection(c);
    if (!c->probe.is_active && lifecycle_next_probe_ms(&c->lifecycle) <= now_ms)
        start_probe(c, 0);
    refresh_verdict(c);
}

/* ── inspections ── */

/* Takes over `record`, which may be NULL. */
static void set_exit_record(struct container *c, json_t *record)
{
    json_decref(c->exit_record);
    c->exit_record = record;
}

/* Rejects a translation whose metadata has a value that the port check does not know. */
static int verify_port_check(struct translation *t, struct err *e)
{
    int rc = port_check_verify_option(spec_meta(t->spec, PORT_CHECK_KEY), e);
    if (rc != 0) {
        spec_unref(t->spec);
        *t = (struct translation){.is_mistake = true};
    }
    return rc;
}

/* Replaces c->translation, and reports the problems. */
static void translate(struct container *c, const struct inspection *i)
{
    struct container_table *t = c->table;
    char route[ADDRESS_TEXT_MAX];
    const struct translation_input in = {
        .container = i->container,
        .provider = i->provider != NULL ? i->provider : i->container,
        .inherited = c->inherited,
        .uses_compose = t->options.compose,
        .open_port = c->open_port,
        .agent = {.host_address = t->host_address,
                  .route_address = t->route.len != 0 ? hostnet_ip_text(&t->route, route) : NULL,
                  .is_host_unknown = t->own_networks != NULL && !t->options.has_address,
                  .is_address_chosen = !t->options.has_address,
                  .networks = t->own_networks,
                  .reach = i->reach,
                  .is_routable_only = t->options.routable_only},
    };

    struct buf warnings = {0};
    struct err e;
    spec_unref(c->translation.spec);
    int rc = c->state.is_running ? container_translate(&in, &c->translation, &warnings, &e)
                                 : container_translate_exited(&in, &c->translation, &warnings, &e);
    if (c->translation.spec != NULL)
        rc = verify_port_check(&c->translation, &e);

    report(c, buf_cstr(&warnings), rc != 0 ? e.text : NULL);
    const char *reason = rc != 0 ? e.text : cut_last_line(&warnings); /* The warning that decides comes last. */
    bool is_meant_to_run = c->state.is_running || c->state.is_restarting;
    if (c->translation.spec == NULL)
        set_skip(c, reason, c->translation.is_mistake && is_meant_to_run);
    buf_fini(&warnings);
}

static void apply_running(struct container *c, const struct inspection *i)
{
    const char *provider_id = api_network_provider(i->container);
    if (provider_id != NULL && c->provider_id[0] == '\0') {
        CSTR_COPY(c->provider_id, provider_id);
        list_push(&c->table->guests, &c->guest_link);
    }
    if (i->provider != NULL)
        c->state.provider_restarted_s = api_provider_restarted_s(i->container, i->provider);

    translate(c, i);
    const struct translation *t = &c->translation;
    if (t->spec == NULL) {
        end_run(c);
        c->is_unseen = false;
        settle(c);
        return;
    }

    /* A restarted provider may itself listen on a borrowed port, and Docker always replaces the namespace. */
    bool is_port_lost = c->state.provider_restarted_s != 0 && t->choices.is_borrowed && !c->engine->version.is_podman;
    if (lifecycle_inspected(&c->lifecycle, &c->state, t->choices.n > 0 && !is_port_lost, c->inspected_ms)) {
        withdraw(c);
        port_probe_cancel(&c->probe);
    }

    c->lifecycle.has_other_ports = t->choices.n > 1;
    c->lifecycle.is_proxied = t->is_proxied;
    c->lifecycle.has_better_port = t->choices.main > 0;
    c->lifecycle.is_dual_stack = t->probe_ipv6[0] != '\0' && t->choices.n > 0;
    c->lifecycle.is_port_optional = t->choices.is_optional && !is_known_server(c);
}

/* Returns false if the container is of no further interest. */
static bool apply(struct container *c, const struct inspection *i)
{
    c->state = api_read_state(i->container);
    json_t *labels = object_child(i->container, "Config", "Labels");
    if (!labels_are_relevant(labels, c->table->options.compose) && !registrator_is_used(i->container))
        return false;

    c->inspected_ms = clock_mono_ms();
    c->retry_ms = 0;
    if (c->state.is_running) {
        apply_running(c, i);
        return true;
    }

    if (c->is_unseen && i->may_have_crashed)
        translate(c, i);
    if (c->is_unseen && c->state.is_waiting) { /* No event reports a failed start, but each listing inspects it. */
        settle(c);
        return true;
    }

    if (c->state.is_removing && !c->state.is_auto_removed)
        end_run(c);
    else
        end_exited_run(c);
    bool will_fail_again = c->state.is_restarting && c->has_invalid_label; /* Its crashes raise no alert either. */
    if (!will_fail_again)
        set_skip_reason(c, NULL);
    c->is_unseen = false;
    settle(c);
    return c->state.is_restarting; /* A container that keeps crashing then reports its labels only once. */
}

/* The instance stays as it is. One failure is normal: Podman responds with status 500 while it removes a container. */
static void retry_inspection(struct container *c, const struct inspection *i, const char *reason)
{
    struct api_state state = {.is_running = true};
    if (i->container != NULL)
        state = api_read_state(i->container);
    bool may_work = !state.is_paused && !state.is_stopping && !state.is_unhealthy;
    c->table->has_news |= may_work != c->may_work;
    c->may_work = may_work;
    set_skip_reason(c, state.is_running && !c->is_put ? reason : NULL);
    bool is_dry_run = c->table->options.is_dry_run; /* It does not wait for a retry. */
    uint32_t reported_retry_ms = is_dry_run ? 0 : RETRY_MIN_MS;
    if (c->retry_ms == reported_retry_ms && c->engine->state == ENGINE_UP)
        log_event(is_dry_run ? LOG_LEVEL_ERROR : LOG_LEVEL_WARN, "container_not_inspected", "container", c->name,
                  "reason", reason, NULL);
    c->retry_ms = backoff_double(c->retry_ms, RETRY_MIN_MS, RETRY_MAX_MS);
    c->inspect_at_ms = clock_mono_ms() + c->retry_ms;
    settle(c);
}

static void on_inspected(struct inspection *i, int rc, const char *reason)
{
    struct container *c = CONTAINER_OF(i, struct container, inspection);
    c->is_inspecting = false;
    c->table->n_inspections--;
    container_table_wake(c->table);
    if (c->inherited == NULL)
        c->inherited = json_incref(i->inherited);
    if (i->container != NULL) {
        container_name(i->container, c->name);
        container_note_labels(c, object_child(i->container, "Config", "Labels"));
        if (c->inherited != NULL)
            known_images_put(&c->table->images, object_text(i->container, "Image"), c->inherited);
    }
    if (i->container != NULL && !c->has_exited) /* If it stayed, a missing image would be fetched for ever. */
        set_exit_record(c, NULL);

    bool is_wanted = true;
    if (rc == ERR_NOTFOUND)
        is_wanted = await_exit_event(c);
    else if (rc != 0)
        retry_inspection(c, i, reason);
    else if (!c->has_exited && c->engine->state == ENGINE_UP)
        is_wanted = apply(c, i);
    inspection_fini(i);

    if (!is_wanted && !c->is_stale) {
        remove_container(c);
        return;
    }
    if (c->is_stale)
        container_request_inspection(c);
    refresh(c);
}

static void start_inspection(struct container *c)
{
    struct container_table *t = c->table;
    c->is_stale = false;
    c->has_exited = false;
    if (t->reach == NULL)
        t->reach = xcheck(json_object());
    c->inspection = (struct inspection){
        .engine = c->engine,
        .uses_compose = t->options.compose,
        .images = !t->options.image_labels && c->inherited == NULL ? &t->images : NULL,
        .may_have_crashed = c->is_unseen,
        .is_routable_only = t->options.routable_only,
        .reach = json_incref(t->reach),
        .fallback = json_incref(c->exit_record),
        .done = on_inspected,
    };
    inspection_start(&c->inspection, c->id);
    c->is_inspecting = true;
    t->n_inspections++;
}

void container_table_start_inspections(struct container_table *t)
{
    LIST_FOR_EACH_SAFE (struct container, c, &t->queue, queue_link) {
        if (t->n_inspections == INSPECTIONS_MAX)
            return;
        if (c->engine->state != ENGINE_UP)
            continue;
        list_remove(&c->queue_link);
        start_inspection(c);
    }
}

void container_request_inspection(struct container *c)
{
    c->inspect_at_ms = LIFECYCLE_NEVER;
    c->is_stale = true;
    if (c->is_inspecting || !list_is_empty(&c->queue_link))
        return;
    list_push(&c->table->queue, &c->queue_link);
    container_table_wake(c->table);
}

/* ── events ── */

/* Returns the monotonic time of an event, which Docker may have replayed. */
static uint64_t time_of(const struct api_event *event)
{
    uint64_t now_ms = clock_mono_ms();
    double age_ms = (double)clock_wall_us() / 1000 - 1000 * event->time_s;
    if (age_ms <= 0 || age_ms >= (double)now_ms)
        return now_ms;
    return now_ms - (uint64_t)age_ms;
}

void container_handle_event(struct container *c, const struct api_event *event)
{
    if (event->action == API_PROBED) {
        uint64_t at_ms = clock_mono_ms() + PODMAN_HEALTH_WAIT_MS;
        c->inspect_at_ms = MIN(c->inspect_at_ms, at_ms);
        arm_timer(c);
        return;
    }

    if (event->action == API_CREATED || event->action == API_STARTED) {
        /* Not subscribed_s: at boot, a container may start and crash before the agent connects. */
        bool is_replayed = clock_mono_ms() - time_of(event) > EVENT_DELAY_MAX_MS;
        c->is_unseen = !c->is_put && !is_replayed;
    } else if (event->action == API_SIGNALED) {
        c->is_unseen = false;
        lifecycle_signaled(&c->lifecycle, event, time_of(event));
    } else if (event->action == API_EXITED && lifecycle_is_current(&c->lifecycle, event->time_s)) {
        c->state.exit_status = event->exit_status;
        bool is_unreported = c->is_unseen && event->time_s >= c->engine->subscribed_s;
        if (is_unreported && c->translation.spec == NULL) /* With --rm, it may be gone before any inspection. */
            set_exit_record(c, api_container_of_exit(event));
        if (!may_be_forced_removal(c))
            end_exited_run(c);
        c->has_exited = true;
    }

    c->summary_hash = 0;
    container_request_inspection(c);
    refresh(c);
}

void container_handle_engine_loss(struct container *c)
{
    lifecycle_orphaned(&c->lifecycle, clock_mono_ms());
    container_request_inspection(c); /* It stays in the queue until the engine is back. */
    settle(c);
    arm_timer(c);
}

/* ── the table ── */

static uint64_t hash_id(const char *id)
{
    return hash_text(id, 0); /* The engine chooses IDs at random. */
}

struct container *container_find(const struct container_table *t, const char *id)
{
    MAP_FOR_EACH_HASH (struct container, c, &t->by_id, node, hash_id(id))
        if (strcmp(c->id, id) == 0)
            return c;
    return NULL;
}

struct container *container_add(struct container_table *t, struct engine_link *engine, const char *id)
{
    if (t->by_id.len == CONTAINERS_MAX) {
        if (!t->is_full)
            log_event(LOG_LEVEL_ERROR, "too_many_containers", "limit", LOG_NUM(CONTAINERS_MAX), "impact",
                      "further containers are not registered", NULL);
        t->is_full = true;
        return NULL;
    }

    struct container *c = xcalloc(1, sizeof(*c));
    c->table = t;
    c->engine = engine;
    CSTR_COPY(c->id, id);
    snprintf(c->name, sizeof(c->name), "%.12s", id);
    c->probe = (struct port_probe){.loop = t->loop, .done = on_probed};
    ev_init(&c->timer, on_timer);
    list_init(&c->queue_link);
    list_init(&c->guest_link);

    map_insert(&t->by_id, &c->node, hash_id(id));
    t->n_unsettled++;
    container_request_inspection(c);
    return c;
}

void container_free(struct container *c)
{
    struct container_table *t = c->table;
    settle(c);
    if (c->is_inspecting) {
        t->n_inspections--;
        container_table_wake(t);
    }
    inspection_fini(&c->inspection);
    port_probe_cancel(&c->probe);
    ev_timer_stop(t->loop, &c->timer);
    list_remove(&c->queue_link);
    list_remove(&c->guest_link);
    map_remove(&t->by_id, &c->node);
    spec_unref(c->translation.spec);
    json_decref(c->inherited);
    json_decref(c->exit_record);
    set_skip_reason(c, NULL);
    free(c);
}
