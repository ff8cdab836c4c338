# Builds, installs and tests libsam. GNU names: prefix, exec_prefix, bindir, libdir, includedir,
# mandir, datadir, DESTDIR.

prefix      = /usr/local
exec_prefix = $(prefix)
bindir      = $(exec_prefix)/bin
libdir      = $(exec_prefix)/lib
includedir  = $(prefix)/include
datadir     = $(prefix)/share
mandir      = $(datadir)/man
bash_dir    = $(datadir)/bash-completion/completions
zsh_dir     = $(datadir)/zsh/site-functions
fish_dir    = $(datadir)/fish/vendor_completions.d
DESTDIR     =
INSTALL     = install
CARGO       = cargo
CC          = cc
# The platform that the library is for, in rustc's words. For another machine than this one, CC is its compiler:
# make TARGET=aarch64-unknown-linux-gnu CC=aarch64-linux-gnu-gcc
TARGET      = $(CARGO_BUILD_TARGET)
# Options for linking the library. -fuse-ld=lld links with lld instead of the system's linker.
LDFLAGS    ?=
# no: leave out <corosync/corotypes.h>, where corosync's own is installed.
COROTYPES   = yes
# no: install with the symbols for debuggers, for a package build, which takes them out itself. Otherwise those of the
# library are in a file beside it, where debuggers look, and the programs have none.
STRIP       = yes
OBJCOPY     = $(shell $(CC) -print-prog-name=objcopy)
# no: leave the cache of the dynamic loader alone. Only an installation without DESTDIR updates it.
LDCONFIG    = ldconfig

# Between releases the programs call themselves 0.3.0-dev. The packages are those of 0.3.0 to be.
version = $(shell sed -n 's/^version = "\([0-9.]*\).*"/\1/p' Cargo.toml)
# The corosync API level that we match.
api    = 3.1.10
soname = libsam.so.4

# release, or dev for builds that are quick to make.
PROFILE = release

target  = $(or $(CARGO_TARGET_DIR),target)
ifneq ($(words $(target)),1)
$(error CARGO_TARGET_DIR is "$(target)": make cannot work with a space in it. One in the path of this folder does no harm)
endif
built   = $(target)/$(if $(TARGET),$(TARGET)/)$(if $(filter dev,$(PROFILE)),debug,$(PROFILE))
# Not beside what cargo links from the same source.
library = $(built)/linked/libsam.so
archive = $(built)/archive/libsam.a
# What static programs use, and programs that are static themselves: see `static`.
static  = $(built)/static
programs = sam-run sam-status
# A C compiler links the library, because rustc has no symbol versions. --gc-sections leaves out half of Rust's library. The
# library has a name of its own until it is complete, because two builds may run at the same time. If it is as before, the
# old file stays. libpthread and libdl are needed before glibc 2.34.
exports = src/capi/exports.map
link    = $(CC) -shared $(LDFLAGS) -static-libgcc -Wl,-soname,$(soname),--version-script=$(exports) \
    -Wl,-z,defs,-z,now,-z,relro,-z,nodelete,--gc-sections $(shell sed -n 's/^ *\(sam_.*\);/-Wl,-u,\1/p' $(exports)) $(archive) \
    -Wl,--as-needed -lpthread -ldl
# Newer than what the library and the programs were made from.
stamp   = $(built)/libsam.stamp
sources = Cargo.toml Cargo.lock build.rs $(exports) libsam/Cargo.toml \
    $(programs:%=tools/%/Cargo.toml) $(shell find src libsam/src $(programs:%=tools/%/src) -name '*.rs')
demo    = $(target)/demo
stage   = $(abspath $(target))/$(if $(filter dev,$(PROFILE)),dev-prefix,prefix)

building = all library static-library static demo test-packages explore models miri lint dist \
    check-fresh check-builds check-old-glibc check-release
.PHONY: $(building) writable link-library install install-static install-strip uninstall header completions stage \
    try-test-packages check test try faults soak fuzz bench bench-chart bench-packages compare-run deb rpm need-deb need-rpm \
    check-packages check-upgrade check-systemd check-programs check-architectures clean

# cargo has a variable for the compiler driver that links for a platform. Whoever sets that has chosen.
ifneq ($(TARGET),)
ifneq ($(CC),cc)
linker_variable := CARGO_TARGET_$(shell echo '$(TARGET)' | tr a-z- A-Z_)_LINKER
$(linker_variable) ?= $(CC)
export $(linker_variable)
endif
endif

