# SPDX-License-Identifier: BSD-3-Clause
# Who joins a cluster with `auth: secret', and one with `auth: none'. The refusals come
# at once and say why.
. "$top_srcdir/tests/auth/users.sh"

cluster_up --auth secret --servers 2
"$capstan" mkdir /all || fail "mkdir by the servers' user"
"$capstan" chmod 777 /all
refused "$root/secret: Permission denied" as_user $two "$capstan" ls /
refused "$root/secret: Permission denied" as_user $two \
    env LD_PRELOAD="$preload" ls /capstan

# Whatever a user makes the own copy of the cluster file say.
mkdir "$work/two"
own=$work/two/cluster.yaml
sed "s,^secret:.*,secret: $work/two/secret," "$root/cluster.yaml" >"$own"
(umask 077 && echo "a secret of one's own" >"$work/two/secret")
chown -R $two "$work/two"
refused "another secret" as_user $two "$capstan" ls --cluster "$own" /
sed -i 's/^auth: .*/auth: none/' "$own"
refused "the cluster file of the server has 'auth: secret'" \
    as_user $two "$capstan" ls --cluster "$own" /

# With the secret in hand a user is as good as the servers.
cat "$root/secret" >"$work/two/secret"
sed -i 's/^auth: .*/auth: secret/' "$own"
as_user $two "$capstan" put --cluster "$own" "$own" /all/file ||
    fail "not let in with the secret"
chmod 640 "$work/two/secret"
refused "lets others than its owner in: chmod 600" \
    as_user $two "$capstan" ls --cluster "$own" /

# Without authentication users are who they say, in the cluster that it was.
"$capstan" up --auth none || fail "up --auth none"
as_user $two "$capstan" get /all/file "$work/two/back" || fail "get without auth"
as_user $one "$capstan" put "$own" /all/one || fail "put without auth"
"$capstan" chmod 600 /all/file
refused "Permission denied" as_user $one "$capstan" get /all/file "$work/two/no"
sed "s/^auth: none/auth: secret/; /^secret:/d; /^auth:/a secret: $work/two/secret" \
    "$root/cluster.yaml" >"$own"
chmod 600 "$work/two/secret"
refused "does not know the cluster's secret" \
    as_user $two "$capstan" ls --cluster "$own" /
