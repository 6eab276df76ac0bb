# SPDX-License-Identifier: BSD-3-Clause
# "Users" of doc/deploy.md and "Backup and restore" of doc/operations.md, word for word, by an
# ordinary user with sudo. The cluster has etcd, copies, and a disk that its file does not name.
. "$top_srcdir/tests/admin/site.sh"
need_fuse

site_up 3
site_install "etcd: [\"$net.3:2379\"]\n"
admin h1 0 "" "sudo install -d -o capstan /mnt/nvme1/capstan"
admin h1 0 "" "sudo capstan target add-copy 2 --server h1 --directory /mnt/nvme1/capstan/2 --no-wait"
admin h1 0 "" "sudo capstan target add-copy 1 --server h2 --no-wait"
soon_on h3 "" "capstan status --json"
admin h3 0 "" "capstan put old /a"

echo "--- users"
follow doc/deploy.md Users 1
edit_as_printed
copy_file h1 /etc/capstan/secret h2
admin h2 0 "" "sudo chown capstan /etc/capstan/secret; sudo nano $file"
admin h2 1 "sets auth, but the cluster's map counts" "sudo systemctl restart capstan"
follow doc/deploy.md Users 3
admin h3 1 "'auth: munge'" "capstan rm /a"
copy_file h1 $file h3
soon_on h1 "" "sudo capstan status --json"
admin h3 1 "" "capstan chown root /a"
admin h3 0 "" "capstan mkdir /mine"

echo "--- backup"
admin h1 1 "its server runs" "sudo capstan save /mnt/backup/capstan.tar"
follow doc/operations.md "Backup and restore" 1
soon_on h1 "" "sudo capstan status --json"
admin h3 0 "" "capstan put new /later"
abandoned=$(inode_of /later) || exit 1
start_forgotten

echo "--- refusals, which leave the directories as they are"
admin h1 0 "" "sudo systemctl stop capstan"
admin h1 1 "h2: the server runs" "sudo capstan restore /mnt/backup/capstan.tar"
admin h2 0 "" "sudo systemctl stop capstan"
admin h1 1 "start etcd empty" "sudo capstan restore /mnt/backup/capstan.tar"
on h1 0 "" sh -ec "cp /mnt/backup/capstan.tar h1.tar; head -c 300000 h1.tar >short.tar"
admin h1 1 "is no whole archive" "sudo capstan restore short.tar"
admin h2 1 "belongs to server h2, but h1.tar is of server h1" "sudo capstan restore h1.tar"
each "sudo systemctl start capstan"
has /later new

echo "--- restore"
follow doc/operations.md "Backup and restore" 2
soon_on h1 "" "sudo capstan status --json"
admin h3 1 "" "capstan stat /later"
admin h3 0 "" "capstan put new /later"
[ $(($(inode_of /later) - abandoned)) -ge $((1 << 35)) ] || fail "inode numbers have not jumped"
check_forgotten
has /a old
has /later new
admin h1 0 " 0 problems" "sudo capstan fsck"
