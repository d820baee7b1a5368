/* Explains why a name does or does not resolve, from the registry, the zone data and the alert table. */
#ifndef API_EXPLAIN_EXPLAIN_H
#define API_EXPLAIN_EXPLAIN_H

#include "api/render/render.h"

/* Writes why the name `text` does or does not resolve: its instances, an explanation and warnings. They complete an
 * open map, which is then closed; see EXPLAIN in rollcall-protocol(7). `notes` has two further sentences, each of which
 * may be NULL. Returns 0, ERR_BADARG, or ERR_NOPERM for a name outside the client's scope, whether or not it exists. */
int explain_name(const struct render_context *context, const char *text, const char *const notes[2], struct writer *w,
                 struct err *e) MUST_CHECK;

#endif
