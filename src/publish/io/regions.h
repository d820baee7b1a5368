/* Logs regional spillover, and instances that name a region without a [region] section. */
#ifndef PUBLISH_IO_REGIONS_H
#define PUBLISH_IO_REGIONS_H

#include "sys/module.h"

extern const struct module regions_module;

#endif
