/* Writes the list of the cluster's nodes in API replies, as JSON or RESP. */
#include <stdio.h>
#include <string.h>

#include "base/minmax.h"
#include "base/text/cstr.h"
#include "platform/config/digest.h"
#include "api/render/render.h"

/* Returns "live" for a node with an etcd session, unless it is "stale" or "unreachable": no session ends while etcd is
 * down. One without is "disconnected" until it is declared "down". A node that is being removed on purpose is
 * "leaving". */
static const char *state_name(const struct node_info *node, const struct node_report *report)
{
    bool has_session = report->address != NULL;

    if (report->is_forgotten)
        return "leaving";
    if (!has_session)
        return node->is_down ? "down" : "disconnected";
    if (report->is_stale)
        return "stale";
    return report->is_unreachable ? "unreachable" : "live";
}

/* ── settings that should agree ── */

/* Returns the digest of a node with a session, or NULL. */
static const char *digest_of(const struct node_list *nodes, const struct node_info *node)
{
    struct node_report report;

    (void)nodes->report(nodes, node, &report);
    return report.address != NULL ? report.digest : NULL;
}

static size_t count_equal(const struct node_list *nodes, const char *digest)
{
    size_t n = 0;

    for (const struct node_info *node = nodes->self; node != NULL; node = node->next) {
        const char *other = digest_of(nodes, node);
        if (cstr_equal(other, digest))
            n++;
    }
    return n;
}

/* Returns the node with which the others are compared: the first by name of those with the most common settings. It is
 * NULL if no node has a digest. */
static const struct node_info *find_reference(const struct node_list *nodes)
{
    const struct node_info *best = NULL;
    size_t n_best = 0;

    for (const struct node_info *node = nodes->self; node != NULL; node = node->next) {
        const char *digest = digest_of(nodes, node);
        if (digest == NULL)
            continue;
        bool is_like_best = best != NULL && strcmp(digest, digest_of(nodes, best)) == 0;
        size_t n = is_like_best ? n_best : count_equal(nodes, digest);
        if (n > n_best || (n == n_best && strcmp(node->name, best->name) < 0)) {
            best = node;
            n_best = n;
        }
    }
    return best;
}

struct comparison {
    const struct node_list *nodes;
    const struct node_info *reference;
    bool
        shows_names; /* The names of sections include those of services, which the client may not be allowed to read. */
};

/* Writes the settings in which a node differs from the reference node, and that node's name if there are any. */
static void write_differences(struct writer *w, const struct comparison *c, const struct node_info *node)
{
    char name[DIGEST_NAME_MAX], previous[DIGEST_NAME_MAX] = "";
    struct digest_cursor cursor = {.a = "", .b = ""};

    if (digest_of(c->nodes, node) != NULL)
        cursor = (struct digest_cursor){.a = digest_of(c->nodes, node), .b = digest_of(c->nodes, c->reference)};
    writer_open_array(w, "differences");
    while (digest_next_difference(&cursor, name)) {
        if (!c->shows_names && digest_is_section(name)) {
            size_t kind_len = strcspn(name, " ");
            snprintf(name + kind_len, sizeof(name) - kind_len, " *]");
        }
        if (strcmp(name, previous) != 0)
            writer_text(w, NULL, name);
        strcpy(previous, name);
    }
    writer_close_array(w);
    writer_text(w, "differs_from", previous[0] != '\0' ? c->reference->name : NULL);
}

/* ── nodes ── */

/* Returns the member of the cluster whose name follows `previous`, or NULL after the last one. */
static const struct node_info *next_by_name(const struct node_list *nodes, const char *previous)
{
    const struct node_info *next = NULL;
    struct node_report report;

    for (const struct node_info *node = nodes->self; node != NULL; node = node->next) {
        if (strcmp(node->name, previous) <= 0 || !nodes->report(nodes, node, &report))
            continue;
        if (next == NULL || strcmp(node->name, next->name) < 0)
            next = node;
    }
    return next;
}

static void write_node(struct writer *w, const struct comparison *c, const struct node_info *node)
{
    const struct node_list *nodes = c->nodes;
    struct node_report report;

    (void)nodes->report(nodes, node, &report);
    writer_open_map(w, NULL);
    writer_text(w, "name", node->name);
    writer_text(w, "address", report.address);
    writer_text(w, "state", state_name(node, &report));
    if (node->lost_us != 0)
        writer_number(w, "silent_since_us", node->lost_us);
    writer_bool(w, "leader", report.is_leader);
    writer_bool(w, "self", node == nodes->self);
    writer_number(w, "instances", report.n_instances);
    writer_number(w, "clock_ahead_seconds", (uint64_t)MAX(report.clock_skew_s, 0));
    writer_number(w, "clock_behind_seconds", (uint64_t)MAX(-report.clock_skew_s, 0));
    write_differences(w, c, node);
    writer_close_map(w);
}

void render_nodes(struct writer *w, const char *key, const struct render_context *context)
{
    const struct node_list *nodes = context->nodes;

    writer_open_array(w, key);
    if (nodes != NULL) {
        const struct comparison c = {.nodes = nodes,
                                     .reference = find_reference(nodes),
                                     .shows_names = access_allows(context->client, RIGHT_ADMIN, NULL)};
        for (const struct node_info *node = next_by_name(nodes, ""); node != NULL;
             node = next_by_name(nodes, node->name))
            write_node(w, &c, node);
    }
    writer_close_array(w);
}
