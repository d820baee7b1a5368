/* The judge never computes what a name should contain, because it would then share the mistakes of the server's rule.
 * It only asks whether an observation harms an application, and whether the servers could have known better. */
#include "tests/sim/names_judge.h"

#include "base/minmax.h"
#include "base/text/cstr.h"

#define RENEW_MS      2500
#define SILENT_MS     (10 * SECOND) /* A client is silent after this time without a renewal. */
#define LEASE_MS      (30 * SECOND)
#define MARGIN_MS     (3 * SECOND) /* For the phase of the probes, and for spreading a result. */
#define LEAVE_MS      (SILENT_MS + MARGIN_MS)
#define PATIENCE_MS   (30 * SECOND + MARGIN_MS) /* How long a failing instance stays if it is needed. */
#define FIREWALL_MS   (25 * SECOND) /* A check fails for good after 27 s, and may need 2 s to notice a repair. */
#define DOWN_MS       (40 * SECOND)
#define PAGE_MS       (SILENT_MS + PATIENCE_MS)
#define REUSE_MS      12500 /* A stranger that comes sooner looks like the host that it replaces. */
#define STRANGER_MS   (15 * SECOND)
#define RETURN_MS     (5 * SECOND) /* How long an instance may be missing after it has become able to show a success. */
#define HUNG_PROBE_MS (10 * SECOND) /* A probe that has met a hang runs into its timeout, even if the hang ends. */

const char *name_error_text(enum name_error error)
{
    static const char *const texts[N_NAME_ERRORS] = {
        [DEAD_BESIDE_WORKING] = "a dead address while an instance works",
        [DEAD_ALONE] = "a dead address for more than 40 s",
        [STRANGER_SERVED] = "a stranger's address",
        [EMPTY_NAME] = "an empty name while an instance works",
        [EMPTY_BEHIND_FIREWALL] = "an empty name while a firewall fails the server's checks",
        [MISSING_PAGE] = "a missing page",
    };
    return texts[error];
}

static uint32_t since(const struct names_judge *j, uint32_t at_ms)
{
    return j->world->now_ms - at_ms;
}

/* A server's downtime never counts, and a process that starts or adopts an instance must gather its own evidence. */
static uint32_t watched_since(const struct names_judge *j, uint32_t at_ms)
{
    return since(j, MAX(at_ms, j->world->server_event_ms));
}

/* ── what the servers can know ── */

static bool has_server(const struct world *w)
{
    for (unsigned s = 0; s < w->n_servers; s++)
        if (w->names[0].answers[s] != NO_ANSWER)
            return true;
    return false;
}

static bool hears_any_client(const struct world *w)
{
    for (unsigned k = 0; k < w->n_backends; k++)
        if (backend_is_heard(&w->backends[k]))
            return true;
    return false;
}

static bool is_blind(const struct names_judge *j)
{
    return j->blind_ms == j->world->now_ms;
}

/* Returns the fault that an application meets. The backend must not work. */
static enum fault_kind failure_of(const struct backend *b)
{
    if (backend_has(b, HOST_DIES))
        return HOST_DIES;
    if (backend_has(b, BACKEND_CRASHES))
        return BACKEND_CRASHES;
    return backend_has(b, BACKEND_HANGS) ? BACKEND_HANGS : BACKEND_FAILS;
}

static bool has_open_port(enum fault_kind failure)
{
    return failure == BACKEND_HANGS || failure == BACKEND_FAILS;
}

/* Returns whether some check or probe of the backend reaches the servers. */
static bool is_observable(const struct world *w, const struct backend *b)
{
    return backend_is_probeable(b) || (layout_has_agent(w->layout) && backend_is_heard(b));
}

/* Accepted: while a client is silent, the servers miss a failure of its agent's check. */
static bool is_failure_hidden(const struct world *w, const struct backend *b)
{
    return layout_has_agent(w->layout) && !backend_is_heard(b) && has_open_port(failure_of(b));
}

static void track_network(const struct names_judge *j, const struct backend *b, struct backend_record *r)
{
    const struct world *w = j->world;
    if (!is_observable(w, b))
        r->unobservable_ms = w->now_ms;
    if (backend_is_probeable(b))
        r->probeable_ms = w->now_ms;
    if (backend_is_heard(b) && since(j, r->probeable_ms) >= FIREWALL_MS)
        r->firewalled_ms = w->now_ms;
    bool gives_no_reply = backend_has(b, HOST_DIES) || !backend_is_probeable(b);
    if (gives_no_reply && is_blind(j))
        r->uncertain_ms = w->now_ms;
}

/* Accepted: the servers miss a stranger at an address that is reused within REUSE_MS, or while they are blind. */
static void track_address(const struct names_judge *j, const struct backend *b, struct backend_record *r)
{
    if (backend_has(b, STRANGER_ARRIVES))
        return;
    if (!backend_has(b, HOST_DIES))
        r->no_reply_ms = 0;
    else if (has_server(j->world) && !is_blind(j))
        r->no_reply_ms += STEP_MS;
    r->vacant_ms = j->world->now_ms;
    r->has_hidden_stranger = r->no_reply_ms <= REUSE_MS || is_blind(j);
}

