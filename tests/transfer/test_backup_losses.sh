#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# capstan backup: --compare, restores over lost files and into the directories of others,
# files that keep growing, and holes.
set -eu
. "$top_srcdir/tests/posix/lib.sh"
. "$top_srcdir/tests/transfer/backup_lib.sh"
cd "$work"

stopped() {
    cap down --root "$root"
    "$@"
    cluster_up
}

cluster_up --servers 2 --targets 2
s3_up

# --- a comparison names each kind of difference, and changes nothing --------------------
inside python3 "$top_srcdir/tests/transfer/backup_tree.py" make /capstan/t
echo other | cap put - /other
counts 0 failed=0 repo /t
counts 0 'same=20 different=0 failed=0' --compare repo
cap backup --restore --to /copy repo
counts 0 'same=20 different=0' --compare --to /copy repo
inside sh -c 'cd /capstan/t/many && touch -r 0 ../time && echo MANY/0many/0many/ >0 &&
    touch -r ../time 0 && rm ../time && echo >>3 && touch 4 && chmod 600 5 && rm 2 &&
    ln -sfn x root && mkdir new && touch new/file && rm ../fifo && mkdir ../fifo &&
    python3 -c "import os; os.setxattr(\"../void\", \"user.empty\", b\"x\")"'
counts 1 'same=13 different=9 failed=0 complete=true' --compare repo
for line in '0: has other bytes, with the same size and mtime' '2: is not in the cluster' \
    '3: has another size' '4: has another mtime' '5: has another owner, group or mode' \
    'root: has other bytes' 'new: is not in the run'; do
    said "/t/many/$line"
done
said '/t/fifo: has another type'
said '/t/void: has other extended attributes'
grep -q '"path": "/t/many/new"' json || fail "$(cat json)"
counts 0 same=1 --compare repo /t/big
counts 1 'same=0 different=1' --compare repo /t/many/0
refuses 1 'is not in the run' backup --compare repo /other
refuses 2 'only with --restore' backup --compare --overwrite repo
refuses 2 'only one of' backup --compare --verify repo
counts 1 'unchanged=0 failed=1' --restore repo /t/many/0
cap rm -r /t /copy /other

# --- lost and damaged files are replaced, but no later version --------------------------
cap mkdir /l
size=300000
for name in lost cut flipped later wide whole; do
    size=$((size + 1))
    head -c "$([ $name = wide ] && echo 4000006 || echo $size)" /dev/urandom >$name
    cap put $name /l/$name
done
inside ln /capstan/l/lost /capstan/l/link
counts 0 copied=6 repo /l
echo more >>later
cap put later /l/later
wait_clean

object() {
    find "$root" -path '*/objects/*' -type f -size "$(($1))c"
}

harm() {
    rm "$(object 300001)" "$(object '4000006 % 1048576')"
    truncate -s 1000 "$(object 300002)"
    touch -r "$(object 300003)" time
    flip "$(object 300003)" 200000
    touch -r time "$(object 300003)"
    flip "$(object 300009)" 0
}

stopped harm
counts 1 'same=1' --compare repo /l
counts 1 'restored=5 replaced=5 unchanged=1 failed=1' --restore repo /l
said '/l/wide: is replaced: it was lost or damaged'
said '/l/later: not restored'
counts 0 replaced=1 --restore --overwrite repo /l/later
counts 0 'same=7 different=0' --compare repo /l
for name in lost cut flipped wide; do equals /l/$name $name; done
refuses 0 '"nlink": 2' stat --json /l/link

# --- a missing name is linked to an unchanged file, and to no other ---------------------
for name in lost link; do
    cap rm /l/$name
    counts 0 'restored=1 bytes=0 unchanged=6' --restore repo /l
    refuses 0 '"nlink": 2' stat --json /l/$name
