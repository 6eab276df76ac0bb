#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# src/build/make-portable makes a wheel and a tarball that need only glibc 2.28. In a root with
# that glibc, an ordinary user installs the wheel and runs README's job with an MPI from pip, and
# the tarball serves and mounts. On this machine, the tarball uses Debian's libfabric.
# shellcheck disable=SC2154 source=tests/packages/lib.sh
. "$(dirname "$0")/lib.sh"

made=$state/portable

prepare() {
    deps_install
    command -v micromamba >/dev/null || skip "micromamba is not on PATH"
    environment shell
    environment manylinux
    MAMBA_ROOT_PREFIX=$conda_root/mamba "$top/src/build/make-portable" "$made"
    "$made/tools/bin/pip" download --quiet --dest "$state/portable-downloads" --only-binary :all: \
        --platform manylinux_2_28_x86_64 --platform manylinux2014_x86_64 --platform manylinux1_x86_64 \
        numpy mpi4py==4.1.2 mpich==5.0.2
}

as_user() {
    chroot --userspec=1000:1000 "$root" "$shell/bin/env" -i "PATH=$shell/bin" HOME=/tmp/home \
        bash -euc "cd; $1"
}

use_wheel() {
    say "the wheel"
    [[ $(echo "$made"/*.whl) = *manylinux_2_28_x86_64.whl ]] || fail "the wheel has another tag"
    environment manylinux # that standard leaves these three to the host; here as old as RHEL 8's
    cp -L "$conda_prefix"/lib/{libstdc++.so.6,libgcc_s.so.1,libz.so.1} "$root/lib64"
    cp "$made"/*.whl "$state"/portable-downloads/* shared
    echo 'somebody:x:1000:1000::/tmp/home:/bin/sh' >>"$root/etc/passwd"
    install -d -o 1000 "$root"/{tmp/home,nvme,lustre/{images,run7}}
    chmod 1777 "$root/tmp"
    cp shared/data "$root/lustre/images"
    mount --bind "$made/tools" "$root/opt/python"
    install /dev/stdin "$root/tmp/home/train" <<'END'
#!/tmp/home/env/bin/python
from mpi4py import MPI
file = MPI.File.Open(MPI.COMM_WORLD, "capstan:/images/data")
data = bytearray(file.size)
file.Read_at_all(0, data)
file.Close()
file = MPI.File.Open(MPI.COMM_WORLD, "capstan:/run/copy", MPI.MODE_CREATE | MPI.MODE_WRONLY)
file.Write_at_all(0, data if MPI.COMM_WORLD.rank == 0 else b"")
file.Close()
END
    as_user "/opt/python/bin/python3 -m venv env && . env/bin/activate
        pip install --quiet --no-index --no-compile --find-links $work/shared 'capstan[mpich]'
        $(example README Programs all | grep -A 1 '^capstan run')"
    cmp shared/data "$root/lustre/run7/copy" || fail "the job's result"
}

use_tarball() {
    say "the tarball"
    tar -xf "$made"/capstan-*.tar.gz -C "$root/opt/capstan" --strip-components=1
    needs_glibc 2.28 "$root"/opt/capstan/{sbin/capstan-*,bin/capstan,lib/*.so*,lib/capstan/*.so*}
    ! grep -aoE "$made/libraries/(bin|etc|var|lib/pkcs11)[[:print:]]*" "$root"/opt/capstan/lib/capstan/*.so* ||
        fail "a library looks for files in the build's directory"
    inside "PATH=/opt/capstan/bin:\$PATH
        capstan up --servers 2 --targets 1 --wait 300
        capstan put data /
        capstan down
        capstan up --wait 300
        mkdir mnt && capstan mount mnt
        cmp data mnt/data
        capstan umount mnt
        capstan down --purge"
    say "the tarball, with this machine's libfabric"
    PATH=$root/opt/capstan/bin:$PATH
    capstan up --provider 'tcp;ofi_rxm' --wait 300
    CAPSTAN_NO_SHORTCUT=1 capstan put shared/data /
    CAPSTAN_NO_SHORTCUT=1 capstan get /data - | cmp - shared/data
    # The time of birth takes FUSE_STATX, which the tarball's libfuse must not drop.
    mkdir mnt && capstan mount mnt
    [ "$(timeout -s KILL 60 stat -c '%W %s' mnt/data)" = '0 5000000' ]
    capstan umount mnt
    capstan down --purge
}

use() {
    sysroot=$("$made/libraries/bin/x86_64-conda-linux-gnu-gcc" -print-sysroot)
    chmod 755 "$work"
    bare_root "$work/root"
    mkdir -p "$root"/opt/{capstan,python}
    head -c 5000000 /dev/urandom >shared/data
    inside '/lib64/libc.so.6' | grep 'version 2.28'
    use_tarball
    use_wheel
}

main "$@"
