#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# Rules that hold in every direction of sync and import: new directories, files that change behind
# their times, what users have made, lists of names, and the modes of an archive.
set -eu
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/transfer/tier_lib.sh"

umask 022
s3_up
cluster_up
cd "$work"
without_privileges

clock=1000000000
save() { # TEXT FILE...: in this order
    text=$1
    shift
    for file; do
        mkdir -p "$(dirname "$file")"
        echo "$text" >"$file"
        touch -d "@$((clock += 1)).5" "$file"
    done
}

holds() { # TEXT PATH...: one after the other; - for a missing one
    text=$1
    shift
    found=$(for path; do "$capstan" get "$path" - 2>/dev/null || echo -; done | xargs)
    [ "$found" = "$text" ] || fail "$*: '$found', not '$text'"
}

# --- a new directory appears whole ------------------------------------------------
hidden=.capstan-stage-new-
save 1 new/step/0 new/step/deep/1 new/step/2 new/other/0
chmod 0 new/step/deep/1
refuses 1 "/new/step: held back as ${hidden}step, since step/deep/1" sync new capstan:/new
holds '- 1 1' /new/step/0 /new/${hidden}step/0 /new/other/0
syncs '1 0 0' capstan:/new without-hidden
syncs '0 3 0' --dry-run --exclude 1 new capstan:/new
holds - /new/step/0
chmod 644 new/step/deep/1
chmod 0 new/step/deep
refuses 1 'held back' sync new capstan:/new
chmod 755 new/step/deep
syncs '1 3 0' new capstan:/new
holds '1 1 1' /new/step/0 /new/step/deep/1 /new/step/2

# The other remedy; and what becomes of a hidden directory that is not needed any more.
save 2 new/a/0 new/a/1 new/b/0 new/b/1 new/c/0 new/c/1
chmod 0 new/?/1
refuses 1 'held back' sync new capstan:/new
rm -rf new/b
cap mkdir /new/c
syncs '1 5 2' --delete --exclude /a/1 --exclude /c/1 new capstan:/new
holds '2 2 - -' /new/a/0 /new/c/0 /new/a/1 /new/b/0
[ -z "$(cap find / -name '.capstan-*')" ] || fail "hidden names are left"

# A name that has no room for the prefix
save 1 "long/$(printf %0255d 0)/file"
syncs '1 0 0' long capstan:/long

# An export is killed at each of its renames.
faults_library
mkdir kills
for renames in 0 1 2 3 4 5; do
    head -c $renames /dev/zero >kills/kill
    save $renames killed/step-$renames/0 killed/step-$renames/deep/1 killed/latest
    cap sync killed capstan:/killed
    FAULTS=$work/kills LD_PRELOAD=$work/faults.so "$capstan" sync -j 1 capstan:/killed exported || :
    case $(find exported/step-$renames -type f | wc -l) in
    0) ! has_text $renames exported/latest || fail "latest came before its directory" ;;
    1) fail "half of a new directory is visible" ;;
    esac
    cap sync capstan:/killed exported
    same killed exported
done

# --- a killed export has left a journal of renames ----------------------------------
temporary=.capstan-sync-00000000-1-1
save old journal/0 journal/1
old=$(stat -c '%s %.9Y' journal/1 | tr -d .)
save new journal/0 journal/${temporary}1 journal/${temporary}2
record() { # KEY STORED TEMPORARY
    printf '0 %s %s\0%s\0%s\0' "$old" "$(stat -c '%s %.9Y' "journal/$2" | tr -d .)" "$1" "$3"
}
{
    record 0 0 ${temporary}0
    record 1 ${temporary}1 ${temporary}1
    record .metadata ${temporary}2 ${temporary}2
    printf 'end\0'
} >journal/.capstan-sync-00000000-0-1
refuses 0 'the renames of a killed export are finished now' sync journal capstan:/journal
holds 'new new new' /journal/0 /journal/1 /journal/.metadata
[ -z "$(find journal -name '.capstan-*')" ] || fail "the journal is left"

# S3 lists the times of uploads. Ceph's gateway wants its ETags back without quotes.
echo bare >"$s3/rules"
for step in old new; do
    save $step job/step/0 job/step/1 job/latest
    cap sync job capstan:/job
    syncs '3 0 0' capstan:/job s3://bucket/job
    [ $step = new ] || syncs '3 0 0' s3://bucket/job capstan:/back
done
faults 'GET.*step/1 403' 'GET.*step/1 403'
refuses 1 'step/1' sync s3://bucket/job capstan:/back
holds 'new old new' /back/step/0 /back/step/1 /back/latest
: >"$s3/faults"
syncs '1 2 0' s3://bucket/job capstan:/back
save newer job/step/0
cap sync job capstan:/job
faults 'PUT.*step/0 race'
refuses 1 'step/0: conflict' sync capstan:/job s3://bucket/job

