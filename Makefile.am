# SPDX-License-Identifier: BSD-3-Clause
# One make for the whole tree; each directory lists its own files in module.am.
ACLOCAL_AMFLAGS = -I src/build/m4

AM_CPPFLAGS = -I$(top_srcdir)/include -I$(top_srcdir)/src -I$(top_srcdir) \
	-I$(top_srcdir)/tests -I$(top_builddir)/src/build -D_GNU_SOURCE
AM_CFLAGS = -fvisibility=hidden $(WARN_CFLAGS) $(SAN_CFLAGS)
AM_LDFLAGS = $(SAN_CFLAGS)

bin_PROGRAMS =
sbin_PROGRAMS =
lib_LTLIBRARIES =
noinst_LTLIBRARIES =
noinst_PROGRAMS =
benchmark_programs =
if HAVE_MPI
if HAVE_FABRIC
noinst_PROGRAMS += $(benchmark_programs)
endif
endif
check_PROGRAMS =
check_LTLIBRARIES =
check_SCRIPTS =
dist_man_MANS =
TESTS =
# Scripts that only tests/run --full runs.
FULL_TESTS =
EXTRA_DIST = autogen.sh $(FULL_TESTS)
CLEANFILES =
mca_LTLIBRARIES =
pkginclude_HEADERS =

TEST_EXTENSIONS = .sh
LOG_COMPILER = sh $(top_srcdir)/tests/lib/driver.sh
SH_LOG_COMPILER = $(LOG_COMPILER) $(SHELL)
AM_TESTS_ENVIRONMENT = \
	top_srcdir=`cd '$(abs_top_srcdir)' && pwd`; export top_srcdir; \
	top_builddir='$(abs_top_builddir)'; export top_builddir; \
	MPIRUN='$(MPIRUN)'; export MPIRUN; \
	export CC='$(CC)' OMPI_CC='$(CC)' MPICH_CC='$(CC)';

# Hundreds of jobs start. None needs to look for adapters and accelerators, which takes
# half of a start, nor threads of numerical libraries that spin beside other ranks.
AM_TESTS_ENVIRONMENT += \
	export OMPI_MCA_pml="$${OMPI_MCA_pml:-ob1}" HWLOC_PLUGINS_PATH=/nonexistent; \
	export HWLOC_COMPONENTS=-linux:pci,-linux:io; \
	export OMP_NUM_THREADS=1 OPENBLAS_NUM_THREADS=1;

# A convenience library names no other: whoever links lists them, once each.
rpc_libs = src/rpc/librpc.la src/map/libmap.la src/auth/libauth.la \
	src/net/libnet.la src/proto/libproto.la src/base/libbase.la

include src/base/module.am
include src/auth/module.am
include src/registry/module.am
include src/transfer/module.am
include src/proto/module.am
include src/net/module.am
include src/store/module.am
include src/meta/module.am
include src/map/module.am
include src/rpc/module.am
include src/server/module.am
include src/client/module.am
include src/loader/module.am
include src/python/module.am
include src/posix/module.am
include src/mount/module.am
include src/preload/module.am
include src/view/module.am
include src/console/module.am
include src/admin/module.am
include src/repository/module.am
include src/agents/module.am
include src/dataset/module.am
include src/tools/module.am
include adio/module.am
include src/mpiio/module.am
include src/build/mpi.am
include include/capstan/module.am
include tests/module.am
include benchmarks/module.am
include doc/module.am
include src/build/install/module.am
include src/build/debian/module.am
include src/build/module.am
