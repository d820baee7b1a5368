/* Presents health checks in Consul's format. Consul clients derive health from checks alone. Any other reason for
 * excluding an instance from DNS (draining, flap suppression, lease expiry) therefore appears as an extra critical
 * check. */
#include "http/consul/consul.h"

#include <stdio.h>

/* A check without a result takes the instance's status: critical, unless saved health was restored after a restart.
 * A check with a tag always passes, because clients would otherwise drop every instance that lacks the tag. */
static enum check_status status_at(const struct instance *i, uint16_t k)
{
    if (http_check_spec(i, k)->has_tag)
        return CHECK_PASSING;
    enum check_status status = k < instance_n_checks(i) ? i->checks->states[k].status
                                                        : check_status_parse(spec_check_meta(i->spec, META_RESULT, k));
    return status != CHECK_NONE ? status : consul_instance_status(i);
}

static void fill_real(const struct instance *i, uint16_t k, struct consul_check *out)
{
    const struct check_spec *spec = http_check_spec(i, k);
    const char *name = spec_check_meta(i->spec, META_CHECKNAME, k), *notes = spec_check_meta(i->spec, META_NOTES, k);
    const char *output = k < instance_n_checks(i) ? i->checks->states[k].output : NULL;
    output = output != NULL ? output : spec_check_meta(i->spec, META_OUTPUT, k);
    snprintf(out->name, sizeof(out->name), name != NULL ? "%s" : "Service '%s' check",
             name != NULL ? name : i->service->name);
    http_check_id(i, k, out->id);
    out->status = status_at(i, k);
    out->output = output != NULL ? output : "";
    out->notes = notes != NULL ? notes : "";
    out->type = spec->type == CHECK_HTTPS   ? "http"
                : spec->type == CHECK_TLS   ? "tcp"
                : spec->type == CHECK_GRPCS ? "grpc"
                                            : check_type_name(spec->type);
}

/* Builds the synthetic critical check for an instance state that the real checks do not explain. */
static void fill_synthetic(const struct instance *i, struct consul_check *out)
{
    char id[HTTP_ID_MAX];
    bool is_drained = i->is_draining || i->state == STATE_MAINTENANCE;
    snprintf(out->id, sizeof(out->id), "%s:%.512s", is_drained ? "_service_maintenance" : "_service_state",
             http_service_id(i, id));
    snprintf(out->name, sizeof(out->name), "%s", is_drained ? "Service Maintenance Mode" : "Service State");
    out->status = CHECK_CRITICAL;
    out->notes = is_drained ? "Maintenance mode is enabled for this service, but no reason was provided." : "";
    out->notes = i->is_host_drained ? instance_drain_reason(i) : out->notes;
    out->output = instance_state_name(i->state);
    out->type = is_drained ? "maintenance" : "state";
}

bool consul_check_at(const struct instance *i, uint16_t k, struct consul_check *out)
{
    uint16_t n = http_n_checks(i);
    enum check_status worst = CHECK_PASSING;
    if (k < n) {
        fill_real(i, k, out);
        return true;
    }
    for (uint16_t c = 0; c < n; c++)
        worst = status_at(i, c) > worst ? status_at(i, c) : worst;
    if (k > n || (!i->is_draining && !i->is_host_drained && consul_instance_status(i) <= worst))
        return false;
    fill_synthetic(i, out);
    return true;
}

/* ── JSON ── */

static void write_head(struct json *j, const char *node, const struct consul_check *c)
{
    json_text(j, "Node", node);
    json_text(j, "CheckID", c->id);
    json_text(j, "Name", c->name);
    json_text(j, "Status", consul_status(c->status));
    json_text(j, "Notes", c->notes);
    json_text(j, "Output", c->output);
}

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

void consul_check(struct json *j, const char *key, const struct http_call *call, const struct instance *i,
                  const struct consul_check *c, uint64_t index)
{
    char id[HTTP_ID_MAX], output[CHECK_OUTPUT_MAX];
    struct consul_check shown = *c;
    if (!http_is_allowed(call, RIGHT_WRITE, i->service->name))
        shown.output = check_output_public(c->output, output);
    if (key != NULL)
        json_name(j, key);
    json_open(j, NULL, '{');
    write_head(j, consul_node_name(call->server, i), &shown);
    json_text(j, "ServiceID", http_service_id(i, id));
    json_text(j, "ServiceName", i->service->name);
    consul_tags(j, "ServiceTags", i);
    write_tail(j, c->type, index);
}

void consul_node_check(struct json *j, const char *node, bool is_down)
{
    const struct consul_check check = {.id = "serfHealth",
                                       .name = "Serf Health Status",
                                       .status = is_down ? CHECK_CRITICAL : CHECK_PASSING,
                                       .notes = "",
                                       .output =
                                           is_down ? "Agent not live or unreachable" : "Agent alive and reachable"};
    json_open(j, NULL, '{');
    write_head(j, node, &check);
    json_text(j, "ServiceID", "");
    json_text(j, "ServiceName", "");
    json_open(j, "ServiceTags", '[');
    json_close(j, ']');
    write_tail(j, "", 1);
}
