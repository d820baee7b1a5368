/* A healthy server costs no request, because the reply to HELLO says that it is fresh.
 *
 * In an etcd outage, all nodes are stale, and a client must neither wait nor add to their load. A node that hears the
 * same from its neighbours says so. Its connected clients then sit out a short pause, and later search only rarely. A
 * client leaves a server only for one that it has seen to be fresh, so it never alternates between stale ones. */
#include "client/freshness.h"

#include <stdlib.h>
#include <string.h>

#include "base/io/clock.h"
#include "base/minmax.h"
#include "base/xalloc.h"
#include "client/server_info.h"

#define CHECK_INTERVAL_MS  2000
#define SEARCH_INTERVAL_MS 5000
#define OUTAGE_PATIENCE_MS 6000
#define OUTAGE_INTERVAL_MS 30000
#define SEARCH_CONNECT_MS  250  /* A host that is up accepts a connection within a round trip, however busy it is. */
#define SEARCH_REPLY_MS    1000 /* for a TLS handshake or a reply, which need the server's attention */

/* No search starts before this time. It is shared, because one command may open several connections in a row. */
static _Thread_local uint64_t next_search_ms;

static bool has_choice(const struct client *c)
{
    return !c->options->accepts_stale && client_server_count(c) > 1;
}

/* ── asking the connected server ── */

static int send_question(struct client *c, struct err *e)
{
    struct buf request = {0};
    client_encode(&request, (const char *const[]){"HELLO", "3"}, 2);
    int rc = client_send(c, &request, e);
    buf_fini(&request);
    c->freshness.is_asking = true;
    return rc;
}

void client_freshness_note(struct client *c, const struct reply *hello)
{
    struct client_freshness *f = &c->freshness;
    uint64_t now_ms = clock_mono_ms();
    uint64_t search_ms = f->is_outage ? f->search_ms : now_ms + OUTAGE_PATIENCE_MS;
    *f = (struct client_freshness){.answered_ms = now_ms, .search_ms = search_ms};
    if (reply_field(hello, "fresh") == NULL)
        return;

    f->is_known = true;
    f->is_stale = !reply_field_is_true(hello, "fresh");
    f->is_outage = reply_field_is_true(hello, "outage");
    c->is_overloaded = reply_field_is_true(hello, "overloaded");
}

static int ask(struct client *c, struct err *e)
{
    struct reply answer;
    int rc = send_question(c, e);
    if (rc == 0)
        rc = client_receive(c, &answer, e);
    if (rc != 0)
        return rc;
    client_freshness_note(c, &answer);
    reply_fini(&answer);
    return 0;
}

/* ── looking for another server ── */

/* Connects to any of the trial's servers. Returns false if none responds in time. */
static bool connect_trial(struct client *trial, struct client_options *options, uint32_t timeout_ms)
{
    options->timeout_ms = MIN(timeout_ms, SEARCH_CONNECT_MS);
    int rc = client_open_transport(trial, NULL);
    options->timeout_ms = MIN(timeout_ms, SEARCH_REPLY_MS);
    if (rc != 0 && trial->has_begun_tls)
        rc = client_open_transport(trial, NULL);
    return rc == 0;
}

static bool is_trial_fresh(struct client *trial)
{
    return client_greet(trial, NULL) == 0 && trial->freshness.is_known && !trial->freshness.is_stale;
}

/* Tries the `n` indexes in `candidates`, and overwrites them. Each round connects to whichever remaining server
 * responds first, so that the dead ones are awaited only once. */
static bool search(const struct client *c, size_t *candidates, size_t n, size_t *found)
{
    struct client_options options = *c->options;
    struct buf servers = {0};
    bool is_found = false;
    options.accepts_stale = true;

    for (; n > 0 && !is_found; n--) {
        struct client trial;
        buf_reset(&servers);
        for (size_t i = 0; i < n; i++) {
            buf_puts(&servers, i > 0 ? "," : "");
            client_write_server(c, candidates[i], &servers);
        }
        options.server = buf_cstr(&servers);
        client_init(&trial, &options);
        if (!connect_trial(&trial, &options, c->options->timeout_ms))
            break;

        size_t at = trial.server_index;
        *found = candidates[at];
        is_found = is_trial_fresh(&trial);
        client_close(&trial);
        memmove(&candidates[at], &candidates[at + 1], (n - at - 1) * sizeof(*candidates));
    }
    buf_fini(&servers);
    return is_found;
}

