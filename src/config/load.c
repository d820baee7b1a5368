/* From text to a struct config: defaults, the file, the overrides, then the rules between options.
 *
 *     text ──► draft (sections, keys, values as text) ──► typed fields ──► config_verify
 *
 * Every plain option is set exactly once: from the draft, or from the default of its row, by the same parser. So the
 * defaults are checked like everything else, and what the sample shows is what holds. Named sections come after: a
 * service starts from [dns]. On any failure the half-built configuration is freed and nothing is returned. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "config/config.h"
#include "config/ini.h"
#include "config/option.h"
#include "config/verify.h"

#define EXPIRY_SLICE 256 /* deadlines per step: a millisecond or two of work, with all that follows from them */

/* ── values ── */

static int value_set(const struct draft *d, const struct draft_section *s, const struct option *row, const char *value,
                     void *base, struct err *e)
{
    struct err why = {.code = 0};
    int rc = row->type->set(row, value, base, &why);
    if (rc == ERR_NOMEM)
        return err_set(e, rc, "out of memory");
    return rc == 0 ? 0 : draft_refuse(d, s, row, rc, why.text, e);
}

static const char *value_given(const struct draft_section *s, const struct option *row)
{
    return s != NULL ? s->settings[row - s->rows].value : NULL;
}

static int plain_section_load(const struct draft *d, const struct section *section, struct config *c, struct err *e)
{
    const struct draft_section *s = draft_section(d, section->name);
    for (const struct option *row = option_table; row->section != NULL; row++) {
        if (strcmp(row->section, section->name) != 0)
            continue;
        const char *value = value_given(s, row);
        if (value == NULL)
            value = c->is_dev && row->dev_value != NULL ? row->dev_value : row->value;
        int rc = value_set(d, s, row, value, option_base(row, c), e);
        if (rc != 0)
            return rc;
    }
    return 0;
}

/* What the section gives, and the defaults of rows that have one. */
static int named_section_load(const struct draft *d, const struct draft_section *s, void *base, struct err *e)
{
    for (size_t i = 0; i < s->n_rows; i++) {
        const char *value = s->settings[i].value != NULL ? s->settings[i].value : s->rows[i].value;
        int rc = value != NULL ? value_set(d, s, &s->rows[i], value, base, e) : 0;
        if (rc != 0)
            return rc;
    }
    return 0;
}

static int service_load(const struct draft *d, const struct draft_section *s, struct config *c, struct err *e)
{
    struct config_service *service = &c->services[c->n_services++];
    strcpy(service->name, s->name);
    service->policy = c->dns.policy;
    service->failover = c->dns.failover;
    int rc = named_section_load(d, s, service, e);
    service->policy.check = service->check;
    return rc;
}

static int script_load(const struct draft *d, const struct draft_section *s, struct config *c, struct err *e)
{
    struct config_script *script = &c->scripts[c->n_scripts++];
    strcpy(script->name, s->name);
    int rc = named_section_load(d, s, script, e);
    if (rc == 0 && script->command == NULL)
        rc = draft_refuse(d, s, NULL, ERR_BADARG,
                          "a script needs a command, as command = /usr/lib/rollcall/check-disk /srv", e);
    return rc;
}

static bool is_cluster(const struct config *c, const struct dns_name *domain)
{
    bool is_inside = false;
    for (size_t i = 0; i < c->dns.n_domains; i++) {
        struct dns_name ours = c->dns.domains[i];
        dns_name_fold_exact(&ours);
        is_inside |= domain->len > ours.len && dns_name_is_under(domain, &ours);
    }
    return is_inside;
}

static int region_load(const struct draft *d, const struct draft_section *s, struct config *c, struct err *e)
{
    struct config_region *region = &c->regions[c->n_regions++];
    label_fold(s->name, region->name);
    return named_section_load(d, s, region, e);
}

static int notify_load(const struct draft *d, const struct draft_section *s, struct config *c, struct err *e)
{
    if (c->n_notify == CONFIG_NOTIFY_MAX)
        return draft_refuse(d, s, NULL, ERR_BADARG, "too many notifiers: at most 64", e);
    struct config_notify *notify = &c->notify[c->n_notify++];
    strcpy(notify->name, s->name);
    return named_section_load(d, s, notify, e);
}

