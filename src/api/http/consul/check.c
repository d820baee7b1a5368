/* Presents health checks in Consul's format. Consul clients derive health from checks alone. Any other reason for
 * excluding an instance from DNS (draining, flap suppression, lease expiry) therefore appears as an extra critical
 * check, and the failing check of an instance that is still served appears as passing. */
#include "api/http/consul/consul.h"
#include "control/alerts/alerts.h"

#include "base/minmax.h"
#include "base/text/cstr.h"

/* What a check's object has beside its status. */
struct check_texts {
    char id[HTTP_ID_MAX], name[HTTP_ID_MAX];
    const char *notes, *output, *type;
    size_t public_len; /* of `output`; see struct check_output */
    bool is_remote;    /* Another node runs the check, so this one has no output. */
};

/* Returns the status to show for check `k`. One without a result takes `overall`, that of the instance. One that only
 * controls a tag always passes, because clients would otherwise drop every instance that lacks the tag. */
static enum check_status status_at(const struct instance *i, uint16_t k, enum check_status overall)
{
    if (instance_check_spec(i, k)->has_tag)
        return CHECK_PASSING;
    enum check_status status = outcome_status(instance_check_outcome(i, k));
    if (status == CHECK_NONE) /* A catalog check has its status in the metadata. */
        status = spec_external_status(i->spec, k);
    return status == CHECK_NONE ? overall : MIN(status, overall);
}

/* Returns the output of check `k`: that of its last run here, else the one that catalog/register stored, else "". */
static const char *output_at(const struct instance *i, uint16_t k)
{
    if (k < instance_n_checks(i) && i->checks->states[k].output != NULL)
        return i->checks->states[k].output;
    const char *stored = spec_check_meta(i->spec, META_OUTPUT, k);
    return cstr_or_empty(stored);
}

/* Consul has no separate types for checks with TLS. */
static const char *consul_type_name(enum check_type type)
{
    switch (type) {
    case CHECK_HTTPS:
        return "http";
    case CHECK_TLS:
        return "tcp";
    case CHECK_GRPCS:
        return "grpc";
    default:
        return check_type_name(type);
    }
}

/* Describes the instance's configured check `k`, as opposed to a synthetic one. `out` borrows from the instance. */
static void fill_real(const struct instance *i, uint16_t k, struct check_texts *out)
{
    const char *name = spec_check_meta(i->spec, META_CHECKNAME, k);
    const char *notes = spec_check_meta(i->spec, META_NOTES, k);
    if (name != NULL)
        CSTR_COPY(out->name, name);
    else
        strcpy(stpcpy(stpcpy(out->name, "Service '"), i->service->name), "' check");
    out->output = output_at(i, k);
    out->public_len = k < instance_n_checks(i) ? i->checks->states[k].public_len : 0;
    bool is_external = spec_external_status(i->spec, k) != CHECK_NONE;
    out->is_remote = k >= instance_n_checks(i) && !is_external;
    out->notes = cstr_or_empty(notes);
    out->type = is_external ? "" : consul_type_name(instance_check_spec(i, k)->type);
}

static bool is_in_maintenance(const struct instance *i)
{
    return i->drains != 0 || i->verdict.state == STATE_MAINTENANCE;
}

/* Describes the synthetic critical check for an instance state that the real checks do not explain. */
static void fill_synthetic(const struct instance *i, struct check_texts *out)
{
    if (is_in_maintenance(i)) {
        strcpy(out->name, "Service Maintenance Mode");
        out->notes = "Maintenance mode is enabled for this service, but no reason was provided.";
        out->type = "maintenance";
    } else {
        strcpy(out->name, "Service State");
        out->notes = "";
        out->type = "state";
    }
    if (i->maintenance != 0)
        out->notes = instance_drain_reason(i);
    else if (drain_note_reason(instance_drain_note(i)) != NULL)
        out->notes = drain_note_reason(instance_drain_note(i));

    out->is_remote = false;
    bool is_doubted = instance_is_healthy(i) && instance_grade(i) == GRADE_DOUBTFUL;
    out->output = is_doubted ? instance_finding_text(i) : instance_state_name(i->verdict.state);
    out->public_len = strlen(out->output);
}

/* Returns true if the instance is drained, or if its status is worse than that of all its real checks. */
static bool needs_synthetic_check(const struct instance *i, enum check_status overall)
{
    if (instance_is_drained(i))
        return true;
    enum check_status worst = CHECK_PASSING;
    for (uint16_t k = 0; k < instance_n_check_specs(i); k++) {
        enum check_status status = status_at(i, k, overall);
        worst = MAX(worst, status);
    }
    return overall > worst;
}

