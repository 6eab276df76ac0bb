# SPDX-License-Identifier: BSD-3-Clause
# For RHEL 9 and its kin, with CRB and EPEL. The packages are those of ../debian/control.
# `make rpm' fills in the version and the changelog.
%{!?openmpi_cc: %global openmpi_cc %{_libdir}/openmpi/bin/mpicc}
%{!?mpich_cc: %global mpich_cc %{_libdir}/mpich/bin/mpicc}

# The system's places instead of those below the prefix. No benchmarks, no modulefile.
%global places mcadir='$(OMPI_MCA_DIR)' unitdir=%{_unitdir} noinst_PROGRAMS= \\\
    capstanpythondir=%{python3_sitelib}/capstan modulefile_DATA=

# RHEL's MPIs provide their libraries only to files in their own directories.
%global __requires_exclude ^lib(mpi|mpich|open-pal|open-rte)[.]so
# The preload library defines glibc's functions by assembler.
%global _lto_cflags %{nil}

%global about Capstan loads datasets for the ranks of MPI jobs: every byte leaves an NVMe\
server once and reaches every rank that wants it.

Name:           capstan
Version:        @VERSION@
Release:        1%{?dist}
Summary:        Files of a parallel storage cluster for every program
License:        BSD-3-Clause
Source0:        capstan-%{version}.tar.xz
BuildRequires:  (gcc >= 16 or clang >= 22) make python3-devel systemd-rpm-macros
BuildRequires:  mpich-devel numactl-devel openmpi-devel uthash-devel
BuildRequires:  pkgconfig(blkid) pkgconfig(fuse3) pkgconfig(jansson) pkgconfig(libcurl)
BuildRequires:  pkgconfig(libfabric) pkgconfig(libisal)
BuildRequires:  pkgconfig(gnutls) pkgconfig(libutf8proc)
BuildRequires:  pkgconfig(libmd) pkgconfig(libmicrohttpd) pkgconfig(libsodium) pkgconfig(liburing)
BuildRequires:  pkgconfig(libxxhash) pkgconfig(munge) pkgconfig(rocksdb) pkgconfig(yaml-0.1)
Requires:       fuse3
Recommends:     bash-completion gnutls libcurl
Suggests:       libfabric munge

%description
%{about}

This package has the command capstan, the mount, the library for LD_PRELOAD,
the client library that all of them use, the libraries that need no MPI, and
the manual.

%package server
Summary:        Storage server for MPI-IO and training data
Requires(pre):  shadow-utils
Recommends:     capstan = %{version}-%{release} libcurl
Suggests:       etcd libfabric munge

%description server
%{about}

This package has the server, its systemd unit and its user.

%package openmpi
Summary:        Files of a Capstan cluster for Open MPI
Requires:       capstan%{?_isa} = %{version}-%{release} openmpi

%description openmpi
%{about}

With this package and the variables that `capstan env` prints, MPI_File_open()
knows names such as capstan:/dataset. It also has the loader for Open MPI.

%package mpich
Summary:        Files of a Capstan cluster for MPICH
Requires:       capstan%{?_isa} = %{version}-%{release} mpich

%description mpich
%{about}

With this package and the variables that `capstan env` prints, MPI_File_open()
knows names such as capstan:/dataset. It also has the loader for MPICH.

%package devel
Summary:        Files of a Capstan cluster, for programs in C
Requires:       capstan%{?_isa} = %{version}-%{release}
Requires:       capstan-openmpi%{?_isa} = %{version}-%{release} openmpi-devel

%description devel
%{about}

This package has the headers and pkg-config files of the client library and of
the loader.

%package -n python3-capstan
Summary:        Training data for the ranks of a job, loaded together, in Python
BuildArch:      noarch
Requires:       capstan = %{version}-%{release} python3 python3-numpy

%description -n python3-capstan
%{about}

This package has the Python module capstan, with datasets for PyTorch,
checkpoints and safetensors.

%prep
%setup -q

%build
%configure --enable-hardening MPICC=%{openmpi_cc} --with-mpi=%{mpich_cc}
# Debian's libtool would write this directory into each program.
sed -i 's|^sys_lib_dlsearch_path_spec="|&%{_libdir} |' libtool
%make_build %{places}

%install
%make_install %{places}
find %{buildroot} \( -name '*.la' -o -name COPYING \) -delete
gzip -9n %{buildroot}%{_mandir}/man*/*
mkdir -p %{buildroot}%{_sysconfdir}/capstan
# These are built only where Open MPI's internal headers, or a parallel HDF5, are found.
find %{buildroot} \( -name mca_io_capstan.so -o -name capstan-index-hdf5 -o \
    -name libcapstan_loader_hdf5.so -o -name 'libcapstan_*_mpi40.so*' \) \
    -printf '/%%P\n' >openmpi.files

# A removal stops the server. An upgrade leaves it running (doc/operations.md).
%pre server
getent passwd capstan >/dev/null ||
    useradd --system --user-group --no-create-home --home-dir / --shell /sbin/nologin capstan

%{?systemd_post:%post server}
%{?systemd_post:%systemd_post capstan.service}
%{?systemd_preun:%preun server}
%{?systemd_preun:%systemd_preun capstan.service}

%files
%license COPYING
%dir %{_sysconfdir}/capstan
%{_bindir}/capstan
%{_sbindir}/capstan-fuse
%{_sbindir}/mount.fuse.capstan
%dir %{_libdir}/capstan
%{_libdir}/capstan/capstan-enter
%{_libdir}/capstan/libcapstan_view.so
%{_libdir}/libcapstan.so.*
%{_libdir}/libcapstan_mpi.so.*
%{_libdir}/libcapstan_names.so
%{_libdir}/libcapstan_posix.so
%{_libdir}/libcapstan_samples.so.*
%{_datadir}/bash-completion/
%doc %{_datadir}/doc/capstan/
%{_mandir}/man1/*
%{_mandir}/man5/*
%{_mandir}/man7/*

%files server
%license COPYING
%dir %{_sysconfdir}/capstan
%{_sbindir}/capstan-server
%{_unitdir}/capstan.service
%{_mandir}/man8/*

%files openmpi -f openmpi.files
%{_libdir}/libcapstan_loader.so.*

%files mpich
# MPICH's library is libmpi.so.12, but libmpich.so.12 on Debian.
%{_libdir}/libcapstan_*_mpi*12.so*

%files devel
%{_includedir}/capstan/
%{_libdir}/libcapstan.so
%{_libdir}/libcapstan_loader.so
%{_libdir}/libcapstan_mpi.so
%{_libdir}/libcapstan_samples.so
%{_libdir}/pkgconfig/*.pc
%{_mandir}/man3/*

%files -n python3-capstan
%{python3_sitelib}/capstan/
%{python3_sitelib}/capstan.dist-info/

%changelog
* @DATE@ @PACKAGER@ - @VERSION@-1
- What is new: /usr/share/doc/capstan/news.md
