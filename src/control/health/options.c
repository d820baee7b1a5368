#include "control/health/options.h"

#include "platform/config/option.h"

#define AT(field) .offset = offsetof(struct config_health, field)

/* The registry implements flap suppression, so the flap options are copied into its options. */
static int finish(const struct ini_section *s, struct config *c, struct err *e)
{
    const struct config_health *o = s->values;
    c->registry.options.flap_changes = o->flap_changes;
    c->registry.options.flap_window_ms = o->flap_window_ms;
    c->registry.options.flap_suppress_ms = o->flap_suppress_ms;
    return 0;
}

static const struct option options[] = {
    {"health", "max_probes", &option_count, AT(max_probes), .value = "2048", .min = 1, .max = 10000,
     .help = "Maximum number of health check probes that run concurrently. Further probes are queued. A token without "
             "admin rights gets at most half of them, and one service at most three quarters of its token's share."},
    {"health", "allow", &option_networks, AT(allow), .count_offset = offsetof(struct config_health, n_allow),
     .value = "",
     .help = "Networks that health checks may probe, after name resolution and redirects. If empty, all are allowed. "
             "Link-local, multicast and cloud metadata addresses always need an entry within their own range, such as "
             "169.254.7.0/24."},
    {"health", "flap_changes", &option_count, AT(flap_changes), .value = "0", .max = 100, .sharing = OPTION_SHARED,
     .help =
         "Threshold for flap suppression. Each time that checks remove or return an instance increments a counter, "
         "which decays by flap_changes per flap_window. If the counter exceeds the threshold, the instance enters the "
         "state held and is excluded from DNS responses, initially for flap_hold. 0 disables flap suppression."},
    {"health", "flap_window", &option_duration, AT(flap_window_ms), .value = "5m", .min = 10 * SECOND, .max = DAY,
     .sharing = OPTION_SHARED,
     .help = "Period over which an instance's health changes are counted for flap suppression. A period without "
             "suppression also halves the duration of the next suppression."},
    {"health", "flap_hold", &option_duration, AT(flap_suppress_ms), .value = "30s", .min = SECOND,
     .max = FLAP_SUPPRESS_MAX_MS, .sharing = OPTION_SHARED,
     .help = "Time for which a flapping instance is first excluded from DNS responses. It doubles with each further "
             "suppression, up to 10 minutes."},
    {"health", "ca_file", &option_path, AT(ca_file), .value = "", .max = PATH_BYTES, .is_fixed = true,
     .help = "PEM file with the CA certificates used to verify the targets of https and grpcs health checks."},
};

const struct config_section health_section = {"health", OPTIONS(options), .size = sizeof(struct config_health),
                                              .finish = finish, .help = "Settings that apply to all health checks."};
