#!/bin/sh
# SPDX-License-Identifier: BSD-3-Clause
# tier_job.sh SOURCE BUILD FILE BYTES: write the first example of doc/tiers.md to ./job,
# and a ./train that reads FILE of the dataset by MPI_File and leaves a checkpoint.
set -eu
top_srcdir=$1
# shellcheck source=tests/lib/example.sh
. "$top_srcdir/tests/lib/example.sh"
example doc/tiers.md >job
cat >train <<END
#!/bin/sh -e
"$2/tests/cluster/read_shared" "\$1/$3" $4 1
[ "\${OMPI_COMM_WORLD_RANK:-\$PMI_RANK}" != 0 ] ||
    echo trained | "$2/src/tools/capstan" put - "\$2/checkpoint"
END
chmod a+rx job train
