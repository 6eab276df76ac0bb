#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# Which files capstan pack makes one sample of a tar shard, what it leaves out, and
# the lists that it reads. Samples are compared with those that WebDataset's rule
# gives (a name up to the first dot of its last component is the key), and with
# WebDataset itself where it is installed; capstan index has to find the same.
set -eu
. "$top_srcdir/tests/lib/common.sh"

capstan=$top_builddir/src/tools/capstan
[ -x "$capstan" ] || {
    echo "no capstan program in this build tree"
    exit 77
}
dir=$(mktemp -d)
trap 'rm -rf --one-file-system "$dir"' EXIT
trap 'exit 1' HUP INT TERM
cd "$dir"

files() { # NAME...: each holds its name
    for name; do
        mkdir -p "$(dirname "$name")"
        printf '%s' "$name" >"$name"
    done
}

samples() { # DATASET: "KEY FIELD=BYTES..." of each
    python3 - "$1" <<'END'
import glob, re, sys, tarfile
shards = sorted(glob.glob(sys.argv[1] + "/*.tar"))
samples = []
for shard in shards:
    with tarfile.open(shard) as tar:
        for member in tar:
            key, field = re.fullmatch(r"((?:.*/)?[^./][^./]*)\.([^/]*)", member.name).groups()
            if not samples or samples[-1][0] != key:
                samples.append((key, {}))
            field = field.lower()
            assert field not in samples[-1][1], member.name
            samples[-1][1][field] = tar.extractfile(member).read()
assert len({key for key, _ in samples}) == len(samples), "a sample in two parts"
for key, fields in samples:
    print(key, *(f"{name}={data.decode()}" for name, data in sorted(fields.items())))
END
}

packed() { # WORDS OPTION... SOURCE, with the samples on standard input
    words=$1
    shift
    rm -rf out
    "$capstan" pack --shards 1 "$@" out >said 2>&1 || fail "$*: $(cat said)"
    grep -qF -- "$words" said || fail "$* did not say '$words': $(cat said)"
    cat >wanted
    samples out >got || fail "$*: what was packed reads otherwise"
    diff wanted got || fail "$*: other samples"
    cp out/index index
    "$capstan" index out >/dev/null || fail "$*: index"
    cmp -s out/index index || fail "$*: another index"
}

refused() { # WORDS OPERAND...
    words=$1
    shift
    rm -rf out
    rc=0
    "$capstan" pack "$@" out >said 2>&1 || rc=$?
    [ "$rc" != 0 ] || fail "$* was done"
    grep -qF -- "$words" said || fail "$* did not say '$words': $(cat said)"
    [ ! -e out ] || fail "$*: something was made"
}

# --- what one sample is ---------------------------------------------------------
files pets/bird.7.png pets/bird.08.PNG pets/bird.9.png pets/fish.3.png
packed "4 numbered files are a sample each" pets <<'END'
bird_08 png=pets/bird.08.PNG
bird_7 png=pets/bird.7.png
bird_9 png=pets/bird.9.png
fish_3 png=pets/fish.3.png
END
packed "packed 2 samples of 4 files" --key first pets <<'END'
bird 08.png=pets/bird.08.PNG 7.png=pets/bird.7.png 9.png=pets/bird.9.png
fish 3.png=pets/fish.3.png
END
files eyes/a/07.left.png eyes/a/07.right.png eyes/a/07.txt eyes/b/07.1.png \
    eyes/b/07.2.png eyes/b/07.json eyes/b.c/scan.1.nii.gz eyes/b.c/scan.2.nii.gz
packed "packed 4 samples of 8 files" eyes <<'END'
a/07 left.png=eyes/a/07.left.png right.png=eyes/a/07.right.png txt=eyes/a/07.txt
b.c/scan_1 nii.gz=eyes/b.c/scan.1.nii.gz
b.c/scan_2 nii.gz=eyes/b.c/scan.2.nii.gz
b/07 1.png=eyes/b/07.1.png 2.png=eyes/b/07.2.png json=eyes/b/07.json
END
files v/v1.5/run.2020.x.png v/v1.5/run.2020.x.txt v/v1.5/run.2020.y.png
packed "packed 2 samples of 3 files" --key last v <<'END'
v1.5/run_2020_x png=v/v1.5/run.2020.x.png txt=v/v1.5/run.2020.x.txt
v1.5/run_2020_y png=v/v1.5/run.2020.y.png
END
refused "goes with --format tar" --key last --format raw v
refused "is none of" --key middle v
echo "ok: samples"

