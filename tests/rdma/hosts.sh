# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=bash disable=SC2154
# Makes two guests into hosts as doc/deploy.md knows them: nvme01 and nvme02, with sshd,
# sudo, apt, the user alice, and Debian's limit on locked memory. To be sourced after
# lib.sh. Nothing is installed on this machine.
#
# Outside:
#   hosts_fetch             download what the guests lack, to $GUEST_STATE/hosts
# In each guest, as root:
#   host_set_up DIR SHARE   DIR: what was fetched; SHARE: a directory that both write
#   service_restart         what `systemctl restart capstan' does: guests have no systemd
# As alice on nvme01:
#   log_in, log_out         on both hosts; ssh uses these sessions

hosts=(nvme01 nvme02)

# sshd and sudo are unpacked. rdma-core is for apt, with an empty udev, which would want
# systemd; `guest' has done udev's work.
hosts_fetch() (
    local deb name
    [ ! -d "$GUEST_STATE/hosts" ] || return 0
    mkdir -p "$work"/hosts/{apt,root,udev/DEBIAN} "$GUEST_STATE" && cd "$work/hosts" &&
        "$top_srcdir/tests/lib/outside" apt-get -qq -o APT::Sandbox::User="$(id -un)" \
            download openssh-server libwrap0 sudo rdma-core || return 1
    mv rdma-core*.deb apt
    for deb in *.deb; do
        dpkg-deb -x "$deb" root || return 1
    done
    printf '%s\n' "Package: udev" "Version: 999" "Architecture: all" "Maintainer: none" \
        "Description: empty" >udev/DEBIAN/control
    chmod -R u=rwX,go=rX udev
    dpkg-deb -b udev apt/udev.deb >/dev/null &&
        (cd apt && dpkg-scanpackages . >Packages 2>/dev/null) &&
        tar -cf root.tar -C root --owner=0 --group=0 --exclude=./usr/share . || return 1
    for name in host_key id_ed25519; do
        ssh-keygen -q -t ed25519 -N "" -f $name || return 1
    done
    rm -rf root udev ./*.deb
    mv "$work/hosts" "$GUEST_STATE/hosts"
)

# add_user NAME ID HOME
add_user() {
    sed -i "/^$1:/d" /etc/passwd /etc/group /etc/shadow
    echo "$1:x:$2:$2::$3:/bin/bash" >>/etc/passwd
    echo "$1:x:$2:" >>/etc/group
    echo "$1:*:20000::::::" >>/etc/shadow
}

add_alice() {
    local directory
    add_user alice 51001 /run/alice
    echo "alice ALL=(ALL) NOPASSWD: ALL" >/etc/sudoers
    mkdir -p /run/alice/.ssh && cd /run/alice/.ssh || return 1
    cp "$1/id_ed25519" .
    cp "$1/id_ed25519.pub" authorized_keys
    echo "nvme0? $(cat "$1/host_key.pub")" >known_hosts
    printf '%s\n' "ControlPath ~/.ssh/%h" "KexAlgorithms curve25519-sha256" >config
    chown -R alice:alice /run/alice
    for directory in "$top_srcdir" "$top_builddir" "$share"; do
        while [ "$directory" ]; do
            chmod o+x "$directory"
            directory=${directory%/*}
        done
    done
}

# dpkg would take minutes to read the lists of all installed files.
set_up_apt() {
    local lists=(/var/lib/dpkg/info/*.list)
    mkdir -p /run/dpkg/{info,triggers,updates} && cp /var/lib/dpkg/status /run/dpkg &&
        mount --bind /run/dpkg /var/lib/dpkg && touch "${lists[@]}" || return 1
    echo 1 >/var/lib/dpkg/info/format
    rm -rf /etc/apt/apt.conf.d /etc/apt/sources.list.d /var/lib/apt/lists
    mkdir -p /etc/apt/apt.conf.d /etc/apt/sources.list.d /var/lib/apt/lists/partial
    cp -r "$1/apt" /run/apt
    echo "deb [trusted=yes] file:/run/apt ./" >/etc/apt/sources.list
    printf '%s\n' 'APT::Get::Assume-Yes "true";' 'APT::Install-Recommends "false";' \
        'Dpkg::Use-Pty "false";' >/etc/apt/apt.conf.d/guest
}

# Logins get the build's programs from /etc/environment, and their limits from PAM.
start_sshd() {
    guest_environment
    env | grep -E '^(PATH|LD_LIBRARY_PATH|(CAPSTAN|OMPI|GUEST)_.*|top_.*|RDMA_CASES)=' \
        >/etc/environment
    sed -i '/memlock/d' /etc/security/limits.conf
    rm -rf /etc/security/limits.d /etc/update-motd.d
    prlimit --pid 1 --memlock=$((8 << 20))
    add_user sshd 51003 /run/sshd
    mkdir -p /run/sshd
    printf '%s\n' "HostKey $1/host_key" "ListenAddress $GUEST_ADDRESS" "UsePAM yes" \
        "PasswordAuthentication no" "LoginGraceTime 0" >/run/sshd_config
    prlimit --memlock=$((8 << 20)) /usr/sbin/sshd -f /run/sshd_config -E /run/sshd.log
}

# `capstan check' compares clocks, and the emulated one is read in whole seconds.
set_clock() {
    touch "$share/$HOSTNAME.now"
    date -s "@$(stat -c %.3Y "$share/$HOSTNAME.now")" >/dev/null
}

host_set_up() {
    share=$2
    HOSTNAME=nvme0${GUEST_ADDRESS##*.}
    echo "$HOSTNAME" >/proc/sys/kernel/hostname
    printf '%s\n' "127.0.0.1 localhost" "192.0.2.1 nvme01" "192.0.2.2 nvme02" >/etc/hosts
    ln -sf .libs/capstan "$top_builddir/src/tools/capstan" # for libtool's slow wrapper
    add_user capstan 51002 /nonexistent
    rm -rf /etc/capstan /srv/capstan
    mkdir /etc/capstan && tar -xf "$1/root.tar" -C / --keep-directory-symlink \
        --no-overwrite-dir && add_alice "$1" && set_up_apt "$1" && start_sshd "$1" &&
        touch "$share/$HOSTNAME.ready"
}

has_ended() {
    ! kill -0 "$1" 2>/dev/null
}

# User, arguments and the limit on locked memory are the unit's.
service_restart() {
    local unit=$top_srcdir/src/build/install/capstan.service.in user command limit pid
    user=$(sed -n 's/^User=//p' "$unit")
    limit=$(sed -n 's/^LimitMEMLOCK=//p' "$unit")
    read -ra command < <(sed -n "s/%H/$HOSTNAME/; s|^ExecStart=@sbindir@/||p" "$unit")
    if read -r pid 2>/dev/null </run/capstan.pid; then
        kill "$pid" && soon has_ended "$pid" || return 1
    fi
    guest_environment
    ulimit -l "${limit/infinity/unlimited}"
    : >/run/capstan.log
    setsid setpriv --reuid "$user" --regid "$user" --clear-groups "${command[@]}" \
        </dev/null >>/run/capstan.log 2>&1 &
    echo $! >/run/capstan.pid
    until grep ' ready: ' /run/capstan.log; do
        ! has_ended $! || { cat /run/capstan.log; return 1; }
        sleep 1
    done
}

log_in() {
    local host
    for host in "${hosts[@]}"; do
        ssh -fNM "$host" </dev/null >/dev/null 2>>ssh.log || return 1
    done
}

log_out() {
    local host
    for host in "${hosts[@]}"; do
        ssh -q -O exit "$host"
    done
}
