/* Writes service instances with their health checks in API replies as JSON or RESP.
 *
 * An unset attribute is null, so that scripts see a stable shape. Only the fields that describe an exception are
 * omitted. */
#include "base/minmax.h"
#include "model/registry/addresses.h"
#include "nameserver/publish/publish.h"
#include "model/registry/cluster/host.h"
#include "model/registry/override/override.h"
#include "api/render/render.h"
#include "control/alerts/alerts.h"
#include "nameserver/hostnames/instances.h"
#include "model/spec/spec_text.h"

static uint64_t elapsed_ms(const struct render_context *context, uint64_t since_ms)
{
    uint64_t now_ms = context->time->now_ms;

    return now_ms > since_ms ? now_ms - since_ms : 0;
}

/* Returns a check's definition, in which only an admin who requested them sees the secrets. */
static const char *check_definition(const struct render_context *context, const struct check_spec *check,
                                    char buffer[CHECK_SPEC_TEXT_MAX])
{
    if (context->wants_secrets && access_allows(context->client, RIGHT_ADMIN, NULL))
        return check->text;
    return check_redact(check, buffer);
}

/* Returns a check's output, in which only a client that may write the service sees the response body. */
static const char *visible_output(const struct render_context *context, const struct instance *i,
                                  const struct check_state *state, char buffer[CHECK_SPEC_TEXT_MAX])
{
    if (state->output != NULL && access_allows(context->client, RIGHT_WRITE, i->service->name))
        return state->output;
    return check_output_public(state->output, state->public_len, buffer);
}

/* Writes a check's definition and latest result, and whether it is the instance's own or inherited from its service. */
static void write_check(struct writer *w, const struct render_context *context, const struct instance *i, size_t k)
{
    static const char *const witness_names[] = {[WITNESS_PENDING] = "pending",
                                                [WITNESS_ACCEPTED] = "accepted",
                                                [WITNESS_REFUSED] = "refused",
                                                [WITNESS_UNREACHED] = "unreached"};
    const struct check_state remote = {.since_ms = context->time->now_ms}; /* Only its owner has the details. */
    const struct check_state *state = k < instance_n_checks(i) ? &i->checks->states[k] : &remote;
    const struct check_spec *check = instance_check_spec(i, k);
    enum check_outcome outcome = instance_check_outcome(i, k);
    enum failure_kind failure = state->kind != FAILURE_NONE ? state->kind : outcome_failure(outcome);
    enum check_status external = k < i->spec->n_checks ? spec_external_status(i->spec, k) : CHECK_NONE;
    bool is_external = external != CHECK_NONE;
    char buffer[CHECK_SPEC_TEXT_MAX];

    writer_open_map(w, NULL);
    writer_text(w, "check", check_definition(context, check, buffer));
    if (check->has_tag)
        writer_text(w, "tag", check_tag(check, buffer));
    writer_text(w, "from", i->spec->n_checks > 0 ? "instance" : "service");
    writer_text(w, "status", check_status_name(is_external ? external : outcome_status(outcome)));
    writer_number(w, "since_ms", elapsed_ms(context, state->since_ms));
    writer_text(w, "output", is_external ? EXTERNAL_CHECK_OUTPUT : visible_output(context, i, state, buffer));
    if (is_external)
        writer_bool(w, "external", true);
    if (state->witness != WITNESS_NONE)
        writer_text(w, "witness", witness_names[state->witness]);
    if (failure != FAILURE_NONE)
        writer_text(w, "failure", failure_kind_name(failure));
    writer_close_map(w);
}

static void write_checks(struct writer *w, const struct render_context *context, const struct instance *i)
{
    writer_open_array(w, "checks");
    for (size_t k = 0; k < instance_n_check_specs(i); k++)
        write_check(w, context, i, k);
    writer_close_array(w);
}

static void write_ports(struct writer *w, const struct instance_spec *spec)
{
    writer_open_array(w, "ports");
    for (size_t k = 0; k < spec->n_ports; k++) {
        const struct named_port *port = &spec->more->ports[k];
        writer_open_map(w, NULL);
        writer_text(w, "name", port->name);
        writer_number(w, "number", port->number);
        writer_text(w, "protocol", port->is_udp ? "udp" : "tcp");
        writer_close_map(w);
    }
    writer_close_array(w);
}

/* Writes the field "check_tags": the tags that health checks have added to those that were registered. */
static void write_check_tags(struct writer *w, const struct instance_spec *spec)
{
    writer_open_array(w, "check_tags");
    for (size_t k = spec_n_registered_tags(spec); k < spec->n_tags; k++)
        writer_text(w, NULL, spec->more->tags[k]);
    writer_close_array(w);
}