static void track_failure(const struct names_judge *j, const struct backend *b, struct backend_record *r)
{
    const struct world *w = j->world;
    if (backend_works(b)) {
        r->excused_ms = w->now_ms;
        return;
    }
    bool is_impersonated = backend_has(b, STRANGER_ARRIVES) && r->has_hidden_stranger;
    if (r->failure != failure_of(b) || is_failure_hidden(w, b) || is_impersonated)
        r->excused_ms = w->now_ms;
    r->failure = failure_of(b);
}

static bool is_in_any_answer(const struct world *w, const struct backend *b)
{
    for (const struct name *name = w->names; name < w->names + w->n_names; name++)
        for (unsigned s = 0; s < w->n_servers; s++)
            if (backend_belongs_to(b, name) && name->answers[s] != NO_ANSWER && (name->answers[s] & b->host) != 0)
                return true;
    return false;
}

static bool is_proven_for_any_name(const struct names_judge *j, const struct backend *b)
{
    const struct world *w = j->world;
    for (unsigned k = 0; k < w->n_names; k++)
        if (backend_belongs_to(b, &w->names[k]) && j->names[k].is_proven[b - w->backends])
            return true;
    return false;
}

static bool has_heard_substitute(const struct world *w, const struct backend *b)
{
    for (const struct backend *other = w->backends; other < w->backends + w->n_backends; other++)
        if (cstr_equal(other->options.service, b->options.service) && backend_is_heard(other) && backend_works(other))
            return true;
    return false;
}

/* Returns whether the servers may drop the registration of a backend whose client they do not hear. */
static bool may_be_dropped(const struct names_judge *j, const struct backend *b, const struct backend_record *r)
{
    const struct world *w = j->world;
    uint32_t unrenewed_ms = since(j, r->heard_ms) + RENEW_MS;
    if (backend_has(b, HOST_DIES))
        return true;
    /* Accepted: a host that the servers can neither hear nor probe, while they hear another, counts as dead. */
    if (!backend_is_probeable(b) && !is_blind(j) && unrenewed_ms >= SILENT_MS)
        return true;
    /* Accepted: if only some clients are blocked, their instances leave the names that have enough others. */
    bool may_have_left = !is_proven_for_any_name(j, b) || has_heard_substitute(w, b);
    return may_have_left && unrenewed_ms >= LEASE_MS && !is_in_any_answer(w, b);
}

static void track_registration(const struct names_judge *j, const struct backend *b, struct backend_record *r)
{
    if (!has_server(j->world))
        return;
    if (backend_is_heard(b)) {
        r->heard_ms = j->world->now_ms;
        r->is_registered |= j->world->is_store_writable;
    } else if (may_be_dropped(j, b, r)) {
        r->is_registered = false;
    }
}

/* Returns whether a backend that has failed can now show a success to the servers. Without its agent, an open port
 * disproves only a refusal, and says nothing about a role. */
static bool can_prove(const struct names_judge *j, unsigned k, const struct name *name)
{
    const struct backend *b = &j->world->backends[k];
    if (!has_server(j->world))
        return false;
    if (!layout_has_agent(j->world->layout))
        return backend_is_probeable(b);
    if (backend_is_heard(b))
        return true;
    bool was_refusing = j->backends[k].failure == BACKEND_CRASHES;
    return was_refusing && backend_is_probeable(b) && !cstr_equal(name->tag, ROLE_TAG);
}

static void track_proof(struct names_judge *j, unsigned k, const struct name *name, struct name_record *r)
{
    const struct backend *b = &j->world->backends[k];
    bool is_eligible = backend_works(b) && j->backends[k].is_registered;
    if (is_eligible && r->is_proven[k])
        return;
    if (!is_eligible || !can_prove(j, k, name))
        r->unproven_ms[k] = j->world->now_ms;
    uint32_t return_ms = RETURN_MS;
    if (j->backends[k].failure == BACKEND_HANGS)
        return_ms += HUNG_PROBE_MS;
    r->is_proven[k] = since(j, r->unproven_ms[k]) > return_ms;
}

/* ── verdicts ── */

/* The backends of a name. */
struct members {
    unsigned n_broken;
    unsigned n_with_errors; /* Those of them whose error responses or hangs the servers have been able to see. */
    unsigned n_proven;      /* They work, and the servers have had the chance to learn that. */
    unsigned n_observable;  /* Those of the former that the servers can still tell from a dead one. */
    unsigned n_unprobed;    /* Those of the former that fail the server's checks because of a firewall. */
    bool may_seem_alive;
};

static struct members count_members(const struct names_judge *j, const struct name *name, const struct name_record *r)
{
    const struct world *w = j->world;
    struct members m = {.n_broken = 0};
    for (unsigned k = 0; k < w->n_backends; k++) {
        const struct backend *b = &w->backends[k];
        if (!backend_belongs_to(b, name))
            continue;
        m.n_broken += !backend_works(b);
        bool shows_hang = failure_of(b) == BACKEND_HANGS && !is_failure_hidden(w, b);
        if (!backend_works(b) && (failure_of(b) == BACKEND_FAILS || shows_hang))
            m.n_with_errors += since(j, j->backends[k].unobservable_ms) > RETURN_MS;
        m.may_seem_alive |= j->backends[k].excused_ms == w->now_ms;
        if (!r->is_proven[k])
            continue;
        m.n_proven++;
        m.n_observable += since(j, j->backends[k].unobservable_ms) > RETURN_MS;
        m.n_unprobed += !layout_has_agent(w->layout) && since(j, j->backends[k].firewalled_ms) <= RETURN_MS;
    }
    return m;
}

