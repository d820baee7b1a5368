/* Configurations from literals, for the tests of config/. */
#ifndef TESTS_UNIT_CONFIG_CONFIG_TRY_H
#define TESTS_UNIT_CONFIG_CONFIG_TRY_H

#include "config/option.h"

/* Parses `text` under the label "t.conf"; fails the test with the message if it is refused. Freed by the caller. */
struct config *config_good(const char *text);
struct config *config_good_dev(const char *text);
/* Fails the test unless `text` is refused with exactly `message`. */
void config_bad(const char *text, const char *message);
/* As config_good, with one override "section.key" = value. */
struct config *config_good_override(const char *text, const char *section, const char *key, const char *value);
void config_bad_override(const char *text, const char *section, const char *key, const char *value,
                         const char *message);
/* Fails the test unless the validity of `text` is `is_valid`. */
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
