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

int backup_source_open(struct server_tour *tour, bool *is_stale, struct err *e)
{
    struct client *c = &tour->client;
    size_t latest_index = SIZE_MAX;
    uint64_t latest_revision = 0;

    *is_stale = false;
    while (server_tour_next(tour, e)) {
        int rc = catch_up(c, e);
        if (rc == 0)
            return 0;
        uint64_t revision;
        if (rc != ERR_UNAVAILABLE || !read_revision(c, &revision))
            continue;
        if (latest_index == SIZE_MAX || revision > latest_revision) {
            latest_index = c->server_index;
            latest_revision = revision;
        }
    }
    if (latest_index == SIZE_MAX)
        return e->code;

    *is_stale = true;
    c->server_index = latest_index;
    return client_open(c, e);
}
