/* The text that `rollcall ls` prints. Each function appends to `out`. */
#ifndef CLI_LIST_TABLES_H
#define CLI_LIST_TABLES_H

#include "cli/cli.h"
#include "cli/packed.h"

#define LIST_STEERING_MAX 20 /* the drains and shares that are shown below a table */

void list_write_services(const struct packed_list *services, struct buf *out);
/* Writes the table of a service's instances, followed by its answer mode, drains and share, the check results and the
 * regions; two further requests fetch these details. Adds the columns REGION and SOURCE if any instance has one, and a
 * NODE column with the lease owner in a cluster. */
void list_write_instances(const struct cli *cli, const char *service, const struct packed_list *list, bool is_cluster,
                          bool has_all_checks, struct buf *out);
/* Writes the table of the instances that a selection covers, followed by their drains. */
void list_write_selection(const struct packed_list *instances, struct buf *out);
void list_write_overrides(const struct packed_list *overrides, struct buf *out);

/* ── shared by the tables ── */

/* Returns the status to show for a check; "starting" means that it has no result yet, and "failing" that its latest
 * probes have failed, but not enough of them. A check with a tag is "tagged" or
 * "untagged" instead, because failing is its normal state on a standby. */
const char *list_check_summary(const struct reply *instance, const struct reply *check);
/* Returns what to call a check: its definition, unless it is external. */
const char *list_check_name(const struct reply *check);
/* Writes a table of check results, overdue renewals and host name resolution errors. */
void list_write_checks(const struct packed_list *instances, bool has_all_checks, struct buf *out);
/* Writes a sentence for each instance that has a finding, which is the reason for its grade. */
void list_write_findings(const struct packed_list *instances, struct buf *out);
/* Names the instances that have no check, not even that of their port. */
void list_write_unchecked(const struct packed_list *instances, struct buf *out);

/* Writes a cell whose text `write` derives from an object. */
static inline void list_cell(struct screen_table *t, void (*write)(const struct reply *, struct buf *),
                             const struct reply *object)
{
    struct buf text = {0};
    write(object, &text);
    screen_cell(t, buf_cstr(&text));
    buf_fini(&text);
}

static inline void list_end_table(struct screen_table *t, struct buf *out)
{
    t->spills = true;
    screen_table_end(t, out);
}

#endif
