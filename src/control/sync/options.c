#include "control/sync/options.h"

#include <string.h>

#include "control/notify/options.h"
#include "platform/config/option.h"

#define AT(field) .offset = offsetof(struct config_consul, field)

/* The URL is logged and shown, so it must not contain the token. */
static int import_set(const struct option *row, const char *value, void *base, struct err *e)
{
    if (strpbrk(value, "@?#") != NULL)
        return err_set(e, ERR_BADARG, "expected a URL such as http://127.0.0.1:8500; put the token in token_file");
    return option_url.set(row, value, base, e);
}

static const struct option_type option_import = {"URL", .set = import_set, .clear = option_text_clear,
                                                 .is_portable = option_always_portable};

static const struct option options[] = {
    {"consul", "import", &option_import, AT(import), .value = "", .max = CONSUL_URL_MAX, .sharing = OPTION_SHARED,
     .help = "URL of a Consul agent whose instances are served together with the registered ones. Nothing is written "
             "to Consul. Set it on all nodes of a cluster. See the section Import from Consul of rollcalld(8)."},
    {"consul", "token_file", &option_path, AT(token_file), .value = "", .max = PATH_BYTES,
     .help = "File whose first line is a Consul ACL token that may read all nodes and services. The token is sent only "
             "to the import URL of this node's own configuration. If the shared settings name another, the import "
             "stalls."},
    {"consul", "ca_file", &option_path, AT(ca_file), .value = "", .max = PATH_BYTES,
     .help = "PEM file with the CA certificates used to verify Consul."},
};

const struct config_section consul_section = {"consul", OPTIONS(options), .size = sizeof(struct config_consul),
                                              .help = "Import from a running Consul, during a migration."};
