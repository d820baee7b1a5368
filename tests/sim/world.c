/* The hosts, their faults, and what a probe or an observer finds; see world.h. */
#include "tests/sim/world_private.h"

#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/minmax.h"
#include "base/must.h"
#include "base/text/cstr.h"

#define ROUND_TRIP_MS 1
#define FIRST_PORT    8000
#define QUIET_MS      (5 * SECOND) /* The timeline omits the first registrations. */

#define WORK_US        (SECOND * US_PER_MS / CAPACITY) /* Of one request. */
#define BURST_US       (20 * WORK_US)
#define QUEUE_US       (3 * SECOND * US_PER_MS)
#define SHED_TOLERANCE 0.05

const char *layout_name(enum layout layout)
{
    static const char *const names[] = {
        [STANDALONE_AGENT] = "standalone, checks at the agent",
        [STANDALONE_SERVER] = "standalone, checks at the server",
        [CLUSTER_AGENT] = "cluster, checks at the agent",
        [CLUSTER_SERVER] = "cluster, checks at the server",
    };
    return names[layout];
}

bool layout_is_cluster(enum layout layout)
{
    return layout == CLUSTER_AGENT || layout == CLUSTER_SERVER;
}

bool layout_has_agent(enum layout layout)
{
    return layout == STANDALONE_AGENT || layout == CLUSTER_AGENT;
}

/* ── the truth ── */

bool backend_has(const struct backend *b, enum fault_kind kind)
{
    return b->n_faults[kind] > 0;
}

bool backend_works(const struct backend *b)
{
    bool is_running = !backend_has(b, HOST_DIES) && !backend_has(b, BACKEND_CRASHES);
    return is_running && !backend_has(b, BACKEND_HANGS) && !backend_has(b, BACKEND_FAILS);
}

bool backend_is_heard(const struct backend *b)
{
    return !backend_has(b, HOST_DIES) && !backend_has(b, PORT_BLOCKED) && !backend_has(b, HOST_CUT);
}

bool backend_is_probeable(const struct backend *b)
{
    return !backend_has(b, PROBES_DROPPED) && !backend_has(b, PROBES_REJECTED) && !backend_has(b, HOST_CUT);
}

bool backend_belongs_to(const struct backend *b, const struct name *name)
{
    if (strcmp(b->options.service, name->service) != 0)
        return false;
    if (cstr_equal(name->tag, ROLE_TAG))
        return b->options.role == ROLE_PRIMARY;
    return name->tag == NULL || cstr_equal(name->tag, b->options.tag);
}

/* ── requests ── */

static bool happens(const struct world *w, unsigned percent)
{
    return percent > 0 && rng_below(world_rng(w), 100) < percent;
}

static uint64_t backlog_us(const struct world *w, const struct backend *b)
{
    return b->idle_us - MIN(b->idle_us, world_time(w)->now_us);
}

/* A token bucket admits the same requests as a queue of its size. It only does not delay them. */
enum response_kind backend_request(const struct world *w, struct backend *b)
{
    uint64_t work_us = backlog_us(w, b) + WORK_US;
    bool has_queue = b->options.overload == OVERLOAD_QUEUES;
    bool is_shed = work_us > (has_queue ? QUEUE_US : BURST_US);
    b->loads[0].n_requests++;
    b->loads[0].n_shed += is_shed;
    if (is_shed)
        return has_queue ? RESPONSE_MISSING : RESPONSE_ERROR;
    b->idle_us = world_time(w)->now_us + work_us;
    return happens(w, b->error_percent) ? RESPONSE_ERROR : RESPONSE_OK;
}

static bool is_shedding(const struct backend *b)
{
    struct step_load sum = {0};
    for (size_t k = 0; k < ARRAY_LEN(b->loads); k++) {
        sum.n_requests += b->loads[k].n_requests;
        sum.n_shed += b->loads[k].n_shed;
    }
    return sum.n_shed > SHED_TOLERANCE * sum.n_requests;
}

static void age_loads(struct backend *b)
{
    memmove(b->loads + 1, b->loads, sizeof(b->loads) - sizeof(b->loads[0]));
    b->loads[0] = (struct step_load){0};
}

/* ── probes ── */

static const struct probe_result passed = {CHECK_PASSING, .round_trip_ms = ROUND_TRIP_MS, .summary = "ok"};
static const struct probe_result no_reply = {CHECK_CRITICAL, FAILURE_TIMEOUT, TIMEOUT_CONNECT, .summary = "no reply"};
static const struct probe_result rejected = {CHECK_CRITICAL, FAILURE_TIMEOUT, TIMEOUT_NONE, .summary = "ICMP error"};
static const struct probe_result refused = {CHECK_CRITICAL, FAILURE_REFUSED, .summary = "connection refused"};
static const struct probe_result no_response = {CHECK_CRITICAL, FAILURE_TIMEOUT, TIMEOUT_RESPONSE,
                                                .round_trip_ms = ROUND_TRIP_MS, .summary = "no response"};