/* Returns how long a broken backend may stay beside one that works. */
static uint32_t allowed_ms(const struct world *w, const struct backend *b, const struct members *m)
{
    /* Accepted: if most instances give no reply, all stay for 30 s. An unseen crash looks the same. */
    bool is_ambiguous = has_open_port(failure_of(b)) || (backend_is_heard(b) && !is_observable(w, b));
    bool are_most_broken = m->n_broken - m->n_with_errors > m->n_observable;
    return is_ambiguous && are_most_broken ? PATIENCE_MS : LEAVE_MS;
}

/* Returns the error of having the address of backend `k` in a response, or N_NAME_ERRORS if there is none. */
static enum name_error judge_address(const struct names_judge *j, unsigned k, const struct members *m)
{
    const struct backend *b = &j->world->backends[k];
    const struct backend_record *r = &j->backends[k];
    if (backend_works(b))
        return N_NAME_ERRORS;
    if (backend_has(b, STRANGER_ARRIVES) && backend_is_probeable(b)) {
        bool is_overdue = watched_since(j, MAX(r->vacant_ms, r->unobservable_ms)) > STRANGER_MS;
        return is_overdue && !r->has_hidden_stranger ? STRANGER_SERVED : N_NAME_ERRORS;
    }
    if (m->n_observable > 0 && watched_since(j, r->excused_ms) > allowed_ms(j->world, b, m))
        return DEAD_BESIDE_WORKING;
    /* A blind server keeps what does not reply, because it may be the one that is cut off. */
    return watched_since(j, MAX(r->excused_ms, r->uncertain_ms)) > DOWN_MS ? DEAD_ALONE : N_NAME_ERRORS;
}

static void judge_answer(const struct names_judge *j, const struct name *name, const struct members *m, unsigned answer,
                         bool has_error[N_NAME_ERRORS])
{
    if (answer == 0 && m->n_proven > 0)
        has_error[m->n_proven > m->n_unprobed ? EMPTY_NAME : EMPTY_BEHIND_FIREWALL] = true;
    for (unsigned k = 0; k < j->world->n_backends; k++) {
        const struct backend *b = &j->world->backends[k];
        if (!backend_belongs_to(b, name) || (answer & b->host) == 0)
            continue;
        enum name_error error = judge_address(j, k, m);
        if (error != N_NAME_ERRORS)
            has_error[error] = true;
    }
}

static bool lacks_page(const struct names_judge *j, const struct name *name, const struct name_record *r)
{
    bool can_page = name->tag == NULL || cstr_equal(name->tag, ROLE_TAG); /* A registered tag has no alert. */
    bool is_overdue = watched_since(j, r->page_excused_ms) > PAGE_MS;
    return can_page && is_overdue && has_server(j->world) && !name->is_paging;
}

static void record_error(struct names_judge *j, const struct name *name, enum name_error error, struct error_span *span)
{
    struct world *w = j->world;
    if (span->first_ms == 0 || since(j, span->last_ms) > STEP_MS)
        world_note(w, "ERROR in %s: %s", name->text, name_error_text(error));
    if (span->first_ms == 0)
        span->first_ms = w->now_ms;
    span->last_ms = w->now_ms;
    j->error_ms[error] += STEP_MS;
}

static void judge_name(struct names_judge *j, const struct name *name, struct name_record *r)
{
    struct world *w = j->world;
    for (unsigned k = 0; k < w->n_backends; k++)
        track_proof(j, k, name, r);
    const struct members m = count_members(j, name, r);
    if (m.may_seem_alive)
        r->page_excused_ms = w->now_ms;

    bool has_error[N_NAME_ERRORS] = {[MISSING_PAGE] = lacks_page(j, name, r)};
    for (unsigned s = 0; s < w->n_servers; s++)
        if (name->answers[s] != NO_ANSWER)
            judge_answer(j, name, &m, name->answers[s], has_error);
    for (enum name_error error = 0; error < N_NAME_ERRORS; error++)
        if (has_error[error])
            record_error(j, name, error, &r->errors[error]);
}

void names_judge_step(struct names_judge *j)
{
    const struct world *w = j->world;
    if (!hears_any_client(w))
        j->blind_ms = w->now_ms;
    for (unsigned k = 0; k < w->n_backends; k++) {
        const struct backend *b = &w->backends[k];
        struct backend_record *r = &j->backends[k];
        track_network(j, b, r);
        track_address(j, b, r);
        track_failure(j, b, r);
        track_registration(j, b, r);
    }
    for (unsigned k = 0; k < w->n_names; k++)
        judge_name(j, &w->names[k], &j->names[k]);
}
