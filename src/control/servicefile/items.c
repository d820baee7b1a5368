/* Orders the instances of a service file, and finds repeated ones. */
#include "control/servicefile/items.h"

#include <stdlib.h>
#include <string.h>

int service_file_compare(const struct service_file_item *a, const struct service_file_item *b)
{
    int rc = label_compare(a->service, b->service);
    if (rc != 0)
        return rc;
    return label_compare(a->spec->id, b->spec->id);
}

/* Orders pointers to items like service_file_compare, and equal instances by their position in the file. */
static int compare_pointers(const void *a, const void *b)
{
    const struct service_file_item *x = *(const struct service_file_item *const *)a;
    const struct service_file_item *y = *(const struct service_file_item *const *)b;
    int rc = service_file_compare(x, y);
    if (rc != 0)
        return rc;
    return (x > y) - (x < y);
}

void service_file_drop_marked(struct service_file *f)
{
    size_t n_kept = 0;
    for (size_t i = 0; i < f->n; i++)
        if (f->items[i].line == 0)
            spec_unref(f->items[i].spec);
        else
            f->items[n_kept++] = f->items[i];
    f->n = n_kept;
}

int items_reject_duplicates(struct decoder *d, const struct service_file_options *o, struct service_file *file)
{
    size_t n = file->n;
    struct service_file_item **sorted = arena_zalloc(&d->arena, (n + 1) * sizeof(struct service_file_item *));
    for (size_t i = 0; i < n; i++)
        sorted[i] = &file->items[i];
    qsort(sorted, n, sizeof(struct service_file_item *), compare_pointers);

    struct err *e = d->text.err;
    const struct service_file_item *first = sorted[0];
    for (size_t i = 1; i < n; i++) {
        struct service_file_item *item = sorted[i];
        if (service_file_compare(first, item) != 0) {
            first = item;
            continue;
        }

        int rc = err_at_line(e, ERR_BADARG, o->label, item->line,
                             "instance \"%s\" of service \"%s\" is already defined on line %u", item->spec->id,
                             item->service, first->line);
        if (!d->is_backup || o->on_invalid == NULL)
            return rc;
        o->on_invalid(o->arg, &(struct invalid_record){"instance", item->service, item->spec->id, e->text});
        item->line = 0;
    }

    service_file_drop_marked(file);
    return 0;
}
