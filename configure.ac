AC_PREREQ([2.69])
AC_INIT([rollcall], [5.0.0])
AC_CONFIG_SRCDIR([src/base/err.h])
AC_CONFIG_AUX_DIR([build-aux])
AC_CONFIG_MACRO_DIRS([m4])
AC_CONFIG_HEADERS([config.h])
AM_INIT_AUTOMAKE([1.16 foreign subdir-objects -Wall -Werror color-tests parallel-tests dist-xz no-dist-gzip])
AM_SILENT_RULES([yes])

AC_USE_SYSTEM_EXTENSIONS
AC_PROG_CC
AM_PROG_AR
AC_PROG_RANLIB
AC_PROG_SED
PKG_PROG_PKG_CONFIG

# ── optional parts ──
AC_ARG_ENABLE([server], [AS_HELP_STRING([--disable-server], [build only the client, rollcall])], [], [enable_server=yes])
AC_ARG_ENABLE([agent], [AS_HELP_STRING([--enable-agent], [with --disable-server, also build rollcall-agent])],
  [], [enable_agent=$enable_server])
AC_ARG_WITH([etcd], [AS_HELP_STRING([--without-etcd], [build rollcalld without clustering and etcd import and export])],
  [], [with_etcd=yes])
AC_ARG_WITH([http], [AS_HELP_STRING([--without-http],
  [build rollcalld without the HTTP API, /metrics and the web page (HTTP health checks still work)])],
  [], [with_http=yes])
for switch in "--enable-server=$enable_server" "--enable-agent=$enable_agent" "--with-etcd=$with_etcd" "--with-http=$with_http"; do
  AS_CASE([$switch], [*=yes|*=no], [], [AC_MSG_ERROR([invalid option $switch: the value must be yes or no])])
done
AS_IF([test $enable_server = yes && test $enable_agent = no], [AC_MSG_ERROR([--disable-agent needs --disable-server])])
AS_IF([test $enable_server = no], [with_etcd=no with_http=no with_seccomp=no with_dnstap=no])
AS_IF([test $with_etcd = yes], [has_etcd=1], [has_etcd=0])
AS_IF([test $with_http = yes], [has_http=1], [has_http=0])
AC_DEFINE_UNQUOTED([WITH_ETCD], [$has_etcd], [1: the server supports etcd])
AC_DEFINE_UNQUOTED([WITH_HTTP], [$has_http], [1: the server has the HTTP interface])
AM_CONDITIONAL([WITH_SERVER], [test $enable_server = yes])
AM_CONDITIONAL([WITH_AGENT], [test $enable_agent = yes])
AM_CONDITIONAL([WITH_ETCD], [test $with_etcd = yes])
AM_CONDITIONAL([WITH_HTTP], [test $with_http = yes])
AS_IF([test $with_etcd = yes && test $with_http = yes], [is_full=yes], [is_full=no enable_tests=no])
AM_CONDITIONAL([FULL_BUILD], [test $is_full = yes])

