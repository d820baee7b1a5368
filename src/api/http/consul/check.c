/* Presents health checks in Consul's format. Consul clients derive health from checks alone. Any other reason for
 * excluding an instance from DNS (draining, flap suppression, lease expiry) therefore appears as an extra critical
 * check, and the failing check of an instance that is still served appears as passing. */
#include "api/http/consul/consul.h"
#include "control/alerts/alerts.h"

#include <stdio.h>

#include "base/minmax.h"
#include "base/text/cstr.h"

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
static void fill_real(const struct instance *i, uint16_t k, enum check_status overall, struct consul_check *out)
{
    const char *name = spec_check_meta(i->spec, META_CHECKNAME, k);
    const char *notes = spec_check_meta(i->spec, META_NOTES, k);
    http_check_id(i, k, out->id);
    if (name != NULL)
        CSTR_COPY(out->name, name);
    else
        strcpy(stpcpy(stpcpy(out->name, "Service '"), i->service->name), "' check");
    out->status = status_at(i, k, overall);
    out->output = output_at(i, k);
    out->public_len = k < instance_n_checks(i) ? i->checks->states[k].public_len : 0;
    bool is_external = spec_external_status(i->spec, k) != CHECK_NONE;
    out->is_remote = k >= instance_n_checks(i) && !is_external;
    out->notes = cstr_or_empty(notes);
    out->type = is_external ? "" : consul_type_name(instance_check_spec(i, k)->type);
}

/* Builds the synthetic critical check for an instance state that the real checks do not explain. */
static void fill_synthetic(const struct instance *i, struct consul_check *out)
{
    char id[HTTP_ID_MAX];
    http_service_id(i, id);
    if (i->drains != 0 || i->verdict.state == STATE_MAINTENANCE) {
        snprintf(out->id, sizeof(out->id), "_service_maintenance:%.512s", id);
        snprintf(out->name, sizeof(out->name), "Service Maintenance Mode");
        out->notes = "Maintenance mode is enabled for this service, but no reason was provided.";
        out->type = "maintenance";
    } else {
        snprintf(out->id, sizeof(out->id), "_service_state:%.512s", id);
        snprintf(out->name, sizeof(out->name), "Service State");
        out->notes = "";
        out->type = "state";
    }
    if (i->maintenance != 0)
        out->notes = instance_drain_reason(i);
    else if (drain_note_reason(instance_drain_note(i)) != NULL)
        out->notes = drain_note_reason(instance_drain_note(i));

    out->is_remote = false;
    out->status = CHECK_CRITICAL;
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
        fill_real(i, k, overall, out);
        return true;
    }
    if (k == n_real && needs_synthetic_check(i, overall)) {
        fill_synthetic(i, out);
        return true;
    }
    return false;
}

/* ── JSON ── */

/* Writes the members between Node and Output. */
static void write_head(struct json *j, const struct consul_check *c)
{
    json_text(j, "CheckID", c->id);
    json_text(j, "Name", c->name);
    json_text(j, "Status", consul_status(c->status));
    json_text(j, "Notes", c->notes);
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

static const char *shown_output(const struct http_call *call, const struct instance *i, const struct consul_check *c,
                                char buffer[CHECK_OUTPUT_MAX])
{
    if (c->is_remote && c->status == CHECK_CRITICAL)
        return alert_failure_reason(call->server->alert_events, i);
    if (!http_is_allowed(call, RIGHT_WRITE, i->service->name))
        return check_output_public(c->output, c->public_len, buffer);
    return c->output;
}

void consul_write_check(struct json *j, const char *key, const struct http_call *call, const struct instance *i,
                        const struct consul_check *c, uint64_t index)
{
    char id[HTTP_ID_MAX], output[CHECK_OUTPUT_MAX];
    if (key != NULL)
        json_name(j, key);
    json_open(j, NULL, '{');
    if (json_is_wanted(j, "Node"))
        json_text(j, "Node", consul_node_name(call->server, i));
    write_head(j, c);
    if (json_is_wanted(j, "Output"))
        json_text(j, "Output", shown_output(call, i, c, output));
    if (json_is_wanted(j, "ServiceID"))
        json_text(j, "ServiceID", http_service_id(i, id));
    json_text(j, "ServiceName", i->service->name);
    consul_write_tags(j, "ServiceTags", i);
    write_tail(j, c->type, index);
}

void consul_write_node_check(struct json *j, const struct http_server *s, const struct instance *i, const char *name,
                             bool is_down)
{
    struct consul_check check = {.id = "serfHealth", .name = "Serf Health Status", .notes = ""};
    if (is_down) {
        check.status = CHECK_CRITICAL;
        check.output = "Agent not live or unreachable";
    } else {
        check.status = CHECK_PASSING;
        check.output = "Agent alive and reachable";
    }
    json_open(j, NULL, '{');
    if (json_is_wanted(j, "Node"))
        json_text(j, "Node", name != NULL ? name : consul_node_name(s, i));
    write_head(j, &check);
    json_text(j, "Output", check.output);
    json_text(j, "ServiceID", "");
    json_text(j, "ServiceName", "");
    json_open(j, "ServiceTags", '[');
    json_close(j, ']');
    write_tail(j, "", 1);
}