# Other hosts fill the hidden directory too.
cat >agent <<'END'
#!/bin/sh
cd / && env -i PATH="$PATH" "$2" | tee "${0%/*}/host-$1"
END
chmod +x agent
save newest job/next/0 job/next/1
chmod 0 job/next/1
refuses 1 'next: held back' sync --hosts one --agent "$work/agent" job capstan:/job
holds '- newest' /job/next/0 /job/${hidden}next/0
chmod 644 job/next/1
cap sync --hosts one --agent "$work/agent" job capstan:/job
grep -q ': 1 ' host-one || fail "the host has not copied the rest: $(cat host-one)"
holds 'newest newest' /job/next/0 /job/next/1

# --- other bytes, with the same size and time --------------------------------------
version() { # TEXT
    for name in 1 2 3 4; do
        echo "$1" >next && touch -d @1000000000.5 next && mv next "labels/$name"
    done
}
mkdir labels
version one
cap sync labels capstan:/labels
for way in 'sync labels capstan:/labels' 'cp -rp labels capstan:/' \
    'cp -p labels/1 capstan:/labels'; do
    for to in out s3://bucket/labels; do cap sync capstan:/labels $to; done
    sleep 0.05 # a tick of the kernel's clock
    text=$(echo "$way" | cksum | cut -c 1-3)
    version "$text"
    # shellcheck disable=SC2086
    cap $way
    for to in out s3://bucket/labels; do cap sync capstan:/labels $to; done
    cap rm -rf /fetched
    cap sync s3://bucket/labels capstan:/fetched
    holds "$text" /fetched/1
    cmp labels/1 out/1 || fail "$way: the export has the old file"
done
: >"$s3/log"
cap clone /labels /labels-1
cap unseal -r /labels
syncs '0 4 0' capstan:/labels s3://bucket/labels
! grep -v list-type "$s3/log" || fail "unchanged files were read"

# Another directory takes the name: by a rename, below the top, or through a link.
for text in one two six ten; do
    version $text
    cap mkdir -p /v-$text/deep
    cap cp -p labels/1 capstan:/v-$text/deep
done
exports() { # TEXT
    cap sync capstan:/current current
    [ "$(cat current/deep/1)" = "$1" ] || fail "the export has not got '$1'"
    sleep 0.05
}
cap mv /v-one /current
exports one
cap rm -r /current
cap mv /v-two /current
exports two
cap rm -r /current/deep
cap mv /v-six/deep /current
exports six
cap rm -r /current
ln -s v-ten link-ten
cap cp -r link-ten capstan:/current
exports ten
before=$(counter bytes_sent)
syncs '0 1 0' capstan:/current current
[ "$(counter bytes_sent)" = "$before" ] || fail "an unchanged file was read again"

# The same into the cluster, with directories that are older than the copy; and with
# directories that have changed after their rename.
for text in one two six ten; do
    mkdir -p in-$text/deep
    echo $text | tee in-$text/deep/1 >in-$text/deep/2
    touch -d @1000000000.5 in-$text/deep/?
done
cap cp -rp in-six capstan:/in-six
sleep 0.05
mv in-one in
syncs '2 0 0' in capstan:/in
syncs '2 0 0' capstan:/in in-out
rm -r in && mv in-two in && echo >in/new
syncs '1 0 0' --exclude 2 --exclude new in capstan:/in
syncs '2 1 0' in capstan:/in
holds 'two two' /in/deep/1 /in/deep/2
ln -s in-ten in-link
syncs '2 0 0' in-link capstan:/in
before=$(counter bytes_sent)
echo >in-ten/deep/3
syncs '1 2 0' in-link capstan:/in
[ "$(counter bytes_sent)" = "$before" ] || fail "a new file has had its neighbours read"
cap rm -r /in
cap mv /in-six /in
cap put labels/1 /in/new
syncs '3 0 0' capstan:/in in-out
has_text six in-out/deep/2 || fail "the export has the old directory's file"

# The source of an imported file that is in the cluster already
imports '4 0 0' labels /fetched-labels
holds 'ten ten' /fetched-labels/1 /fetched-labels/2
sleep 0.05
echo new >next && touch -r labels/1 next && mv next labels/1
chmod 600 labels/2 labels/3
syncs '1 3 0' labels capstan:/fetched-labels
holds new /fetched-labels/1
must_be absent /fetched-labels/3
before=$(counter bytes_sent)
syncs '0 4 0' labels capstan:/fetched-labels
[ "$(counter bytes_sent)" = "$before" ] || fail "an unchanged import was read again"

