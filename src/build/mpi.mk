# SPDX-License-Identifier: BSD-3-Clause
# The libraries of one further MPI, for GNU make: automake has no targets whose number
# configure decides. mpi.am runs this in the build tree, and gives NAME, WRAPPER, the
# sources and the flags. They lie where libtool has put those of the first MPI.
export OMPI_CC = $(CC)
export MPICH_CC = $(CC)
export I_MPI_CC = $(CC)

dir = src/build/mpi-$(NAME)
objects = $(patsubst %.c,$(dir)/%.o,$(filter %.c,$(1)))
backend = src/mpiio/.libs/libcapstan_mpi_$(NAME).so
loader = src/loader/.libs/libcapstan_loader_$(NAME).so
hdf5 = src/loader/.libs/libcapstan_loader_hdf5_$(NAME).so
base = src/base/.libs/libbase.a
map = -Wl,--version-script=$(srcdir)/src/loader/libcapstan_loader.map
link = $(say) $(WRAPPER) -shared -pthread $(LINK_FLAGS) -Wl,-soname,$(@F) -o $@
say = @echo '  MPICC   ' $@;

# Sets hdf5_cflags and hdf5_libs, if this MPI has an HDF5.
-include $(dir)/hdf5.mk

all: $(backend) $(loader) $(if $(hdf5_libs),$(hdf5))

$(call objects,$(HDF5)): more_flags = $(hdf5_cflags)

$(dir)/hdf5.mk: config.status
	@mkdir -p $(@D)
	@CC='$(CC)' $(srcdir)/src/build/find-hdf5 $(WRAPPER) $(NAME) | \
	    sed '1s/^/hdf5_cflags = /; 2s/^/hdf5_libs = /' >$@.new && mv $@.new $@
	@test -s $@ || echo '  $(WRAPPER) has no parallel HDF5: its loader will not read chunked datasets'

$(dir)/%.o: $(srcdir)/%.c
	@mkdir -p $(@D)
	$(say) $(WRAPPER) $(FLAGS) $(more_flags) -DSOURCE_SUFFIX='"_$(NAME)"' -fPIC \
	    $(MPICH_WARNINGS) -pthread -MMD -MP -c $< -o $@

$(backend): $(call objects,$(BACKEND)) $(base)
	$(link) $^ $(BASE_LIBS) -Lsrc/client/.libs -lcapstan -ldl \
	    -Wl,--enable-new-dtags -Wl,-rpath,'$$ORIGIN:$$ORIGIN/../../client/.libs'

$(loader).0: $(call objects,$(LOADER)) $(LOADER_ARCHIVES) $(base)
	$(link) $(map) $(filter %.o,$^) -Wl,--whole-archive $(LOADER_ARCHIVES) \
	    -Wl,--no-whole-archive $(base) $(BASE_LIBS)

$(loader): $(loader).0
	@ln -sf $(<F) $@

$(hdf5): $(call objects,$(HDF5)) $(base)
	$(link) $(map) $^ $(BASE_LIBS) $(hdf5_libs)

-include $(patsubst %.o,%.d,$(call objects,$(BACKEND) $(LOADER) $(HDF5)))
