/* Simulated requests between nodes, in place of cluster/io/peers. A node proxies a renewal to the owner of the lease,
 * both authenticate with tokens from etcd, and the owner replies as it would to a client. Request and reply can each be
 * delayed or lost, in which case the sender times out. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/must.h"
#include "tests/sim/node.h"

/* Request id bit that marks a request as coming from another node instead of a client. */
#define PASSED     (UINT64_C(1) << (CORE_REQUEST_BITS - 1))
#define TEXT_MAX   256
#define ROUNDS_MAX 10000 /* Limit on the requests aborted at exit, since their callbacks can send new requests. */

struct question {
    struct list link;
    uint64_t request;
    struct node *from, *to; /* `to` is NULL if no node has the destination address. */
    unsigned to_life;       /* Process that ran on the destination node when the request was sent. */
    char service[64], id[64], note[TEXT_MAX];
    /* Mutual authentication: the request carries the receiver's token, and the reply carries the sender's token as
     * `proof`. */
    char token[PEER_TOKEN_MAX], proof[PEER_TOKEN_MAX];
    uint8_t status;
    bool has_note;
    struct vtimer travel, deadline;
    bool is_answered; /* The reply has been sent, or the request was lost and will get none. */
    peer_done *done;  /* Completion callback; NULL once the sender has timed out or exited. */
    void *arg;
    int code;
    uint32_t lease_ms;
    char text[ERR_TEXT_MAX];
};

static uint64_t travel_us(struct nodes *all)
{
    uint32_t most = rng_chance(&all->rng, all->links.late_permille) ? all->links.late_us : all->links.delay_us;
    return 50 + (most > 0 ? rng_below(&all->rng, most) : 0);
}

static void release(struct question *q)
{
    vtimer_disarm(&q->travel);
    vtimer_disarm(&q->deadline);
    list_remove(&q->link);
    free(q);
}

static void tell(struct question *q, int code, const char *text)
{
    peer_done *done = q->done;
    q->done = NULL;
    vtimer_disarm(&q->deadline);
    if (done != NULL)
        done(q->arg, code, q->lease_ms, text);
}

static void on_deadline(struct vtimer *t)
{
    struct question *q = CONTAINER_OF(t, struct question, deadline);
    q->lease_ms = 0;
    tell(q, ERR_UNAVAILABLE, "request timed out");
    if (q->is_answered && !vtimer_is_armed(&q->travel))
        release(q);
}

static void on_answer(struct vtimer *t)
{
    struct question *q = CONTAINER_OF(t, struct question, travel);
    if (q->done != NULL && q->proof[0] != '\0' && !cluster_knows_token(q->from->cluster, q->proof))
        q->code = ERR_UNAVAILABLE;
    tell(q, q->code, q->code != 0 ? q->text : "");
    release(q);
}

/* Sends the reply. If the simulated network drops it, the requesting node times out. */
static void answer(struct question *q, int code, uint32_t lease_ms, const char *text)
{
    struct nodes *all = q->from->all;
    q->is_answered = true;
    q->code = code;
    q->lease_ms = lease_ms;
    snprintf(q->text, sizeof(q->text), "%s", text != NULL ? text : "");
    if (q->done == NULL)
        release(q);
    else if (q->to == NULL ||
             !(all->is_cut[q->to->index][q->from->index] || rng_chance(&all->rng, all->links.lost_permille))) {
        vtimer_init(&q->travel, all->time, &q->from->host, on_answer);
        vtimer_arm(&q->travel, travel_us(all));
    }
}

/* Authenticates the two nodes with tokens that only cluster members can read from etcd. */
static bool is_trusted(struct question *q)
{
    const char *token = cluster_token_of(q->to->cluster, q->from->name);
    if (token == NULL || !cluster_knows_token(q->to->cluster, q->token))
        return false;
    snprintf(q->proof, sizeof(q->proof), "%s", token);
    return true;
}