# ── dependencies; missing ones are reported by Debian package name ──
# The minimums admit Debian 11, in which tests/install/oldest tests them, and RHEL 9.
missing= too_old=
# RC_PKG(VARIABLE, MODULE, MINIMUM, DEBIAN_PACKAGE)
AC_DEFUN([RC_PKG], [PKG_CHECK_MODULES([$1], [$2 m4_ifval([$3], [>= $3])], [], [
  AS_IF([rc_found=$($PKG_CONFIG --modversion $2 2>/dev/null) && ! $PKG_CONFIG --atleast-version=m4_default([$3], [0]) $2],
    [too_old="$too_old
  $2 $rc_found (needs $3 or later)"], [missing="$missing $4"])])])
AC_DEFUN([RC_LIB], [
  rc_saved_LIBS=$LIBS
  AC_CHECK_HEADER([$2], [AC_CHECK_LIB([$3], [$4], [$1_LIBS="-l$3"], [missing="$missing $5"])], [missing="$missing $5"])
  LIBS=$rc_saved_LIBS
  AC_SUBST([$1_LIBS])
])
RC_PKG([LDNS], [ldns], [1.7.1], [libldns-dev])
RC_PKG([INIH], [inih], [], [libinih-dev])
RC_PKG([JANSSON], [jansson], [2.11], [libjansson-dev])
RC_PKG([MNL], [libmnl], [1.0.4], [libmnl-dev])
RC_PKG([OPENSSL], [openssl], [1.1.1], [libssl-dev])
AS_IF([test $enable_server = yes], [RC_PKG([SQLITE], [sqlite3], [3.34], [libsqlite3-dev])])
AS_IF([test $enable_agent = yes], [
  RC_LIB([EV], [ev.h], [ev], [ev_run], [libev-dev])
  RC_PKG([CURL], [libcurl], [7.74], [libcurl4-openssl-dev])
  RC_PKG([CARES], [libcares], [1.17], [libc-ares-dev])
  RC_PKG([NGHTTP2], [libnghttp2], [1.43], [libnghttp2-dev])
  RC_PKG([PROTOBUF_C], [libprotobuf-c], [1.3.3], [libprotobuf-c-dev])
  AC_CHECK_PROG([PROTOC_C], [protoc-c], [protoc-c])
  AS_IF([test -z "$PROTOC_C"], [missing="$missing protobuf-c-compiler"])
])
AS_IF([test $with_http = yes], [
  RC_PKG([MICROHTTPD], [libmicrohttpd], [0.9.72], [libmicrohttpd-dev])
  # ldns needs OpenSSL and libmicrohttpd needs GnuTLS, so the server links both.
  RC_PKG([GNUTLS], [gnutls], [3.7], [libgnutls28-dev])
])
AC_SEARCH_LIBS([pthread_create], [pthread])
# Functions that musl or an older glibc lacks. tests/variants/libc reads this line.
AC_CHECK_FUNCS([close_range scandirat strerrordesc_np])

AC_ARG_ENABLE([tests], [AS_HELP_STRING([--disable-tests], [do not build the unit tests (they need cmocka)])],
  [], [enable_tests=yes])
AS_IF([test "x$enable_tests" = xyes], [RC_PKG([CMOCKA], [cmocka], [1.1.5], [libcmocka-dev])])
AM_CONDITIONAL([TESTS_ON], [test "x$enable_tests" = xyes])

AC_ARG_WITH([seccomp], [AS_HELP_STRING([--without-seccomp],
  [disable system call filtering (default: enabled if libseccomp is found)])],
  [], [with_seccomp=check])
AS_CASE([$with_seccomp],
  [yes], [RC_PKG([SECCOMP], [libseccomp], [2.5], [libseccomp-dev])],
  [check], [PKG_CHECK_MODULES([SECCOMP], [libseccomp >= 2.5], [with_seccomp=yes],
    [AC_MSG_WARN([libseccomp not found: rollcalld will not filter its system calls. On Debian: apt-get install libseccomp-dev])])])

AC_ARG_WITH([dnstap], [AS_HELP_STRING([--without-dnstap], [disable dnstap (default: enabled if libfstrm is found)])],
  [], [with_dnstap=check])
AS_CASE([$with_dnstap],
  [yes], [RC_PKG([FSTRM], [libfstrm], [0.6], [libfstrm-dev])],
  [check], [PKG_CHECK_MODULES([FSTRM], [libfstrm >= 0.6], [with_dnstap=yes], [with_dnstap=no])])
AS_IF([test $with_dnstap = yes], [has_fstrm=1], [has_fstrm=0])
AC_DEFINE_UNQUOTED([HAVE_FSTRM], [$has_fstrm], [1: the server can write dnstap])
AM_CONDITIONAL([WITH_DNSTAP], [test $with_dnstap = yes])

AS_IF([test -n "$too_old"], [AC_MSG_ERROR([these libraries are too old:$too_old])])
AS_IF([test -n "$missing"], [AC_MSG_ERROR([missing build dependencies:$missing
On Debian: apt-get install$missing])])

# ── switches ──
AC_ARG_ENABLE([sanitizers],
  [AS_HELP_STRING([--enable-sanitizers], [build with AddressSanitizer and UndefinedBehaviorSanitizer])])
AS_IF([test "x$enable_sanitizers" = xyes],
  [RC_SANITIZE="-fsanitize=address,undefined -fno-sanitize-recover=all -fno-omit-frame-pointer"])
AC_ARG_ENABLE([tsan], [AS_HELP_STRING([--enable-tsan], [build with ThreadSanitizer])])
AS_IF([test "x$enable_tsan" = xyes], [RC_SANITIZE="-fsanitize=thread -fno-omit-frame-pointer"])
AC_SUBST([RC_SANITIZE])
AC_ARG_ENABLE([fuzzing], [AS_HELP_STRING([--enable-fuzzing],
  [build the fuzz harnesses with libFuzzer (needs CC=clang and Debian's libclang-rt-dev)])])
AM_CONDITIONAL([FUZZING_ON], [test "x$enable_fuzzing" = xyes])
AS_IF([test "x$enable_fuzzing" = xyes],
  [RC_SANITIZE="-fsanitize=fuzzer-no-link,address,undefined -fno-sanitize-recover=all -fno-omit-frame-pointer"
   FUZZ_ENGINE="-fsanitize=fuzzer"])
AC_SUBST([FUZZ_ENGINE])
AS_IF([test -n "$RC_SANITIZE"], [frees_at_exit=1], [frees_at_exit=0])
AC_DEFINE_UNQUOTED([FREES_AT_EXIT], [$frees_at_exit],
  [1: the server frees all memory at exit, so that sanitizers can detect leaks])
AS_IF([test "x$with_seccomp" = xyes && test -z "$RC_SANITIZE"], [has_seccomp=1], [has_seccomp=0])
AC_DEFINE_UNQUOTED([HAVE_SECCOMP], [$has_seccomp],
  [1: the server filters its system calls; disabled with sanitizers, which need ptrace and unrestricted mmap])
AM_CONDITIONAL([WITH_SECCOMP], [test $has_seccomp = 1])
AC_ARG_ENABLE([werror], [AS_HELP_STRING([--enable-werror], [treat compiler warnings as errors])])

RC_WARN="-Wall -Wextra -Wshadow -Wstrict-prototypes -Wmissing-prototypes -Wpointer-arith -Wcast-qual -Wwrite-strings -Wundef -Wvla -Wformat=2 -Werror=format-security -Wno-unused-parameter"
# Before version 12, gcc has false warnings about designated initializers, and about arrays that are parameters.
AC_COMPILE_IFELSE([AC_LANG_PROGRAM([[
#if !defined __clang__ && __GNUC__ < 12
#error
#endif]])], [], [RC_WARN="$RC_WARN -Wno-missing-field-initializers -Wno-stringop-overflow"])
AS_IF([test "x$enable_werror" = xyes], [RC_WARN="$RC_WARN -Werror"])
AC_SUBST([RC_WARN])

# ── hardening, as in a Debian package; the user's flags come later on the command line, so they take precedence ──
# RC_HARDEN(VARIABLE, FLAG): appends FLAG to RC_HARDEN_VARIABLE if a program links with it and with the user's flags.
AC_DEFUN([RC_HARDEN], [
  AC_MSG_CHECKING([whether $CC accepts $2])
  rc_saved_CFLAGS=$CFLAGS rc_saved_LDFLAGS=$LDFLAGS
  CFLAGS="$rc_werror $RC_HARDEN_CFLAGS $CFLAGS"
  $1="$2 $$1"
  AC_LINK_IFELSE([AC_LANG_PROGRAM([[#include <stdio.h>]], [[return puts("needs a relocation");]])],
    [RC_HARDEN_$1="$RC_HARDEN_$1 $2"; AC_MSG_RESULT([yes])], [AC_MSG_RESULT([no])])
  CFLAGS=$rc_saved_CFLAGS LDFLAGS=$rc_saved_LDFLAGS
])
# clang only warns about a flag that the target lacks. -Werror detects that, unless the user's flags cause warnings too.
rc_saved_CFLAGS=$CFLAGS
CFLAGS="-Werror $CFLAGS"
AC_LINK_IFELSE([AC_LANG_PROGRAM()], [rc_werror=-Werror], [rc_werror=])
CFLAGS=$rc_saved_CFLAGS
for flag in -fPIE -fstack-protector-strong -fstack-clash-protection -fcf-protection -mbranch-protection=standard; do
  RC_HARDEN([CFLAGS], [$flag])
done
for flag in -pie -Wl,-z,relro -Wl,-z,now; do
  RC_HARDEN([LDFLAGS], [$flag])
done
# _FORTIFY_SOURCE needs optimization, and hides calls from the sanitizers. The compiler or the user may have set it.
AS_CASE(["$RC_SANITIZE $CFLAGS"], [*-fsanitize=*], [], [
  AC_COMPILE_IFELSE([AC_LANG_PROGRAM([[
#if !defined __OPTIMIZE__ || defined _FORTIFY_SOURCE
#error
#endif]])], [RC_HARDEN_CFLAGS="$RC_HARDEN_CFLAGS -D_FORTIFY_SOURCE=2"])])
AC_SUBST([RC_HARDEN_CFLAGS])
AC_SUBST([RC_HARDEN_LDFLAGS])

AC_CONFIG_FILES([Makefile])
AC_OUTPUT
