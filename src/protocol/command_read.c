/* Commands that read the registry: PICK selects one instance, LIST lists services or instances, and REGIONS shows which
 * regions serve each region's clients. LIST and REGIONS use maps (flat arrays in RESP2), so fields can be added without
 * breaking clients. */

#include "explain/explain.h"
#include "protocol/command_private.h"
#include "protocol/listing.h"

/* ── PICK ── */

static bool pick_options(struct command_call *call, const char **tag, const char **port)
{
    for (size_t i = 2; i < call->argc; i += 2) {
        const char **to = command_is(&call->argv[i], "TAG") ? tag : command_is(&call->argv[i], "PORT") ? port : NULL;
        if (to == NULL) {
            (void)command_bad_arg(call, i, "TAG t or PORT name");
            return false;
        }
        if (*to != NULL || i + 1 == call->argc) {
            (void)command_fail(call, ERR_BADARG, "argument %zu: %s %s", i, call->argv[i].text,
                               *to != NULL ? "is given twice" : "requires a value");
            return false;
        }
        *to = call->argv[i + 1].text;
    }
    return true;
}

enum command_outcome command_pick(struct command_call *call)
{
    struct pick_request request = {
        .service = call->argv[1].text, .client = call->client->address, .client_len = call->client->address_len};
    char address[ADDRESS_TEXT_MAX];
    struct publish_pick pick;
    struct err e;
    int r;

    if (!pick_options(call, &request.tag, &request.port))
        return COMMAND_REPLIED;
    r = publish_pick(call->server->publisher, &request, &pick, &e);
    if (r == ERR_NOTFOUND) { /* no instance is available, which is not a client error */
        resp_error(&call->reply, err_prefix(ERR_UNAVAILABLE), e.text);
        return COMMAND_REPLIED;
    }
    if (r != 0)
        return command_fail_err(call, &e);
    resp_array(&call->reply, 3);
    const struct host_addresses *resolved = registry_addresses(call->server->registry, pick.instance);
    resp_text(&call->reply, pick.address != NULL ? region_address_text(pick.address, address)
                                                 : spec_target(pick.instance->spec, resolved, address));
    resp_int(&call->reply, pick.port);
    resp_text(&call->reply, pick.instance->spec->id);
    return COMMAND_REPLIED;
}

/* ── LIST ── */

#define LISTING_FIRST_CHUNK 16384 /* bytes written immediately; the rest of a longer list is streamed */

bool command_is_consistent(const struct command *cmd, const struct command_call *call)
{
    bool is_list = cmd->run == command_list && command_is(&call->argv[call->argc - 1], "CONSISTENT");
    return (is_list || ((cmd->run == command_override || cmd->run == command_host) && call->argc > 2)) &&
           !call->client->is_node && access_allows(&call->client->access, RIGHT_ANY, NULL);
}

enum command_outcome command_start_listing(struct command_call *call, struct listing *listing)
{
    if (listing_pump(listing, call->server, &call->reply, LISTING_FIRST_CHUNK))
        listing_free(listing);
    else
        call->client->listing = listing;
    return COMMAND_REPLIED;
}

enum command_outcome command_list_matches(struct command_call *call, const char *host)
{
    struct override_host parsed = {.text = ""};
    struct listing *listing;
    struct err e;

    if (host != NULL && override_host_parse(host, &parsed, &e) != 0)
        return command_fail_err(call, &e);
    if (listing_new(call->server, &call->client->access, host != NULL ? NULL : OVERRIDE_SERVICE, &listing) != 0)
        return command_fail(call, ERR_NOMEM, "%s", err_string(ERR_NOMEM));
    listing_select(listing, &parsed);
    return command_start_listing(call, listing);
}

/* LIST [<service> [SECRETS]] [CONSISTENT]. With CONSISTENT, the caller has already completed an EVENT_SYNC. */
enum command_outcome command_list(struct command_call *call)
{
    struct listing *listing;
    size_t n = call->argc;
    struct err e;

