"""Runs a program that may not open netlink sockets, as under systemd's RestrictAddressFamilies, or that may not bind
them to receive events, as under gVisor.

    python3 without_netlink.py socket|bind rollcalld ..."""

import ctypes
import errno
import os
import socket
import sys

ACTION_ALLOW, ACTION_ERRNO, COMPARE_EQUAL = 0x7fff0000, 0x00050000, 4
SOCKADDR_NL_SIZE = 12


class Comparison(ctypes.Structure):
    _fields_ = [("argument", ctypes.c_uint), ("operator", ctypes.c_int), ("value", ctypes.c_uint64),
                ("unused", ctypes.c_uint64)]


seccomp = ctypes.CDLL("libseccomp.so.2")
seccomp.seccomp_init.restype = ctypes.c_void_p
rules = ctypes.c_void_p(seccomp.seccomp_init(ACTION_ALLOW))
call = sys.argv[1]
is_netlink = {"socket": Comparison(0, COMPARE_EQUAL, socket.AF_NETLINK),
              "bind": Comparison(2, COMPARE_EQUAL, SOCKADDR_NL_SIZE)}[call]
assert seccomp.seccomp_rule_add_array(rules, ACTION_ERRNO | errno.EAFNOSUPPORT,
                                      seccomp.seccomp_syscall_resolve_name(call.encode()), 1,
                                      ctypes.byref(is_netlink)) == 0
assert seccomp.seccomp_load(rules) == 0
os.execvp(sys.argv[2], sys.argv[2:])
