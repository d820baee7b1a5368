#include "cli/list/dotted.h"

#include "base/text/ascii.h"
#include "model/spec/spec.h"

static bool is_from_file_or_container(const struct reply *instance)
{
    const char *source = reply_field_text(instance, "source", NULL);
    return source != NULL && !ascii_has_prefix(source, SOURCE_CONSUL);
}

void dotted_each(const struct cli *cli, const struct packed_list *services, dotted_fn *visit, void *arg)
{
    for (size_t i = 0; i < services->n; i++) {
        const char *service = reply_field_text(packed_get(services, i), "name", "");
        if (service_name_is_in_dns(service))
            continue;
        struct pager list;
        cli_list_service(cli, service, false, &list);
        for (const struct reply *instance; (instance = pager_next(&list)) != NULL;)
            if (is_from_file_or_container(instance))
                visit(arg, service, instance);
        connection_finish(cli, &list);
    }
}
