/* Serves HTTP and HTTPS on the [http] listeners. */
#ifndef HTTP_IO_MODULE_H
#define HTTP_IO_MODULE_H

#include "sys/module.h"

extern const struct module http_module;

#endif