# --- pictures with dots, strays, classes ------------------------------------------
files dots/s.at.9.15.png dots/s.at.9.16.png dots/s.at.9.16.txt dots/s.at.9.16.png.json \
    dots/a.b.jpg dots/a_b.jpg dots/c.jpg dots/c.png
packed "5 pictures with dots in their names, or of one name, are a sample each" dots <<'END'
a_b jpg=dots/a.b.jpg
a_b~2 jpg=dots/a_b.jpg
c jpg=dots/c.jpg
c~2 png=dots/c.png
s_at_9_15 png=dots/s.at.9.15.png
s_at_9_16 png=dots/s.at.9.16.png png.json=dots/s.at.9.16.png.json txt=dots/s.at.9.16.txt
END
files masks/1.jpg masks/1.seg.png masks/2.jpg masks/2.seg.png
packed "2 samples have several pictures (--select pictures" masks <<'END'
1 jpg=masks/1.jpg seg.png=masks/1.seg.png
2 jpg=masks/2.jpg seg.png=masks/2.seg.png
END
packed "packed 4 samples" --select pictures masks <<'END'
1 jpg=masks/1.jpg
1_seg png=masks/1.seg.png
2 jpg=masks/2.jpg
2_seg png=masks/2.seg.png
END
classes() { # NAME...
    [ "$(cat out/index.classes)" = "$(printf '%s\n' "$@")" ] ||
        fail "classes are not $*: $(cat out/index.classes)"
}
files zoo/elk/1.png zoo/elk/1.txt zoo/elk/todo.txt zoo/fox/README.md zoo/gnu/1.png \
    zoo/preview.png
packed "left out: elk/todo.txt, fox/README.md, preview.png: stray" zoo <<'END'
elk/1 png=zoo/elk/1.png txt=zoo/elk/1.txt
gnu/1 png=zoo/gnu/1.png
END
classes elk fox gnu
grep -q "classes without samples: fox" said || fail "not told of fox: $(cat said)"
"$capstan" pack --select all zoo out >said 2>&1
grep -q "packed 5 samples" said && grep -q "no labels, because of: preview.png" said ||
    fail "--select all: $(cat said)"
printf '%s\n' zoo/elk/1.png zoo/gnu/1.png >some
"$capstan" pack some out >said 2>&1 || fail "a list: $(cat said)"
classes zoo/elk zoo/fox zoo/gnu
files zoo/fox/1.png
"$capstan" pack some out 2>&1 | grep -q "no classes: fox: .*--classes" || fail "fox"
classes zoo/elk zoo/gnu
printf '%s\n' gnu fox elk >names
"$capstan" pack --classes names some out >said 2>&1 || fail "--classes: $(cat said)"
classes zoo/gnu zoo/fox zoo/elk
composed=$(printf 'm\303\266we') decomposed=$(printf 'mo\314\210we')
for pair in "$composed $decomposed" "$decomposed $composed"; do
    rm -rf birds
    files "birds/${pair% *}/1.png" birds/owl/1.png
    printf 'owl \r\n\t%s/  \r\n' "${pair#* }" >names
    "$capstan" pack --classes names birds out >said 2>&1 || fail "accents: $(cat said)"
    classes owl "${pair% *}"
done
printf 'owl\nm\366we\n' >names
refused "names: line 2: is not UTF-8" --classes names birds
echo elk >names
refused "lacks classes: gnu" --classes names some
refused "must be on this machine" --classes capstan:///names some
files yolo/images/1.png yolo/images/2.png yolo/labels/1.txt yolo/labels/2.txt \
    yolo/data.yaml
"$capstan" pack yolo out >said 2>&1
grep -q "packed 4 samples" said && grep -q "left out: data.yaml: stray" said ||
    fail "texts in a directory of their own: $(cat said)"
echo "ok: image folders"

