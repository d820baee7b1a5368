#include "config.h" /* WITH_ETCD, WITH_HTTP */

#include "daemon/schema.h"

#include "base/array.h"
#include "platform/config/option.h"
#include "platform/etcd/options.h"
#include "nameserver/forward/options.h"
#include "control/health/options.h"
#include "api/http/options.h"
#include "control/notify/options.h"
#include "control/store/options.h"
#include "control/sync/options.h"

static const struct config_section *const sections[] = {
    &server_section,  &dns_section,    &forward_section, &access_section, &registry_section,
    &http_section,    &health_section, &store_section,   &etcd_section,   &consul_section,
    &service_section, &region_section, &script_section,  &notify_section,
};

static const struct config_requirement requirements[] = {
    {SCHEMA_HTTP, "--without-http", &http_section, NULL, NULL},
    {SCHEMA_ETCD, "--without-etcd", &etcd_section, NULL, NULL},
    {SCHEMA_ETCD, "--without-etcd", &store_section, "type", "etcd"},
};

/* Checks the [etcd] section against the rest of the configuration, after all sections have been read. */
static int verify(const struct ini_file *d, const struct config *c, struct err *e)
{
    return etcd_config_verify(ini_find_section(d, &etcd_section), c, config_is_cluster(c), e);
}

const struct config_schema daemon_schema = {
    .sections = sections,
    .n_sections = ARRAY_LEN(sections),
    .requirements = requirements,
    .n_requirements = ARRAY_LEN(requirements),
    .missing_parts = (WITH_ETCD ? 0 : SCHEMA_ETCD) | (WITH_HTTP ? 0 : SCHEMA_HTTP),
    .verify = verify,
};
