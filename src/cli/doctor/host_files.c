/* Follows the rules of glibc: a failed lookup continues with the next module unless an action ends it, and a module
 * that does not handle the name is "unavailable".
 *
 * nss-mdns resolves names under .local with multicast DNS. Its `minimal` modules handle only names with two labels and
 * leave web.service.local to DNS. The other variants handle all .local names. */
#include "config.h" /* _GNU_SOURCE */

#include "cli/doctor/host_files.h"

#include <stdio.h>
#include <string.h>
#include <strings.h>

#define SPACES " \t\r"

enum status { SUCCESS, NOTFOUND, UNAVAIL };
static const char *const status_names[] = {"SUCCESS", "NOTFOUND", "UNAVAIL"};

static bool is_mdns_name(const char *name, bool is_minimal)
{
    size_t len = strlen(name), labels = 1;
    for (const char *at = name; *at != '\0'; at++)
        labels += *at == '.';
    return len > 6 && strcasecmp(name + len - 6, ".local") == 0 && (!is_minimal || labels == 2);
}

/* Predicts the status that an NSS module returns for a name that exists only in DNS. */
static enum status module_status(const char *module, const struct nss_lookup *q)
{
    if (strcmp(module, "dns") == 0)
        return SUCCESS;
    if (strcmp(module, "resolve") == 0)
        return q->is_resolved_active ? SUCCESS : UNAVAIL;
    if (strcmp(module, "myhostname") == 0)
        return strcasecmp(q->hostname, q->name) == 0 ? SUCCESS : NOTFOUND;
    if (strncmp(module, "mdns", 4) == 0)
        return is_mdns_name(q->name, strstr(module, "_minimal") != NULL) ? NOTFOUND : UNAVAIL;
    return NOTFOUND;
}

/* Returns true if a module's actions, such as "[NOTFOUND=return]", end the lookup for this status. */
static bool ends_lookup(char *actions, enum status status)
{
    bool ends = status == SUCCESS;
    char *rest = NULL;
    for (char *word = strtok_r(actions, "[] \t\r", &rest); word != NULL; word = strtok_r(NULL, "[] \t\r", &rest)) {
        bool is_negated = word[0] == '!';
        size_t len = strcspn(word, "=");
        const char *name = word + is_negated;
        bool is_same = strlen(status_names[status]) == len - is_negated &&
                       strncasecmp(name, status_names[status], len - is_negated) == 0;
        if (word[len] == '=' && is_same != is_negated)
            ends = strcasecmp(word + len + 1, "return") == 0;
    }
    return ends;
}

static void evaluate_modules(char *at, const struct nss_lookup *q, struct nss_result *out)
{
    while (*(at += strspn(at, SPACES)) != '\0') {
        char module[sizeof(out->module)], actions[256] = "";
        size_t len = strcspn(at, SPACES "[");
        snprintf(module, sizeof(module), "%.*s", (int)len, at);
        at += len + strspn(at + len, SPACES);
        if (*at == '[') {
            len = strcspn(at, "]");
            snprintf(actions, sizeof(actions), "%.*s", (int)len, at);
            at += len + (at[len] == ']');
        }
        enum status status = module_status(module, q);
        if (status == NOTFOUND && strncmp(module, "mdns", 4) == 0)
            snprintf(out->slow_module, sizeof(out->slow_module), "%s", module);
        if (!ends_lookup(actions, status))
            continue;
        snprintf(out->module, sizeof(out->module), "%s", module);
        out->outcome = strcmp(module, "dns") == 0       ? NSS_DNS
                       : strcmp(module, "resolve") == 0 ? NSS_RESOLVE
                                                        : NSS_STOPPED;
        return;
    }
}

void nss_evaluate(char *text, const struct nss_lookup *q, struct nss_result *out)
{
    char *lines = NULL, fallback[] = "files dns"; /* used if the file has no `hosts:` line */
    *out = (struct nss_result){.outcome = NSS_NO_DNS};
    for (char *line = strtok_r(text, "\n", &lines); line != NULL; line = strtok_r(NULL, "\n", &lines)) {
        line += strspn(line, SPACES);
        line[strcspn(line, "#")] = '\0';
        if (strncmp(line, "hosts:", 6) == 0) {
            evaluate_modules(line + 6, q, out);
            return;
        }
    }
    evaluate_modules(fallback, q, out);
}