# For static programs. Their crates are compiled in a folder of their own, with other flags. cargo must be told of a
# platform, because it would make its own tools static, too.
platform    = $(or $(TARGET),$(shell rustc -vV | sed -n 's/^host: //p'))
with_static = env RUSTFLAGS='$(RUSTFLAGS) -C target-feature=+crt-static' CARGO_TARGET_DIR='$(target)/static'
small       = --profile $(if $(filter dev,$(PROFILE)),dev,small) --target $(platform)

# cargo knows what is out of date.
all: library static-library
	scripts/build/cargo-build $(built) $(CARGO) build --profile $(PROFILE) $(TARGET:%=--target %) $(programs:%=--package %)
	@touch $(stamp)

$(building): writable
writable:
	@mkdir -p $(target) 2>/dev/null && [ -w $(target) ] || { \
	    echo 'cannot write to $(target): set CARGO_TARGET_DIR to a folder that can be written' >&2; exit 1; }

library:
	scripts/build/cargo-build $(dir $(archive)) $(CARGO) rustc --profile $(PROFILE) $(TARGET:%=--target %) --package libsam-c --lib \
	    --crate-type staticlib
	@$(MAKE) --no-print-directory link-library

link-library:
	@mkdir -p $(dir $(library))
	$(link) -o $(library).$$$$ && scripts/build/check-library $(library).$$$$ && \
	    if cmp -s $(library).$$$$ $(library); then rm $(library).$$$$; else mv $(library).$$$$ $(library); fi

static-library:
	$(with_static) scripts/build/cargo-build $(static)/archive $(CARGO) rustc --profile $(PROFILE) --target $(platform) \
	    --package libsam-c --lib --crate-type staticlib
	CC='$(CC)' OBJCOPY='$(OBJCOPY)' scripts/build/static-library $(static)/archive/libsam.a $(static)/libsam.a

# sam-run and sam-status as single files, which run on every machine of their architecture and in every container. They need
# the static C library: package libc6-dev of Debian, glibc-static of Fedora.
static:
	$(with_static) scripts/build/cargo-build $(static) $(CARGO) build $(small) $(programs:%=--package %)
	@! readelf -lW $(programs:%=$(static)/%) | grep INTERP || \
	    { echo 'these programs are not static: set flags for rustc in RUSTFLAGS and nowhere else' >&2; exit 1; }

# For `make install`, which runs without cargo once everything is built.
$(stamp): $(sources)
	$(MAKE) all

# install-static installs what `make static` has built. FORCE=1 overwrites and deletes files of a package, too.
install-strip: install
install: $(stamp)
install install-static uninstall:
	@$(foreach name,prefix exec_prefix bindir libdir includedir datadir mandir bash_dir zsh_dir fish_dir DESTDIR INSTALL COROTYPES \
	    STRIP OBJCOPY LDCONFIG FORCE api programs built library static,$(name)='$($(name))') scripts/build/install $@

# Writes what cbindgen makes of src/capi.rs to include/corosync.
header:
	$(CARGO) run --quiet --package headers

# The completions in tools/*/completions are written by hand. They complete the command that sam-run starts and the names of
# running programs, which the static scripts of clap_complete cannot do, and its dynamic completion is still unstable. This
# goal checks that they offer every option.
completions:
	$(CARGO) test --quiet --package sam-status completions

# Where the tests find what a user would have installed. No package owns a file there.
stage: all
	$(MAKE) install prefix='$(stage)' exec_prefix='$(stage)' bindir='$(stage)/bin' libdir='$(stage)/lib' \
	    includedir='$(stage)/include' datadir='$(stage)/share' mandir='$(stage)/share/man' DESTDIR= COROTYPES=yes \
	    STRIP=no LDCONFIG=no FORCE=1 >/dev/null

