/* Test helpers that parse configurations from string literals. */
#ifndef TESTS_UNIT_PLATFORM_CONFIG_CONFIG_FIXTURE_H
#define TESTS_UNIT_PLATFORM_CONFIG_CONFIG_FIXTURE_H

#include "platform/config/option.h"

/* Parses `text` as the file "t.conf" and fails the test if it is invalid. The caller frees the result. */
struct config *config_accept(const char *text);
struct config *config_accept_dev(const char *text);
/* Fails the test unless `text` is rejected with exactly `message`. */
void config_reject(const char *text, const char *message);
/* Like config_accept() and config_reject(), with one command-line override of the form section.key=value. */
struct config *config_accept_override(const char *text, const char *section, const char *key, const char *value);
void config_reject_override(const char *text, const char *section, const char *key, const char *value,
                            const char *message);
/* Fails the test unless `text` is accepted (if `is_valid`) or rejected (otherwise). */
void config_expect(const char *text, bool is_valid);

#define RELOADS false
#define FIXED   true

/* An independent statement of an option's contract. `low` and `high` are valid values, `below` and `above` are invalid,
 * and `other` is valid and differs from the default. Each is NULL if there is no such value. */
struct option_spec {
    const char *key, *value, *dev_value, *low, *high, *below, *above, *other;
    bool is_fixed;
};

/* Checks every row of the section against `specs`. `required_keys`, which may be NULL, returns the lines that a section
 * needs in addition to the key under test. */
void config_check_section(const struct config_section *section, const struct option_spec *specs, size_t n,
                          const char *(*required_keys)(const char *key));

#endif
