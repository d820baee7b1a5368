/* Who tells people that etcd is lost: every node notices that, and nobody leads. It is the one that has led last or, if
 * that cannot be reached, the first by name that can.
 *
 * Each node asks those before it in that line, one after the other, until one answers. That one tells, and is asked
 * again later.
 *
 * What can go wrong: nodes that cannot reach each other each tell it. */
#include "config.h" /* _GNU_SOURCE */

#include <stdio.h>
#include <string.h>

#include "cluster/io/private.h"
#include "registry/check.h"

#define ANSWER_MS 2000
#define AGAIN_MS  10000

/* A text that sorts like the line. */
static void place_of(const struct cluster_node *x, char out[NODE_NAME_MAX + 1])
{
    (void)snprintf(out, NODE_NAME_MAX + 1, "%d%s", !x->is_leader, x->name);
}

/* Who stands first behind speaker.after, which becomes his place. False: nobody. */
static bool next_in_line(struct node *n, struct cluster_node *out)
{
    char place[NODE_NAME_MAX + 1], first[NODE_NAME_MAX + 1] = "";
    struct cluster_node x;
    for (size_t i = 0; cluster_node_at(n->cluster, i, &x); i++) {
        place_of(&x, place);
        if (x.is_live && strcmp(place, n->speaker.after) > 0 && (first[0] == '\0' || strcmp(place, first) < 0)) {
            strcpy(first, place);
            *out = x;
        }
    }
    strcpy(n->speaker.after, first);
    return first[0] != '\0';
}

static void answered(void *arg, int code, uint32_t lease_ms, const char *text)
{
    struct node *n = arg;
    (void)lease_ms, (void)text;
    n->speaker.is_asking = false;
    if (code != ERR_UNAVAILABLE) {
        n->speaker.after[0] = '\0';
        n->speaker.ask_ms = n->time->mono_ms + AGAIN_MS;
    }
}

bool node_speaks(struct node *n)
{
    struct speaker *s = &n->speaker;
    struct cluster_node x = {.name = NULL};
    if (s->is_found || s->is_asking || n->time->mono_ms < s->ask_ms)
        return s->is_found;
    if (!next_in_line(n, &x) || x.is_self) {
        s->is_found = true;
        return true;
    }
    const struct peer_address to = {
        .node = x.name, .address = x.address, .token = cluster_token_of(n->cluster, x.name)};
    const struct peer_question q = {.service = "", .id = "", .status = CHECK_NONE}; /* who refuses that is there */
    s->is_asking = true;
    n->peers->vtable->ask(n->peers, &to, &q, ANSWER_MS, answered, n);
    return false;
}