done
for names in 'lost link' 'link lost'; do
    missing=/l/${names% *} changed=/capstan/l/${names#* }
    cap rm "$missing"
    inside sh -c "touch -r $changed time && echo other bytes 1<>$changed && touch -r time $changed"
    counts 1 'restored=1 failed=1' --restore repo /l
    refuses 0 '"nlink": 1' stat --json "$missing"
    equals "$missing" lost
    counts 0 failed=0 --restore --overwrite repo /l/lost /l/link
done
cap rm -r /l

# --- a restore gives nobody new rights --------------------------------------------------
cap mkdir -p /s/study
echo secret | cap put - /s/study/notes
cap chmod 750 /s/study
cap chmod 1777 /s
counts 0 copied=1 rights /s
cap rm /s/study/notes

is_refused() {
    counts 1 restored=0 --restore --overwrite rights
    said "$1: not restored: this directory"
    refuses 1 'No such file' stat /s/study/notes
}

cap chmod 755 /s/study
is_refused /s/study
cap chmod 750 /s/study
cap chmod 777 /s
is_refused /s
cap chmod 1777 /s
if [ "$(id -u)" = 0 ]; then
    for owner in 1002:0 0:1002; do
        cap chown $owner /s/study
        is_refused /s/study
    done
    counts 0 restored=1 --restore --to /new rights
    cap chown 0:0 /s/study
else
    echo "left out: other owners, which need root"
fi
counts 0 restored=1 --restore rights
holds /s/study/notes secret

# --- files that keep changing -----------------------------------------------------------
# during STATUS COMMAND...: back /g up; one command runs during each attempt at its file
during() {
    status=$1
    shift
    held 'PUT.*partNumber=1' -j 1 s3://bucket/g /g
    while inside sh -c "cd /capstan/g && $1" && shift && [ $# -gt 0 ]; do
        faults 'PUT.*partNumber=1 hold'
        rm "$s3/held"
        soon test -e "$s3/held"
    done
    ends "$status"
}

restores() {
    counts "$1" failed=0 --restore --overwrite --to /back s3://bucket/g
    equals /back/g/log "$2"
}

grow='echo >>log'
rewrite='head -c 100 /dev/urandom | dd of=log conv=notrunc status=none'
cap mkdir /g
head -c 9000000 /dev/urandom >log
cap put log /g/log
during 1 "$rewrite" "$rewrite" "$rewrite"
said '/g/log: kept changing; this run has no version of it'
during 1 "$grow" "$grow" "$grow" "$rewrite"
cap get /g/log log
during 3 "$grow" "$grow" "$grow" "$grow"
said '/g/log: kept growing; this run has its first 9000003 bytes'
lists s3://bucket/g 'incomplete incomplete complete'
refuses 0 '/g/log (its beginning)' backup --list s3://bucket/g /g
restores 3 log

# A whole version stays for one run, unless the growing file begins with it.
counts 0 copied=1 s3://bucket/g /g
inside sh -c "cd /capstan/g && $grow"
cap get /g/log log
during 3 "$grow" "$grow" "$grow"
restores 3 log
counts 0 copied=1 s3://bucket/g /g
cap get /g/log log
inside sh -c "cd /capstan/g && $rewrite && $grow"
during 3 "$grow" "$grow" "$grow"
restores 3 log
cap get /g/log log
during 3 "$grow" "$grow" "$grow"
restores 3 log

# --- holes are not read, but bytes that were lost to one are noticed ---------------------
mib=$((1 << 20))
head -c $((mib + 5)) /dev/urandom >data
cap mkdir /h
for at in 0 7777 50001; do
    inside dd if=data of=/capstan/h/sparse bs=$mib seek=$at conv=notrunc status=none
done
inside truncate -s 64G /capstan/h/sparse
wait_clean
before=$(counter device_bytes_read)
counts 0 "copied=1 bytes=$((65536 * mib))" holes /h
counts 0 copied=1 s3://bucket/h /h
cap chmod 600 /h/sparse
counts 0 'copied=0 unchanged=1' holes /h
cap get /h/sparse got
for repository in holes s3://bucket/h; do
    counts 0 restored=1 --restore --overwrite --to /back $repository
    counts 0 same=1 --compare --to /back $repository
    for at in 0 7777 50001; do
        inside cmp -n $((mib + 5)) data /capstan/back/h/sparse 0 $((at * mib))
        cmp -n $((mib + 5)) data got 0 $((at * mib)) || fail "get at $at MiB"
    done
done
[ $(($(counter device_bytes_read) - before)) -lt $((1024 * mib)) ] || fail "holes were read"
cap rm -r /back /g
wait_freed

punch() {
    find "$root" -path '*/objects/*' -type f -size +10G ! -name '*.sum' \
        -exec fallocate --punch-hole --offset 1G --length 10G {} \;
}

stopped punch
counts 1 'copied=0 failed=1' punched /h
said 'checksum'