/* [forward DOMAIN]. */
static int forward_domain_load(const struct draft *d, const struct draft_section *s, struct config *c, struct err *e)
{
    struct config_forward *f = &c->forward_domains[c->n_forward_domains++];
    const struct option *upstreams = option_find("forward", "upstreams"), *as = option_find("forward", "as");
    if (strpbrk(s->name, "*/\"' ") != NULL)
        return draft_refuse(d, s, NULL, ERR_BADARG,
                            "a domain is expected, as [forward corp.example]: all names below it are meant. Names of "
                            "addresses are below 168.192.in-addr.arpa, and the like",
                            e);
    int rc = dns_name_parse(s->name, &f->domain, e);
    dns_name_fold_exact(&f->domain);
    f->is_cluster = is_cluster(c, &f->domain);
    for (size_t i = 0; rc == 0 && i < s->n_rows; i++) {
        const char *value = s->settings[i].value;
        if (value != NULL && &s->rows[i] != upstreams && &s->rows[i] != as)
            rc = draft_refuse(d, s, &s->rows[i], ERR_BADARG, "holds for all domains: it belongs into [forward]", e);
        else if (value != NULL)
            rc = value_set(d, s, &s->rows[i], value, f, e);
    }
    if (rc == 0 && value_given(s, upstreams) == NULL)
        rc = draft_refuse(d, s, NULL, ERR_BADARG, "a domain needs upstreams, as upstreams = 10.0.0.1", e);
    return rc;
}

static size_t count_sections(const struct draft *d, enum section_kind kind)
{
    size_t n = 0;
    for (size_t i = 0; i < d->n_sections; i++)
        n += d->sections[i]->section->kind == kind;
    return n;
}

static int named_sections_load(const struct draft *d, struct config *c, struct err *e)
{
    size_t n_services = count_sections(d, SECTION_SERVICE), n_scripts = count_sections(d, SECTION_SCRIPT);
    c->services = calloc(n_services + 1, sizeof(*c->services));
    c->scripts = calloc(n_scripts + 1, sizeof(*c->scripts));
    c->regions = calloc(count_sections(d, SECTION_REGION) + 1, sizeof(*c->regions));
    c->forward_domains = calloc(count_sections(d, SECTION_FORWARD) + 1, sizeof(*c->forward_domains));
    c->notify = calloc(count_sections(d, SECTION_NOTIFY) + 1, sizeof(*c->notify));
    if (c->services == NULL || c->scripts == NULL || c->regions == NULL || c->forward_domains == NULL ||
        c->notify == NULL)
        return err_set(e, ERR_NOMEM, "out of memory");
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < d->n_sections; i++)
        if (d->sections[i]->section->kind == SECTION_SERVICE)
            rc = service_load(d, d->sections[i], c, e);
        else if (d->sections[i]->section->kind == SECTION_SCRIPT)
            rc = script_load(d, d->sections[i], c, e);
        else if (d->sections[i]->section->kind == SECTION_REGION)
            rc = region_load(d, d->sections[i], c, e);
        else if (d->sections[i]->section->kind == SECTION_NOTIFY)
            rc = notify_load(d, d->sections[i], c, e);
        else if (d->sections[i]->section->kind == SECTION_FORWARD && d->sections[i]->name != NULL)
            rc = forward_domain_load(d, d->sections[i], c, e);
    return rc;
}

/* From names to numbers, once all sections are there. False: one has no section, or is no part of a domain of ours. */
static bool resolve_failover(const struct config *c, const struct config_clusters *clusters, struct service_policy *out)
{
    for (size_t i = 0; i < clusters->n; i++) {
        size_t k = 0;
        while (k < c->n_forward_domains && !dns_name_is_equal(&c->forward_domains[k].domain, &clusters->domains[i]))
            k++;
        if (k == c->n_forward_domains || k == UINT8_MAX || !c->forward_domains[k].is_cluster)
            return false;
        out->failover[i] = (uint8_t)(k + 1);
    }
    return true;
}

static int failover_load(const struct draft *d, struct config *c, struct err *e)
{
    static const char why[] = "each of these needs a section inside a domain of [dns], as [forward dc2.service.local]";
    if (!resolve_failover(c, &c->dns.failover, &c->dns.policy))
        return draft_refuse(d, draft_section(d, "dns"), option_find("dns", "failover"), ERR_BADARG, why, e);
    for (size_t i = 0, k = 0; i < d->n_sections; i++) {
        const struct draft_section *s = d->sections[i];
        if (s->section->kind != SECTION_SERVICE)
            continue;
        struct config_service *service = &c->services[k++];
        if (!resolve_failover(c, &service->failover, &service->policy))
            return draft_refuse(d, s, option_find("service", "failover"), ERR_BADARG, why, e);
    }
    return 0;
}

