#ifndef CONFIG_IO_FILE_H
#define CONFIG_IO_FILE_H

#include "config/config.h"

/* Reads the file src->path, if there is one, and calls config_parse(). Also returns ERR_IO or ERR_LIMIT. */
int config_load(const struct config_source *src, struct config **out, struct err *e) MUST_CHECK;

#endif
