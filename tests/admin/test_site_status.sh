# SPDX-License-Identifier: BSD-3-Clause
# Settings of an installed cluster, and what status knows: ignored files, a directory that
# changes, a server without copies, one that nobody reaches, a slow fill, etcd, a dead disk.
. "$top_srcdir/tests/admin/site.sh"
need mkfs.ext4

edit() {
    echo "$1" >"$work/edit.sed"
}

site_up 4
for name in h1 h2; do # alike, so that no command moves targets between them
    on $name 0 "" sh -ec "truncate -s 1g '$disk/image'; mkfs.ext4 -q '$disk/image'"
    "$hosts" run $name mount -o loop "$disk/image" /srv || skip "no loop device"
done
site_install "etcd: [\"$net.3:2379\"]\n"
admin h3 0 "" "capstan put old /a"

echo "--- a file that lags is no fault, and one that is edited in vain is"
edit '/^servers:/i admins: [4711]'
admin h1 0 "" "sudo capstan target edit"
soon_on h3 4711 "capstan target map"
admin h3 0 "all is well" "capstan status"
edit '/^servers:/i root_squash: true'
admin h2 0 "" "sudo nano $file"
soon_on h2 "which counts, in: root_squash" "capstan status"
admin h2 1 "in: root_squash -> capstan target edit" "capstan check"
soon_on h3 "(h2): the server's cluster file has settings that do not count" "capstan status"
admin h2 1 "sets root_squash, but the cluster's map counts" "sudo systemctl restart capstan"
admin h2 0 "" "sudo capstan target edit; sudo systemctl start capstan"
soon_on h2 "all is well" "capstan status"

echo "--- a directory"
edit "0,/\/srv\/capstan\/1/s,/srv/capstan/1,/srv/capstan/one,"
admin h3 1 "changes a directory of server h1, which runs" "sudo capstan target edit"
admin h1 0 "" "sudo systemctl stop capstan; sudo mv /srv/capstan/1 /srv/capstan/one"
admin h3 0 "Run \`capstan join\`" "sudo capstan target edit"
admin h1 0 "" "sudo capstan join; sudo systemctl start capstan"
soon_on h3 "" "capstan status --json"
has /a old

echo "--- auth, there and back; a server that has missed it"
admin h1 0 "" "sudo capstan secret; sudo chown capstan /etc/capstan/secret"
copy_file h1 /etc/capstan/secret h2
admin h2 0 "" "sudo systemctl stop capstan"
edit 's/^auth: none/auth: secret/'
admin h1 0 "" "sudo capstan target edit"
admin h2 1 "etcd wants a password" "sudo systemctl start capstan"
each "sudo capstan join; sudo systemctl restart capstan"
soon_on h1 "" "sudo capstan status --json"
admin h3 1 "'auth: secret'" "capstan rm /a"
edit '/^auth:/d'
admin h1 0 "remove the secret" "sudo capstan target edit"
each "sudo rm /etc/capstan/secret; sudo capstan join; sudo systemctl restart capstan"
soon_on h3 "" "capstan status --json"

echo "--- a server without copies, whose name no other host knows"
for name in h1 h2 h3; do
    on $name 0 "" sh -c "grep -v ' h4' /etc/hosts >/run/hosts; cat /run/hosts >/etc/hosts"
done
admin h4 0 "" "sudo capstan join $net.3 --directory /srv/capstan"
soon_on h3 "servers without copies do not answer: h4" "capstan status"
admin h4 0 "" "sudo systemctl start capstan"
soon_on h3 "all is well" "capstan status"
admin h3 0 "h4: safe to stop" "capstan safe-to-stop --handover h4"
admin h3 1 "no address for node h4" "capstan check"
admin h3 1 "server h4 runs, but its new copy is not reached" "capstan balance"
! grep "deletes" "$work/said" || fail "balance has moved targets between the old servers"
admin h3 0 "" "capstan target replace 1 --copy h1 --server h4 --no-wait"
soon_on h3 "target 1: its move to server h4 makes no progress" "capstan status"
admin h3 0 "" "capstan target cancel; capstan server remove h4"

echo "--- a slow fill gives no advice that loses data"
head -c $((80 << 20)) /dev/urandom >"$work/large"
admin h3 0 "" "capstan put large /large"
edit 's/^servers:/defaults: {fill_mib_s: 1}\n&/'
admin h1 0 "" "sudo capstan target edit"
for id in 1 2; do
    admin h3 0 "" "capstan target add-copy $id --server h$((3 - id)) --no-wait"
    admin h3 0 "" "! capstan status | grep 'all is well' || capstan target show $id | grep 'in sync'"
done
for id in 1 2; do
    soon_on h3 "h$((3 - id))           in sync" "capstan target show $id"
done
soon_on h3 "" "capstan status --json"
! grep "promote" "$HOSTS_STATE"/h?.disk/capstan.log || fail "a log advises promote"

echo "--- etcd"
admin h3 0 "" "sudo systemctl stop etcd"
soon_on h3 "1 of 1 members do not serve this host: $net.3:2379" "capstan status"
admin h3 0 "" "sudo systemctl start etcd"
soon_on h3 "" "capstan status --json"

echo "--- an idle disk dies: target 1 has a copy there, 2 is served there, and 4 has no other"
on h2 0 "" python3 -c 'import fcntl, os, struct
EXT4_IOC_SHUTDOWN, NO_LOG_FLUSH = 0x8004587d, 2
fcntl.ioctl(os.open("/srv", os.O_RDONLY), EXT4_IOC_SHUTDOWN, struct.pack("I", NO_LOG_FLUSH))'
soon_on h3 "target 4 (h2): its disk fails" "capstan status"
soon_on h3 "redundancy: degraded: 2 targets" "capstan status"
soon_on h3 "h1           serves" "capstan target show 2"
admin h3 1 "target 1 has no other copy in sync" "capstan safe-to-stop h1"