/* Writes the attributes except the checks, which are listed with their state. */
static void write_attributes(struct writer *w, const struct render_context *context, const struct instance *i)
{
    const struct instance_spec *spec = i->spec;
    char source[SOURCE_MAX + 1];

    ATTRIBUTE_FOREACH (id)
        if (id == ATTRIBUTE_PORT)
            write_ports(w, spec);
        else if (id == ATTRIBUTE_SOURCE)
            writer_text(w, "source", registry_source(context->registry, i, source));
        else if (id != ATTRIBUTE_CHECK && !attribute_table[id].is_hidden)
            attribute_write(w, spec, id);
    if (spec->n_check_tags > 0)
        write_check_tags(w, spec);
}

/* Writes the lease's duration, its owner if that is another node, and its remaining time or null. Only the node that
 * owns a lease knows its remaining time. The time is capped at the lease duration, because a cluster node expires a
 * lease slightly later than it granted. */
static void write_lease(struct writer *w, const struct render_context *context, const struct instance *i)
{
    bool is_owned_elsewhere = i->remote_owner != NULL;
    uint64_t remaining_ms = render_remaining_ms(context, i->deadline_ms);

    writer_number(w, "lease_ms", i->spec->lease_ms);
    writer_text(w, "owner", is_owned_elsewhere ? i->remote_owner->name : NULL);
    if (is_owned_elsewhere || i->deadline_ms == UINT64_MAX)
        writer_null(w, "remaining_ms");
    else
        writer_number(w, "remaining_ms", MIN(remaining_ms, i->spec->lease_ms));
}

/* Writes the addresses of the instance's host name, the error of the latest lookup, and any limit reached. */
static void write_resolution(struct writer *w, const struct render_context *context, const struct instance *i)
{
    const struct address_set *addresses = registry_addresses(context->registry, i);
    char text[IP_ADDRESS_TEXT_MAX];

    writer_open_array(w, "resolved");
    for (unsigned k = 0; addresses != NULL && address_set_text(addresses, k, text) != NULL; k++)
        writer_text(w, NULL, text);
    writer_close_array(w);
    writer_text(w, "unresolved", host_instances_error(context->host_instances, i));
    const char *limit = host_instances_limit(context->host_instances, i);
    if (limit != NULL)
        writer_text(w, "incomplete", limit);
}

/* Writes what the server's SYNs have found at each address that has a result. */
static void write_tried(struct writer *w, const struct instance *i, uint32_t syns)
{
    const struct address_set tried = instance_tried_addresses(i, i->spec);
    char text[IP_ADDRESS_TEXT_MAX];

    writer_open_array(w, "tried");
    for (unsigned k = 0; address_set_text(&tried, k, text) != NULL; k++) {
        enum syn_result result = syns_get(syns, k);
        if (result == SYN_UNKNOWN)
            continue;
        writer_open_map(w, NULL);
        writer_text(w, "address", text);
        writer_text(w, "result", syn_result_names[result]);
        if ((syns_omitted(syns) & 1U << k) != 0)
            writer_text(w, "omitted", syn_failure_text(result));
        writer_close_map(w);
    }
    writer_close_array(w);
}

/* Writes the fields that appear only if they apply: an override, drains, the cause of a failure, an overdue
 * check, the latest passed probe, the addresses of a host name, and the results of SYNs. */
static void write_rare_fields(struct writer *w, const struct render_context *context, const struct instance *i)
{
    char reason[CHECKS_REASON_MAX];

    if (i->has_share)
        writer_bool(w, "by_share", true);
    if (i->has_override || i->has_share) {
        writer_number(w, "override_weight", instance_weight(i));
        writer_number(w, "override_priority", instance_priority(i));
    }
    if ((i->drains & DRAIN_KINDS) == DRAIN_STOPPING)
        writer_bool(w, "stopping", true);
    if (instance_is_drained(i))
        render_drain_fields(w, context, i);
    const char *cause = alert_failure_reason(context->alerts, i);
    if (cause[0] != '\0')
        writer_text(w, "cause", cause);
    if (instance_is_overdue(i) && !spec_is_checked_by_server(i->spec, i->service->policy.check))
        writer_text(w, "overdue", checks_reason(i->checks, reason));
    if (i->is_silent && i->remote_owner == NULL)
        writer_number(w, "silent_ms", elapsed_ms(context, i->checks->renewed_ms));
    else if (instance_is_overdue(i) && i->remote_owner == NULL) /* The store cannot mark it as silent. */
        writer_number(w, "silent_ms", i->checks->renew_timeout_ms);
    if (instance_has_lost_address(i, i->spec))
        writer_text(w, "address_lost", LOST_ADDRESS_REASON);
    if (instance_passed_ms(i) != 0) {
        writer_number(w, "passed_ms", elapsed_ms(context, instance_passed_ms(i)));
        writer_bool(w, "probed", instance_has_passed_since_drain(i));
    }
    if (i->spec->has_host)
        write_resolution(w, context, i);
    if (instance_shown_syns(i) != 0)
        write_tried(w, i, instance_shown_syns(i));
}

