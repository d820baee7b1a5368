/* Determines which module of nsswitch.conf(5) resolves a name. It follows the rules of glibc: a failed lookup continues
 * with the next module unless an action ends it, and a module that does not handle the name is "unavailable".
 *
 * nss-mdns resolves names under .local with multicast DNS. Since 0.14, it handles only names with two labels and leaves
 * web.service.local to DNS, unless /etc/mdns.allow lists other domains. Its `minimal` modules ignore that file.
 *
 * The doctor cannot ask the C library, which uses the very configuration under test, and does not reveal which module
 * has answered. */
#include "config.h" /* _GNU_SOURCE */

#include "cli/doctor/host_files.h"

#include <string.h>
#include <strings.h>

#include "base/text/ascii.h"
#include "base/text/cstr.h"

#define SPACES " \t\r"

enum status { SUCCESS, NOTFOUND, UNAVAIL };
static const char *const status_names[] = {"SUCCESS", "NOTFOUND", "UNAVAIL"};

/* Returns true if a line of mdns.allow is "*" or a domain above the name, with or without a leading dot. */
static bool is_allowed(const char *name, const char *line)
{
    while (*line != '\0') {
        size_t dots = strspn(line, ".");
        size_t len = strcspn(line + dots, "#\n" SPACES);
        for (const char *dot = strchr(name, '.'); dot != NULL; dot = strchr(dot + 1, '.'))
            if (line[0] == '*' || (strlen(dot + 1) == len && strncasecmp(dot + 1, line + dots, len) == 0))
                return true;
        line += strcspn(line, "\n");
        line += strspn(line, "\n");
    }
    return false;
}

/* Returns true if the mDNS module handles the name. */
static bool is_mdns_name(const char *module, const struct nss_lookup *q)
{
    if (q->mdns_allow != NULL && strstr(module, "_minimal") == NULL)
        return is_allowed(q->name, q->mdns_allow);
    return strcasecmp(q->name + strcspn(q->name, "."), ".local") == 0;
}

static bool is_mdns_module(const char *module)
{
    return ascii_has_prefix(module, "mdns");
}

/* Predicts the status that an NSS module returns for a name that exists only in DNS. */
static enum status module_status(const char *module, const struct nss_lookup *q)
{
    if (strcmp(module, "dns") == 0)
        return SUCCESS;
    if (strcmp(module, "resolve") == 0)
        return q->is_resolved_active ? SUCCESS : UNAVAIL;
    if (strcmp(module, "myhostname") == 0 && strcasecmp(q->hostname, q->name) == 0)
        return SUCCESS;
    if (is_mdns_module(module) && !is_mdns_name(module, q))
        return UNAVAIL;
    return NOTFOUND;
}

/* Returns true if the left side of an action, such as "NOTFOUND" or "!UNAVAIL", applies to the status. */
static bool applies_to(const char *condition, enum status status)
{
    if (condition[0] == '!')
        return strcasecmp(condition + 1, status_names[status]) != 0;
    return strcasecmp(condition, status_names[status]) == 0;
}

/* Returns true if a module's actions, such as "[NOTFOUND=return]", end the lookup for this status. The last action that
 * applies wins. Modifies `actions`. */
static bool ends_lookup(char *actions, enum status status)
{
    bool ends = status == SUCCESS;
    char *rest = NULL;
    for (char *word = strtok_r(actions, "[] \t\r", &rest); word != NULL; word = strtok_r(NULL, "[] \t\r", &rest)) {
        char *equals = strchr(word, '=');
        if (equals == NULL)
            continue;
        *equals = '\0';
        if (applies_to(word, status))
            ends = strcasecmp(equals + 1, "return") == 0;
    }
    return ends;
}

/* Returns the outcome of a lookup that ends at this module. */
static enum nss_outcome outcome_at(const char *module)
{
    if (strcmp(module, "dns") == 0)
        return NSS_DNS;
    if (strcmp(module, "resolve") == 0)
        return NSS_RESOLVE;
    return NSS_STOPPED;
}

/* Follows a list of modules, each with optional actions in brackets, until one ends the lookup. Records that module and
 * the outcome in `out`, and also any mDNS module that delays the lookup. If no module ends it, the outcome stays
 * unchanged. */
static void evaluate_modules(const char *at, const struct nss_lookup *q, struct nss_result *out)
{
    for (at += strspn(at, SPACES); *at != '\0'; at += strspn(at, SPACES)) {
        char module[sizeof(out->module)], actions[256] = "";
        size_t len = strcspn(at, SPACES "[");
        CSTR_COPY_N(module, at, len);
        at += len + strspn(at + len, SPACES);
        if (*at == '[') {
            len = strcspn(at, "]");
            CSTR_COPY_N(actions, at, len);
            at += len;
            if (*at == ']')
                at++;
        }

        enum status status = module_status(module, q);
        if (status == NOTFOUND && is_mdns_module(module))
            CSTR_COPY(out->slow_module, module);
        if (ends_lookup(actions, status)) {
            CSTR_COPY(out->module, module);
            out->outcome = outcome_at(module);
            return;
        }
    }
}

void nss_evaluate(char *text, const struct nss_lookup *q, struct nss_result *out)
{
    static const char database[] = "hosts:";
    char *rest = NULL;
    *out = (struct nss_result){.outcome = NSS_NO_DNS};
    for (char *line = strtok_r(text, "\n", &rest); line != NULL; line = strtok_r(NULL, "\n", &rest)) {
        line += strspn(line, SPACES);
        line[strcspn(line, "#")] = '\0';
        if (ascii_has_prefix(line, database)) {
            evaluate_modules(line + strlen(database), q, out);
            return;
        }
    }
    evaluate_modules("files dns", q, out); /* the default without a `hosts:` line */
}
