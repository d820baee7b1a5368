/* The route tables. Declare a new table here and add it to http_routes in route.c. */
#ifndef HTTP_ROUTES_H
#define HTTP_ROUTES_H

#include "http/http.h"

extern const struct http_route http_consul_routes[];  /* http/consul/routes.c */
extern const struct http_route http_api_routes[];     /* http/api/routes.c */
extern const struct http_route http_page_routes[];    /* page.c */
extern const struct http_route http_openapi_routes[]; /* http/openapi/document.c */

#endif