static void on_question(struct vtimer *t)
{
    struct question *q = CONTAINER_OF(t, struct question, travel);
    if (q->to == NULL || !q->to->is_up || q->to->life != q->to_life) {
        answer(q, ERR_UNAVAILABLE, 0, "connection refused");
        return;
    }
    if (!is_trusted(q)) {
        answer(q, ERR_UNAVAILABLE, 0, "it is somebody else");
        return;
    }
    struct event ev = {.type = q->status == CHECK_NONE ? EVENT_RENEW : EVENT_REPORT,
                       .request = q->request,
                       .service = q->service,
                       .id = q->id,
                       .is_passed = true};
    if (ev.type == EVENT_REPORT) {
        ev.u.report.status = (enum check_status)q->status;
        ev.u.report.note = q->has_note ? q->note : NULL;
    }
    node_ask(q->to, &ev);
}

static struct node *find_node(struct nodes *all, const char *address)
{
    for (unsigned i = 0; i < all->n; i++)
        if (strcmp(all->node[i]->address, address) == 0)
            return all->node[i];
    return NULL;
}

static void node_peers_ask(struct peers *p, const struct peer_address *to, const struct peer_question *asked,
                           uint32_t timeout_ms, peer_done *done, void *arg)
{
    struct node *from = ((struct node_peers *)(void *)p)->node;
    struct nodes *all = from->all;
    struct question *q = calloc(1, sizeof(*q));
    must(q != NULL);
    q->request = PASSED | ++all->n_questions;
    q->from = from;
    q->to = find_node(all, to->address);
    q->to_life = q->to != NULL ? q->to->life : 0;
    snprintf(q->service, sizeof(q->service), "%s", asked->service);
    snprintf(q->id, sizeof(q->id), "%s", asked->id);
    snprintf(q->note, sizeof(q->note), "%s", asked->note != NULL ? asked->note : "");
    snprintf(q->token, sizeof(q->token), "%s", to->token);
    q->has_note = asked->note != NULL;
    q->status = asked->status;
    q->done = done;
    q->arg = arg;
    list_push(&all->questions, &q->link);
    vtimer_init(&q->deadline, all->time, &from->host, on_deadline);
    vtimer_init(&q->travel, all->time, q->to != NULL ? &q->to->host : &from->host, on_question);
    vtimer_arm(&q->deadline, (uint64_t)timeout_ms * 1000);
    bool is_lost =
        q->to != NULL && (all->is_cut[from->index][q->to->index] || rng_chance(&all->rng, all->links.lost_permille));
    q->is_answered = is_lost;
    if (!is_lost)
        vtimer_arm(&q->travel, travel_us(all));
}

const struct peers_vtable node_peers_vtable = {.ask = node_peers_ask};

bool node_peers_reply(struct node *n, const struct effect *reply)
{
    if ((reply->u.reply.request & PASSED) == 0)
        return false;
    for (struct list *at = n->all->questions.next; at != &n->all->questions; at = at->next) {
        struct question *q = CONTAINER_OF(at, struct question, link);
        if (q->request == reply->u.reply.request) {
            must(q->to == n && !q->is_answered);
            answer(q, reply->u.reply.code, reply->u.reply.lease_ms, reply->u.reply.text);
            return true;
        }
    }
    must(false); /* No pending request matches, so the node has replied twice. */
    return false;
}

static struct question *asked_by(struct node *n)
{
    for (struct list *at = n->all->questions.next; at != &n->all->questions; at = at->next) {
        struct question *q = CONTAINER_OF(at, struct question, link);
        if (q->from == n && q->done != NULL)
            return q;
    }
    return NULL;
}

void node_peers_end(struct node *n)
{
    struct question *q;
    for (unsigned rounds = 0; (q = asked_by(n)) != NULL; rounds++) {
        must(rounds < ROUNDS_MAX);
        /* The request may still reach its destination after the sender has exited. */
        tell(q, ERR_UNAVAILABLE, "the node ends");
        if (q->is_answered)
            release(q);
    }
    for (struct list *at = n->all->questions.next, *next; at != &n->all->questions; at = next) {
        q = CONTAINER_OF(at, struct question, link);
        next = at->next;
        if (q->to == n && !q->is_answered && !vtimer_is_armed(&q->travel))
            answer(q, ERR_UNAVAILABLE, 0, "connection reset");
    }
}

void node_peers_fini(struct nodes *all)
{
    while (!list_is_empty(&all->questions))
        release(CONTAINER_OF(all->questions.next, struct question, link));
}
