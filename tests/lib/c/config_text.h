/* Parses a configuration that a test has as one text. */
#ifndef TESTS_LIB_C_CONFIG_TEXT_H
#define TESTS_LIB_C_CONFIG_TEXT_H

#include "platform/config/config.h"

/* Like config_parse_layers, for one layer, which messages call `label`. */
static inline int config_parse(const char *text, size_t len, const char *label, const struct config_source *src,
                               struct config **out, struct err *e)
{
    const struct config_layer layer = {.label = label, .text = text, .len = len};
    return config_parse_layers(&layer, 1, src, out, e);
}

#endif
