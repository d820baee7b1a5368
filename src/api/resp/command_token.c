/* Handles the TOKEN command, which manages the access tokens that the server stores. The client generates a secret and
 * sends only its hash, so it can repeat a request whose reply was lost.
 *
 * It needs an admin token. While the server has no token at all, root and the server's user need none on a Unix socket,
 * and nobody else can create one: any local user could otherwise take an open server from its operator. */
#include <string.h>

#include "api/resp/command_private.h"
#include "api/resp/resp_backend.h"
#include "base/text/cstr.h"
#include "control/alerts/notice.h"
#include "model/spec/author.h"

/* ── TOKEN LIST ── */

static void write_usage(struct writer *w, const struct command_server *s, const char *name)
{
    const struct token_usage *usage = access_usage(s->tokens, name);

    writer_open_array(w, "clients");
    if (usage != NULL) {
        LIST_FOR_EACH (const struct token_use, use, &usage->uses, link) {
            writer_open_map(w, NULL);
            writer_text(w, "address", use->address);
            writer_number(w, "idle_ms", s->time->mono_ms - use->last_ms);
            writer_close_map(w);
        }
    }
    writer_close_array(w);
}

static void write_stored(struct writer *w, const struct stored_token *t, bool shows_hash)
{
    char text[TOKEN_RIGHTS_MAX + 1];

    writer_text(w, "name", t->name);
    writer_text(w, "source", "store");
    cstr_from_bytes(text, t->rights, t->rights_len);
    writer_text(w, "rights", text);
    writer_bool(w, "revoked", t->is_revoked);
    writer_number(w, "time_us", t->time_us);
    writer_text(w, "author", t->author[0] != '\0' ? t->author : NULL);
    if (shows_hash) {
        cstr_from_bytes(text, t->hash, TOKEN_HASH_LEN);
        writer_text(w, "hash", text);
    }
}

static void write_configured(struct writer *w, const struct configured_token *t)
{
    writer_text(w, "name", t->name);
    writer_text(w, "source", t->source);
    writer_text(w, "rights", t->rights);
    writer_bool(w, "revoked", false);
    writer_null(w, "time_us");
    writer_null(w, "author");
}

/* TOKEN LIST [HASHES|USAGE]: lists the stored tokens, and then this server's configured ones. Those never have a hash,
 * because an operator may have chosen a weak secret. */
static enum command_outcome list(struct command_call *call)
{
    struct resp_backend backend;
    bool shows_hashes = call->argc == 3 && command_is(&call->argv[2], "HASHES");
    bool shows_usage = call->argc == 3 && command_is(&call->argv[2], "USAGE");
    if (call->argc > 2 && !shows_hashes && !shows_usage)
        return command_bad_arg(call, 2, "HASHES or USAGE, as the last argument");

    struct writer *w = resp_backend_init(&backend, &call->reply);
    writer_open_array(w, NULL);
    uint64_t cursor = 0;
    const struct stored_token *stored;
    while ((stored = registry_next_token(call->server->registry, &cursor)) != NULL) {
        writer_open_map(w, NULL);
        write_stored(w, stored, shows_hashes);
        if (shows_usage)
            write_usage(w, call->server, stored->name);
        writer_close_map(w);
    }

    size_t index = 0;
    struct configured_token configured;
    while (access_next_configured(call->server->tokens, &index, &configured)) {
        writer_open_map(w, NULL);
        write_configured(w, &configured);
        if (shows_usage)
            write_usage(w, call->server, configured.name);
        writer_close_map(w);
    }
    writer_close_array(w);
    return COMMAND_REPLIED;
}

/* ── TOKEN CLIENTS ── */

/* The distinct addresses and interfaces of an open server's clients. */
struct client_list {
    const struct access_client *asker;
    struct actor items[TOKEN_CLIENTS_MAX];
    size_t n;
};

static void add_actor(struct client_list *l, struct actor by)
{
    if (l->n == TOKEN_CLIENTS_MAX || strcmp(by.token, ACTOR_ANONYMOUS) != 0)
        return;
    for (size_t i = 0; i < l->n; i++)
        if (strcmp(l->items[i].client, by.client) == 0 && strcmp(l->items[i].interface, by.interface) == 0)
            return;
    l->items[l->n++] = by;
}

