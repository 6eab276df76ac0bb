dnl SPDX-License-Identifier: BSD-3-Clause
dnl The MPIs to build for. The first, MPICC, is that of the whole tree; each further
dnl one of --with-mpi gets its libraries from src/build/mpi.mk.

dnl CAPSTAN_MPI_NAME(WRAPPER): if $mpi_link PROGRAM.c links a program of MPI, set mpi_library to
dnl the path by which it finds that MPI, and mpi_name after the soname there:
dnl libmpich.so.12 is mpich12. libcapstan_mpi has the same rule. A wrapper may link
dnl a profiling tool too, and some of those define PMPI_Init. conda-forge's
dnl wrappers leave the run path to conda's compiler, so their -L becomes one.
AC_DEFUN([CAPSTAN_MPI_NAME],
  [mpi_name= mpi_library=
   for word in `$1 -show 2>/dev/null`; do
     AS_CASE([$word], [-L/*], [mpi_link="$mpi_link -Wl,-rpath,${word@%:@-L}"])
   done
   AC_LANG_CONFTEST([AC_LANG_PROGRAM([[#include <mpi.h>]], [[return MPI_Init(0, 0);]])])
   AS_IF([eval "$mpi_link" >&AS_MESSAGE_LOG_FD 2>&1],
     [for library in `ldd ./conftest | sed -n 's/.* => \(\/.*\) (.*/\1/p'`; do
        AS_IF([test -z "$mpi_name" &&
               $NM -D --defined-only "$library" | grep -q ' PMPI_Get_library_version$'],
          [mpi_library=$library
           mpi_name=`AS_ECHO(["$library"]) | sed 's,.*/lib,,; s/\.so\.//'`])
      done])
   rm -f conftest conftest.c])

dnl CAPSTAN_MPI_FLAGS: what MPICC adds to the compiler's line. One that cannot tell is
dnl expected to be CC too.
AC_DEFUN([CAPSTAN_MPI_FLAGS],
  [dnl gcc takes MPICH's MPI_STATUSES_IGNORE for an array of no size.
   AC_SUBST([MPICH_WARNINGS], ['-Wno-unknown-warning-option -Wno-stringop-overflow'])
   AS_IF([MPI_LIBS=`$MPICC --showme:link 2>/dev/null`],
     [is_open_mpi=yes
      MPI_CFLAGS=`$MPICC --showme:compile`],
     [is_open_mpi=no MPI_CFLAGS=$MPICH_WARNINGS MPI_LIBS=
      for word in `$MPICC -show 2>/dev/null`; do
        AS_CASE([$word],
          [-I* | -D*], [MPI_CFLAGS="$MPI_CFLAGS $word"],
          [-L* | -l* | -Wl,* | -pthread], [MPI_LIBS="$MPI_LIBS $word"])
      done])
   AC_SUBST([MPI_CFLAGS])
   AC_SUBST([MPI_LIBS])])

dnl CAPSTAN_MPI_COMPONENT: Open MPI's internal headers are installed
dnl (--with-devel-headers) below a directory that holds openmpi/ompi/mca/io/io.h, but
dnl not always all of them: so the component's own header is compiled.
AC_DEFUN([CAPSTAN_MPI_COMPONENT],
  [AC_ARG_WITH([ompi-headers],
     [AS_HELP_STRING([--with-ompi-headers=DIR],
        [directory that holds openmpi/ompi/mca/io/io.h; no: build no component])])
   AC_MSG_CHECKING([for internal headers of Open MPI, for the component])
   ompi_headers= OMPI_INTERNAL_CFLAGS= OMPI_MCA_DIR=
   AS_IF([test $is_open_mpi = yes && test "x$with_ompi_headers" != xno],
     [for dir in $with_ompi_headers `$MPICC --showme:incdirs`; do
        flags="-isystem $dir -isystem $dir/openmpi"
        AS_IF([test -z "$ompi_headers" && test -f "$dir/openmpi/ompi/mca/io/io.h" &&
               $CC $CPPFLAGS $flags $MPI_CFLAGS -fsyntax-only -x c \
                 "$srcdir/src/mpiio/component/mca_compat.h" >&AS_MESSAGE_LOG_FD 2>&1],
          [ompi_headers=$dir OMPI_INTERNAL_CFLAGS=$flags])
      done])
   AC_MSG_RESULT([${ompi_headers:-no: libcapstan_mpi serves this MPI alone}])
   AS_IF([test -z "$ompi_headers" && test "x${with_ompi_headers:-no}" != xno],
     [AC_MSG_ERROR([the headers in $with_ompi_headers do not compile: see config.log])])
   AS_IF([test $is_open_mpi = yes],
     [OMPI_MCA_DIR=`PATH=${MPICC%/*}:$PATH ompi_info --parsable --path pkglibdir \
        2>/dev/null | sed -n 's/^path:pkglibdir://p'`
      : "${OMPI_MCA_DIR:=`$MPICC --showme:libdirs | sed 's/ .*//'`/openmpi}"])
   AC_SUBST([OMPI_INTERNAL_CFLAGS])
   AC_SUBST([OMPI_MCA_DIR])])