static int draft_load(const struct draft *d, struct config *c, struct err *e)
{
    c->registry.options.expiry_slice = EXPIRY_SLICE;
    c->forward.domain.len = 1; /* the root */
    for (const struct section *s = section_table; s->name != NULL; s++) {
        bool is_plain = s->kind == SECTION_PLAIN || s->kind == SECTION_FORWARD;
        int rc = is_plain ? plain_section_load(d, s, c, e) : 0;
        if (rc != 0)
            return rc;
    }
    int rc = named_sections_load(d, c, e);
    if (rc == 0)
        rc = failover_load(d, c, e);
    return rc == 0 ? config_verify(d, c, e) : rc;
}

/* ── the whole ── */

int config_parse(const char *text, size_t len, const char *label, const struct config_source *src, struct config **out,
                 struct err *e)
{
    struct draft d;
    draft_init(&d, label);
    struct config *c = calloc(1, sizeof(*c));
    int rc = c == NULL ? err_set(e, ERR_NOMEM, "out of memory") : 0;
    if (rc == 0)
        rc = draft_read(&d, text, len, e);
    for (size_t i = 0; rc == 0 && i < src->n_overrides; i++)
        rc = draft_override(&d, &src->overrides[i], e);
    if (rc == 0) {
        c->is_dev = src->is_dev;
        rc = draft_load(&d, c, e);
    }
    draft_fini(&d);
    if (rc == 0)
        *out = c;
    else
        config_free(c);
    return rc;
}

static int file_fail(const char *path, const char *verb, struct err *e)
{
    return err_set(e, ERR_IO, "cannot %s %s: %s", verb, path, strerror(errno));
}

static int file_read(const char *path, struct buf *text, struct err *e)
{
    FILE *file = fopen(path, "re");
    if (file == NULL)
        return file_fail(path, "open", e);
    char block[4096];
    size_t n;
    while (!text->failed && (n = fread(block, 1, sizeof(block), file)) > 0)
        buf_append(text, block, n);
    int rc = ferror(file) ? file_fail(path, "read", e) : 0;
    fclose(file);
    if (rc == 0 && text->failed)
        rc = err_set(e, ERR_LIMIT, "%s is too large: a configuration has at most %d bytes", path, CONFIG_FILE_MAX);
    return rc;
}

int config_load(const struct config_source *src, struct config **out, struct err *e)
{
    struct buf text;
    buf_init(&text, CONFIG_FILE_MAX);
    int rc = src->path != NULL ? file_read(src->path, &text, e) : 0;
    if (rc == 0)
        rc = config_parse(buf_cstr(&text), text.len, src->path != NULL ? src->path : "-o", src, out, e);
    buf_fini(&text);
    return rc;
}

/* What the rows of one section own. */
static void rows_clear(const char *section, void *base)
{
    for (const struct option *row = option_table; row->section != NULL; row++)
        if (row->type->clear != NULL && strcmp(row->section, section) == 0)
            row->type->clear(row, base);
}

void config_free(struct config *c)
{
    if (c == NULL)
        return;
    for (const struct section *s = section_table; s->name != NULL; s++)
        if (s->kind == SECTION_PLAIN)
            rows_clear(s->name, c);
    for (size_t i = 0; i < c->n_notify; i++)
        rows_clear("notify", &c->notify[i]);
    for (size_t i = 0; i < c->n_services; i++)
        rows_clear("service", &c->services[i]);
    for (size_t i = 0; i < c->n_scripts; i++)
        rows_clear("script", &c->scripts[i]);
    free(c->notify);
    free(c->forward_domains);
    free(c->regions);
    free(c->services);
    free(c->scripts);
    free(c);
}

void config_fixed_changes(const struct config *now, const struct config *next, struct buf *out)
{
    const char *gap = "";
    for (const struct option *row = option_table; row->section != NULL; row++) {
        if (!row->is_fixed || row->type->is_equal(row, now, next))
            continue;
        buf_printf(out, "%s%s.%s", gap, row->section, row->key);
        gap = ", ";
    }
}
