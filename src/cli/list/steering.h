/* The lines about drains and shares that `rollcall ls` and `rollcall status` print, so that none is forgotten. */
#ifndef CLI_LIST_STEERING_H
#define CLI_LIST_STEERING_H

#include "cli/cli.h"

/* Starts zeroed, apart from `max` and `indent`. */
struct steering_lines {
    size_t max;         /* Further drains and shares are only counted. */
    const char *indent; /* may be NULL */
    size_t n;
    struct buf text;
};

/* Adds an item of the reply to OVERRIDE or DRAINS, if it is a drain or a share that has no line yet. */
void steering_add(struct steering_lines *lines, const struct reply *item);
void steering_add_instance(struct steering_lines *lines, const struct reply *instance); /* Adds its drains. */
/* Appends the lines, if there are any, and frees them. */
void steering_end(struct steering_lines *lines, struct buf *out);

#endif