bool consul_check_at(const struct instance *i, enum check_status overall, uint16_t k, struct consul_check *out)
{
    uint16_t n_real = instance_n_check_specs(i);
    if (k < n_real) {
        *out = (struct consul_check){.index = k, .status = status_at(i, k, overall)};
        return true;
    }
    *out = (struct consul_check){.index = k, .status = CHECK_CRITICAL};
    return k == n_real && needs_synthetic_check(i, overall);
}

static bool is_synthetic(const struct instance *i, const struct consul_check *c)
{
    return c->index == instance_n_check_specs(i);
}

char *consul_check_id(const struct instance *i, const struct consul_check *c, char out[HTTP_ID_MAX])
{
    if (!is_synthetic(i, c))
        return http_check_id(i, c->index, out);
    char service_id[HTTP_ID_MAX];
    const char *prefix = is_in_maintenance(i) ? "_service_maintenance:" : "_service_state:";
    cstr_put(stpcpy(out, prefix), http_service_id(i, service_id), CONSUL_ID_MAX);
    return out;
}

/* ── JSON ── */

/* Writes the members from CheckID to Output. */
static void write_head(struct json *j, const struct check_texts *texts, enum check_status status)
{
    json_text(j, "CheckID", texts->id);
    json_text(j, "Name", texts->name);
    json_text(j, "Status", consul_status(status));
    json_text(j, "Notes", texts->notes);
    json_text(j, "Output", texts->output);
}

/* Writes the last members of a check, mostly placeholders, and closes its object. */
static void write_tail(struct json *j, const char *type, uint64_t index)
{
    json_text(j, "Type", type);
    json_text(j, "Interval", "");
    json_text(j, "Timeout", "");
    json_uint(j, "ExposedPort", 0);
    json_open(j, "Definition", '{');
    json_close(j, '}');
    json_uint(j, "CreateIndex", index);
    json_uint(j, "ModifyIndex", index);
    json_close(j, '}');
}

/* `buffer` may receive the output. */
static void fill_texts(const struct http_call *call, const struct instance *i, const struct consul_check *c,
                       struct check_texts *out, char buffer[CHECK_OUTPUT_MAX])
{
    consul_check_id(i, c, out->id);
    if (is_synthetic(i, c))
        fill_synthetic(i, out);
    else
        fill_real(i, c->index, out);

    if (out->is_remote && c->status == CHECK_CRITICAL)
        out->output = alert_failure_reason(call->server->alert_events, i);
    else if (!http_is_allowed(call, RIGHT_WRITE, i->service->name))
        out->output = check_output_public(out->output, out->public_len, buffer);
}

static bool wants_texts(const struct json *j)
{
    static const char *const keys[] = {"CheckID", "Name", "Notes", "Output", "Type"};
    for (size_t k = 0; k < ARRAY_LEN(keys); k++)
        if (json_is_wanted(j, keys[k]))
            return true;
    return false;
}

void consul_write_check(struct json *j, const struct http_call *call, const struct instance *i,
                        const struct consul_check *c, uint64_t index)
{
    static const struct check_texts unwanted = {.notes = NULL};
    char id[HTTP_ID_MAX], output[CHECK_OUTPUT_MAX];
    struct check_texts filled;
    const struct check_texts *texts = &unwanted;
    json_open(j, NULL, '{');
    if (wants_texts(j)) {
        fill_texts(call, i, c, &filled, output);
        texts = &filled;
    }

    if (json_is_wanted(j, "Node"))
        json_text(j, "Node", consul_node_name(call->server, i));
    write_head(j, texts, c->status);
    if (json_is_wanted(j, "ServiceID"))
        json_text(j, "ServiceID", http_service_id(i, id));
    json_text(j, "ServiceName", i->service->name);
    consul_write_tags(j, "ServiceTags", i);
    write_tail(j, texts->type, index);
}

void consul_write_node_check(struct json *j, const struct http_server *s, const struct instance *i, const char *name,
                             bool is_down)
{
    static const struct check_texts alive = {
        .id = "serfHealth", .name = "Serf Health Status", .notes = "", .output = "Agent alive and reachable"};
    static const struct check_texts down = {
        .id = "serfHealth", .name = "Serf Health Status", .notes = "", .output = "Agent not live or unreachable"};
    json_open(j, NULL, '{');
    if (json_is_wanted(j, "Node"))
        json_text(j, "Node", name != NULL ? name : consul_node_name(s, i));
    write_head(j, is_down ? &down : &alive, is_down ? CHECK_CRITICAL : CHECK_PASSING);
    json_text(j, "ServiceID", "");
    json_text(j, "ServiceName", "");
    json_open(j, "ServiceTags", '[');
    json_close(j, ']');
    write_tail(j, "", 1);
}
