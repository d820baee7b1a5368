/* HTTP access control. The token file has one token per line:
 *
 *     # name      token                                 permissions
 *     operators   3f0e7a6c-51f3-4a0e-9a55-0d4f8c1c2b7e  write=*
 *     ci          b1946ac92492d2347c6235b4d2611184      read=* write=web,api-*
 *     anonymous   -                                     read=*
 *
 * The token '-' applies to requests without a token. A pattern is a service name, or a prefix followed by '*'. Write
 * permission implies read permission. The name is used only in log messages. */
#ifndef HTTP_TOKENS_H
#define HTTP_TOKENS_H

#include <stdbool.h>
#include <stddef.h>

#include "http/http.h"

#define HTTP_TOKEN_MIN 8 /* minimum length in bytes; shorter tokens can be guessed */
#define HTTP_TOKEN_MAX 255

struct http_tokens;

/* Parses a token file. Returns 0, ERR_NOMEM, or ERR_BADARG with a message that starts with "LABEL:LINE:". */
int http_tokens_parse(const char *text, size_t len, const char *label, struct http_tokens **out,
                      struct err *e) MUST_CHECK;
void http_tokens_free(struct http_tokens *t); /* accepts NULL */
/* Returns the matching entry, or NULL. A NULL `token` selects the anonymous entry. The comparison takes constant time
 * for a given token length. */
const struct http_token *http_tokens_find(const struct http_tokens *t, const char *token);
/* Tests a permission; RIGHT_ANY ignores `service`. Names are case-insensitive, and '_' is equivalent to '-'. */
bool http_token_allows(const struct http_token *t, enum http_right right, const char *service);

#endif
