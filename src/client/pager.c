#include "client/pager.h"

static bool receive_item(struct pager *p)
{
    reply_fini(&p->item);
    if (p->n_unread == 0)
        return false;
    p->n_unread = client_receive(p->client, &p->item, &p->error) == 0 ? p->n_unread - 1 : 0;
    return p->error.code == 0;
}

int pager_receive(struct pager *p, struct client *c, size_t n_short)
{
    *p = (struct pager){.client = c};
    if (n_short == PAGER_WHOLE)
        return client_receive(c, &p->first, &p->error);
    if (client_receive_head(c, &p->first, &p->n_unread, &p->error) == 0 && p->n_unread <= n_short)
        while (receive_item(p))
            reply_append(&p->first, &p->item);
    return p->error.code;
}

int pager_call(struct pager *p, struct client *c, const char *const *argv, size_t n, size_t n_short)
{
    struct buf request = {0};
    *p = (struct pager){.client = c};
    client_encode(&request, argv, n);
    int rc = client_send(c, &request, &p->error);
    buf_fini(&request);
    return rc != 0 ? rc : pager_receive(p, c, n_short);
}

struct reply *pager_next(struct pager *p)
{
    while (p->error.code == 0 && (p->at < p->first.n || receive_item(p))) {
        struct reply *item = p->at < p->first.n ? &p->first.items[p->at++] : &p->item;
        if (item->type != REPLY_NULL)
            return item;
    }
    return NULL;
}

int pager_fini(struct pager *p)
{
    if (p->n_unread > 0)
        client_close(p->client);
    p->n_unread = 0;
    reply_fini(&p->first);
    reply_fini(&p->item);
    return p->error.code;
}
