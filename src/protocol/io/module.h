/* Serves the rollcall protocol on the [registry] listeners. */
#ifndef PROTOCOL_IO_MODULE_H
#define PROTOCOL_IO_MODULE_H

#include "sys/module.h"

extern const struct module protocol_module;

#endif