# --- what would be torn or mixed ------------------------------------------------
files mixed/bird.1.png mixed/bird_1.txt
refused "would be in the sample bird_1 with" mixed
files both/a.b_c.jpg both/a_b.c.cls
refused "would be in the sample a_b_c with" --key last both
files twice/x.wav twice/x.WAV
refused "would be the field" twice
files long/1.png long/1.txt long/2.png long/2.txt
printf '%0999d' 0 >long/1.png
packed "left out 1 that are too long; left out 1 of the same samples" \
    --max-sample 500 long <<'END'
2 png=long/2.png txt=long/2.txt
END
packed "packed 1 samples of 2 files" --limit 1013 long <<END
1 png=$(cat long/1.png) txt=long/1.txt
END
truncate -s 1025M long/1.png
refused "long/1.png: it is too long for a sample; --max-sample" long
files shut/1.png shut/1.txt shut/2.png shut/2.txt
chmod 0 shut/1.png
if [ "$(id -u)" != 0 ]; then
    refused "shut/1.png: Permission denied" shut
    files closed/a/1.png closed/b/1.png
    chmod 0 closed/b
    refused "closed/b: Permission denied" closed
    chmod 755 closed/b
    find shut -type f >shut.list
    refused "'shut/1.png': Permission denied" shut.list
else
    echo "left out: unreadable files, for root reads them all"
fi
for i in $(seq 70); do files "many/v1.5_$i.wav"; done
rm -rf out
"$capstan" pack many out 2>said || fail "many: $(cat said)"
grep -q "in one sample, v1, with 69 other files.*--key last" said ||
    fail "not told of a sample of 70 files"
# Over files that are there, with fresh memory that is not zero.
MALLOC_PERTURB_=165 "$capstan" pack --key last many out >said ||
    fail "many: $(cat said)"
grep -q "packed 70 samples" said || fail "--key last: $(cat said)"
echo "ok: whole samples"

# --- what people do not mean ----------------------------------------------------
files mac/1.png mac/.DS_Store mac/._1.png mac/__MACOSX/1.png mac/sub/THUMBS.DB \
    mac/sub/Desktop.ini mac/.hidden.png mac/README mac/__info__/1.json
packed "left out 3 without a name or an extension; left out 5 that are the system's" \
    mac <<'END'
1 png=mac/1.png
END
"$capstan" pack --format raw mac out.raw >said
grep -q "packed 4 samples .*left out 5 that are the system's" said ||
    fail "raw: $(cat said)"
files plain/1 plain/2
refused "those without an extension need --format raw" plain
echo "ok: left out"

# --- lists ----------------------------------------------------------------------
mkdir "höhe"
files "höhe/ä b.png" "höhe/c.png"
list() { # FORMAT: of the two, as printf writes them
    # shellcheck disable=SC2059
    printf "$1" "höhe/ä b.png" "höhe/c.png"
}
list '%s\n%s\n' >unix
list '%s\n%s' >no-end
list '%s\r\n%s\r\n\r\n' >dos
list '\357\273\277%s\r\n%s\r\n' >bom
list '%s\r%s\r' >old-mac
list '\357\273\277%s\r\n%s\r\n' | iconv -f UTF-8 -t UTF-16LE >windows
list '%s\n%s\n' | iconv -f UTF-8 -t UTF-16 >utf16
list '%s  \n \n%s\t\n' >blanks
for list in unix no-end dos bom old-mac windows utf16 blanks; do
    packed "packed 2 samples of 2 files" $list <<'END'
höhe/c png=höhe/c.png
höhe/ä b png=höhe/ä b.png
END
done
"$capstan" pack --shards 1 - out.stdin <dos >said || fail "standard input"
cmp out.stdin/shard-000000.tar out/shard-000000.tar || fail "standard input differs"
printf '%s\n' "höhe/c.png" "höhe/none.png " "höhe" >lacks
refused "lacks: line 2: 'höhe/none.png': No such file" lacks
refused "lacks: line 3: 'höhe': Is a directory" lacks
refused "is named twice" --shards 1 /dev/fd/3 3<<'END'
höhe/c.png
höhe/c.png
END
refused "is no list of names" out.stdin/shard-000000.tar
refused "no file of" /dev/null
echo "ok: lists"
