# SPDX-License-Identifier: BSD-3-Clause
# shellcheck shell=sh disable=SC2154
# What the tests of ACLs share. To be sourced after tests/posix/lib.sh.
#
#   find_local END      set $local to a new directory of a local file system with ACLs, which is
#                       ext4 if there is one, and say which. At the exit it is removed, and END runs
#   acl_tree DIR        make a tree with ACLs, and with names that lack one below a default ACL
#   rights DIR [RUN]    print the owners, modes and ACLs of a tree; RUN runs the commands
#   same_rights A B [RUN]   these are the same in both trees
need setfacl getfacl findmnt

find_local() {
    for wanted in ext4 ''; do
        for place in /var/tmp /tmp "$top_builddir"; do
            type=$(findmnt -n -o FSTYPE -T "$place" | tail -n 1)
            [ "$type" = "${wanted:-$type}" ] || continue
            local=$(mktemp -d "$place/capstan-acl.XXXXXX") || continue
            if setfacl -m u:1:r "$local" && setfacl -b "$local" && setfacl -k "$local"; then
                trap 'chmod -R u+rwx "$local"; rm -rf --one-file-system "$local"; '"$1" EXIT
                chmod 755 "$local"
                echo "the local file system is $type, at $place"
                return
            fi
            rmdir "$local"
        done
    done
    skip "no local file system with ACLs"
}

acl_tree() (
    mkdir "$1" && cd "$1" && mkdir project project/older guests guests/sub || exit
    for name in plain guest barred masked read_only project/older/file project/before; do
        echo $name >$name
    done
    head -c 2000000 /dev/urandom >large
    echo open >guests/open
    mkfifo fifo
    chmod 640 project/before project/older/file
    setfacl --set u::rw,u:1001:rw,g::-,o::- guest large fifo &&
        setfacl --set u::rw,u:1001:-,g::r,g:9000:-,o::r barred &&
        setfacl --set u::rwx,u:1001:rwx,g::rw,m::r,o::- masked &&
        setfacl --set u::r,u:1001:r,g::-,o::- read_only &&
        setfacl --set u::rwx,u:1001:rx,g::-,o::- guests &&
        setfacl -d --set u::rwx,g::rx,o::- guests/sub &&
        setfacl -m g:9000:rwx,d:g:9000:rwx,d:u:1001:rx project &&
        mkdir project/newer && echo after >project/after
)

rights() {
    # shellcheck disable=SC2016 # the inner shell expands it
    ${2:-} sh -ec 'cd "$0" && find . ! -type l | LC_ALL=C sort | xargs getfacl -n --' "$1"
}

same_rights() {
    rights "$1" "${3:-}" >"$work/rights.1" && rights "$2" "${3:-}" >"$work/rights.2" &&
        diff -U 8 "$work/rights.1" "$work/rights.2" || fail "$2 has other rights than $1"
}