static void write_record_types(struct writer *w, unsigned records)
{
    writer_open_array(w, NULL);
    for (unsigned bit = 0; listed_record_names[bit] != NULL; bit++)
        if ((records & 1U << bit) != 0)
            writer_text(w, NULL, listed_record_names[bit]);
    writer_close_array(w);
}

/* Writes whether the instance is served and why, and what each of its names in DNS has of it. */
static void write_membership(struct writer *w, const struct render_context *context, const struct instance *i)
{
    enum served_reason reason = publish_listed(context->publisher, i, LISTED_SERVICE, "").reason;
    char label[LISTED_LABEL_SIZE];

    writer_bool(w, "served", served_rules[reason].is_served);
    writer_text(w, "reason", served_rules[reason].name);
    if (reason != REASON_PASSING)
        writer_text(w, "reason_text", served_rules[reason].text);
    writer_text(w, "grade", grade_name(instance_grade(i)));
    if (finding_is_notable(i->verdict.finding)) {
        writer_text(w, "finding", finding_rules[i->verdict.finding].name);
        writer_text(w, "finding_text", instance_finding_text(i));
    }

    writer_number(w, "srv_weight", instance_srv_weight(i));
    const char *stated_name = publish_stated_name(context->publisher, i);
    if (stated_name != NULL)
        writer_text(w, "stated_name", stated_name);
    if (publish_is_name_of_host(context->publisher, i->service, i->spec->id))
        writer_bool(w, "name_taken", true);

    writer_open_map(w, "records");
    for (size_t name = 0; name < listed_count(i->spec); name++) {
        if (!listed_label(i->spec, name, label))
            continue;
        const struct publish_membership m = publish_listed(context->publisher, i, name, label);
        if (m.is_published) {
            writer_key(w, label);
            write_record_types(w, m.records);
        }
    }
    writer_close_map(w);
}

static void write_instance_fields(struct writer *w, const struct render_context *context, const struct instance *i)
{
    char address[ADDRESS_TEXT_MAX];

    writer_text(w, "id", i->spec->id);
    writer_text(w, "address", spec_address(i->spec, address));
    writer_number(w, "port", i->spec->port);
    writer_text(w, "state", instance_state_name(i->verdict.state));
    write_membership(w, context, i);
    writer_bool(w, "draining", i->drains != 0);
    writer_number(w, "state_remaining_ms", render_remaining_ms(context, instance_state_end_ms(i)));
    write_lease(w, context, i);
    writer_number(w, "registered_ms", elapsed_ms(context, i->registered_ms));
    writer_number(w, "revision", i->revision);
    writer_text(w, "file", registry_file(context->registry, i));
    writer_text(w, "in_region", publish_region_of(context->publisher, i));
    write_rare_fields(w, context, i);
    write_attributes(w, context, i);
    write_checks(w, context, i);
}

void render_instance(struct writer *w, const struct render_context *context, const struct instance *i)
{
    writer_open_map(w, NULL);
    write_instance_fields(w, context, i);
    writer_close_map(w);
}

void render_host_instance(struct writer *w, const struct render_context *context, const struct instance *i)
{
    writer_open_map(w, NULL);
    writer_text(w, "service", i->service->name);
    write_instance_fields(w, context, i);
    writer_close_map(w);
}

void render_instance_summary(struct writer *w, const struct render_context *context, const struct instance *i)
{
    char address[ADDRESS_TEXT_MAX], source[SOURCE_MAX + 1];

    writer_open_map(w, NULL);
    writer_text(w, "service", i->service->name);
    writer_text(w, "id", i->spec->id);
    writer_text(w, "address", spec_address(i->spec, address));
    writer_number(w, "port", i->spec->port);
    writer_text(w, "state", instance_state_name(i->verdict.state));
    writer_text(w, "grade", grade_name(instance_grade(i)));
    writer_text(w, "source", registry_source(context->registry, i, source));
    attribute_write(w, i->spec, ATTRIBUTE_TAG);
    attribute_write(w, i->spec, ATTRIBUTE_META);
    attribute_write(w, i->spec, ATTRIBUTE_ADDR);
    attribute_write(w, i->spec, ATTRIBUTE_HOST_ADDRESS);
    write_ports(w, i->spec);
    if (i->spec->has_host)
        write_resolution(w, context, i);
    writer_close_map(w);
}
