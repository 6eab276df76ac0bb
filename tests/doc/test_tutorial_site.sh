# SPDX-License-Identifier: BSD-3-Clause
# doc/tutorial-site.md prints what it shows, on four hosts with real sudo, munge and etcd. Scripts
# stand in for ssh and systemctl. For tests/run --full.
# shellcheck disable=SC2154,SC2034
# shellcheck source=tests/admin/site.sh
. "$top_srcdir/tests/admin/site.sh"
# shellcheck source=tests/doc/tutorial.sh
. "$top_srcdir/tests/doc/tutorial.sh"
need_fuse

script ssh <<END
host=\$1
shift
exec sudo HOSTS_STATE='$HOSTS_STATE' '$hosts' run \$host $user sh -c "\$*"
END
# etcd gets the tutorial's settings. As in systemd, --no-block does not wait for the service.
mv bin/systemctl bin/plain-systemctl
script systemctl <<END
case "\$*" in
*etcd)
    set -a
    . /etc/default/etcd
    ETCD_UNSUPPORTED_ARCH=arm64 setsid etcd >'$disk/etcd.out' 2>&1 </dev/null & ;;
*"enable --now --no-block"*) exec plain-systemctl start --no-block capstan ;;
*) exec plain-systemctl "\$@" ;;
esac
END

site_up 4
for name in $all; do admin "$name" 0 "" "sudo apt install munge"; done

tutorial_edit="s/nvme0/h/g; s/login1/h4/g; s/192\\.0\\.2\\./$net./g"
# On a busy machine, a target may begin with another primary.
tutorial_varies='/^Clients of release/d; s/release [0-9.]+/release/; s/^server_key: .*/server_key:/
    s/[0-9.]+ [KMGT]?i?B/SIZE/g; s/[0-9.]+ (read|written)/\1/g; s/ h[0-9] up .*/ up/'
# shellcheck disable=SC2086
tutorial doc/tutorial-site.md "$hosts" run h4 $user
