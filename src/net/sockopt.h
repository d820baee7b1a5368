/* What every TCP connection of the control thread wants. */
#ifndef NET_SOCKOPT_H
#define NET_SOCKOPT_H

/* No delay for small messages, and a peer whose machine died is noticed within two minutes. Harmless on a Unix socket.
 */
void tune_connection(int fd);

#endif
