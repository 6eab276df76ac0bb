# SPDX-License-Identifier: BSD-3-Clause
"""The recipe for Spack 1.0 and later. It builds the git repository in which it lies."""
from pathlib import Path
from typing import List

from spack_repo.builtin.build_systems.autotools import AutotoolsPackage

from spack.package import EnvironmentModifications, depends_on, license, variant, version


class Capstan(AutotoolsPackage):
    """Parallel storage for HPC and training clusters, with an MPI-IO and a mount."""

    git = Path(__file__).resolve().parents[6].as_uri()
    build_directory = "spack-build"

    license("BSD-3-Clause")

    version("main", branch="main")

    variant("server", default=True, description="Build the server")
    variant("mount", default=True, description="Build the FUSE daemon")
    variant("mpi", default=True, description="Build MPI-IO and the loader for MPI")
    variant("fabric", default=True, description="Use libfabric for RDMA")
    variant("verbs", default=True, when="+fabric", description="InfiniBand and RoCE in libfabric")

    conflicts("%gcc@:15", msg="Capstan is C23")
    conflicts("%clang@:21", msg="Capstan is C23")

    depends_on("c", type="build")
    depends_on("autoconf@2.71:", type="build")
    depends_on("automake@1.16:", type="build")
    depends_on("libtool", type="build")
    depends_on("pkgconfig", type="build")

    depends_on("curl@7.61:")
    depends_on("gnutls@3.6:")
    depends_on("isa-l@2.30:")
    depends_on("jansson@2.11:")
    depends_on("libmd")
    depends_on("utf8proc")
    depends_on("libsodium@1.0.18:")
    depends_on("libyaml@0.2:")
    depends_on("munge@0.5.13:")
    depends_on("numactl")
    depends_on("uthash")
    depends_on("xxhash@0.8:")
    depends_on("libfabric@1.17:", when="+fabric")
    depends_on("libfabric fabrics=rxm,tcp,verbs", when="+fabric+verbs")
    # Mounts need the host's fusermount3, which is setuid.
    depends_on("libfuse@3.10: ~utils", when="+mount")
    depends_on("libmicrohttpd@0.9.71:", when="+server")
    depends_on("liburing@2.2:", when="+server")
    depends_on("mpi", when="+mpi")
    depends_on("rocksdb@7: +snappy", when="+server")
    depends_on("util-linux@2.36:", when="+server")

    def configure_args(self) -> List[str]:
        args = self.enable_or_disable("server") + self.enable_or_disable("mount")
        args += self.with_or_without("fabric")
        if self.spec.satisfies("+mpi"):
            return args + ["MPICC=" + self.spec["mpi"].mpicc]
        return args + ["--without-mpi"]

    def setup_run_environment(self, env: EnvironmentModifications) -> None:
        env.prepend_path("PYTHONPATH", self.prefix.lib.capstan.python)
        env.prepend_path("LD_LIBRARY_PATH", self.prefix.lib)