static void add_connection(void *arg, const struct access_client *c)
{
    struct client_list *l = arg;
    struct access_client anonymous = *c;

    if (c == l->asker)
        return;
    access_login(&anonymous, NULL, NULL); /* An idle HTTP connection has no actor yet. */
    add_actor(l, anonymous.actor);
}

/* Returns true once the list is full. */
static bool add_author(void *arg, const struct alert_event *event)
{
    struct client_list *l = arg;
    add_actor(l, notice_actor(event));
    return l->n == TOKEN_CLIENTS_MAX;
}

/* Writes the clients that are connected to this server, and those that have recently made a change at any node. */
static void write_clients(struct writer *w, const struct command_call *call)
{
    const struct command_server *s = call->server;
    struct client_list l = {.asker = &call->client->access};

    if (s->each_client != NULL)
        s->each_client(s->daemon, add_connection, &l);
    (void)alert_history_find_back(s->alerts, add_author, &l);
    writer_open_array(w, "clients");
    for (size_t i = 0; i < l.n; i++) {
        writer_open_map(w, NULL);
        writer_text(w, "client", l.items[i].client);
        writer_text(w, "interface", l.items[i].interface);
        writer_close_map(w);
    }
    writer_close_array(w);
}

static bool is_of_local_agent(const struct instance_spec *spec)
{
    return attribute_count(spec, ATTRIBUTE_HOST_NAME) > 0 && author_reach(spec_author(spec)) != REACH_NETWORK;
}

static bool has_lease(const struct service *s, bool ignores_local_agent)
{
    LIST_FOR_EACH (const struct instance, i, &s->ordered, link)
        if (i->spec->lease_ms != 0 && !(ignores_local_agent && is_of_local_agent(i->spec)))
            return true;
    return false;
}

static void write_leased_services(struct writer *w, const struct registry *r, bool ignores_local_agent)
{
    size_t n = 0;

    writer_open_array(w, ignores_local_agent ? "leased_by_others" : "leased");
    for (const struct service *s = registry_each(r, NULL); s != NULL && n < TOKEN_CLIENTS_MAX;
         s = registry_each(r, s)) {
        if (!has_lease(s, ignores_local_agent))
            continue;
        writer_text(w, NULL, s->name);
        n++;
    }
    writer_close_array(w);
}

/* TOKEN CLIENTS: reports whether the server has a token. An open server adds the clients that the first token would
 * lock out, and the services whose leases they could no longer renew. */
static enum command_outcome describe_clients(struct command_call *call)
{
    struct resp_backend backend;
    struct writer *w = resp_backend_init(&backend, &call->reply);
    bool is_open = call->server->tokens == NULL;

    writer_open_map(w, NULL);
    writer_bool(w, "open", is_open);
    writer_bool(w, "has_tokens", access_has_tokens(call->server->tokens));
    if (is_open) {
        write_clients(w, call);
        write_leased_services(w, call->server->registry, false);
        write_leased_services(w, call->server->registry, true);
    }
    writer_close_map(w);
    return COMMAND_REPLIED;
}

/* ── writes ── */

static enum command_outcome submit(struct command_call *call, enum token_action action, const char *hash,
                                   const char *rights)
{
    const struct actor *actor = &call->client->access.actor;
    const struct token_request q = {.action = action,
                                    .name = call->argv[2].text,
                                    .hash = hash,
                                    .rights = rights,
                                    .author = actor_is_named(actor) ? actor->token : NULL,
                                    .wall_us = call->server->time->wall_us};

    call->event = (struct event){.type = EVENT_TOKEN, .actor = actor, .u.token = q};
    return COMMAND_EVENT;
}

/* Returns whether the client may change tokens because it has an admin token. Otherwise writes an error reply. */
static bool authorize_write(struct command_call *call)
{
    if (access_is_authenticated(&call->client->access))
        return command_authorize(call, RIGHT_ADMIN, NULL);
    if (access_has_tokens(call->server->tokens))
        command_fail_auth(call, "authentication required: send AUTH <token>");
    else
        command_fail(call, ERR_NOPERM,
                     "this server has no token yet; only root or the server's user can create the first one, "
                     "on a Unix socket in [registry] listen");
    return false;
}

