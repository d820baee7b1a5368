/* Reports in `rollcall doctor` the registered services that fail their health checks or whose names cause problems. The
 * server explains each failure, and the doctor only quotes it. */
#include "cli/doctor/doctor.h"

#include <string.h>

#include "base/text/cstr.h"
#include "cli/list/dotted.h"
#include "cli/list/owners.h"
#include "cli/overrides.h"
#include "cli/register/registration.h"
#include "control/health/io/port_check.h"
#include "model/spec/spec.h"

#define FAILING_SERVICES_MAX 3

/* Returns the explanation's sentence about its first instance with this value in the field, or NULL. */
static const char *first_example(const struct reply *explanation, const char *field, const char *value)
{
    const struct reply *instances = reply_field_list(explanation, "instances");
    for (size_t i = 0; i < instances->n; i++)
        if (strcmp(reply_field_text(&instances->items[i], field, ""), value) == 0)
            return reply_field_text(&instances->items[i], "text", NULL);
    return NULL;
}

/* Warns that the service has the `problem`, with one instance as an example: one with the finding, or if that is NULL,
 * a critical one. */
static void report_problem(struct doctor *d, const char *name, const char *problem, const char *finding)
{
    struct reply explanation;
    cli_fetch_optional(d->cli, "EXPLAIN", name, &explanation);
    owners_explain(d->cli, name, &explanation);
    const char *example = finding != NULL ? first_example(&explanation, "finding", finding)
                                          : first_example(&explanation, "state", "critical");
    if (example != NULL)
        doctor_report(d, DOCTOR_WARNING, "%s %s; %s; see rollcall explain %s", name, problem, example, name);
    else
        doctor_report(d, DOCTOR_WARNING, "%s %s; see rollcall explain %s", name, problem, name);
    reply_fini(&explanation);
}

/* Returns the finding of instances whose address refuses connections or is in doubt, or NULL if there are none. */
static const char *find_address_problem(const struct reply *service)
{
    if (reply_field(service, "closed") != NULL)
        return "closed";
    return reply_field(service, "unverified") != NULL ? "unverified" : NULL;
}

static void report_address_problem(struct doctor *d, const char *name, const char *finding)
{
    buf_puts(&d->advice, "Start the program, and let it listen on the instance's address, or on all addresses.\n"
                         "If the port is redirected, give the instance the metadata " PORT_CHECK_KEY "=no.\n");
    if (strcmp(finding, "unverified") == 0)
        buf_puts(&d->advice, "If a check tests the server, omit its host, as in tcp://:PORT.\n");
    report_problem(d, name, "has an instance that may not be reachable", finding);
}

/* `states` maps each state that an instance of a service has to their number. */
static bool is_all_drained(const struct reply *states)
{
    size_t n_drained = (reply_field(states, "draining") != NULL) + (reply_field(states, "maintenance") != NULL);
    return n_drained > 0 && n_drained == states->n / 2;
}

/* Warns of the first few services in which nothing works or an address may refuse, and of any failure in the one that
 * the user has named. */
static void check_health(struct doctor *d, const struct packed_list *services, const char *requested)
{
    unsigned n_warnings = 0, n_address_warnings = 0;
    for (size_t i = 0; i < services->n; i++) {
        const struct reply *service = packed_get(services, i);
        const struct reply *states = reply_field_list(service, "states");
        const char *name = reply_field_text(service, "name", "");
        bool is_requested = label_equal(name, requested);
        bool is_served = reply_field_number(service, "served", 0) > 0;

        if (reply_field(service, "withheld") != NULL)
            doctor_report(d, DOCTOR_ERROR, "%s has crashed the server, and its names get SERVFAIL; see rollcall alerts",
                          name);
        if (is_all_drained(states))
            doctor_report(d, DOCTOR_WARNING, "all instances of %s are drained; see rollcall explain %s", name, name);

        const char *finding = find_address_problem(service);
        if (finding != NULL && (is_requested || n_address_warnings++ < FAILING_SERVICES_MAX))
            report_address_problem(d, name, finding);

        if (reply_field_number(states, "critical", 0) <= reply_field_number(service, "closed", 0))
            continue;
        if (reply_field(states, "passing") != NULL || reply_field(states, "warning") != NULL) {
            if (is_requested)
                report_problem(d, name, "has a critical instance", NULL);
        } else if (is_requested || n_warnings++ < FAILING_SERVICES_MAX) {
            report_problem(d, name, is_served ? "serves only critical instances" : "has no healthy instance", NULL);
        }
    }
}

