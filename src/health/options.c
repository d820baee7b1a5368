#include "health/options.h"

#include "base/duration.h"
#include "config/option.h"

#define AT(field) .offset = offsetof(struct config_health, field)

/* The registry implements flap damping, so its options receive these values. */
static int finish(const struct draft_section *s, struct config *c, struct err *e)
{
    const struct config_health *o = s->values;
    c->registry.options.flap_changes = o->flap_changes;
    c->registry.options.flap_window_ms = o->flap_window_ms;
    c->registry.options.flap_hold_ms = o->flap_hold_ms;
    c->registry.options.flap_hold_max_ms = o->flap_hold_max_ms;
    char first[DURATION_TEXT_MAX], longest[DURATION_TEXT_MAX];
    if (o->flap_hold_ms <= o->flap_hold_max_ms)
        return 0;
    return draft_error(s, "flap_hold", e, "%s is more than flap_hold_max, which is %s",
                       duration_format(o->flap_hold_ms, first), duration_format(o->flap_hold_max_ms, longest));
}

static const struct option options[] = {
    {"health", "max_probes", &option_count, AT(max_probes), .value = "2048", .min = 1, .max = 10000,
     .help = "Checks that run at the same time at most; the others wait for their turn."},
    {"health", "flap_changes", &option_count, AT(flap_changes), .value = "0", .max = 100,
     .help = "How often the checks may take an instance in and out of the answers within flap_window; with one change "
             "more it is held, out of the answers, for a while. 0: nobody is held."},
    {"health", "flap_window", &option_duration, AT(flap_window_ms), .value = "5m", .min = 10 * SECOND, .max = DAY,
     .help = "The time in which flap_changes changes are forgotten, one after the other; also the time without a hold "
             "after which the next hold is half as long."},
    {"health", "flap_hold", &option_duration, AT(flap_hold_ms), .value = "30s", .min = SECOND, .max = DAY,
     .help =
         "How long the first hold lasts; each further one lasts twice as long. Then the state is what the checks say."},
    {"health", "flap_hold_max", &option_duration, AT(flap_hold_max_ms), .value = "10m", .min = SECOND, .max = DAY,
     .help = "How long a hold lasts at most."},
    {"health", "ca_file", &option_path, AT(ca_file), .value = "", .max = PATH_BYTES, .is_fixed = true,
     .sample = "/etc/rollcall/ca.pem",
     .help = "PEM file of those who may sign the certificates that https and grpcs checks meet, in place of those that "
             "the system trusts."},
};

const struct config_section health_section = {"health", OPTIONS(options), .size = sizeof(struct config_health),
                                              .finish = finish, .help = "Health checks."};
