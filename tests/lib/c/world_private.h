/* What world.c and world_shared.c share. */
#ifndef TESTS_LIB_C_WORLD_PRIVATE_H
#define TESTS_LIB_C_WORLD_PRIVATE_H

#include "tests/lib/c/world.h"

#define WORDS_MAX 32

struct words {
    char text[1024];
    char *at[WORDS_MAX];
    size_t n;
};

/* The value of the n-th word that begins with key=, NULL if there is none. */
char *world_option(const struct words *w, const char *key, size_t n);
uint64_t world_ms(const char *text);
uint64_t world_number(const char *text);              /* NULL: 0 */
enum instance_state world_state_of(const char *name); /* NULL: none */
/* Of the words of REGISTER; NULL: told why not. */
struct description *world_describe(struct world *w, const struct words *a);
void world_step(struct world *w, const struct event *ev);
void world_tell(struct world *w);

/* world_shared.c */
void world_shared_command(struct world *w, const struct words *a);
void world_tell_shared(struct world *w, const struct store_op *op); /* what else a shared store is told */
void world_answer_shared(struct world *w, struct store_news *news); /* to the oldest op */

#endif
