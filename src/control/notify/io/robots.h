/* The signatures and refusals of the group robots of DingTalk, WeCom and Feishu. formats.c writes their messages. */
#ifndef CONTROL_NOTIFY_IO_ROBOTS_H
#define CONTROL_NOTIFY_IO_ROBOTS_H

#include "control/notify/options.h"

struct robot_signature {
    char timestamp[sizeof("18446744073709551615")];
    char sign[45]; /* Base64 of an HMAC-SHA256 */
};

/* Signs a request to DingTalk or Feishu with c->secret. */
struct robot_signature robot_sign(const struct config_notify *c, uint64_t wall_us);

/* Judges the body of a response. A robot's format needs its confirmation, and the others only no robot's refusal.
 * Returns 0, ERR_BADARG for a refusal, ERR_LIMIT if the robot is only busy, or ERR_IO if it has not replied. */
int robot_refusal(const struct config_notify *c, const char *body, struct err *words) MUST_CHECK;

#endif
