/* Simulated requests between nodes, in place of cluster/io/peers. A node proxies a renewal to the owner of the lease,
 * both authenticate with tokens from etcd, and the owner replies as it would to a client. Request and reply can each be
 * delayed or lost, in which case the sender times out. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/must.h"
#include "tests/sim/node.h"

/* Request id bit that marks a request as coming from another node instead of a client. */
#define PROXIED_BIT (UINT64_C(1) << (CORE_REQUEST_BITS - 1))
#define TEXT_MAX    256
#define ROUNDS_MAX  10000 /* Limit on the requests aborted at exit, since their callbacks can send new requests. */

struct simulated_call {
    struct list link;
    uint64_t request;
    struct node *from, *to; /* `to` is NULL if no node has the destination address. */
    unsigned to_process_id; /* Process that ran on the destination node when the request was sent. */
    char service[64], note[TEXT_MAX], check[TEXT_MAX];
    struct actor actor;
    /* Mutual authentication: the request carries the receiver's token, and the reply carries the sender's token as
     * `proof`. */
    char token[PEER_TOKEN_MAX], proof[PEER_TOKEN_MAX];
    struct proxy_request message; /* Its pointers refer to this struct. */
    bool was_blocked;
    struct vtimer delivery, deadline;
    bool is_answered;   /* The reply has been sent, or the request was lost and will get none. */
    peer_done_fn *done; /* Completion callback; NULL once the sender has timed out or exited. */
    void *arg;
    int code;
    uint32_t lease_ms;
    char text[ERR_TEXT_MAX];
    char id[];
};

static uint64_t latency_us(struct nodes *all)
{
    uint32_t max_us = rng_chance(&all->rng, all->links.late_permille) ? all->links.late_us : all->links.delay_us;
    return 50 + (max_us > 0 ? rng_below(&all->rng, max_us) : 0);
}

static void release(struct simulated_call *call)
{
    vtimer_disarm(&call->delivery);
    vtimer_disarm(&call->deadline);
    list_remove(&call->link);
    free(call);
}

static void complete_call(struct simulated_call *call, int code, const char *text)
{
    peer_done_fn *done = call->done;
    call->done = NULL;
    vtimer_disarm(&call->deadline);
    if (done != NULL)
        done(call->arg, code, call->lease_ms, text);
}

/* The kernel accepts connections for a stopped process. Behind a partition, the first request times out on the
 * established connection, and only the following ones find that the host is unreachable. */
static int timeout_code(const struct simulated_call *call)
{
    struct nodes *all = call->from->all;
    if (call->to == NULL)
        return ERR_UNAVAILABLE;
    bool *is_connected = &all->is_connected[call->from->index][call->to->index];
    bool is_unreachable = !*is_connected && call->was_blocked;
    *is_connected = false;
    return is_unreachable && call->message.kind == PEER_PING ? ERR_IO : ERR_UNAVAILABLE;
}

static void on_deadline(struct vtimer *t)
{
    struct simulated_call *call = CONTAINER_OF(t, struct simulated_call, deadline);
    call->lease_ms = 0;
    complete_call(call, timeout_code(call), "request timed out");
    if (call->is_answered && !vtimer_is_armed(&call->delivery))
        release(call);
}

static void on_reply(struct vtimer *t)
{
    struct simulated_call *call = CONTAINER_OF(t, struct simulated_call, delivery);
    bool needs_proof = call->done != NULL && call->proof[0] != '\0' && call->to->index != call->from->index;
    if (needs_proof && !cluster_verify_token(call->from->cluster, call->proof))
        call->code = ERR_UNAVAILABLE;
    if (call->to != NULL)
        call->from->all->is_connected[call->from->index][call->to->index] = call->code != ERR_UNAVAILABLE;
    complete_call(call, call->code, call->code != 0 ? call->text : "");
    release(call);
}

/* Sends the reply. If the simulated network drops it, the requesting node times out. */
static void send_reply(struct simulated_call *call, int code, uint32_t lease_ms, const char *text)
{
    struct nodes *all = call->from->all;
    call->is_answered = true;
    call->code = code;
    call->lease_ms = lease_ms;
    snprintf(call->text, sizeof(call->text), "%s", text != NULL ? text : "");
    if (call->done == NULL)
        release(call);
    else if (call->to == NULL || !(all->is_blocked[call->to->index][call->from->index] ||
                                   rng_chance(&all->rng, all->links.lost_permille))) {
        vtimer_init(&call->delivery, all->time, &call->from->host, on_reply);
        vtimer_arm(&call->delivery, latency_us(all));
    }
}

/* Authenticates the two nodes with tokens that only cluster members can read from etcd. */
static bool authenticate(struct simulated_call *call)
{
    const char *token = cluster_token_of(call->to->cluster, call->from->name);
    if (token == NULL || !cluster_verify_token(call->to->cluster, call->token))
        return false;
    snprintf(call->proof, sizeof(call->proof), "%s", token);
    return true;
}