dnl CAPSTAN_MPI_FURTHER: MPI_FURTHER becomes NAME=WRAPPER for each of $mpi_wrappers.
dnl Wrappers are told to call our compiler.
AC_DEFUN([CAPSTAN_MPI_FURTHER],
  [MPI_FURTHER=
   for wrapper in $mpi_wrappers; do
     AC_MSG_CHECKING([for the MPI of $wrapper])
     wrapper=`command -v "$wrapper"` || AC_MSG_ERROR([--with-mpi: there is no such program])
     AS_CASE([$wrapper], [/*], [], [wrapper=$PWD/$wrapper])
     mpi_link='OMPI_CC=$CC MPICH_CC=$CC I_MPI_CC=$CC $wrapper conftest.c -o conftest'
     CAPSTAN_MPI_NAME([$wrapper])
     AS_IF([test -z "$mpi_name"],
       [AC_MSG_ERROR([$wrapper does not link a program with a shared MPI: see config.log])])
     AS_CASE([" $MPI_NAME= $MPI_FURTHER"],
       [*" $mpi_name="*], [AC_MSG_RESULT([$mpi_name: the same library serves it])],
       [MPI_FURTHER="$MPI_FURTHER $mpi_name=$wrapper"
        AC_MSG_RESULT([$mpi_name])])
   done
   AC_SUBST([MPI_FURTHER])])

dnl CAPSTAN_MPI_FIND: the first MPI, and the further ones.
AC_DEFUN([CAPSTAN_MPI_FIND],
  [dnl autoconf keeps only the last of repeated options.
   mpi_wrappers=`eval "set x $ac_configure_args"; printf '%s\n' "$[@]" |
     sed -n 's/^--with-mpi=//p' | tr , ' '`
   AC_PATH_PROGS([MPICC], [mpicc.openmpi mpicc $mpi_wrappers])
   AS_IF([test -z "$MPICC"], [MPICC=`set x $mpi_wrappers; command -v "${2-}"`])
   AS_IF([test -z "$MPICC"], [CAPSTAN_MISSING([mpicc], [libopenmpi-dev openmpi-bin])])
   CAPSTAN_STOP_IF_MISSING
   AC_PATH_PROGS([MPIRUN], [mpirun.openmpi mpirun], [mpirun])
   CAPSTAN_MPI_FLAGS
   AC_MSG_CHECKING([for the MPI of $MPICC])
   mpi_link='$CC $MPI_CFLAGS conftest.c -o conftest $MPI_LIBS'
   CAPSTAN_MPI_NAME([$MPICC])
   AS_IF([test -z "$mpi_name"],
     [CAPSTAN_MISSING([a shared MPI that $CC links as $MPICC says], [libopenmpi-dev])])
   CAPSTAN_STOP_IF_MISSING
   AC_MSG_RESULT([$mpi_name])
   AC_SUBST([MPI_NAME], [$mpi_name])
   AC_SUBST([MPI_LIBRARY], [$mpi_library])
   dnl Debian's builds of HDF5.
   AS_CASE([$MPI_NAME], [mpi40], [mpi_hdf5=hdf5-openmpi],
     [mpich12], [mpi_hdf5=hdf5-mpich], [mpi_hdf5=hdf5-$MPI_NAME])
   CAPSTAN_MPI_COMPONENT
   CAPSTAN_MPI_FURTHER])

AC_DEFUN([CAPSTAN_MPI],
  [AC_ARG_VAR([MPICC], [C compiler wrapper of the first MPI])
   AC_ARG_WITH([mpi],
     [AS_HELP_STRING([--with-mpi=MPICC],
        [build for this MPI too; may be repeated, or a list with commas])
AS_HELP_STRING([--without-mpi], [leave out MPI-IO and the loader for MPI])])
   capstan_remedy=". To do without MPI: --without-mpi"
   AS_IF([test "x$with_mpi" = xno],
     [have_mpi=no MPI_CFLAGS='-I$(top_srcdir)/src/build/without-mpi'],
     [test "x$cross_compiling" = xyes],
     [AC_MSG_ERROR([a cross build cannot ask an MPI's compiler$capstan_remedy])],
     [have_mpi=yes
      CAPSTAN_MPI_FIND])
   capstan_remedy=
   AM_CONDITIONAL([HAVE_MPI], [test $have_mpi = yes])
   AM_CONDITIONAL([HAVE_COMPONENT], [test -n "$ompi_headers"])])
