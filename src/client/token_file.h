/* Reads the client's token from its file, which may be a pipe. */
#ifndef CLIENT_TOKEN_FILE_H
#define CLIENT_TOKEN_FILE_H

#include "client/client.h"

/* Reads the first line of the token file, without its line ending. A pipe yields it only once, so that of a pipe is
 * kept in o->piped_token. Returns 0, or ERR_BADARG if the file is unreadable or empty. */
int token_file_read(const struct client_options *o, char out[CLIENT_TOKEN_MAX], struct err *e);
/* Replaces o->piped_token if a writer offers another one within a second. */
void token_file_reread_pipe(const struct client_options *o);

#endif
