/* The tables of routes. A new one is named here and in http_routes (route.c). */
#ifndef HTTP_ROUTES_H
#define HTTP_ROUTES_H

#include "http/http.h"

extern const struct http_route http_consul_routes[];  /* http/consul/routes.c */
extern const struct http_route http_own_routes[];     /* http/api/routes.c */
extern const struct http_route http_page_routes[];    /* page.c */
extern const struct http_route http_openapi_routes[]; /* http/api/openapi.c */

#endif
