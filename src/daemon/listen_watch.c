/* Reports the configured listen addresses that this host does not have.
 *
 * A missing address is never fatal, even if no other is left: a server that starts before DHCP has none, and would
 * otherwise depend on its supervisor to retry. */
#include "daemon/listen_watch.h"

#include "base/log.h"
#include "api/http/options.h"

#define MISSING_REASON "this host does not have the address; it will be served when it appears"

/* Appends the `n` addresses of one option. */
static void add_option(struct listen_watch *w, const char *option, const struct config_listen *at, size_t n)
{
    for (size_t i = 0; i < n; i++)
        w->items[w->n++] = (struct watched_address){.at = &at[i], .option = option};
}

void listen_watch_init(struct listen_watch *w, const struct sockets *sockets)
{
    w->n = 0;
    if (!sockets->is_dns_from_systemd) /* systemd may have opened them in another network namespace. */
        add_option(w, "[dns] listen", sockets->dns, sockets->n_dns);
    add_option(w, "[registry] listen", sockets->registry.at, sockets->registry.n);
    add_option(w, "[http] listen", sockets->http.at, sockets->http.n);
    add_option(w, "[http] tls_listen", sockets->http_tls.at, sockets->http_tls.n);
    listen_watch_update(w);
}

static void log_state(const struct watched_address *item)
{
    char text[LISTEN_TEXT_MAX];
    listen_text(item->at, text);
    if (item->is_missing)
        log_event(LOG_LEVEL_WARN, "listen_address_missing", "address", text, "option", item->option, "reason",
                  MISSING_REASON, NULL);
    else
        log_event(LOG_LEVEL_INFO, "listen_address_appeared", "address", text, "option", item->option, NULL);
}

void listen_watch_update(struct listen_watch *w)
{
    for (size_t i = 0; i < w->n; i++) {
        struct watched_address *item = &w->items[i];
        bool is_missing = listen_is_missing(item->at);
        if (is_missing == item->is_missing)
            continue;
        item->is_missing = is_missing;
        log_state(item);
    }
}

size_t listen_watch_write_missing(const struct listen_watch *w, struct buf *out)
{
    char text[LISTEN_TEXT_MAX];
    size_t n_missing = 0;
    for (size_t i = 0; i < w->n; i++) {
        if (!w->items[i].is_missing)
            continue;
        if (n_missing > 0)
            buf_putc(out, ',');
        buf_puts(out, listen_text(w->items[i].at, text));
        n_missing++;
    }
    return n_missing;
}

void listen_watch_test(const struct config *c, FILE *out)
{
    const struct config_http *http = http_config(c);
    struct listen_watch w = {.n = 0};
    add_option(&w, "[dns] listen", c->dns.listen, c->dns.n_listen);
    add_option(&w, "[registry] listen", c->registry.listen, c->registry.n_listen);
    add_option(&w, "[http] listen", http->listen, http->n_listen);
    add_option(&w, "[http] tls_listen", http->tls_listen, http->n_tls_listen);
    for (size_t i = 0; i < w.n; i++) {
        const struct watched_address *item = &w.items[i];
        if (listen_is_missing(item->at))
            fprintf(out, "rollcalld: warning: %s in %s: %s\n", item->at->text, item->option, MISSING_REASON);
    }
}
