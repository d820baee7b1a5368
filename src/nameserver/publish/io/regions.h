/* Logs regional spillover, and instances that name a region without a [region] section. */
#ifndef NAMESERVER_PUBLISH_IO_REGIONS_H
#define NAMESERVER_PUBLISH_IO_REGIONS_H

#include "nameserver/publish/publish.h"
#include "platform/sys/module.h"

struct region_log;

struct regions_module_deps {
    struct registry *registry;
    struct publisher *publisher;
};

extern const struct module regions_module;
/* Warns about unknown regions of the registered instances, and subscribes to spillover reports. */
void regions_module_start(struct region_log *s, const struct regions_module_deps *deps,
                          const struct module_settings *settings);

#endif
