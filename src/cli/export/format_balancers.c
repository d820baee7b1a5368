/* Files for load balancers: a `backend` of HAProxy's and an `upstream` of nginx's for each service.
 *
 * Both know weights, and servers that are used only when the others are gone, which is what a priority above the lowest
 * means. A service without anybody to serve stays in the file, because the configuration that names it would be refused
 * without it. Names, addresses and numbers are all that goes in, and they are made of harmless letters. */
#include "cli/export/format.h"

#define HAPROXY_WEIGHT_MAX 256

static uint16_t lowest_priority(const struct catalog_service *s)
{
    uint16_t lowest = UINT16_MAX;
    for (size_t i = 0; i < s->n; i++) {
        const struct catalog_instance *one = &s->instances[i];
        if (one->is_served && one->desc->priority < lowest)
            lowest = one->desc->priority;
    }
    return lowest;
}

static void begin(struct format_run *f)
{
    buf_puts(f->out, "# written by rollcall export; what is changed here is lost\n");
}

/* ── HAProxy ── */

/* Of the backups or of the others: HAProxy never chooses between the two by weight. */
static uint16_t heaviest(const struct catalog_service *s, uint16_t lowest, bool is_backup)
{
    uint16_t weight = 1;
    for (size_t i = 0; i < s->n; i++) {
        const struct description *d = s->instances[i].desc;
        if ((d->priority > lowest) == is_backup && d->weight > weight)
            weight = d->weight;
    }
    return weight;
}

/* As it is if all fit, else its share of the largest; never 0, which would take it out. */
static unsigned haproxy_weight(unsigned weight, unsigned heaviest_weight)
{
    if (heaviest_weight <= HAPROXY_WEIGHT_MAX)
        return weight;
    unsigned share = (weight * HAPROXY_WEIGHT_MAX + heaviest_weight / 2) / heaviest_weight;
    return share > 0 ? share : 1;
}

static void haproxy_service(struct format_run *f, const struct catalog_service *s)
{
    uint16_t lowest = lowest_priority(s);
    const uint16_t weights[] = {heaviest(s, lowest, false), heaviest(s, lowest, true)};
    char endpoint[FORMAT_ENDPOINT_MAX];
    buf_printf(f->out, "\nbackend %s\n", s->name);
    for (size_t i = 0; i < s->n; i++) {
        const struct description *d = s->instances[i].desc;
        bool is_served = s->instances[i].is_served, is_backup = d->priority > lowest;
        buf_printf(f->out, "    server %s %s weight %u check%s%s\n", d->id,
                   format_endpoint(d, format_port(d, f->options->port), endpoint),
                   haproxy_weight(d->weight, weights[is_backup]), is_backup ? " backup" : "",
                   is_served ? "" : " disabled");
        f->n_instances++;
    }
}

const struct format format_haproxy = {
    .name = "haproxy", .takes = FORMAT_TAKES_PORT, .begin = begin, .service = haproxy_service};

/* ── nginx ── */

/* An upstream needs a server, and one that is not only a backup. */
static void nginx_service(struct format_run *f, const struct catalog_service *s)
{
    uint16_t lowest = lowest_priority(s);
    char endpoint[FORMAT_ENDPOINT_MAX];
    buf_printf(f->out, "\nupstream %s {\n", s->name);
    for (size_t i = 0; i < s->n; i++) {
        const struct description *d = s->instances[i].desc;
        bool is_served = s->instances[i].is_served;
        buf_printf(f->out, "    server %s weight=%u%s%s;\n",
                   format_endpoint(d, format_port(d, f->options->port), endpoint), d->weight,
                   d->priority > lowest ? " backup" : "", is_served ? "" : " down");
        f->n_instances++;
    }
    if (s->n == 0)
        buf_puts(f->out, "    server 127.0.0.1:1 down; # there is nobody\n");
    buf_puts(f->out, "}\n");
}

const struct format format_nginx = {
    .name = "nginx", .takes = FORMAT_TAKES_PORT, .begin = begin, .service = nginx_service};
