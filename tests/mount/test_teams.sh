# SPDX-License-Identifier: BSD-3-Clause
# A directory's rights are current on another mount, which has no grant just after a change.
# Hard links to other users' files are refused as on a local file system.
# shellcheck disable=SC2154 # the libraries set work, local and the users
. "$top_srcdir/tests/auth/users.sh"
. "$top_srcdir/tests/posix/acl_lib.sh"
need_fuse
find_local end_users
cluster_up --targets 2
mount_up "$work/a"
mount_up "$work/b"

for round in 1 2 3 4 5; do (
    mkdir -m 777 "$work/a/$round" && cd "$work/b/$round" || exit
    as_user "$one" touch 1 2 3 4 5 6 7 8
    setfacl -m "d:u:$two:r" "$work/a/$round"
    as_user "$one" touch late
    getfacl -n late | grep -q "^user:$two" || fail "a new file lacks the default ACL"
    chmod 755 "$work/a/$round"
    refused "Permission denied" as_user "$one" touch later
    refused "Permission denied" as_user "$one" rm -f late
) || fail "round $round"; done

links() (
    mkdir -m 777 "$1" && cd "$1" || exit
    for mode in 0 600 644 622 666 4666 2676; do
        install -o "$one" -m $mode /dev/null $mode
    done
    install -o "$one" -m 600 /dev/null acl && setfacl -m "u:$two:rw" acl
    mkfifo -m 666 fifo
    for name in *; do
        for user in 0 "$one" "$two"; do
            as_user "$user" ln -v "$name" "$name.$user" 2>&1 || :
        done
    done
)
links "$local/links" >"$work/expected"
links "$work/a/links" | diff "$work/expected" - || fail "other links than on $local"
