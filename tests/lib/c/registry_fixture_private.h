/* Declarations shared by registry_fixture.c and registry_fixture_shared.c. */
#ifndef TESTS_LIB_C_REGISTRY_FIXTURE_PRIVATE_H
#define TESTS_LIB_C_REGISTRY_FIXTURE_PRIVATE_H

#include "tests/lib/c/registry_fixture.h"

#define WORDS_MAX 32

struct words {
    char text[8192];
    char *at[WORDS_MAX];
    size_t n;
};

/* Returns the value of the n-th argument (counted from 0) of the form key=value, or NULL if there is none. */
char *script_option(const struct words *w, const char *key, size_t n);
/* Returns the actor in by=, or NULL. It is valid until the next call. */
const struct actor *script_actor(struct registry_fixture *w, const struct words *a);
#define ACTOR_TEXT(a) actor_format(a, (char[ACTOR_TEXT_MAX]){0})
uint64_t script_ms(const char *text);
uint64_t script_number(const char *text);           /* Returns 0 if `text` is NULL. */
enum instance_state script_state(const char *name); /* Returns STATE_NONE if `name` is NULL. */
/* Builds an instance spec from the arguments of a `register` command. If they are invalid, prints the error and returns
 * NULL. */
struct instance_spec *script_spec(struct registry_fixture *w, const struct words *a);
void script_step(struct registry_fixture *w, const struct event *ev);
void script_flush_effects(struct registry_fixture *w);

/* ── cluster mode (registry_fixture_shared.c) ── */
void script_shared_command(struct registry_fixture *w, const struct words *a);
/* Prints the fields of a store operation that apply only in cluster mode. */
void script_print_shared_op(struct registry_fixture *w, const struct store_op *op);
/* Fills in the cluster-specific result of the oldest pending store operation. */
void script_complete_shared_op(struct registry_fixture *w, struct store_update *update);

/* The commands for overrides (registry_fixture_overrides.c), and their output. */
void script_override(struct registry_fixture *w, const struct words *a);
void script_list_overrides(struct registry_fixture *w, const struct words *a);
void script_restore_setting(struct registry_fixture *w, const struct words *a);
void script_replicate_setting(struct registry_fixture *w, const struct words *a);
void script_orphan_setting(struct registry_fixture *w, const struct words *a);
void script_print_setting_op(struct registry_fixture *w, const struct store_op *op);
void script_print_setting_change(struct registry_fixture *w, const struct setting_change *change);

#endif