void client_freshness_suspend_search(void)
{
    next_search_ms = clock_mono_ms() + SEARCH_INTERVAL_MS;
}

bool client_freshness_find_server(const struct client *c, size_t known, size_t *found)
{
    if (!has_choice(c) || clock_mono_ms() < next_search_ms)
        return false;

    size_t n_servers = client_server_count(c);
    size_t *others = xcalloc(n_servers - 1, sizeof(*others));
    for (size_t i = 0; i < n_servers - 1; i++)
        others[i] = (known + 1 + i) % n_servers;
    bool is_found = search(c, others, n_servers - 1, found);
    free(others);

    if (!is_found)
        client_freshness_suspend_search();
    return is_found;
}

bool client_freshness_is_worth_searching(const struct client *c)
{
    bool are_peers_overloaded = c->is_overloaded; /* Connections would only add to that. */
    bool must_stay = c->freshness.is_outage && c->options->stays_in_outage;
    return c->freshness.is_stale && !are_peers_overloaded && !must_stay;
}

/* ── open connections ── */

uint64_t client_freshness_due_ms(const struct client *c)
{
    bool can_ask = c->fd >= 0 && c->freshness.is_known && !c->freshness.is_asking;
    return can_ask && has_choice(c) ? c->freshness.answered_ms + CHECK_INTERVAL_MS : UINT64_MAX;
}

static int fail_stale(const struct client *c, const char *consequence, struct err *e)
{
    struct buf server = {0};
    client_write_server(c, c->server_index, &server);
    err_set(e, ERR_UNAVAILABLE, "rollcalld at %s has lost contact with its cluster, and %s", buf_cstr(&server),
            consequence);
    buf_fini(&server);
    return ERR_UNAVAILABLE;
}

static int leave_if_stale(struct client *c, struct err *e)
{
    size_t fresh_index;
    bool is_patient = c->freshness.is_outage && clock_mono_ms() < c->freshness.search_ms;
    if (is_patient || !client_freshness_is_worth_searching(c))
        return 0;
    c->freshness.search_ms = clock_mono_ms() + OUTAGE_INTERVAL_MS;
    if (!client_freshness_find_server(c, c->server_index, &fresh_index))
        return 0;

    int rc = fail_stale(c, "another server has not", e);
    client_close(c);
    c->server_index = fresh_index;
    return rc;
}

int client_freshness_check(struct client *c, struct err *e)
{
    if (clock_mono_ms() < client_freshness_due_ms(c))
        return 0;
    int rc = ask(c, e);
    return rc != 0 ? rc : leave_if_stale(c, e);
}

int client_freshness_receive_frame(struct client *c, struct reply *out, struct err *e)
{
    for (;;) {
        uint64_t due_ms = client_freshness_due_ms(c);
        bool is_due = due_ms != UINT64_MAX && (clock_mono_ms() >= due_ms || !client_await_input(c, due_ms));
        int rc = is_due ? send_question(c, e) : 0;
        if (rc == 0)
            rc = client_receive_frame(c, out, e);
        if (rc != 0)
            return rc;

        bool is_answer = c->freshness.is_asking && out->is_map;
        if (!is_answer)
            return 0;
        client_freshness_note(c, out);
        reply_fini(out);
        rc = leave_if_stale(c, e);
        if (rc != 0)
            return rc;
    }
}

int client_freshness_require_revision(struct client *c, uint64_t revision, struct err *e)
{
    struct reply info;
    if (revision == 0 || !c->freshness.is_stale || !has_choice(c))
        return 0;
    int rc = client_call(c, (const char *const[]){"INFO", "registry"}, 2, &info, e);
    if (rc != 0)
        return rc;
    if (server_info_number(reply_text(&info, ""), "revision") < revision)
        rc = fail_stale(c, "lacks changes that this client has seen", e);
    reply_fini(&info);
    return rc;
}
