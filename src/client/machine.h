/* Derives an ID that distinguishes this machine from an earlier one with the same address and token. */
#ifndef CLIENT_MACHINE_H
#define CLIENT_MACHINE_H

#define MACHINE_TEXT_SIZE sizeof("18446744073709551615")

/* Writes the value of MACHINE, or "" if the machine has no ID. It is a hash, because machine-id(5) is confidential. */
void machine_identify(char out[MACHINE_TEXT_SIZE]);

#endif