/* Returns whether the request repeats one that has created its token. The client of a first token has no other with
 * which it could find that out. */
static bool is_repeated_by_operator(const struct command_call *call)
{
    const struct stored_token *t = registry_token(call->server->registry, call->argv[2].text);

    if (!call->client->access.is_privileged || t == NULL || t->is_revoked)
        return false;
    const struct resp_arg *rights = &call->argv[4];
    bool has_rights = t->rights_len == rights->len && memcmp(t->rights, rights->text, rights->len) == 0;
    return has_rights && token_has_hash(t, call->argv[3].text);
}

/* TOKEN CREATE|REPLACE <name> <hash> <rights> */
static enum command_outcome create(struct command_call *call, enum token_action action)
{
    bool is_first = access_may_create_first(&call->client->access, call->server->tokens);
    bool is_admin;
    struct err e;

    if (is_repeated_by_operator(call))
        return command_ok(call);
    if (!is_first && !authorize_write(call))
        return COMMAND_REPLIED;
    if (access_rights_check(call->argv[4].text, &is_admin, &e) != 0)
        return command_fail_err(call, &e);
    if (is_first && !is_admin)
        return command_fail(call, ERR_BADARG, "the first token must have the right admin, or nobody could create more");
    return submit(call, action, call->argv[3].text, call->argv[4].text);
}

/* TOKEN GRANT <name> <right> */
static enum command_outcome grant(struct command_call *call)
{
    const char *right = call->argv[3].text;
    struct buf rights = {0};
    struct err e;

    if (right[0] == '\0' || strpbrk(right, " \t") != NULL)
        return command_fail(call, ERR_BADARG, "expected one right, such as write=db");
    buf_printf(&rights, "admin %s", right); /* A quota is valid only beside another right. */
    int rc = access_rights_vet(buf_cstr(&rights), NULL, NULL, &e);
    buf_fini(&rights);
    return rc != 0 ? command_fail_err(call, &e) : submit(call, TOKEN_GRANT, NULL, right);
}

/* TOKEN REVOKE <name> [<hash>] */
static enum command_outcome revoke_token(struct command_call *call)
{
    return submit(call, TOKEN_REVOKE, call->argc > 3 ? call->argv[3].text : NULL, NULL);
}

static bool is_form(const struct command_call *call, const char *keyword, size_t argc_min, size_t argc_max)
{
    return command_is(&call->argv[1], keyword) && call->argc >= argc_min && call->argc <= argc_max;
}

enum command_outcome command_token(struct command_call *call)
{
    bool may_create_first = access_may_create_first(&call->client->access, call->server->tokens);

    if (call->client->is_node)
        return command_fail(call, ERR_NOAUTH, "only PEER is allowed on a connection between cluster nodes");
    if (is_form(call, "CREATE", 5, 5))
        return create(call, TOKEN_CREATE);
    if (is_form(call, "REPLACE", 5, 5))
        return create(call, TOKEN_REPLACE);
    if (is_form(call, "REVOKE", 3, 4))
        return authorize_write(call) ? revoke_token(call) : COMMAND_REPLIED;
    if (is_form(call, "GRANT", 4, 4))
        return authorize_write(call) ? grant(call) : COMMAND_REPLIED;
    if (is_form(call, "CLIENTS", 2, 2))
        return may_create_first || authorize_write(call) ? describe_clients(call) : COMMAND_REPLIED;

    if (!may_create_first && !command_authorize(call, RIGHT_ADMIN, NULL))
        return COMMAND_REPLIED;
    if (command_is(&call->argv[1], "LIST"))
        return list(call);
    if (is_form(call, "REMAINS", 3, 3) || is_form(call, "LEASES", 3, 3))
        return command_token_remains(call);
    return command_bad_arg(call, 1,
                           "LIST, CREATE name hash rights, REPLACE name hash rights, GRANT name right, REVOKE name, "
                           "REMAINS name, LEASES name or CLIENTS");
}
