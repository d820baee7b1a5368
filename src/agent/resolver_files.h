/* The files in which `rollcall resolver enable` records this host's set-up; see setup/resolver. */
#ifndef AGENT_RESOLVER_FILES_H
#define AGENT_RESOLVER_FILES_H

#define RESOLVER_DIR           ROLLCALL_CONFIG_DIR "/resolver/"
#define RESOLVER_NAME_SERVERS  RESOLVER_DIR "name-servers"  /* the addresses that it has given the host */
#define RESOLVER_LOOPBACK_FLAG RESOLVER_DIR "loopback"      /* exists if the resolver listens on loopback */
#define RESOLVER_OPEN_NETWORKS RESOLVER_DIR "open-networks" /* internal networks that may resolve outside names */

#define RESOLVER_LOOPBACK_ADDRESS "127.0.0.80"

#endif
