/* Who may do what over HTTP: a file of tokens, one a line.
 *
 *     # name      token                                 rights
 *     operators   3f0e7a6c-51f3-4a0e-9a55-0d4f8c1c2b7e  write=*
 *     ci          b1946ac92492d2347c6235b4d2611184      read=* write=web,api-*
 *     everybody   -                                     read=*
 *
 * The token '-' is that of requests without one. A pattern is the name of a service, or its beginning and '*'. Who may
 * write a service may read it. The name is for the log alone. */
#ifndef HTTP_TOKENS_H
#define HTTP_TOKENS_H

#include <stdbool.h>
#include <stddef.h>

#include "http/http.h"

#define HTTP_TOKEN_MIN 8 /* bytes: a shorter one can be guessed */
#define HTTP_TOKEN_MAX 255

struct http_tokens;

/* "LABEL:LINE: ..." and what would be right. ERR_BADARG, ERR_NOMEM. */
int http_tokens_parse(const char *text, size_t len, const char *label, struct http_tokens **out,
                      struct err *e) MUST_CHECK;
void http_tokens_free(struct http_tokens *t); /* NULL is allowed */
/* NULL: no such token. `token` NULL is that of requests without one. Takes the same time for any wrong token of a
 * length. */
const struct http_token *http_tokens_find(const struct http_tokens *t, const char *token);
/* RIGHT_ANY: any right at all. `service` in any case, with '_' or '-'. */
bool http_token_may(const struct http_token *t, enum http_right right, const char *service);

#endif