    if (n > 1 && command_is(&call->argv[n - 1], "CONSISTENT"))
        n--;
    bool has_secrets = n > 2;
    if (n == 4 || (has_secrets && !command_is(&call->argv[2], "SECRETS")))
        return command_bad_arg(call, n - 1, n == 4 ? "CONSISTENT" : "SECRETS or CONSISTENT");
    if (has_secrets && !command_authorize(call, RIGHT_ADMIN, NULL))
        return COMMAND_REPLIED;
    n -= has_secrets;
    if (n == 2 && service_name_check(call->argv[1].text, &e) != 0)
        return command_fail_err(call, &e);
    if (n == 2 && !command_authorize(call, RIGHT_READ, call->argv[1].text))
        return COMMAND_REPLIED;
    if (listing_new(call->server, &call->client->access, n == 2 ? call->argv[1].text : NULL, &listing) != 0)
        return command_fail(call, ERR_NOMEM, "%s", err_string(ERR_NOMEM));
    if (has_secrets)
        listing_show_secrets(listing);
    return command_start_listing(call, listing);
}

/* ── REGIONS ── */

/* Writes the percentage of this region's traffic that each region serves, starting with the region itself. */
static void write_shares(struct command_call *call, const struct publish_shares *current, size_t region)
{
    const uint8_t *shares = &current->shares[region * current->n];
    size_t n_shares = 0;
    for (size_t k = 0; k < current->n; k++)
        n_shares += shares[k] > 0;
    resp_map(&call->reply, current->is_regional ? n_shares : 0);
    for (size_t i = 0; current->is_regional && i < current->n; i++) {
        size_t k = (region + i) % current->n;
        if (shares[k] == 0)
            continue;
        resp_text(&call->reply, publish_region_name(call->server->publisher, k));
        resp_int(&call->reply, spillover_percent(shares[k]));
    }
}

enum command_outcome command_regions(struct command_call *call)
{
    const struct service *s = registry_service(call->server->registry, call->argv[1].text);
    struct publish_shares current = {.n = 0};
    struct err e;

    if (service_name_check(call->argv[1].text, &e) != 0)
        return command_fail_err(call, &e);
    if (s != NULL)
        publish_shares(call->server->publisher, s, &current);
    resp_array(&call->reply, current.n);
    for (size_t i = 0; i < current.n; i++) {
        resp_map(&call->reply, 5);
        resp_text(&call->reply, "region");
        resp_text(&call->reply, publish_region_name(call->server->publisher, i));
        resp_text(&call->reply, "served");
        resp_int(&call->reply, current.served[i]);
        resp_text(&call->reply, "registered");
        resp_int(&call->reply, current.present[i]);
        resp_text(&call->reply, "expected");
        resp_int(&call->reply, current.expected[i]);
        resp_text(&call->reply, "answered_by");
        write_shares(call, &current, i);
    }
    return COMMAND_REPLIED;
}

/* ── EXPLAIN ── */

static enum command_outcome list_down(struct command_call *call)
{
    const struct alert_event *x;
    struct alert *at = NULL;
    size_t n = 0;
    while (alert_next_vanished(call->server->alerts, &call->client->access, NULL, &at) != NULL)
        n++;
    resp_array(&call->reply, n);
    while ((x = alert_next_vanished(call->server->alerts, &call->client->access, NULL, &at)) != NULL) {
        resp_map(&call->reply, 3);
        resp_field_text(&call->reply, "name", x->service);
        resp_field_int(&call->reply, "registered", 0);
        resp_field_int(&call->reply, "served", 0);
    }
    return COMMAND_REPLIED;
}

enum command_outcome command_explain(struct command_call *call)
{
    const struct command_server *s = call->server;
    const struct explain_request rq = {s->registry, s->publisher,          s->changelog,
                                       s->alerts,   &call->client->access, s->time};
    struct buf text;
    struct err e;
    if (call->argc == 1)
        return list_down(call);
    buf_init(&text, 0);
    struct json j = json_begin(&text, false);
    json_open(&j, NULL, '{');
    int rc = explain_name(&rq, call->argv[1].text, (const char *[2]){NULL}, &j, &e);
    if (rc == 0)
        resp_text(&call->reply, buf_cstr(&text));
    buf_fini(&text);
    return rc == 0 ? COMMAND_REPLIED : command_fail_err(call, &e);
}
