/* The nodes of the cluster and the members of its etcd, as INFO cluster lists them:
 * "node0:name=a,address=10.0.0.5:5380,live=1,...". */
#ifndef CLI_CLUSTER_STATUS_H
#define CLI_CLUSTER_STATUS_H

#include <stdbool.h>
#include <stddef.h>

#include "base/json.h"

#define FIGURE_TEXT_MAX 256

struct figure_items {
    char **items; /* owned: "name=a,address=...,instances=12" */
    size_t n;
};

struct cluster_figures {
    struct figure_items nodes, members;
    long long quota, compact_s; /* of etcd; -1: not told */
    bool failed;                /* no memory: something is missing */
};

void cluster_figures_init(struct cluster_figures *f);
void cluster_figures_fini(struct cluster_figures *f);
/* A line of INFO cluster. True if it belongs to one of the lists, and so into the tables below. */
bool cluster_figures_take(struct cluster_figures *f, const char *name, const char *value);
/* One line after the other of all that INFO says. */
void cluster_figures_take_info(struct cluster_figures *f, char *text);

/* The value of a key of an item, "" if it lacks it. Returns out. `failing` is the last one, and may hold commas. */
char *figure_text(const char *item, const char *key, char out[FIGURE_TEXT_MAX]);
long long figure_number(const char *item, const char *key);

/* What somebody should see to, one after the other. */
void cluster_figures_warn(const struct cluster_figures *f, void (*tell)(void *arg, const char *text), void *arg);
/* Tables, and a line for each thing that somebody should see to. */
void cluster_figures_write(const struct cluster_figures *f, struct buf *out);
/* "nodes":[{...}],"members":[{...}],"warnings":["..."] */
void cluster_figures_json(const struct cluster_figures *f, struct json *j);

#endif
