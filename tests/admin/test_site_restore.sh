# SPDX-License-Identifier: BSD-3-Clause
# Restores that go wrong, in an installed cluster with one copy: first without etcd, then with
# it, and at last on other hosts. Each refusal's remedy is followed.
. "$top_srcdir/tests/admin/site.sh"
need_fuse
archive=/mnt/backup/capstan.tar

site_up 6
site_install
admin h3 0 "" "capstan put old /a"

echo "--- users and a restore, without etcd"
follow doc/deploy.md Users 1
edit_as_printed
copy_file h1 /etc/capstan/secret h2
follow doc/deploy.md Users 2
soon_on h3 '"auth": "munge"' "capstan status --json"
follow doc/operations.md "Backup and restore" 1
soon_on h3 "" "capstan status --json"
start_forgotten
follow doc/operations.md "Backup and restore" 2 /etcd/d
soon_on h3 "" "capstan status --json"
check_forgotten
has /a old
admin h3 0 "" "capstan put new /later"
first=$(inode_of /later) || exit 1
follow doc/operations.md "Backup and restore" 2 /etcd/d
admin h3 0 "" "capstan put new /later"
[ "$(inode_of /later)" != "$first" ] || fail "two restores of one backup give the same inode"

echo "--- a backup that is unpacked over later files, or in part"
each "sudo systemctl stop capstan"
admin h1 0 "" "sudo tar -xPf $archive /srv/capstan/1/."
admin h1 1 "/srv/capstan/1: has files of two times" "sudo capstan restore"
admin h1 1 "/srv/capstan/1 has files of two times" "sudo systemctl start capstan"
admin h1 0 "" "sudo rm -r /srv/capstan/1"
admin h1 1 "/srv/capstan/1: does not hold target 1" "sudo capstan restore"
admin h1 1 "/srv/capstan/1: does not hold target 1" "sudo capstan save /mnt/backup/other.tar"
admin h1 0 "" "sudo tar -xPf $archive /srv/capstan/1/."
admin h1 1 "/srv/capstan/2: is of another time than /srv/capstan/1" "sudo capstan restore"

echo "--- one server of two"
admin h1 0 "" "sudo capstan restore $archive"
for _ in 1 2 3; do # restarts do not wear the objection down
    each "sudo systemctl restart capstan"
    soon_on h3 "/srv/capstan/1 is of an earlier time than target" "capstan status"
    soon_on h3 "/srv/capstan/2 is of an earlier time than target" "capstan status"
done
for id in 1 3; do admin h1 0 "" "sudo capstan target promote --force $id"; done
soon_on h3 "" "capstan status --json"
each "sudo systemctl restart capstan"
soon_on h3 "" "capstan status --json"
follow doc/operations.md "Backup and restore" 2 /etcd/d
has /a old

echo "--- with etcd: a second restore needs an empty one too"
admin h3 0 "" "sudo systemctl start etcd"
admin h1 0 "" "sudo capstan secret --etcd $net.3:2379"
echo "/^servers:/i etcd: [\"$net.3:2379\"]" >"$work/edit.sed"
each "sudo nano $file; sudo systemctl restart capstan"
follow doc/operations.md "Backup and restore" 1
follow doc/operations.md "Backup and restore" 2
has /a old
each "sudo systemctl stop capstan"
admin h1 1 "start etcd empty" "sudo capstan restore $archive"
admin h1 1 "start etcd empty" "sudo capstan restore"

echo "--- other hosts, with other addresses"
copy_file h1 $archive h4
copy_file h2 $archive h5
for name in h1 h2; do "$hosts" crash $name; done
admin h3 0 "" "sudo systemctl stop etcd"
admin h6 0 "" "sudo systemctl start etcd"
on h4 0 "" sh -c "hostname h1; rm $file"
on h5 0 "" sh -c "hostname h2; rm $file"
servers="h4 h5"
admin h4 1 "/srv/capstan/: No such file or directory: mount the disk" "sudo capstan restore $archive"
each "sudo install -d -o capstan /srv/capstan"
admin h4 1 "give --etcd" "sudo capstan restore $archive"
follow doc/operations.md "Backup and restore" 3
each "sudo systemctl start capstan"
copy_file h4 $file h3
soon_on h3 "" "capstan status --json"
has /a old
admin h4 0 " 0 problems" "sudo capstan fsck"
