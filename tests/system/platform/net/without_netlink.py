"""Runs a program that may not open netlink sockets, as under systemd's RestrictAddressFamilies.

    python3 without_netlink.py rollcalld ..."""

import ctypes
import errno
import os
import socket
import sys

ACTION_ALLOW, ACTION_ERRNO, COMPARE_EQUAL = 0x7fff0000, 0x00050000, 4


class Comparison(ctypes.Structure):
    _fields_ = [("argument", ctypes.c_uint), ("operator", ctypes.c_int), ("value", ctypes.c_uint64),
                ("unused", ctypes.c_uint64)]


seccomp = ctypes.CDLL("libseccomp.so.2")
seccomp.seccomp_init.restype = ctypes.c_void_p
rules = ctypes.c_void_p(seccomp.seccomp_init(ACTION_ALLOW))
is_netlink = Comparison(0, COMPARE_EQUAL, socket.AF_NETLINK)
assert seccomp.seccomp_rule_add_array(rules, ACTION_ERRNO | errno.EAFNOSUPPORT,
                                      seccomp.seccomp_syscall_resolve_name(b"socket"), 1, ctypes.byref(is_netlink)) == 0
assert seccomp.seccomp_load(rules) == 0
os.execvp(sys.argv[1], sys.argv[1:])
