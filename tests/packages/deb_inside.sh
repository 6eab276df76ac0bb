# SPDX-License-Identifier: BSD-3-Clause
# What tests/packages/deb.sh runs as root where the packages are installed.
set -eu

say() {
    printf '\n== %s\n' "$*"
}

# user COMMANDS: of an ordinary user, as after login.
user() {
    runuser -l somebody -c "set -eu; $1"
}

if [ $# = 0 ]; then
    say install
    export DEBIAN_FRONTEND=noninteractive
    get() {
        apt-get -qq -o Dpkg::Use-Pty=0 install -y --no-install-recommends "$@"
    }
    get /packages/capstan_*.deb /packages/python3-capstan_*.deb
    python3 -c 'import capstan'
    if dpkg-query -W | grep -E 'mpi4py|openmpi|mpich'; then
        echo "Python's package needs an MPI"
        exit 1
    fi
    get /packages/*.deb gcc libc6-dev pkg-config iproute2 openssh-server \
        python3-mpi4py mpich libmpich-dev
    # A network and processes of their own keep servers to themselves, and end them.
    exec unshare --net --pid --fork --kill-child --mount-proc sh "$0" use
fi

ip link set lo up
ln -sf /proc/self/mounts /etc/mtab # as systemd does
useradd --create-home --shell /bin/bash somebody
cd /home/somebody

say "a user's own cluster"
user 'capstan up --servers 2
    echo "all of it" >text
    capstan put text /'

say "mpirun"
cat >read.py <<'END'
from mpi4py import MPI

file = MPI.File.Open(MPI.COMM_WORLD, "capstan:/text")
text = bytearray(file.size)
file.Read_at_all(0, text)
assert text == b"all of it\n", text
file.Close()
END
user 'mpirun --oversubscribe -n 2 python3 read.py'

say "MPICH"
cat >size.c <<'END'
#include <mpi.h>

int main(int argc, char **argv)
{
    MPI_Offset size = 0;
    MPI_File file;

    MPI_Init(&argc, &argv);
    if (MPI_File_open(MPI_COMM_WORLD, "capstan:/text", MPI_MODE_RDONLY, MPI_INFO_NULL,
                      &file) == MPI_SUCCESS) {
        MPI_File_get_size(file, &size);
        MPI_File_close(&file);
    }
    MPI_Finalize();
    return size != 10;
}
END
user 'mpicc.mpich size.c -o size
    eval "$(capstan env --mpi mpich)"
    mpirun.mpich -n 2 ./size'

say "Python"
cat >load.py <<'END'
import capstan

for batch in capstan.Dataset("capstan:/samples", batch=4):
    texts = [bytes(sample) for sample in batch]
assert len(texts) == 2, texts
END
user 'mkdir samples
    for i in 1 2 3 4; do echo "$i" >samples/$i.txt; done
    capstan pack samples capstan:/samples
    mpirun --oversubscribe -n 2 python3 load.py'

say "C"
cat >read.c <<'END'
#include <capstan/file.h>
#include <stdio.h>

int main(void)
{
    struct capstan_options options = CAPSTAN_OPTIONS_INIT;
    struct capstan_session *session;
    struct capstan_file *file;
    char text[10] = "";
    size_t done = 0;

    if (capstan_session_open(&options, &session) != 0 ||
        capstan_file_open(session, "/text", CAPSTAN_OPEN_READ, NULL, &file) != 0)
        return 1;
    capstan_file_read(file, 0, text, sizeof(text), &done);
    capstan_file_close(&file);
    capstan_session_close(&session);
    return fwrite(text, 1, done, stdout) != sizeof(text);
}
END
cat >version.c <<'END'
#include <capstan/loader.h>

int main(void)
{
    return capstan_loader_samples(NULL) != 0;
}
END
user 'gcc read.c $(pkg-config --cflags --libs capstan) -o read
    ./read | cmp - text
    mpicc version.c $(pkg-config --cflags --libs capstan-loader) -o version'

say "other programs"
user 'LD_PRELOAD=libcapstan_posix.so cmp /capstan/text text'
if (: <>/dev/fuse) 2>/dev/null; then
    user 'mkdir mnt; capstan mount mnt; cmp mnt/text text; capstan umount mnt'
else
    echo "skipped: no mount without /dev/fuse"
fi
user 'capstan down --purge'

bash /packages/deb_hosts.sh

say "purged"
rm -r /srv/capstan /etc/capstan/cluster.yaml
dpkg --purge capstan-server capstan capstan-mpich capstan-openmpi libcapstan-dev \
    python3-capstan
left=$(find / -xdev -iname '*capstan*' ! -path '/packages/*' ! -path '/home/*')
if [ -n "$left" ] || getent passwd capstan; then
    echo "left behind: $left"
    exit 1
fi
