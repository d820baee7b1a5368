/* Moves responses from the workers' rings to the query log and to dnstap. Workers log only while either needs it. */
#ifndef QUERYLOG_IO_MODULE_H
#define QUERYLOG_IO_MODULE_H

#include "sys/module.h"

extern const struct module querylog_module;
extern const struct metric_table querylog_metrics;

#endif
