#include "cli/connection.h"

#include <stdlib.h>
#include <string.h>

#include "base/io/backoff.h"
#include "base/list.h"
#include "base/xalloc.h"
#include "client/freshness.h"
#include "model/registry/store.h"

struct kept_connection {
    struct client client;
    struct list link; /* in cli->idle */
    char server[];    /* as in struct client_options */
};

void connections_keep(struct cli *cli)
{
    cli->idle = xmalloc(sizeof(*cli->idle));
    list_init(cli->idle);
}

void connections_close(struct cli *cli)
{
    if (cli->idle == NULL)
        return;
    LIST_FOR_EACH_SAFE (struct kept_connection, c, cli->idle, link) {
        client_close(&c->client);
        free(c);
    }
    free(cli->idle);
}

static struct client *take(const struct cli *cli)
{
    if (cli->idle != NULL) {
        LIST_FOR_EACH (struct kept_connection, c, cli->idle, link) {
            if (strcmp(c->server, cli->client.server) != 0)
                continue;
            list_remove(&c->link);
            c->client.options = &cli->client;
            return &c->client;
        }
    }
    struct kept_connection *c = xmalloc(sizeof(*c) + strlen(cli->client.server) + 1);
    strcpy(c->server, cli->client.server);
    client_init(&c->client, &cli->client);
    return &c->client;
}

int connection_finish(const struct cli *cli, struct pager *p)
{
    struct kept_connection *c = CONTAINER_OF(p->client, struct kept_connection, client);
    pager_fini(p);
    if (cli->idle != NULL) {
        list_push(cli->idle, &c->link);
    } else {
        client_close(&c->client);
        free(c);
    }
    return p->error.code;
}

struct request {
    const char *const *argv;
    size_t n, n_short;
    struct reply unconfirmed; /* the latest refusal of a write that may yet take effect */
};

/* Selects the next server after an UNAVAILABLE reply. */
static void set_aside(struct request *r, struct pager *refusal)
{
    if (strstr(refusal->first.text, STORE_UNCONFIRMED) != NULL) {
        reply_fini(&r->unconfirmed);
        r->unconfirmed = reply_take(&refusal->first);
    }
    client_failover(refusal->client);
}

/* Makes at most one attempt per configured server. A kept connection may have been closed by a restart, or have a token
 * that has since been replaced, so its failure does not count. */
static int call_with_failover(struct request *r, struct pager *p)
{
    struct client *c = p->client;
    (void)!client_freshness_check(c, NULL); /* A failure closes a kept connection, and selects another server. */
    for (size_t servers_left = client_server_count(c);;) {
        bool is_kept = c->fd >= 0;
        pager_fini(p);
        if (!is_kept && client_open(c, &p->error) != 0)
            return p->error.code;
        int rc = pager_call(p, c, r->argv, r->n, r->n_short);
        if (is_kept && (rc == ERR_IO || reply_is_error(&p->first, "NOAUTH"))) {
            client_close(c);
            continue;
        }
        if (--servers_left == 0)
            return rc;
        if (reply_is_unavailable(&p->first))
            set_aside(r, p);
        else if (rc != ERR_IO) /* After that error, the client has moved to the next server. */
            return rc;
        if (rc == ERR_IO && servers_left == 1) /* A stale server is better than a fresh one that has just failed. */
            client_freshness_suspend_search();
    }
}

/* With cli->retries, it starts over after a pause while the last server is unavailable. If it gives up, an unconfirmed
 * write takes the place of later errors, which may say that nothing has changed. */
int connection_call(const struct cli *cli, const char *const *argv, size_t n, size_t n_short, struct pager *out)
{
    struct backoff backoff = backoff_new();
    struct request r = {.argv = argv, .n = n, .n_short = n_short};
    *out = (struct pager){.client = take(cli)};

    int rc = call_with_failover(&r, out);
    while (cli->retries && !backoff_is_exhausted(&backoff) && reply_is_unavailable(&out->first)) {
        set_aside(&r, out);
        backoff_sleep(&backoff);
        rc = call_with_failover(&r, out);
    }

    bool has_given_up = rc != 0 || reply_is_unavailable(&out->first);
    if (has_given_up && r.unconfirmed.text != NULL) {
        reply_fini(&out->first);
        out->first = reply_take(&r.unconfirmed);
        out->error.code = 0;
    }
    reply_fini(&r.unconfirmed);
    return out->error.code;
}
