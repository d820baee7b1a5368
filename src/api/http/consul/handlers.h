/* The handlers of the Consul-compatible API. routes.c gives their paths and describes them. Private to http/. */
#ifndef API_HTTP_CONSUL_HANDLERS_H
#define API_HTTP_CONSUL_HANDLERS_H

#include "api/http/http.h"

typedef enum http_outcome consul_handler(struct http_call *call);

/* agent.c */
consul_handler consul_agent_services, consul_agent_service, consul_agent_checks, consul_agent_health_name,
    consul_agent_health_id;

/* catalog.c */
consul_handler consul_catalog_services, consul_catalog_service, consul_catalog_nodes, consul_catalog_node,
    consul_catalog_datacenters;

/* change.c */
consul_handler consul_deregister, consul_maintenance, consul_check_pass, consul_check_warn, consul_check_fail,
    consul_check_update;

/* external.c */
consul_handler consul_catalog_register, consul_catalog_deregister;

/* health.c */
consul_handler consul_health_service, consul_health_checks, consul_health_state, consul_health_node;

/* register.c */
consul_handler consul_register, consul_check_register, consul_check_deregister;

/* status.c */
consul_handler consul_agent_self, consul_agent_members, consul_leader, consul_peers;

/* unsupported.c */
consul_handler consul_kv;

#endif
