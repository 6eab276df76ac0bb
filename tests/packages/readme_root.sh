#!/bin/bash
# SPDX-License-Identifier: BSD-3-Clause
# README's commands, taken from README, succeed in a fresh root of a Debian release. A
# user with sudo types them into one shell; only tests/run is left out. They install
# nothing that only tests need, and the names of what tests need are known there too.
#
#     tests/packages/readme_root.sh trixie | bookworm
#
# It needs root and a checkout. Packages come from the mirror that apt uses here.
# README_ROOT=DIR keeps the root there, and uses it again.
set -euo pipefail

top=$(cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=tests/lib/deps.sh
. "$top/tests/lib/deps.sh"
# shellcheck source=tests/lib/jobs.sh
. "$top/tests/lib/jobs.sh"

sources=/home/somebody/capstan

die() {
    echo "FAIL: $*" >&2
    exit 1
}

# shellcheck source=tests/lib/example.sh
. "$top/tests/lib/example.sh"

# The lines of README's first two sections, and then its demo.
readme_commands() {
    top_srcdir=$top example README "Trying it" all
    top_srcdir=$top example README "A cluster that stays" all
    top_srcdir=$top example README "" all | sed -n 's|^\(benchmarks/demo\) .*|cd .. \&\& \1|p'
}

# As an installer leaves it, but that apt asks nothing and starts no service.
make_root() {
    local mirror program
    # shellcheck disable=SC2016
    mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian' | sed -n 1p)
    [ -n "$mirror" ] || die "apt knows no mirror of Debian: run apt-get update"
    debootstrap --variant=minbase --include=sudo,mount "$release" "$root" "$mirror"
    # shellcheck disable=SC2016
    mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Label: Debian-Security' | sed -n 1p)
    [ -n "$mirror" ] || die "apt knows no mirror of Debian's security updates, which have clang 22"
    echo "deb $mirror $release-security main" >>"$root/etc/apt/sources.list"
    cp /etc/hosts "$root/etc"
    apt-config dump Acquire::http Acquire::https >"$root/etc/apt/apt.conf.d/proxy"
    echo 'APT::Get::Assume-Yes "true";' >"$root/etc/apt/apt.conf.d/yes"
    echo force-unsafe-io >"$root/etc/dpkg/dpkg.cfg.d/no-sync"
    printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d"
    chmod +x "$root/usr/sbin/policy-rc.d"
    for program in apt apt-get; do
        printf '#!/bin/sh\nexec nsenter --net=/run/outside /usr/bin/%s "$@"\n' $program |
            install /dev/stdin "$root/usr/local/bin/$program"
    done
    ln -sf /proc/self/mounts "$root/etc/mtab"
    mknod -m 666 "$root/dev/fuse" c 10 229
    chroot "$root" useradd --create-home --shell /bin/bash somebody
    echo 'somebody ALL=(ALL) NOPASSWD: ALL' >"$root/etc/sudoers.d/somebody"
}

copy_sources() {
    rm -rf --one-file-system "${root:?}$sources"
    mkdir "$root$sources"
    git -C "$top" ls-files -z | tar -C "$top" --null -T - -c | tar -C "$root$sources" -x
    chroot "$root" chown -R somebody: "$sources"
}

# enter PID: in namespaces of its own, so that mounts and processes end with it. The
# network is loopback alone; apt uses that of process PID.
enter() {
    ip link set lo up
    mount --bind "$root" "$root"
    mount -o remount,bind,dev,suid,exec "$root"
    cd "$root"
    touch run/outside
    mount --bind "/proc/$1/ns/net" run/outside
    mount -t proc proc proc
    mount -t sysfs -o ro sysfs sys
    mount -t tmpfs tmpfs dev/shm
    mount -t devpts -o newinstance devpts dev/pts
    pivot_root . mnt
    exec env -i PATH=/usr/sbin:/usr/bin LC_ALL=C.UTF-8 \
        sh -c 'umount -l /mnt && bash "$0" --inside' "$sources/tests/packages/readme_root.sh"
}

# user COMMANDS: as after login. The first that fails ends them, also within `a && b`.
user() {
    { echo "cd $sources"; sed 's/ && /\n/g' <<<"$1"; } >/tmp/commands
    runuser -l somebody -c 'bash -ev /tmp/commands' </dev/null 2>&1 | tee /tmp/said
}

inside() {
    local package
    user "$(readme_commands)" || die "README's commands ended there"
    [ "$(grep -o "bytearray(b'Capstan')" /tmp/said | wc -l)" = 2 ] ||
        die "two ranks did not print README's first word"
    [ "$(grep -cx Capstan /tmp/said)" -ge 2 ] || die "the first job has no results"
    grep -qx README /tmp/said || die "the mount did not list README"
    grep -q '^Every sample of every row was compared' /tmp/said || die "no demo ran"
    for package in python3-torch python3-sklearn etcd-server munge clang-format-22; do
        [ -n "$(deps_missing $package)" ] || die "$package was installed"
    done
    # shellcheck disable=SC2046
    apt-get -qq --simulate install $(deps_list full) >/dev/null ||
        die "the packages of tests/run cannot be installed"
}

# What was installed below PREFIX serves README's example, without the build tree.
use_installed() {
    user "PATH=$1/bin:/usr/bin
        mv build gone && trap 'mv $sources/gone $sources/build' EXIT && cd doc
        capstan up --root ~/installed && eval \"\$(capstan env)\"
        $(readme_commands | sed -n '/^capstan put/,/^capstan mount\|mnt/p')
        capstan down --purge" || die "what is installed below $1 does not work"
    [ "$(grep -o "bytearray(b'Capstan')" /tmp/said | wc -l)" = 2 ] ||
        die "two ranks did not read through what is installed below $1"
}

case ${1-} in
--enter)
    root=$2
    enter "$3" ;;
--inside)
    inside
    use_installed /usr/local
    user "sudo make -s -C build uninstall && sudo ldconfig" || die "make uninstall"
    use_installed /usr
    echo "ok: README on $(. /etc/os-release && echo "$PRETTY_NAME")"
    exit ;;
'' | -*)
    sed -n '3,10s/^# \{0,1\}//p' "$0" >&2
    exit 2 ;;
esac

release=$1
if [ "$(id -u)" != 0 ] || [ ! -e "$top/.git" ]; then
    echo "it needs root, and a checkout of git"
    exit 77
fi
deps_add debootstrap git iproute2
jobs_init capstan-readme
root=${README_ROOT:-$jobs_tmp/root}
[ -e "$root/etc/sudoers.d/somebody" ] || jobs_run make_root
copy_sources
jobs_run unshare --mount --net --ipc --pid --fork --kill-child \
    bash "$0" --enter "$root" $$
