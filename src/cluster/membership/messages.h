/* Sends health messages to the other cluster nodes. Their replies also show whether this node is isolated. */
#ifndef CLUSTER_MEMBERSHIP_MESSAGES_H
#define CLUSTER_MEMBERSHIP_MESSAGES_H

#include "cluster/membership/membership.h"

#define MESSAGE_WITNESSES 2 /* Peers that are asked in parallel, so that one of them may be dead or cut off. */

/* Sends a health message. Does nothing if `to` is this node or its address is unknown. */
void message_send(struct membership *m, const struct node *to, struct proxy_request q);
/* Returns true for a working peer that has not failed this node's latest ping, if it had one. */
bool node_is_witness(const struct node *n);
/* Sends a message to up to MESSAGE_WITNESSES random witnesses, and returns their number. */
unsigned message_send_to_witnesses(struct membership *m, struct proxy_request q);
/* Returns the number of health messages that have been sent and have neither been acknowledged nor failed. */
size_t messages_unanswered(const struct membership *m);
/* Returns true if this node is known not to be isolated, now or recently. Only then may `remove=` delete an instance.
 * Pings peers if necessary, so that a later call can succeed. */
bool membership_confirm_contact(struct membership *m);

#endif
