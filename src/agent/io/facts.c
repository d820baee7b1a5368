#include "agent/io/facts.h"

#include <string.h>

#include "base/hash.h"
#include "base/text/cstr.h"
#include "client/server_info.h"

static int update_directory(struct agent_facts *f, struct client *c, struct err *e)
{
    struct reply info;
    int rc = client_call(c, (const char *const[]){"INFO", "services"}, 2, &info, e);
    if (rc != 0)
        return rc;
    bool has_no_section = reply_is_error(&info, "BADARG"); /* A cluster node loads no files. */
    if (reply_is_error(&info, "NOAUTH")) {
        rc = err_set(e, ERR_NOAUTH, "%s", info.text);
    } else if (info.type == REPLY_ERROR && !has_no_section) {
        rc = err_set(e, ERR_UNAVAILABLE, "%s", info.text);
    } else {
        const char *text = reply_text(&info, "");
        server_info_field(text, "services_dir", f->server_dir, sizeof(f->server_dir));
        server_info_field(text, "services_dir_id", f->server_dir_id, sizeof(f->server_dir_id));
        f->server_files_hash = hash_text(text, 0);
    }
    reply_fini(&info);
    return rc;
}

void facts_set_token_file(struct agent_facts *f, const struct client_options *o)
{
    CSTR_COPY(f->token_file, cstr_or_empty(o->password_file));
}

int facts_update(struct agent_facts *f, const char *address, struct client *c, struct err *e)
{
    struct own_address own = f->own;
    int rc = update_directory(f, c, e);
    if (rc == 0)
        rc = own_address_update(&own, c, address != NULL || own.text[0] != '\0', e);
    if (rc == 0) /* Half a result would count as registered at the next attempt. */
        f->own = own;
    if (address != NULL) {
        CSTR_COPY(f->own.text, address);
        f->own.outer[0] = '\0';
    }
    return rc;
}

int facts_update_domains(struct agent_facts *f, struct client *c, struct err *e)
{
    struct reply info;
    int rc = client_call(c, (const char *const[]){"INFO", "dns"}, 2, &info, e);
    if (rc != 0)
        return rc;
    if (info.type != REPLY_ERROR) {
        const char *text = reply_text(&info, "");
        char domain[CHECK_HOST_MAX];
        memset(&f->domains, 0, sizeof(f->domains));
        for (unsigned i = 0; i < CONFIG_LIST_MAX && server_info_row(text, "domain_", i, domain, sizeof(domain)); i++)
            served_domains_add(&f->domains, domain);
        if (server_info_field(text, "own_subdomain", domain, sizeof(domain)) && domain[0] != '\0')
            served_domains_add(&f->domains, domain);
    }
    reply_fini(&info);
    return 0;
}

bool facts_equal(const struct agent_facts *a, const struct agent_facts *b)
{
    if (strcmp(a->token_file, b->token_file) != 0 || a->own.is_configured != b->own.is_configured)
        return false;
    bool has_same_addresses = strcmp(a->own.text, b->own.text) == 0 && strcmp(a->own.outer, b->own.outer) == 0;
    bool has_same_domains = memcmp(a->domains.names, b->domains.names, sizeof(a->domains.names)) == 0;
    return has_same_addresses && has_same_domains && a->server_files_hash == b->server_files_hash;
}