# Supervises a small daemon while it is crashed and hung. The library is built without optimisation for it, because that
# takes a quarter of the time.
demo:
	@echo 'Fetching crates ..'
	@$(CARGO) fetch --quiet
	@echo 'Building the library, without optimisation ..'
	@scripts/build/cargo-build '$(demo)' $(CARGO) build --quiet --package libsam-c --package demo
	@ln -sf libsam.so '$(demo)/$(soname)'
	@echo 'Building the daemon ..'
	@$(CC) -std=c99 -D_GNU_SOURCE -Wall -Wextra -O2 -Iinclude demo/counter.c -o '$(demo)/counter' \
	    -L'$(demo)' -lsam -Wl,-rpath,'$(abspath $(demo))'
	@'$(demo)/demo' '$(demo)/counter'

# What is done to a supervised program, and what becomes of it with both libraries: one table. check runs corosync's libsam
# only where it differs.
faults: test-packages stage
	SAM_COMPARE=all SAM_TESTS=behaviour SAM_PREFIX='$(stage)' $(CARGO) test --quiet --test system

# Hundreds of supervised programs under random attack: make soak SECONDS=3600.
# SEED=n repeats a run, SAM_STANDBY=1 is taken over by faults and soak. check runs fewer programs for less time.
SECONDS = 60
soak: export SOAK_SECONDS = $(SECONDS)
soak: export SOAK_SLOTS = 300
soak: stage
	SAM_TESTS=soak SAM_PREFIX='$(stage)' $(CARGO) test --quiet --test system

# Tests the page and the store in every order that the memory model allows, see libsam/src/sys/tests.
models = env RUSTFLAGS='$(RUSTFLAGS) --cfg loom' CARGO_TARGET_DIR='$(target)/loom' $(CARGO) test --package libsam --lib -- models
models:
	$(models)

# All tests, also after one that failed; what each has printed is in target/check.log. A property test gets 10,000 inputs,
# because 256 have missed a mistake.
check: export PROPTEST_CASES ?= 10000
check: try-test-packages
	@command -v python3 >/dev/null || { echo 'make check needs python3. make test runs the Rust tests without it.' >&2; exit 1; }
	@echo 'After the build, which needs 2 GB of disk, the tests take about 5 minutes on 2 CPUs.'
	@$(MAKE) -s --no-print-directory stage
	@SAM_PREFIX='$(stage)' scripts/ci/run-tests $(target)/check.log '$(CARGO) test --workspace' "$(models)" \
	    '$(CARGO) test --workspace --doc' $(patsubst %,'pytest %',$(wildcard tests/sam_run tests/drop_in))

# TESTS chooses tests, in cargo's words.
test: stage
	SAM_PREFIX='$(stage)' SAM_PROFILE=$(PROFILE) $(CARGO) test --workspace --no-fail-fast $(TESTS)

# A few tests, with a library that is built without optimisation: make try TESTS='--test system "SIGCHLD ignored"'.
try:
	@$(MAKE) -s --no-print-directory PROFILE=dev test

# Every sequence of events on the supervisor's state machine, up to a depth: make explore DEPTH=10 for another than each
# search has of its own. Needs memory: about 1 GB at its own depths.
explore:
	DEPTH='$(DEPTH)' $(CARGO) test --quiet --release --package libsam --lib no_sequence_of_acts -- --nocapture

# The modules without system calls, interpreted. Needs a nightly toolchain with Miri (rustup component add miri).
miri:
	PROPTEST_CASES=256 MIRIFLAGS=-Zmiri-disable-isolation $(CARGO) miri test --package libsam --lib --target-dir $(target)/miri -- \
	    policy error settings supervisor::machine supervisor::restarts supervisor::log_event

# Installs what the tests need and this machine does not have.
test-packages:
	scripts/ci/install-packages

try-test-packages: writable
	@scripts/ci/install-packages || echo 'Continuing without those packages. The tests that need them are skipped and listed.'

# Looks for bytes with which an instance could harm its supervisor or the next instance: make fuzz SECONDS=600. Needs a
# nightly toolchain and cargo-fuzz.
fuzz:
	for target in page store settings; do \
	    $(CARGO) +nightly fuzz run $$target -- -max_total_time=$(SECONDS) || exit 1; \
	done

