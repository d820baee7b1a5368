/* Detects that the instances behind one name have different ports, and words the warning for it. Address records carry
 * no port, so a program that reads only those uses the same port for all instances. */
#ifndef MODEL_REGISTRY_PORT_SET_H
#define MODEL_REGISTRY_PORT_SET_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define PORT_SET_LISTED   4   /* Number of ports that the warning lists. */
#define PORT_SET_TEXT_MAX 512 /* Size of the warning, including the NUL. */

struct port_set {                    /* Start with all zero. */
    uint16_t ports[PORT_SET_LISTED]; /* The first distinct ports. */
    size_t n;
    bool has_more;
};

/* Adds the main port of an instance. 0, which means that it has none, is ignored. */
void port_set_add(struct port_set *set, uint16_t port);
/* If the ports differ, writes the warning and its remedy as complete sentences and returns true. `has_virtual` says
 * whether the service has a virtual address without a tag. */
bool port_set_warning(const struct port_set *set, const char *service, bool has_virtual, char out[PORT_SET_TEXT_MAX]);

#endif
