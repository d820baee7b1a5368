/* Describes the nodes of a cluster. */
#include "render/render.h"

/* Returns "live" for a node with an etcd session. One without is "disconnected" until it is declared "down". A
 * node that is being removed on purpose is "leaving". */
static const char *state_name(const struct owner *node, const struct node_report *report)
{
    bool has_session = report->address != NULL;

    if (report->is_forgotten)
        return "leaving";
    if (has_session)
        return "live";
    return node->is_down ? "down" : "disconnected";
}

/* Writes a node, or nothing if it is not a member of the cluster. */
static void write_node(struct writer *w, const struct node_list *nodes, const struct owner *node)
{
    struct node_report report;
    bool is_member = nodes->report(nodes, node, &report);

    if (!is_member)
        return;
    writer_open_map(w, NULL);
    writer_text(w, "name", node->name);
    writer_text(w, "address", report.address);
    writer_text(w, "state", state_name(node, &report));
    writer_bool(w, "leader", report.is_leader);
    writer_bool(w, "self", node == nodes->self);
    writer_number(w, "instances", report.n_instances);
    writer_close_map(w);
}

void render_nodes(struct writer *w, const char *key, const struct node_list *nodes)
{
    writer_open_array(w, key);
    if (nodes != NULL)
        for (const struct owner *node = nodes->self; node != NULL; node = node->next)
            write_node(w, nodes, node);
    writer_close_array(w);
}