# Compares with Debian's libsam4. QUICK=1 takes fewer samples.
bench: stage $(patsubst benches/%.c,$(target)/bench/%,$(wildcard benches/*.c)) $(target)/bench/empty-linked
	$(CARGO) run --quiet --profile untuned --package libsam-bench -- $(if $(QUICK),--quick) $(target)/bench '$(stage)/lib'

# Installs the other supervisors. These two packages start no daemon; runit-run and runit-init would.
bench-packages:
	scripts/ci/install-packages runit s6

# Compares sam-run with other supervisors, which `make bench-packages` installs.
compare-run: stage
	benches/compare_run.py '$(stage)'

# Keeps the table and the chart of the last comparison.
bench-chart:
	sed -i -e '/^<!-- tables -->/,/^<!-- end of tables -->/{/^<!--/!d}' \
	    -e '/^<!-- tables -->/r $(target)/bench/results.md' docs/benchmarks.md
	cp $(target)/bench/bench.svg docs

# Linked to what Debian has: the same programs run with both libraries.
$(target)/bench/%: benches/%.c $(wildcard benches/*.h) | test-packages
	@mkdir -p $(@D)
	$(CC) -std=c99 -D_GNU_SOURCE -Wall -Wextra -O2 $< -o $@ -Wl,--as-needed -lsam

$(target)/bench/empty-linked: benches/empty.c | test-packages
	@mkdir -p $(@D)
	$(CC) -std=c99 -Wall -Wextra -O2 $< -o $@ -Wl,--no-as-needed -lsam

lint:
	@CARGO='$(CARGO)' scripts/ci/lint $(target)

# The sources with all crates in one file, from which packages are built without a network.
dist:
	scripts/release/dist $(version) $(target)/dist

need-deb:
	@scripts/release/need-deb $(DEB_FLAGS)

need-rpm:
	@scripts/build/need rpm xz=xz-utils rpmbuild=rpm

# Debian packages, for a Debian of 13 or later, in target/deb. DEB_FLAGS are for dpkg-buildpackage: -Pnocheck leaves out the
# tests and their packages, -d accepts a cargo and a rustc that came in no package.
deb: need-deb dist
	scripts/release/deb $(target)/dist/libsam-$(version).tar.xz $(target)/deb $(DEB_FLAGS)

# RPM packages, in target/rpm/RPMS. RPM_FLAGS are for rpmbuild, such as --nodeps.
rpm: need-rpm dist
	rpmbuild -bb $(RPM_FLAGS) --define '_topdir $(abspath $(target))/rpm' \
	    --define '_sourcedir $(abspath $(target))/dist' packaging/rpm/libsam.spec

# CONTRIBUTING.md says what each of the following checks is for, and the head of its script what it does.
check-release:
	scripts/ci/run-commands 'make faults' 'make soak' 'make check-upgrade OLD=$(version_0_2)' \
	    'make check-fresh SETTING=user' 'make check-fresh SETTING=chroot' 'make check-fresh SUITE=sid' \
	    'make explore &' 'make check-builds' 'make check-old-glibc' 'make check-packages' 'make check-architectures'

SUITE   = trixie
SETTING = root
check-fresh:
	scripts/ci/check-fresh $(target) $(SUITE) $(SETTING) 'make demo' 'make check' $(if $(filter sid-root,$(SUITE)-$(SETTING)), \
	    'scripts/ci/install-packages rustfmt rust-clippy shellcheck python3-pip' 'make lint &' scripts/ci/debian-crates)

check-packages: dist
	packaging/tests/run $(version) $(abspath $(target)) $(if $(QUICK),once)

check-architectures: dist
	scripts/ci/check-architectures $(version) $(abspath $(target)) $(ARCHITECTURES)

check-builds:
	scripts/ci/check-builds $(abspath $(target))

# QUICK=1 links the library of the ordinary build again, and runs fewer tests.
check-old-glibc: $(if $(QUICK),library)
	CARGO='$(CARGO)' scripts/ci/check-old-glibc $(abspath $(target)) $(if $(QUICK),$(archive))

# The commits that count as releases. Version 0.2.0 has a different status page.
OLD = dfe09fb 8951aa7
version_0_2 = ccf7286
check-upgrade: stage
	tests/upgrade/run '$(OLD)' $(abspath $(target)) '$(stage)'

check-systemd: stage
	tests/systemd/run $(abspath $(target)) '$(stage)' '$(TEST)'

check-programs: try-test-packages stage static
	SAM_PREFIX='$(stage)' STATIC='$(abspath $(static))' scripts/ci/run-tests $(target)/check-programs.log \
	    'pytest tests/servers$(if $(TEST), -k "$(TEST)")'

clean:
	$(CARGO) clean
