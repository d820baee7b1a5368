/* The log of a test that adds $(fake_log) to its sources and $(WRAP_LOG) to its linker flags. It allocates nothing, so
 * it does not disturb a search for leaks. Not thread-safe.
 *
 *     assert_logged("server_failed; connected; ");
 *     assert_true(fake_log_has("service=web")); */
#ifndef TESTS_LIB_FAKES_LOG_H
#define TESTS_LIB_FAKES_LOG_H

#include <stdbool.h>

/* If set, receives each event as "NAME KEY=VALUE...". The key `impact` is omitted, because it is only prose. */
extern void (*fake_log_listener)(const char *line);

/* Forgets all events. */
void fake_log_reset(void);
/* Returns the names of the events since the previous call, each followed by "; ". Omits the debug level. */
const char *fake_log_take(void);
/* Returns whether the line of any event since the reset contains `text`. */
bool fake_log_has(const char *text);

#define assert_logged(names) assert_string_equal(fake_log_take(), names)

#endif
