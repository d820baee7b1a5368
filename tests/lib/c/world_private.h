/* Declarations shared by registry_fixture.c and registry_fixture_shared.c. */
#ifndef TESTS_LIB_C_WORLD_PRIVATE_H
#define TESTS_LIB_C_WORLD_PRIVATE_H

#include "tests/lib/c/world.h"

#define WORDS_MAX 32

struct words {
    char text[1024];
    char *at[WORDS_MAX];
    size_t n;
};

/* Returns the value of the n-th argument (counted from 0) of the form key=value, or NULL if there is none. */
char *world_option(const struct words *w, const char *key, size_t n);
uint64_t world_ms(const char *text);
uint64_t world_number(const char *text);              /* Returns 0 if `text` is NULL. */
enum instance_state world_state_of(const char *name); /* Returns STATE_NONE if `name` is NULL. */
/* Builds an instance spec from the arguments of a `register` command. If they are invalid, prints the error and returns
 * NULL. */
struct description *world_describe(struct world *w, const struct words *a);
void world_step(struct world *w, const struct event *ev);
void world_tell(struct world *w);

/* ── cluster mode (registry_fixture_shared.c) ── */
void world_shared_command(struct world *w, const struct words *a);
/* Prints the fields of a store operation that apply only in cluster mode. */
void world_tell_shared(struct world *w, const struct store_op *op);
/* Fills in the cluster-specific result of the oldest pending store operation. */
void world_answer_shared(struct world *w, struct store_news *news);

#endif
