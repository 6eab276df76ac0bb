dnl SPDX-License-Identifier: BSD-3-Clause
dnl Checks that end with the name of the Debian package to install.

dnl CAPSTAN_MISSING(what, debian-package): note it, so that one run names all.
AC_DEFUN([CAPSTAN_MISSING],
  [capstan_missing="$capstan_missing
  $1$capstan_remedy" capstan_packages="$capstan_packages $2"])

dnl CAPSTAN_STOP_IF_MISSING
AC_DEFUN([CAPSTAN_STOP_IF_MISSING],
  [AS_IF([test -n "$capstan_missing"],
     [AC_MSG_ERROR([these were not found:$capstan_missing
On Debian: apt install$capstan_packages])])])

dnl CAPSTAN_PART(name, what, checks): a part that --disable-name leaves out, with the
dnl libraries that only it needs. Makefiles ask for BUILD_NAME.
AC_DEFUN([CAPSTAN_PART],
  [AC_ARG_ENABLE([$1], [AS_HELP_STRING([--disable-$1], [leave out $2])],
     [], [enable_$1=yes])
   capstan_remedy=". To do without it: --disable-$1"
   AS_IF([test "x$enable_$1" = xyes], [$3])
   capstan_remedy=
   AM_CONDITIONAL(m4_toupper([BUILD_$1]), [test "x$enable_$1" = xyes])])

dnl CAPSTAN_PKG(VAR, pkg-config spec, debian-package)
AC_DEFUN([CAPSTAN_PKG],
  [PKG_CHECK_MODULES([$1], [$2], [], [CAPSTAN_MISSING([$2], [$3])])])

dnl CAPSTAN_HEADER(header, debian-package)
AC_DEFUN([CAPSTAN_HEADER],
  [AC_CHECK_HEADER([$1], [], [CAPSTAN_MISSING([header $1], [$2])])])

dnl CAPSTAN_LIB(VAR, header, library, function, debian-package)
AC_DEFUN([CAPSTAN_LIB],
  [AC_CHECK_HEADER([$2], [AC_CHECK_LIB([$3], [$4], [$1_LIBS=-l$3])])
   AS_IF([test -z "$$1_LIBS"], [CAPSTAN_MISSING([lib$3 with $2], [$5])])
   AC_SUBST([$1_LIBS])])

dnl libfabric is loaded when it is first needed (src/net/ofi/lib.c). What is
dnl loaded by name needs the version of its interface that the headers speak: that
dnl which the linker would have bound. FI_GETINFO_ABI and so on, "" without versions.
AC_DEFUN([CAPSTAN_FABRIC_ABI],
  [AC_MSG_CHECKING([for the versions of libfabric's functions])
   fabric_saved_CFLAGS=$CFLAGS
   fabric_saved_LIBS=$LIBS
   CFLAGS="$CFLAGS $FABRIC_CFLAGS"
   LIBS="$LIBS $FABRIC_LIBS"
   fabric_abi=
   AC_LINK_IFELSE(
     [AC_LANG_PROGRAM([[#include <rdma/fabric.h>
                        #include <rdma/fi_errno.h>]],
        [[void *volatile all[] = {fi_getinfo, fi_freeinfo, fi_dupinfo,
                                  fi_fabric, fi_strerror};
          return all[0] == 0;]])],
     [fabric_abi=`$NM -D conftest$EXEEXT | sed -n 's/.* \(fi_@<:@a-z@:>@*\)@/\1 /p' | tr -d @`],
     [CAPSTAN_MISSING([a libfabric to link with], [libfabric-dev])])
   CFLAGS=$fabric_saved_CFLAGS
   LIBS=$fabric_saved_LIBS
   m4_foreach([name], [[getinfo], [freeinfo], [dupinfo], [fabric], [strerror]],
     [AC_DEFINE_UNQUOTED([FI_]m4_toupper(name)[_ABI],
        ["`AS_ECHO(["$fabric_abi"]) | sed -n 's/^fi_]m4_defn([name])[ //p'`"],
        [version of fi_]m4_defn([name])[ to load])
     ])
   fabric_abi=`AS_ECHO(["$fabric_abi"]) | sed 's/.* //' | sort -u | xargs`
   AC_MSG_RESULT([$fabric_abi])])

dnl --without-fabric leaves Capstan's own TCP and shared memory.
AC_DEFUN([CAPSTAN_FABRIC],
  [AC_ARG_WITH([fabric],
     [AS_HELP_STRING([--without-fabric], [leave out libfabric, and so RDMA])])
   have_fabric=no capstan_remedy=". To do without RDMA: --without-fabric"
   AS_IF([test "x$with_fabric" != xno],
     [CAPSTAN_PKG([FABRIC], [libfabric >= 1.17], [libfabric-dev])
      AS_IF([test -z "$capstan_missing"], [CAPSTAN_FABRIC_ABI])
      have_fabric=yes])
   capstan_remedy=
   AM_CONDITIONAL([HAVE_FABRIC], [test $have_fabric = yes])])

dnl CC gets the option for the C standard, so that it reaches all that CC compiles. AC_PROG_CC must
dnl add no other: Autoconf 2.71's test for C11 is no valid C23, so clang would get -std=gnu11.
AC_DEFUN([CAPSTAN_FIND_CC],
  [AS_IF([test -z "$CC" && test "$cross_compiling" = yes], [CC=$host_alias-gcc])
   CC=`"$srcdir/src/build/find-cc" "$CC"` || AC_MSG_ERROR([no suitable C compiler])
   ac_cv_prog_cc_c11=])

dnl CAPSTAN_GLIBC_IS(minor, if-so, if-not): the C library is glibc 2.minor or newer.
AC_DEFUN([CAPSTAN_GLIBC_IS],
  [AC_MSG_CHECKING([for glibc 2.$1 or newer])
   AC_COMPILE_IFELSE(
     [AC_LANG_PROGRAM([[#include <features.h>
                        static_assert(__GLIBC_PREREQ(2, $1), "too old");]])],
     [AC_MSG_RESULT([yes]); $2], [AC_MSG_RESULT([no]); $3])])

dnl Before 2.34, glibc has threads and dlopen() in libraries of their own, and its headers
dnl inline stat().
AC_DEFUN([CAPSTAN_GLIBC],
  [CAPSTAN_GLIBC_IS([28], [:],
     [AC_MSG_ERROR([Capstan needs glibc 2.28 or newer, as RHEL 8 has it])])
   CAPSTAN_GLIBC_IS([34], [have_old_glibc=no],
     [have_old_glibc=yes LIBS="$LIBS -lpthread -ldl -lrt"])
   AM_CONDITIONAL([HAVE_OLD_GLIBC], [test $have_old_glibc = yes])
   CAPSTAN_HEADER([linux/close_range.h], [linux-libc-dev])])

dnl Warnings, and --enable-werror.
AC_DEFUN([CAPSTAN_WARNINGS],
  [WARN_CFLAGS="-Wall -Wextra -Wshadow -Wstrict-prototypes -Wvla -Wmissing-prototypes -Wno-unused-parameter"
   AC_ARG_ENABLE([werror],
     [AS_HELP_STRING([--enable-werror], [treat warnings as errors])])
   AS_IF([test "x$enable_werror" = xyes],
         [WARN_CFLAGS="$WARN_CFLAGS -Werror"])
   AC_SUBST([WARN_CFLAGS])])

dnl --enable-sanitize=address,undefined or thread.
AC_DEFUN([CAPSTAN_SANITIZE],
  [AC_ARG_ENABLE([sanitize],
     [AS_HELP_STRING([--enable-sanitize=LIST],
        [build with the compiler's sanitizers, e.g. address,undefined])])
   AS_IF([test -n "$enable_sanitize" && test "x$enable_sanitize" != xno],
         [SAN_CFLAGS="-fsanitize=$enable_sanitize -fno-omit-frame-pointer"])
   AC_SUBST([SAN_CFLAGS])])

dnl --enable-hardening, which all packages use: the parts of -fhardened. That option itself is
dnl GCC's alone, and meant for programs: beside -fPIC it warns. glibc before 2.34 takes level 3
dnl of _FORTIFY_SOURCE for 2, with a warning. Stack variables are not zeroed, since the data path
dnl has buffers of many KiB there.
AC_DEFUN([CAPSTAN_HARDENING],
  [AC_ARG_ENABLE([hardening],
     [AS_HELP_STRING([--enable-hardening], [protect stacks, buffers and relocations])])
   AS_IF([test "x$enable_hardening" = xyes],
     [CAPSTAN_GLIBC_IS([35], [fortify=3], [fortify=2])
      CPPFLAGS="$CPPFLAGS -U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=$fortify"
      CFLAGS="$CFLAGS -fstack-protector-strong -fstack-clash-protection"
      AS_CASE([$host_cpu], [x86_64], [CFLAGS="$CFLAGS -fcf-protection=full"])
      LDFLAGS="$LDFLAGS -Wl,-z,relro,-z,now"])])