static void report_overload(struct doctor *d, const char *service, const char *tag, const struct share_effect *effect)
{
    struct buf text = {0};
    share_effect_describe(effect, tag, &text);
    buf_printf(&d->advice, "Add instances %s the tag, or run: rollcall set %s --tag %s --share PERCENT\n",
               effect->is_tag_overloaded ? "with" : "without", service, tag);
    doctor_report(d, DOCTOR_WARNING, "the share of %s gives some instances over twice their usual traffic: %s", service,
                  buf_cstr(&text));
    buf_fini(&text);
}

/* Warns once of each service whose share overloads one side, anywhere. */
static void check_shares(struct doctor *d, const struct packed_list *services)
{
    for (size_t i = 0; i < services->n; i++) {
        const struct reply *share = reply_field_list(packed_get(services, i), "share");
        const struct reply *effects = reply_field_list(share, "effects");
        struct override o;
        if (effects->n == 0 || override_from_reply(share, &o, NULL) != 0)
            continue;
        for (size_t k = 0; k < effects->n; k++) {
            const struct share_effect effect = share_effect_from_reply(&effects->items[k]);
            if (effect.is_tag_overloaded || effect.are_others_overloaded) {
                report_overload(d, o.service, o.group, &effect);
                break;
            }
        }
    }
}

/* Warns of each service that a static name keeps out of DNS. */
static void check_hidden(struct doctor *d, const struct packed_list *services)
{
    for (size_t i = 0; i < services->n; i++) {
        const struct reply *service = packed_get(services, i);
        const char *name = reply_field_text(service, "name", "");
        if (reply_field(service, "hidden") == NULL || !service_name_is_in_dns(name))
            continue;
        doctor_report(d, DOCTOR_WARNING,
                      "the service %s is hidden by a static name; remove the A, AAAA, CNAME, NS or DNAME records of "
                      "%s from the server's zone files and reload it, or rename the service",
                      name, name);
    }
}

struct dot_warnings {
    struct doctor *doctor;
    char last[SERVICE_NAME_MAX + 1]; /* the service of the previous call */
    unsigned n_services;
};

static void warn_of_dot(void *arg, const char *service, const struct reply *instance)
{
    struct dot_warnings *w = arg;
    char reason[ERR_TEXT_MAX];
    if (strcmp(service, w->last) == 0)
        return;
    CSTR_COPY(w->last, service);
    if (w->n_services++ < FAILING_SERVICES_MAX)
        doctor_report(w->doctor, DOCTOR_WARNING, "%s; it comes from %s", service_name_explain_dot(service, reason),
                      reply_field_text(instance, "source", "?"));
}

static void check_dots(struct doctor *d, const struct packed_list *services)
{
    struct dot_warnings w = {.doctor = d};
    dotted_each(d->cli, services, warn_of_dot, &w);
    if (w.n_services > FAILING_SERVICES_MAX)
        doctor_report(d, DOCTOR_WARNING, "`rollcall ls` shows %u more with a dot", w.n_services - FAILING_SERVICES_MAX);
}

/* Gives the spelling for URLs of the requested name or, without one, of the first service that needs it. */
static void check_names(struct doctor *d, const struct packed_list *services, const char *requested)
{
    char note[URL_NOTE_MAX];
    bool has_note = registration_url_note(requested, note);
    for (size_t i = 0; requested[0] == '\0' && !has_note && i < services->n; i++)
        has_note = registration_url_note(reply_field_text(packed_get(services, i), "name", ""), note);
    if (has_note)
        doctor_report(d, DOCTOR_OK, "%s", note);
}

/* An instance that the server has refused is known only to the agent; see update_status in agent/io/leases.c. */
static void check_agent(struct doctor *d)
{
    char status[3 * ERR_TEXT_MAX];
    FILE *f = popen("systemctl show --value -p StatusText rollcall-agent 2>/dev/null", "re");
    if (f == NULL)
        return;
    if (fgets(status, sizeof(status), f) != NULL && status[0] != '\n')
        doctor_report(d, DOCTOR_WARNING, "the agent %.*s", (int)strcspn(status, "\n"), status);
    pclose(f);
}

void doctor_services(struct doctor *d)
{
    char label[DOCTOR_NAME_MAX];
    const char *requested = d->requested_name != NULL ? doctor_service_label(d, label) : "";
    struct packed_list services = {0};
    if (d->info.len > 0) {
        struct pager list;
        cli_list_service(d->cli, NULL, false, &list);
        packed_add_all(&services, &list);
        connection_finish(d->cli, &list);
    }
    if (d->root[0] == '\0')
        check_agent(d);
    check_hidden(d, &services);
    check_dots(d, &services);
    check_health(d, &services, requested);
    check_shares(d, &services);
    check_names(d, &services, requested);
    packed_fini(&services);
}
