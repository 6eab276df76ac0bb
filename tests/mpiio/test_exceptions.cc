// SPDX-License-Identifier: BSD-3-Clause
// MPI's bindings for C++ over libcapstan_mpi: exceptions, and handlers of C++.
//
//     test_exceptions PREFIX
#include "../mpi/mpi_test.h"

struct mpi_test test;

static MPI_File called_for;

static void throw_code(MPI::File &file, int *code, ...)
{
    called_for = file;
    throw *code;
}

// The class of the exception that a call throws.
template <typename Call> static int thrown_by(Call call)
{
    try {
        call();
    } catch (MPI::Exception &exception) {
        return exception.Get_error_class();
    } catch (int code) {
        return MPI::Get_error_class(code);
    }
    return MPI_SUCCESS;
}

static MPI::File open_file(int amode)
{
    return MPI::File::Open(MPI::COMM_WORLD, test_path("exceptions"), amode,
                           MPI::INFO_NULL);
}

int main(int argc, char **argv)
{
    char byte;

    test_start(&argc, &argv);
    MPI::FILE_NULL.Set_errhandler(MPI::ERRORS_THROW_EXCEPTIONS);
    CHECK(thrown_by([] { open_file(MPI::MODE_RDONLY); }) == MPI_ERR_NO_SUCH_FILE);

    MPI::File file =
        open_file(MPI::MODE_CREATE | MPI::MODE_WRONLY | MPI::MODE_DELETE_ON_CLOSE);
    test_is_ours(file);
    CHECK(thrown_by([&] { file.Read(&byte, 1, MPI::BYTE); }) == MPI_ERR_ACCESS);
    CHECK(thrown_by([&] { file.Call_errhandler(MPI_ERR_IO); }) == MPI_ERR_IO);

    MPI::Errhandler handler = MPI::File::Create_errhandler(throw_code);
    file.Set_errhandler(handler);
    handler.Free();
    CHECK(thrown_by([&] { file.Seek(0, -7); }) == MPI_ERR_ARG);
    CHECK(called_for == (MPI_File)file);
    file.Close();
    return MPI_Finalize();
}
