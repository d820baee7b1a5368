#include "cli/server_tour.h"

void server_tour_init(struct server_tour *t, const struct client_options *options)
{
    t->options = *options;
    t->first_index = t->n_passed = 0;
    client_init(&t->client, &t->options);
}

bool server_tour_next(struct server_tour *t, struct err *e)
{
    struct client *c = &t->client;
    size_t n_servers = client_server_count(c);
    bool is_first = t->n_passed == 0;
    if (t->n_passed == n_servers)
        return false;

    c->server_index = (t->first_index + t->n_passed) % n_servers;
    if (client_open(c, is_first ? e : NULL) != 0)
        return false;
    if (is_first)
        t->first_index = c->server_index;
    t->options.accepts_stale = true;

    size_t position = (c->server_index + n_servers - t->first_index) % n_servers;
    bool has_wrapped_around = position < t->n_passed;
    t->n_passed = has_wrapped_around ? n_servers : position + 1;
    return !has_wrapped_around;
}