static const struct probe_result error_status = {CHECK_CRITICAL, FAILURE_ERROR, .round_trip_ms = ROUND_TRIP_MS,
                                                 .summary = "HTTP 503"};
static const struct probe_result rate_limited = {CHECK_WARNING, .is_rate_limited = true, .round_trip_ms = ROUND_TRIP_MS,
                                                 .summary = "HTTP 429"};

static const struct probe_result *role_result(const struct backend *b)
{
    if (b->options.role == ROLE_PRIMARY)
        return &passed;
    return b->options.denies_role_with_429 ? &rate_limited : &error_status;
}

static const struct probe_result *health_result(const struct world *w, const struct backend *b)
{
    if (b->options.overload == OVERLOAD_FAILS_CHECK && is_shedding(b))
        return &error_status;
    return happens(w, b->check_error_percent) ? &error_status : &passed;
}

static const struct probe_result *choose_result(const struct world *w, struct backend *b, const struct probe_job *job)
{
    if (!job->is_local && !backend_is_probeable(b))
        return backend_has(b, PROBES_REJECTED) ? &rejected : &no_reply;
    if (backend_has(b, STRANGER_ARRIVES))
        return &passed;
    if (backend_has(b, HOST_DIES))
        return &no_reply;
    if (backend_has(b, BACKEND_CRASHES) || (b->is_role_port_closed && job->check_spec->has_tag))
        return &refused;
    if (job->check_spec->type == CHECK_TCP)
        return &passed;
    if (backend_has(b, BACKEND_HANGS) || b->has_slow_checks)
        return &no_response;
    if (backend_has(b, BACKEND_FAILS))
        return &error_status;
    enum response_kind response = backend_request(w, b);
    if (response != RESPONSE_OK)
        return response == RESPONSE_ERROR ? &error_status : &no_response;
    return job->check_spec->has_tag ? role_result(b) : health_result(w, b);
}

uint32_t backend_probe(const struct world *w, struct backend *b, const struct probe_job *job, struct probe_result *out)
{
    uint32_t queued_ms = b->options.overload == OVERLOAD_QUEUES ? (uint32_t)(backlog_us(w, b) / US_PER_MS) : 0;
    *out = *choose_result(w, b, job);
    bool is_connected = out->round_trip_ms != 0 && out->timeout == TIMEOUT_NONE;
    if (is_connected && job->check_spec->type != CHECK_TCP)
        out->response_ms = queued_ms + ROUND_TRIP_MS;
    if (out->response_ms >= job->check_spec->timeout_ms)
        *out = no_response;
    if (out->timeout == TIMEOUT_CONNECT && job->connect_timeout_ms != 0)
        return job->connect_timeout_ms;
    if (out->timeout != TIMEOUT_NONE)
        return job->check_spec->timeout_ms;
    return out->response_ms + ROUND_TRIP_MS;
}

struct backend *world_target(struct world *w, const struct probe_job *job)
{
    char address[ADDRESS_TEXT_MAX];
    unsigned host = HOST(atoi(spec_address(job->spec, address) + strlen(HOST_PREFIX)));
    for (unsigned k = 0; k < w->n_backends; k++) {
        struct backend *b = &w->backends[k];
        if (b->host == host && b->port == job->spec->port)
            return b;
    }
    must(false);
    return NULL;
}

/* ── observations ── */

const char *set_text(unsigned set, char out[SET_TEXT_MAX])
{
    if (set == NO_ANSWER)
        return "-";
    char *at = out;
    *at++ = '{';
    for (int n = 1; n <= HOSTS_MAX; n++) {
        if ((set & HOST(n)) == 0)
            continue;
        if (at > out + 1)
            *at++ = ' ';
        at += sprintf(at, "%d", n);
    }
    strcpy(at, "}");
    return out;
}

void world_note(struct world *w, const char *format, ...)
{
    char line[256];
    va_list args;
    va_start(args, format);
    vsnprintf(line, sizeof(line), format, args);
    va_end(args);
    buf_printf(&w->timeline, "  %7.2f s  %s\n", w->now_ms / (double)SECOND, line);
}

static void note_observation(struct world *w, const struct name *name)
{
    char text[SET_TEXT_MAX];
    struct buf line = {0};
    for (unsigned s = 0; s < w->n_servers; s++)
        buf_printf(&line, " %s", set_text(name->answers[s], text));
    world_note(w, "    %s:%s%s", name->text, buf_cstr(&line), name->is_paging ? ", pages" : "");
    buf_fini(&line);
}

static void observe(struct world *w, struct name *name)
{
    bool has_changed = w->now_ms == QUIET_MS;
    unsigned n_answering = 0;
    unsigned n_paging = 0;
    for (unsigned s = 0; s < w->n_servers; s++) {
        unsigned answer = world_server_resolve(w, s, name);
        has_changed |= answer != name->answers[s];
        name->answers[s] = answer;
        if (answer == NO_ANSWER)
            continue;
        n_answering++;
        n_paging += world_server_pages(w, s, name);
    }
    bool is_paging = n_answering > 0 && n_paging == n_answering; /* Any of them may be the one that sends. */
    has_changed |= is_paging != name->is_paging;
    name->is_paging = is_paging;
    if (has_changed && w->now_ms >= QUIET_MS)
        note_observation(w, name);
}