static void on_request(struct vtimer *t)
{
    struct simulated_call *call = CONTAINER_OF(t, struct simulated_call, delivery);
    if (call->to == NULL || !call->to->is_up || call->to->process_id != call->to_process_id) {
        send_reply(call, ERR_UNAVAILABLE, 0, "connection refused");
        return;
    }
    if (!authenticate(call)) {
        send_reply(call, ERR_UNAVAILABLE, 0, "wrong node identity");
        return;
    }
    if (call->message.kind != PEER_LEASE) {
        bool is_accepted = cluster_receive(call->to->cluster, &call->message);
        bool is_relieved =
            call->message.kind == PEER_PING && cluster_has_relieved(call->to->cluster, call->message.from);
        send_reply(call, is_accepted ? 0 : ERR_UNAVAILABLE, is_relieved ? PEER_RELIEVED_MS : 0, NULL);
        return;
    }
    struct event ev = {.type = call->message.report.status == CHECK_NONE ? EVENT_RENEW : EVENT_REPORT,
                       .request = call->request,
                       .service = call->service,
                       .id = call->id,
                       .actor = call->message.actor,
                       .is_proxied = true};
    if (ev.type == EVENT_REPORT)
        ev.u.report = call->message.report;
    node_submit(call->to, &ev);
}

static struct node *find_node(struct nodes *all, const char *address)
{
    for (unsigned i = 0; i < all->n; i++)
        if (strcmp(all->node[i]->address, address) == 0)
            return all->node[i];
    return NULL;
}

/* Returns the copy, or NULL if `text` is NULL. */
static const char *copy_text(char out[TEXT_MAX], const char *text)
{
    if (text == NULL)
        return NULL;
    snprintf(out, TEXT_MAX, "%s", text);
    return out;
}

static void node_peers_send(struct peers *p, const struct peer_address *to, const struct proxy_request *request,
                            uint32_t timeout_ms, peer_done_fn *done, void *arg)
{
    struct node *from = ((struct node_peers *)(void *)p)->node;
    struct nodes *all = from->all;
    struct simulated_call *call = calloc(1, sizeof(*call) + strlen(request->id) + 1);
    must(call != NULL);
    call->request = PROXIED_BIT | ++all->n_peer_calls;
    call->from = from;
    call->to = find_node(all, to->address);
    call->to_process_id = call->to != NULL ? call->to->process_id : 0;
    snprintf(call->service, sizeof(call->service), "%s", request->service);
    strcpy(call->id, request->id);
    snprintf(call->token, sizeof(call->token), "%s", to->token);
    call->message = *request;
    call->message.service = call->service;
    call->message.id = call->id;
    call->message.from = from->name;
    call->message.report.note = copy_text(call->note, request->report.note);
    call->message.report.check = copy_text(call->check, request->report.check);
    if (request->actor != NULL) {
        call->actor = *request->actor;
        call->message.actor = &call->actor;
    }
    call->done = done;
    call->arg = arg;
    list_push(&all->peer_calls, &call->link);
    vtimer_init(&call->deadline, all->time, &from->host, on_deadline);
    vtimer_init(&call->delivery, all->time, call->to != NULL ? &call->to->host : &from->host, on_request);
    vtimer_arm(&call->deadline, (uint64_t)timeout_ms * 1000);
    all->n_pings += request->kind == PEER_PING;
    call->was_blocked = call->to != NULL && all->is_blocked[from->index][call->to->index];
    bool is_lost = call->was_blocked || (call->to != NULL && rng_chance(&all->rng, all->links.lost_permille));
    call->is_answered = is_lost;
    if (!is_lost)
        vtimer_arm(&call->delivery, latency_us(all));
}

const struct peers_vtable node_peers_vtable = {.request = node_peers_send};

bool node_peers_reply(struct node *n, const struct effect *reply)
{
    if ((reply->u.reply.request & PROXIED_BIT) == 0)
        return false;
    for (struct list *at = n->all->peer_calls.next; at != &n->all->peer_calls; at = at->next) {
        struct simulated_call *call = CONTAINER_OF(at, struct simulated_call, link);
        if (call->request == reply->u.reply.request) {
            must(call->to == n && !call->is_answered);
            send_reply(call, reply->u.reply.code, reply->u.reply.lease_ms, reply->u.reply.text);
            return true;
        }
    }
    must(false); /* No pending request matches, so the node has replied twice. */
    return false;
}

static struct simulated_call *find_pending_call(struct node *n)
{
    for (struct list *at = n->all->peer_calls.next; at != &n->all->peer_calls; at = at->next) {
        struct simulated_call *call = CONTAINER_OF(at, struct simulated_call, link);
        if (call->from == n && call->done != NULL)
            return call;
    }
    return NULL;
}

void node_peers_abort(struct node *n)
{
    struct simulated_call *call;
    for (unsigned rounds = 0; (call = find_pending_call(n)) != NULL; rounds++) {
        must(rounds < ROUNDS_MAX);
        /* The request may still reach its destination after the sender has exited. */
        complete_call(call, ERR_UNAVAILABLE, "the node ends");
        if (call->is_answered)
            release(call);
    }
    for (struct list *at = n->all->peer_calls.next, *next; at != &n->all->peer_calls; at = next) {
        call = CONTAINER_OF(at, struct simulated_call, link);
        next = at->next;
        if (call->to == n && !call->is_answered && !vtimer_is_armed(&call->delivery))
            send_reply(call, ERR_UNAVAILABLE, 0, "connection reset");
    }
}

void node_peers_fini(struct nodes *all)
{
    while (!list_is_empty(&all->peer_calls))
        release(CONTAINER_OF(all->peer_calls.next, struct simulated_call, link));
}
