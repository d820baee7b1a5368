/* Lines of a hosts file: each address with the names that DNS has for it. The first is the instance's own, which is the
 * canonical one; then its service's, and that once more as it was registered if it has a '_'. */
#include <string.h>

#include "cli/export/format.h"

static void write_line(struct format_run *f, const struct catalog_service *s, const struct description *d,
                       const char *address)
{
    char id[INSTANCE_ID_MAX + 1], lower[FORMAT_TEXT_MAX];
    const char *domain = f->options->domain;
    if (address == NULL)
        return;
    buf_printf(f->out, "%s\t%s.%s.%s %s.%s", address, label_fold(d->id, id), s->folded, domain, s->folded, domain);
    if (strcmp(format_lower(s->name, lower), s->folded) != 0)
        buf_printf(f->out, " %s.%s", lower, domain);
    buf_putc(f->out, '\n');
}

static void begin(struct format_run *f)
{
    buf_puts(f->out, "# written by rollcall export; what is changed here is lost\n");
}

static void service(struct format_run *f, const struct catalog_service *s)
{
    char address[ADDRESS_TEXT_MAX];
    for (size_t i = 0; i < s->n; i++) {
        write_line(f, s, s->instances[i].desc, format_v4(s->instances[i].desc, address));
        write_line(f, s, s->instances[i].desc, format_v6(s->instances[i].desc, address));
        f->n_instances++;
    }
}

const struct format format_hosts = {.name = "hosts", .takes = FORMAT_TAKES_DOMAIN, .begin = begin, .service = service};
