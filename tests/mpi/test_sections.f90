! SPDX-License-Identifier: BSD-3-Clause
! Fortran with `use mpi`: split collectives of array sections, which the compiler passes
! as temporary copies, and the handle that an error handler gets.
module heard
    implicit none
    integer :: heard_file = -1
contains
    subroutine hear(file, code)
        integer :: file, code

        heard_file = file
    end subroutine hear
end module heard

program test_sections
    use mpi
    use heard
    implicit none
    integer, parameter :: n = 200000
    integer :: rank, e, i, step, file, handler, status(MPI_STATUS_SIZE)
    integer, allocatable :: field(:, :), litter(:)
    integer(kind=MPI_OFFSET_KIND) :: at
    character(len=1024) :: prefix

    call MPI_Init(e)
    call MPI_Comm_rank(MPI_COMM_WORLD, rank, e)
    call get_command_argument(1, prefix)
    call MPI_File_set_errhandler(MPI_FILE_NULL, MPI_ERRORS_ARE_FATAL, e)
    call MPI_File_open(MPI_COMM_WORLD, trim(prefix) // 'sections', &
        MPI_MODE_CREATE + MPI_MODE_RDWR, MPI_INFO_NULL, file, e)
    allocate(field(2, n))
    at = 4_MPI_OFFSET_KIND * n * rank
    do step = 1, 3
        field(1, :) = [(i + step + rank, i = 1, n)]
        call MPI_File_write_at_all_begin(file, at, field(1, :), n, MPI_INTEGER, e)
        allocate(litter(n), source=-1) ! where the copy was
        call MPI_File_write_at_all_end(file, field(1, :), status, e)
        call MPI_File_read_at_all_begin(file, at, field(2, :), n, MPI_INTEGER, e)
        deallocate(litter)
        call MPI_File_read_at_all_end(file, field(2, :), status, e)
        if (any(field(1, :) /= field(2, :))) error stop 'the section differs'
    end do

    call MPI_File_create_errhandler(hear, handler, e)
    call MPI_File_set_errhandler(file, handler, e)
    call MPI_File_seek(file, -1_MPI_OFFSET_KIND, MPI_SEEK_CUR, e)
    if (e == MPI_SUCCESS .or. heard_file /= file) error stop 'the handler got another file'
    call MPI_File_close(file, e)
    call MPI_Finalize(e)
end program test_sections
