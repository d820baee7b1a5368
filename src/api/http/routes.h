/* Declares the route tables, which map the paths of the HTTP API to their handlers. Declare a new table here and add it
 * to http_routes in route.c. */
#ifndef API_HTTP_ROUTES_H
#define API_HTTP_ROUTES_H

#include "api/http/http.h"

extern const struct http_route http_consul_routes[];  /* api/http/consul/routes.c */
extern const struct http_route http_api_routes[];     /* api/http/native/routes.c */
extern const struct http_route http_page_routes[];    /* page.c */
extern const struct http_route http_openapi_routes[]; /* api/http/openapi/document.c */

#endif