# --- a change of the mode alone ----------------------------------------------------
modes() { # MODES PATH...
    wanted=$1
    shift
    found=$(for path; do
        rm -rf seen
        case $path in /*) cap cp -rp "capstan:$path" seen && path=seen ;; esac
        stat -c %a "$path"
    done | xargs)
    [ "$found" = "$wanted" ] || fail "$*: modes '$found', not '$wanted'"
}
save 1 rights/secret rights/script rights/team rights/closed rights/deep/f
chmod 664 rights/team
chmod 775 rights/deep
cap sync rights capstan:/rights
cap sync capstan:/rights rights-out
cap sync capstan:/rights rights
modes '664 775' rights/team rights/deep # their copies have lost only the umask
cap chmod 600 /rights/closed
chmod 600 rights/secret
chmod 755 rights/script
chmod 640 rights/closed
chmod 700 rights/deep
syncs '0 5 0' --dry-run rights capstan:/rights
modes 644 /rights/secret
syncs '0 5 0' rights capstan:/rights
modes '600 755 600 700' /rights/secret /rights/script /rights/closed /rights/deep
syncs '0 5 0' capstan:/rights rights-out
modes '600 755 600 700' rights-out/secret rights-out/script rights-out/closed rights-out/deep
cap chmod 640 /rights/secret
syncs '0 5 0' rights capstan:/rights
modes 640 /rights/secret

# A job closes a result of the job before.
save 1 results/model results/team
chmod 664 results/team
job() {
    HOME=$work/home cap run --scratch scratch "$@"
}
mkdir home
job --out results=/r "$capstan" chmod 600 /r/model
modes '600 664' results/model results/team
echo open >open
job --out s3://bucket/results=/r "$capstan" put open /r/model
job --out s3://bucket/results=/r "$capstan" chmod 600 /r/model
cap sync s3://bucket/results capstan:/results
modes 600 /results/model

# --- an import replaces only what it has made --------------------------------------
link_of() {
    rm -f link && cap cp -r "capstan:$1" link && readlink link
}
save 1 data/a data/b data/c data/d
ln -s a data/moved
ln -s a data/ours
imports '6 0 0' data /data
ln -s mine mine
cap cp -r mine capstan:/data/ours
cap cp -r mine capstan:/data/a
cap mv /data/c /data/b
ln -sfn d data/moved
imports '2 1 3' data /data
[ "$(link_of /data/moved) $(link_of /data/ours) $(link_of /data/a)" = 'd mine mine' ] ||
    fail "links of the import, or of the user"

# --- an archive follows the umask, and keeps private directories private -----------
mkdir -m 2775 team
save 1 run/open/a run/private/b
chmod 700 run/private
cap sync run capstan:/run
(umask 002 && cap tier archive --no-mover --to team /run)
[ "$(stat -c %a team/* team/*/.capstan-archive team/*/run team/*/run/* | xargs)" = \
    '2775 2775 2775 2775 2700' ] || fail "modes of the archive: $(ls -lRA team)"
cap chmod 750 /run/open
cap rm -r /run/private
imports '1 1 0' team /
cap cp -rp capstan:/run restored
[ "$(stat -c %a restored/* | xargs)" = '750 700' ] || fail "modes of an import: $(ls -l restored)"

# --- patterns and lists ------------------------------------------------------------
save 1 all/März all/Marz 'all/a b' 'all/[x]' all/top.log all/d/e.log all/d/f all/g/h all/g/i
picks() { # NAMES OPTION...
    wanted=$1
    shift
    cap rm -rf /picked
    cap sync "$@" all capstan:/picked
    found=$(cap find /picked -type f | sed 's,/picked/,,' | LC_ALL=C sort | paste -sd ,)
    [ "$found" = "$wanted" ] || fail "$*: '$found', not '$wanted'"
}
printf 'Ma\314\210rz\n[gd]\n' >decomposed
picks 'Marz,[x],a b,top.log' --exclude-from decomposed
save 1 "mac/$(printf 'Ma\314\210rz')" mac/Marz
syncs '1 0 0' --exclude März mac capstan:/mac
printf 'a\nM\344rz\n' >cp1252
refuses 2 "cp1252: line 2: is not UTF-8" sync --exclude-from cp1252 all capstan:/picked
printf '\357\273\277M[aä]rz\r\n# a b\r\n\r\n  **/*.log \r\n- g/\r\n\\[x\\]' >patterns
picks 'a b,d/f,top.log' --exclude-from patterns
rm all/top.log
syncs '0 2 0' --delete --exclude-from patterns all capstan:/picked
printf '%s\r\n' '[x]' './a b' "$work/all/d/f" '; comment' g/ /März März |
    iconv -f UTF-8 -t UTF-16 >names
picks 'März,[x],a b,d/f,g/h,g/i' --files-from names
picks 'März,[x],a b,d/f,g/i' --files-from names --exclude h --hosts one --agent "$work/agent"
grep -q ': 5 ' host-one || fail "the host has not had the list: $(cat host-one)"
(cd all && find . -type d -o -name h -o -name f) | picks 'd/f,g/h' --files-from -
picks '' --files-from /dev/null
imports '6 0 0' --no-mover --files-from names all /listed
printf 'Marz\ntypo\n' >names
refuses 1 'typo: is listed by --files-from, but is not there' sync --files-from names all capstan:/picked
holds 1 /picked/Marz
syncs '0 1 0' --if-exists --files-from names all capstan:/picked
printf 'a\n{b\n' >patterns
refuses 2 "patterns: line 2: '{b'" sync --exclude-from patterns all capstan:/picked
refuses 2 'nowhere: No such file' sync --files-from nowhere all capstan:/picked
