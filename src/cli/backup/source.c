#include "cli/backup/source.h"

#include "client/server_info.h"

/* Lets a cluster node catch up with the writes that other nodes have acknowledged. Any service will do for the request.
 * Returns 0, ERR_UNAVAILABLE if the node cannot, or an error of client_call. */
static int catch_up(struct client *c, struct err *e)
{
    struct reply reply;
    int rc = client_call(c, (const char *const[]){"LIST", "backup", "CONSISTENT"}, 3, &reply, e);
    if (rc != 0)
        return rc;
    if (reply_is_unavailable(&reply))
        rc = reply_to_error(&reply, e);
    reply_fini(&reply);
    return rc;
}

/* Gets the revision of a node's copy of the registry. Returns false if the node has not loaded one. */
static bool read_revision(struct client *c, uint64_t *revision)
{
    struct reply info;
    if (client_call(c, (const char *const[]){"INFO"}, 1, &info, NULL) != 0)
        return false;
    const char *text = reply_text(&info, "");
    const char *cluster = server_info_cluster(text);
    bool has_registry = cluster != NULL && server_info_number(cluster, "ready") == 1;
    *revision = server_info_number(text, "revision");
    reply_fini(&info);
    return has_registry;
}

void backup_source_init(struct backup_source *s, const struct client_options *options)
{
    server_tour_init(&s->tour, options);
    s->stale_index = SIZE_MAX;
    s->stale_revision = 0;
    s->is_stale = false;
}

int backup_source_next(struct backup_source *s, struct err *e)
{
    struct client *c = &s->tour.client;
    while (server_tour_next(&s->tour, e)) {
        int rc = catch_up(c, e);
        if (rc == 0)
            return 0;
        uint64_t revision;
        if (rc != ERR_UNAVAILABLE || !read_revision(c, &revision))
            continue;
        if (s->stale_index == SIZE_MAX || revision > s->stale_revision) {
            s->stale_index = c->server_index;
            s->stale_revision = revision;
        }
    }
    if (s->stale_index == SIZE_MAX)
        return e->code;

    s->is_stale = true;
    c->server_index = s->stale_index;
    return client_open(c, e);
}
