/* An instance on its way from Consul's JSON, or from one that is registered and is to have other checks, to a
 * description. Private to http/.
 *
 *     consul_draft_read, or consul_draft_take ──► consul_draft_add_check ──► consul_draft_build */
#ifndef HTTP_CONSUL_DECODE_H
#define HTTP_CONSUL_DECODE_H

#include <jansson.h>

#include "http/consul/ids.h"
#include "http/http.h"
#include "registry/description_text.h"

struct draft_check {
    char spec[CHECK_SPEC_TEXT_MAX + 256]; /* what is too long is refused as a spec is */
    char kept_id[HTTP_ID_MAX];            /* of one that was there already; "" */
    const char *id, *name;                /* as given; NULL: Consul's default */
};

struct consul_draft {
    const char *service, *service_id, *node; /* as given; node: META_NODE or NULL */
    const char *apart;           /* the node of its agent, if that of another node has the same id; or NULL */
    struct description_input in; /* its lists are owned */
    char port[8], weight[8], priority[8], address[ADDRESS_TEXT_MAX];
    char id[INSTANCE_ID_MAX + 1];
    const char **tags, **specs;
    struct meta *meta;
    struct buf text;               /* of one that is registered: what the store has of it, */
    struct description_text parts; /* taken apart */
    struct draft_check *checks;
    size_t n_meta, n_checks;
    enum check_status initial; /* what the first status is said to be; CHECK_NONE: nothing */
    const char *note;
};

void consul_draft_fini(struct consul_draft *d);

/* A member of an object by its name in lower case and without '_': Consul takes ServiceID, service_id and serviceid.
 * NULL also if it is null. */
json_t *consul_member(const json_t *object, const char *folded);
/* A text; NULL if there is none. ERR_BADARG if it is something else. */
int consul_text(const json_t *object, const char *folded, const char **out, struct err *e) MUST_CHECK;

/* A service as agent/service/register has it (`name_key` "name"), or catalog/register ("service"). `json` must outlive
 * the draft. ERR_BADARG with Consul's words where it has some, ERR_NOMEM. Free it in any case. */
int consul_draft_read(struct consul_draft *d, const json_t *json, const char *name_key, struct err *e) MUST_CHECK;
/* One that is registered, whose description must outlive the draft. Each check keeps its CheckID. ERR_NOMEM. */
int consul_draft_take(struct consul_draft *d, const struct instance *i) MUST_CHECK;
/* One check more; one with the same CheckID is replaced. */
int consul_draft_add_check(struct consul_draft *d, const json_t *json, struct err *e) MUST_CHECK;
/* `address`: if it has none of its own. */
int consul_draft_build(struct consul_draft *d, const struct http_server *server, const char *address,
                       struct description **out, struct err *e) MUST_CHECK;

/* ── of the handlers that read a body (register.c) ── */

/* NULL: it is no JSON object, and the reply says so. */
json_t *consul_body(struct http_call *call);
void consul_free_json(void *json);
enum check_status consul_read_status(const char *text); /* CHECK_NONE: it is none */
/* The reply to an event that was refused, and to one that was not: nothing, or `true` of the catalog. */
enum http_outcome consul_refused(struct http_call *call, const struct effect *answer);
enum http_outcome consul_done(struct http_call *call, bool is_catalog);

#endif
