/* Attaches the health checks that one service file defines at its top level to services that other files define. A file
 * that receives checks is parsed again with them, so they follow the same rules as its own top-level checks. */
#include "control/servicefile/merge.h"

#include "base/xalloc.h"

bool service_file_has_check_for(const struct service_file *from, const struct service_file *to)
{
    for (const struct loose_check *c = from->parts.loose_checks; c != NULL; c = c->next)
        if (json_object_get(to->parts.service_ids, c->service_id) != NULL)
            return true;
    return false;
}

/* Returns a new JSON object that maps each ServiceID to the array of the checks that `files` have for it. */
static json_t *index_checks(struct service_file *const *files, size_t n)
{
    json_t *by_id = xcheck(json_object());
    for (size_t i = 0; i < n; i++)
        for (const struct loose_check *c = files[i]->parts.loose_checks; c != NULL; c = c->next) {
            if (json_object_get(by_id, c->service_id) == NULL)
                (void)json_object_set_new(by_id, c->service_id, json_array()); /* The next call notices a failure. */
            if (json_array_append(json_object_get(by_id, c->service_id), c->value) != 0)
                exit_out_of_memory();
        }
    return by_id;
}

/* Returns a new JSON array of the checks for the services of `to`, and removes their IDs from `orphans`. */
static json_t *collect_checks(const json_t *by_id, const struct service_file *to, json_t *orphans)
{
    json_t *checks = xcheck(json_array());
    json_t *ids = to->parts.service_ids;
    for (void *at = json_object_iter(ids); at != NULL; at = json_object_iter_next(ids, at)) {
        json_t *found = json_object_get(by_id, json_object_iter_key(at));
        if (found != NULL && json_array_extend(checks, found) != 0)
            exit_out_of_memory();
        (void)json_object_del(orphans, json_object_iter_key(at));
    }
    return checks;
}

/* Replaces the items and commands of `f`, unless there is an error. */
static int parse_again(struct service_file *f, json_t *checks, const struct service_file_options *o, struct err *e)
{
    struct service_file_options options = *o;
    struct service_file merged;
    options.label = f->parts.label;
    options.keeps_parts = false;
    options.outside_checks = checks;
    int rc = service_file_parse(f->parts.text, f->parts.len, &options, &merged, NULL, e);
    if (rc != 0)
        return rc;
    json_decref(f->parts.outside_checks);
    merged.parts = f->parts;
    merged.parts.outside_checks = json_incref(checks);
    f->parts = (struct service_file_parts){.text = NULL};
    service_file_fini(f);
    *f = merged;
    return 0;
}

static void merge_into(struct service_file *f, json_t *checks, const struct service_file_options *o,
                       const struct merge_sink *sink)
{
    struct err e;
    bool stays_without = json_array_size(checks) == 0 && f->parts.outside_checks == NULL;
    if (stays_without || json_equal(checks, f->parts.outside_checks))
        return;
    int rc = parse_again(f, checks, o, &e);
    sink->changed(sink->arg, f, rc == 0 ? NULL : &e);
}

static void warn_of_orphans(const json_t *orphans, struct service_file *f, struct buf *warnings)
{
    for (struct loose_check *c = f->parts.loose_checks; c != NULL; c = c->next) {
        bool is_orphan = json_object_get(orphans, c->service_id) != NULL;
        if (is_orphan && !c->is_orphan)
            buf_printf(warnings, "%s:%u: this check is ignored: no file has a service with the ID \"%.48s\"\n",
                       f->parts.label, c->line, c->service_id);
        c->is_orphan = is_orphan;
    }
}

void service_files_merge(struct service_file *const *files, size_t n, const struct service_file_options *o,
                         const struct merge_sink *sink)
{
    json_t *by_id = index_checks(files, n);
    json_t *orphans = xcheck(json_copy(by_id));
    for (size_t i = 0; i < n; i++) {
        bool may_gain_or_lose = json_object_size(by_id) > 0 || files[i]->parts.outside_checks != NULL;
        if (files[i]->parts.service_ids == NULL || !may_gain_or_lose)
            continue;
        json_t *checks = collect_checks(by_id, files[i], orphans);
        merge_into(files[i], checks, o, sink);
        json_decref(checks);
    }
    for (size_t i = 0; i < n; i++)
        warn_of_orphans(orphans, files[i], sink->warnings);
    json_decref(orphans);
    json_decref(by_id);
}
