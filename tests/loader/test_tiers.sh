# SPDX-License-Identifier: BSD-3-Clause
# Sealed and absent files by MPI_File, HDF5, checkpoints, Python and the loader.
# shellcheck disable=SC2154 # the libraries set work, capstan and python
. "$top_srcdir/tests/cluster/lib.sh"
. "$top_srcdir/tests/loader/lib.sh"
. "$top_srcdir/tests/loader/tiers_lib.sh"

trap 'tiers_end; end' EXIT
tiers_up
mpi 2 "$python" "$script" mpi_absent || fail "a read without a mover"
[ "$(counter bytes_received)" = "$received" ] || fail "something was fetched"
read_beside python capstan:
read_beside mpi capstan: "$MPIRUN" --oversubscribe -n 1

# --- each byte comes once, however many ranks ask ---------------------------------
cap tier release --force /cold >/dev/null
fetched=$(counter bytes_fetched)
mpi 3 "$python" "$script" mpi_reads || fail "reads by MPI_File"
# Of twelve files they read the first 52,000 bytes, which are 13 blocks.
[ $(($(counter bytes_fetched) - fetched)) = $((12 * 13 * 4096)) ] || fail "not each byte once"
cap tier release --force /cold >/dev/null
mpi 1 "$top_builddir/tests/mpiio/test_thread" capstan:/cold/00 "$repository/cold/00" ||
    fail "a fetch in the background"

# --- the loader fetches a window ahead --------------------------------------------
mpi 2 "$python" "$script" load capstan:/set window "$capstan" || fail "loader"
cap tier release --force /set >/dev/null
"$python" "$script" load capstan:/set none "$capstan" || fail "loader without MPI"

# --- a version of absent files fetches nothing; unseal does -----------------------
cap tier release --force /cold >/dev/null
received=$(counter bytes_received)
cap clone /cold /cold-1 >/dev/null
cap clone /cold /cold-2 >/dev/null
mpi 2 "$python" "$script" mpi_sealed capstan:/cold-1/00 || fail "writers of a sealed file"
[ "$(counter bytes_received)" = "$received" ] || fail "a clone has fetched"
cap unseal /cold-1/00
mpi 2 "$python" "$script" mpi_write capstan:/cold-1/00 false || fail "after unseal"
mpi 2 "$python" "$script" mpi_write capstan:/cold-2/00 true || fail "hint capstan_unseal"
cap get /cold/00 - | cmp - "$repository/cold/00" || fail "the other version has changed"

# Debian's h5py is the parallel one when mpirun starts it.
if mpi 1 /usr/bin/python3 -c 'import h5py; assert h5py.get_config().mpi' 2>/dev/null; then
    mpi 1 /usr/bin/python3 "$script" hdf5 capstan:/h5 w writes || fail "HDF5"
    cap clone /h5 /h5-1 >/dev/null
    mpi 1 /usr/bin/python3 "$script" hdf5 capstan:/h5 r+ fails || fail "HDF5, sealed"
    cap unseal /h5
    mpi 1 /usr/bin/python3 "$script" hdf5 capstan:/h5 r+ writes || fail "HDF5, unsealed"
fi

# --- checkpoints replace a sealed file --------------------------------------------
"$python" "$script" save capstan:/saved 1 || fail "save"
cap clone /saved /saved-1 >/dev/null
mpi 2 "$python" "$script" save capstan:/saved 2 || fail "save by MPI-IO"
cap clone /saved /saved-2 >/dev/null
"$python" "$script" save capstan:/saved 3 || fail "save without MPI"
"$python" "$script" saved capstan:/saved-1 1 capstan:/saved-2 2 capstan:/saved 3 ||
    fail "versions of a checkpoint"
check=$top_builddir/tests/loader/check_tensors
mpi 2 "$check" save capstan:/c 1 || fail "save in C"
cap clone /c /c-1 >/dev/null
cap get /c "$work/c"
mpi 2 "$check" save capstan:/c 1 && mpi 1 "$check" load capstan:/c 2 ||
    fail "save in C, sealed"
cap get /c-1 - | cmp - "$work/c" || fail "the version of a checkpoint has changed"