void world_step(struct world *w)
{
    w->now_ms += STEP_MS;
    while (vtime_step(world_time(w), w->now_ms * US_PER_MS))
        ;
    for (unsigned k = 0; k < w->n_names; k++)
        observe(w, &w->names[k]);
    for (unsigned k = 0; k < w->n_backends; k++)
        age_loads(&w->backends[k]);
}

void world_run(struct world *w, uint32_t ms)
{
    for (uint32_t end_ms = w->now_ms + ms; w->now_ms < end_ms;)
        world_step(w);
}

const struct name *world_name(const struct world *w, const char *text)
{
    for (unsigned k = 0; k < w->n_names; k++)
        if (strcmp(w->names[k].text, text) == 0)
            return &w->names[k];
    return NULL;
}

/* ── faults ── */

static void note_fault(struct world *w, struct fault fault, const char *verb)
{
    static const char *const subjects[N_FAULT_KINDS] = {
        [HOST_DIES] = "the death of hosts",
        [STRANGER_ARRIVES] = "a stranger's use of the addresses of hosts",
        [PORT_BLOCKED] = "a block of the registration port for hosts",
        [PROBES_DROPPED] = "the loss of probes to hosts",
        [PROBES_REJECTED] = "the rejection of probes to hosts",
        [HOST_CUT] = "a cut between the servers and hosts",
        [BACKEND_CRASHES] = "a crash of backends on hosts",
        [BACKEND_HANGS] = "a hang of backends on hosts",
        [BACKEND_FAILS] = "errors of backends on hosts",
        [SERVER_STOPS] = "a shutdown of servers",
        [SERVER_CRASHES] = "a crash of servers",
        [ETCD_DOWN] = "an outage of etcd",
        [ETCD_FULL] = "a full etcd",
    };
    char text[SET_TEXT_MAX];
    const char *victims = fault.victims != 0 ? set_text(fault.victims, text) : "";
    world_note(w, "%s %s%s%s", verb, subjects[fault.kind], fault.victims != 0 ? " " : "", victims);
}

static void count_backend_fault(struct world *w, struct backend *b, enum fault_kind kind, int change)
{
    b->n_faults[kind] += (unsigned)change;
    if (backend_has(b, HOST_DIES)) {
        world_client_free(b->client);
        b->client = NULL;
    } else if (b->client == NULL) {
        b->client = world_client_new(w, b, true);
    }
}

static void count_fault(struct world *w, struct fault fault, int change)
{
    if (fault.kind >= SERVER_STOPS) {
        world_servers_count_fault(w, fault, change);
        return;
    }
    for (unsigned k = 0; k < w->n_backends; k++) {
        struct backend *b = &w->backends[k];
        if ((b->host & fault.victims) != 0)
            count_backend_fault(w, b, fault.kind, change);
    }
}

void world_begin(struct world *w, struct fault fault)
{
    note_fault(w, fault, "begin:");
    count_fault(w, fault, 1);
}

void world_end(struct world *w, struct fault fault)
{
    note_fault(w, fault, "end:");
    count_fault(w, fault, -1);
}

/* ── setup and teardown ── */

static void add_name(struct world *w, const char *service, const char *tag)
{
    struct name name = {.service = service, .tag = tag, .answers = {NO_ANSWER, NO_ANSWER, NO_ANSWER}};
    snprintf(name.text, sizeof(name.text), "%s%s%s", cstr_or_empty(tag), tag != NULL ? "." : "", service);
    if (world_name(w, name.text) != NULL)
        return;
    must(w->n_names < NAMES_MAX);
    w->names[w->n_names++] = name;
}

void world_add(struct world *w, unsigned hosts, struct backend_options options)
{
    add_name(w, options.service, NULL);
    add_name(w, options.service, options.tag);
    if (options.role != ROLE_NONE)
        add_name(w, options.service, ROLE_TAG);
    for (int n = 1; n <= HOSTS_MAX; n++) {
        if ((hosts & HOST(n)) == 0)
            continue;
        must(w->n_backends < BACKENDS_MAX);
        struct backend *b = &w->backends[w->n_backends];
        *b = (struct backend){.options = options, .host = HOST(n), .port = (uint16_t)(FIRST_PORT + w->n_backends)};
        w->n_backends++;
        b->client = world_client_new(w, b, false);
    }
}

struct world *world_new(enum layout layout, uint64_t seed)
{
    struct world *w = calloc(1, sizeof(*w));
    must(w != NULL);
    w->layout = layout;
    w->seed = seed;
    w->n_servers = layout_is_cluster(layout) ? SERVERS_MAX : 1;
    world_servers_start(w);
    return w;
}

void world_free(struct world *w)
{
    for (unsigned k = 0; k < w->n_backends; k++) {
        world_client_free(w->backends[k].client);
        w->backends[k].client = NULL;
    }
    world_servers_free(w);
    buf_fini(&w->timeline);
    free(w);
}
