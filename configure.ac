dnl SPDX-License-Identifier: BSD-3-Clause
AC_PREREQ([2.71])
AC_INIT([capstan], [1.0.0], [], [capstan])
AC_CONFIG_SRCDIR([include/capstan/session.h])
AC_CONFIG_AUX_DIR([src/build/aux])
AC_CONFIG_MACRO_DIRS([src/build/m4])
AC_CONFIG_HEADERS([src/build/config.h])
AM_INIT_AUTOMAKE([1.16 foreign subdir-objects dist-xz no-dist-gzip parallel-tests -Wall])
AM_SILENT_RULES([yes])

CAPSTAN_FIND_CC
AC_PROG_CC
AC_USE_SYSTEM_EXTENSIONS
AM_PROG_AR
dnl Some linkers default to DT_RPATH, which LD_LIBRARY_PATH cannot override. libtool would then
dnl link each program of the build tree anew at its first start.
LDFLAGS="-Wl,--enable-new-dtags $LDFLAGS"
LT_INIT([disable-static])
dnl libtool takes longer than the linker: less in a small shell, and when told at once
dnl that this shell cuts names itself, where it otherwise starts sed for each.
LIBTOOL='_G_HAVE_XSI_OPS=yes /bin/sh $(top_builddir)/libtool'
PKG_PROG_PKG_CONFIG
AC_PROG_MKDIR_P
AC_PATH_PROG([PYTHON3], [python3])

CAPSTAN_WARNINGS
CAPSTAN_SANITIZE
CAPSTAN_HARDENING

dnl Libraries; each failure names the Debian package.
CAPSTAN_GLIBC
CAPSTAN_FABRIC
CAPSTAN_PKG([ISAL], [libisal >= 2.30], [libisal-dev])
CAPSTAN_PKG([YAML], [yaml-0.1 >= 0.2], [libyaml-dev])
CAPSTAN_PKG([XXHASH], [libxxhash >= 0.8], [libxxhash-dev])
CAPSTAN_LIB([NUMA], [numa.h], [numa], [numa_available], [libnuma-dev])
CAPSTAN_PKG([SODIUM], [libsodium >= 1.0.18], [libsodium-dev])
CAPSTAN_PKG([MUNGE], [munge >= 0.5.13], [libmunge-dev])
CAPSTAN_PKG([MD], [libmd >= 1.0], [libmd-dev])
CAPSTAN_PKG([UTF8PROC], [libutf8proc >= 2.1], [libutf8proc-dev])
dnl Loaded when it is needed (src/registry/http.c).
CAPSTAN_PKG([CURL], [libcurl >= 7.61], [libcurl4-openssl-dev])
dnl Likewise (src/auth/certificates.c).
CAPSTAN_HEADER([gnutls/x509.h], [libgnutls28-dev])
CAPSTAN_PKG([JANSSON], [jansson >= 2.11], [libjansson-dev])
CAPSTAN_HEADER([uthash.h], [uthash-dev])
dnl In conda and Spack, GNU's iconv.h hides glibc's.
AC_CHECK_DECL([_libiconv_version], [AC_SUBST([ICONV_LIBS], [-liconv])], [],
              [#include <iconv.h>])

CAPSTAN_PART([server], [the server and the command that formats devices],
  [CAPSTAN_PKG([URING], [liburing >= 2.2], [liburing-dev])
   CAPSTAN_PKG([ROCKSDB], [rocksdb >= 7.0], [librocksdb-dev])
   CAPSTAN_PKG([MICROHTTPD], [libmicrohttpd >= 0.9.71], [libmicrohttpd-dev])
   CAPSTAN_PKG([BLKID], [blkid >= 2.36], [libblkid-dev])])
CAPSTAN_PART([mount], [the FUSE daemon],
  [CAPSTAN_PKG([FUSE3], [fuse3 >= 3.10], [libfuse3-dev])])

CAPSTAN_MPI
CAPSTAN_STOP_IF_MISSING
dnl For the tests alone, which also need all parts.
AC_CHECK_LIB([cunit], [CU_initialize_registry], [AC_SUBST([CUNIT_LIBS], [-lcunit])])
AM_CONDITIONAL([CAN_CHECK],
  [test "$enable_server $enable_mount $have_mpi $have_fabric $CUNIT_LIBS" = \
     "yes yes yes yes -lcunit"])
dnl For a test: a program of PnetCDF on a mount.
PKG_CHECK_MODULES([PNETCDF], [pnetcdf], [have_pnetcdf=yes], [have_pnetcdf=no])
AM_CONDITIONAL([HAVE_PNETCDF], [test "$have_pnetcdf" = yes])

dnl Parallel HDF5 is needed by one program alone, which is left out without it.
AS_IF([test $have_mpi = yes],
  [PKG_CHECK_MODULES([HDF5], [$mpi_hdf5], [have_hdf5=yes],
     [AC_MSG_CHECKING([for another parallel HDF5 of $MPICC])
      AS_IF([found=`CC="$CC" "$srcdir/src/build/find-hdf5" "$MPICC" "$MPI_NAME"`],
        [have_hdf5=yes
         HDF5_CFLAGS=`AS_ECHO(["$found"]) | sed -n 1p`
         HDF5_LIBS=`AS_ECHO(["$found"]) | sed -n 2p`],
        [have_hdf5=no])
      AC_MSG_RESULT([$have_hdf5])])])
AM_CONDITIONAL([HAVE_HDF5], [test "x$have_hdf5" = xyes])

AC_SUBST([mcadir], ['${libdir}/openmpi'])
dnl Programs find the libraries at once, wherever they are installed.
AS_IF([test "x$prefix" = x/usr], [PC_RPATH=], [PC_RPATH='-Wl,-rpath,${libdir}'])
AC_SUBST([PC_RPATH])
AC_CONFIG_FILES([Makefile src/build/install/capstan.pc
    src/build/install/capstan-loader.pc])
AC_OUTPUT
