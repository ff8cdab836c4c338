# The library is installed alongside corosync's instead of replacing it, because Fedora's corosynclib bundles libsam.so.4
# with other libraries. Ours takes precedence: the loader searches the directories in /etc/ld.so.conf.d before the default ones.
%bcond_without check
# sam-run-static needs the static C library, which Enterprise Linux has only in its CodeReady Builder repository.
%bcond_without static_tools
%global private_libdir %{_libdir}/libsam
# Do not provide libsam.so.4: a package that requires it expects all of corosynclib.
%global __provides_exclude_from ^%{private_libdir}/.*$
%global __requires_exclude ^libsam\\.so\\.4
# Every crate is in vendor/. The build path stays in the debug information, where find-debuginfo looks for the sources.
%global cargo_environment export CARGO_NET_OFFLINE=true RUSTFLAGS="%{?build_rustflags}"
# The suffix of rpm's library dependencies on this architecture.
%if 0%{?__isa_bits} == 64
%global elf ()(64bit)
%endif

Name:           libsam-rs
Version:        0.3.40
Release:        1%{?dist}
Summary:        Simple Availability Manager, in Rust
# scripts/release/crates generates the License tag and the bundled(crate(NAME)) provides of each package.
License:        BSD-3-Clause AND ISC AND MIT AND (MIT OR Apache-2.0)
Provides:       bundled(crate(bitflags)) = 2.13.5
Provides:       bundled(crate(cfg-if)) = 1.0.5
Provides:       bundled(crate(libc)) = 0.2.192
Provides:       bundled(crate(libloading)) = 0.8.9
Provides:       bundled(crate(memoffset)) = 0.9.1
Provides:       bundled(crate(nix)) = 0.32.0
Provides:       bundled(crate(once_cell)) = 1.21.4
Provides:       bundled(crate(strsim)) = 0.11.1
Source0:        libsam-%{version}.tar.xz
BuildRequires:  cargo >= 1.85
BuildRequires:  gcc
BuildRequires:  make
BuildRequires:  rust >= 1.85
%if %{with static_tools}
%if 0%{?suse_version}
BuildRequires:  glibc-devel-static
%else
BuildRequires:  glibc-static
%endif
%endif
# Loaded at run time by programs that use quorum or cmap.
Recommends:     libcmap.so.4%{?elf}
Recommends:     libquorum.so.5%{?elf}
Suggests:       corosync
Suggests:       sam-tools

%description
libsam-rs supervises a program, and restarts it when it crashes or stops sending
heartbeats. The program resumes from its call to sam_register(), with the data
that it has stored.

This libsam.so.4 takes precedence over corosync's, and existing programs run on
it unchanged, apart from the differences that docs/migrating.md in this package
lists. Only programs that use quorum or cmap need corosync. The manual page is
in its own directory, because corosynclib-devel has one of that name:

    man -M %{_datadir}/libsam/man sam_overview

%package        devel
Summary:        Development files of %{name}
License:        BSD-3-Clause
Requires:       %{name}%{?_isa} = %{version}-%{release}

%description    devel
The headers, the files for the linker and pkg-config, and the manual pages. As
corosynclib-devel has files of the same names, these are in their own directories:

    export PKG_CONFIG_PATH=%{private_libdir}/pkgconfig MANPATH=%{_datadir}/libsam/man:

%package        static
Summary:        Static library of %{name}
License:        BSD-3-Clause AND ISC AND MIT AND (MIT OR Apache-2.0)
Provides:       bundled(crate(bitflags)) = 2.13.5
Provides:       bundled(crate(cfg-if)) = 1.0.5
Provides:       bundled(crate(libc)) = 0.2.192
Provides:       bundled(crate(libloading)) = 0.8.9
Provides:       bundled(crate(memoffset)) = 0.9.1
Provides:       bundled(crate(nix)) = 0.32.0
Provides:       bundled(crate(once_cell)) = 1.21.4
Provides:       bundled(crate(strsim)) = 0.11.1
Requires:       %{name}-devel%{?_isa} = %{version}-%{release}

%description    static
libsam.a, for programs that are linked statically.

%package        -n sam-tools
Summary:        Programs for the Simple Availability Manager
License:        BSD-3-Clause AND ISC AND MIT AND (MIT OR Apache-2.0) AND (MIT OR Apache-2.0 WITH LLVM-exception OR Apache-2.0) AND (Unlicense OR MIT)
Provides:       bundled(crate(anstyle)) = 1.0.15
Provides:       bundled(crate(bitflags)) = 2.13.5
Provides:       bundled(crate(cfg-if)) = 1.0.5
Provides:       bundled(crate(clap)) = 4.6.10
Provides:       bundled(crate(clap_builder)) = 4.6.10
Provides:       bundled(crate(clap_lex)) = 1.1.2
Provides:       bundled(crate(comfy-table)) = 7.2.1
Provides:       bundled(crate(itoa)) = 1.0.19
Provides:       bundled(crate(libc)) = 0.2.192
Provides:       bundled(crate(libloading)) = 0.8.9
Provides:       bundled(crate(linux-raw-sys)) = 0.12.1
Provides:       bundled(crate(memchr)) = 2.8.4
Provides:       bundled(crate(memoffset)) = 0.9.1
Provides:       bundled(crate(nix)) = 0.32.0
Provides:       bundled(crate(once_cell)) = 1.21.4
Provides:       bundled(crate(rustix)) = 1.1.7
Provides:       bundled(crate(serde)) = 1.0.230
Provides:       bundled(crate(serde_core)) = 1.0.230
Provides:       bundled(crate(serde_json)) = 1.0.158
Provides:       bundled(crate(shlex)) = 2.0.1
Provides:       bundled(crate(strsim)) = 0.11.1
Provides:       bundled(crate(terminal_size)) = 0.4.4
Provides:       bundled(crate(unicode-segmentation)) = 1.14.0
Provides:       bundled(crate(unicode-width)) = 0.2.3
Provides:       bundled(crate(zmij)) = 1.0.23
# Loaded at run time by sam-run with --quorum or --cmap.
Recommends:     libcmap.so.4%{?elf}
Recommends:     libquorum.so.5%{?elf}
# The resource agent needs resource-agents. Pacemaker depends on it, and nothing else runs the agent.
Suggests:       resource-agents
Enhances:       pacemaker

%description    -n sam-tools
sam-run, which supervises programs that do not use libsam; sam-restart, which
restarts such a program on request; sam-status, which lists what libsam
supervises on this machine; sam-stop, which stops any of those programs; their
completions; the Pacemaker resource agent ocf:libsam:supervised; and the page
about the environment variables of programs that use libsam.

%if %{with static_tools}
%package        -n sam-run-static
Summary:        Programs for supervision in containers
License:        BSD-3-Clause AND ISC AND LGPL-2.1-or-later AND MIT AND (MIT OR Apache-2.0) AND (MIT OR Apache-2.0 WITH LLVM-exception OR Apache-2.0) AND (Unlicense OR MIT)
Provides:       bundled(crate(anstyle)) = 1.0.15
Provides:       bundled(crate(bitflags)) = 2.13.5
Provides:       bundled(crate(cfg-if)) = 1.0.5
Provides:       bundled(crate(clap)) = 4.6.10
Provides:       bundled(crate(clap_builder)) = 4.6.10
Provides:       bundled(crate(clap_lex)) = 1.1.2
Provides:       bundled(crate(comfy-table)) = 7.2.1
Provides:       bundled(crate(itoa)) = 1.0.19
Provides:       bundled(crate(libc)) = 0.2.192
Provides:       bundled(crate(libloading)) = 0.8.9
Provides:       bundled(crate(linux-raw-sys)) = 0.12.1
Provides:       bundled(crate(memchr)) = 2.8.4
Provides:       bundled(crate(memoffset)) = 0.9.1
Provides:       bundled(crate(nix)) = 0.32.0
Provides:       bundled(crate(once_cell)) = 1.21.4
Provides:       bundled(crate(rustix)) = 1.1.7
Provides:       bundled(crate(serde)) = 1.0.230
Provides:       bundled(crate(serde_core)) = 1.0.230
Provides:       bundled(crate(serde_json)) = 1.0.158
Provides:       bundled(crate(shlex)) = 2.0.1
Provides:       bundled(crate(strsim)) = 0.11.1
Provides:       bundled(crate(terminal_size)) = 0.4.4
Provides:       bundled(crate(unicode-segmentation)) = 1.14.0
Provides:       bundled(crate(unicode-width)) = 0.2.3
Provides:       bundled(crate(zmij)) = 1.0.23

%description    -n sam-run-static
sam-run, sam-restart, sam-status and sam-stop as single files, which run in
every container and on every machine of the same architecture. They need neither
a C library nor a shell there.
%endif

%prep
%autosetup -n libsam-%{version}

%build
%cargo_environment
%make_build all %{?with_static_tools:static} LDFLAGS="%{?build_ldflags}"
scripts/release/licences > LICENSE.dependencies
scripts/release/guides guides

%install
%cargo_environment
# rpm does the stripping.
%make_install %{?with_static_tools:install-static} prefix=%{_prefix} libdir=%{private_libdir} includedir=%{_includedir}/libsam \
    mandir=%{_datadir}/libsam/man STRIP=no LDFLAGS="%{?build_ldflags}"
mkdir -p %{buildroot}%{_sysconfdir}/ld.so.conf.d
echo %{private_libdir} > %{buildroot}%{_sysconfdir}/ld.so.conf.d/%{name}-%{_arch}.conf
# Move the man pages that do not conflict with corosynclib-devel to the standard directories.
for page in %{buildroot}%{_datadir}/libsam/man/man*/sam-* %{buildroot}%{_datadir}/libsam/man/man7/*; do
    section=%{buildroot}%{_mandir}/$(basename $(dirname $page))
    mkdir -p $section
    mv $page $section
done
rmdir --ignore-fail-on-non-empty %{buildroot}%{_datadir}/libsam/man/*

%if %{with check}
%check
# Run the tests that need neither corosync nor root. Upstream's CI runs the rest.
%cargo_environment
SAM_TESTS=elf CARGO_PROFILE_DEV_DEBUG=0 %{__make} test TESTS="--lib --test system" LDFLAGS="%{?build_ldflags}"
# Check that the packaged library restarts a program that crashes.
gcc -D_GNU_SOURCE examples/daemon.c -o target/daemon -I%{buildroot}%{_includedir}/libsam -L%{buildroot}%{private_libdir} -lsam
LD_LIBRARY_PATH=%{buildroot}%{private_libdir} SAM_LOG=stderr timeout 60 target/daemon 3 > target/daemon.log 2>&1
grep 'restarted as instance 2' target/daemon.log
grep -x 'instance 2 is done' target/daemon.log
%endif

%post -p /sbin/ldconfig

%postun -p /sbin/ldconfig

%files
%license LICENSE LICENSE.dependencies
%doc CHANGELOG.md guides/*
%config(noreplace) %{_sysconfdir}/ld.so.conf.d/%{name}-%{_arch}.conf
%dir %{private_libdir}
%{private_libdir}/libsam.so.4*
%dir %{_datadir}/libsam
%dir %{_datadir}/libsam/man
%dir %{_datadir}/libsam/man/man*
%{_datadir}/libsam/man/man*/sam_overview*

%files devel
%doc examples
%{_includedir}/libsam
%{private_libdir}/libsam.so
%{private_libdir}/pkgconfig
%{_datadir}/libsam/man/man3/sam_[!o]*

%files static
%{private_libdir}/libsam.a

%if %{with static_tools}
%files -n sam-run-static
%license LICENSE LICENSE.dependencies
%{_bindir}/sam-*-static
%{_mandir}/man*/sam-*-static.*
%endif

%files -n sam-tools
%license LICENSE LICENSE.dependencies
%{_bindir}/sam-restart
%{_bindir}/sam-run
%{_bindir}/sam-status
%{_bindir}/sam-stop
%dir %{_prefix}/lib/ocf
%dir %{_prefix}/lib/ocf/resource.d
%{_prefix}/lib/ocf/resource.d/libsam
%{_mandir}/man1/sam-run.1*
%{_mandir}/man7/ocf_libsam_supervised.7*
%{_mandir}/man7/sam_environment.7*
%{_mandir}/man8/sam-restart.8*
%{_mandir}/man8/sam-status.8*
%{_mandir}/man8/sam-stop.8*
%{_datadir}/bash-completion/completions/sam-*
%{_datadir}/fish/vendor_completions.d/sam-*
%{_datadir}/zsh/site-functions/_sam-*

%changelog
* Sun Jan 10 2027 Unknown builder <builder@libsam-rs.invalid> - 0.3.40-1
- Version 0.3.40, see CHANGELOG.md.

* Sat Jan 09 2027 Unknown builder <builder@libsam-rs.invalid> - 0.3.39-1
- Version 0.3.39, see CHANGELOG.md.

* Sat Jan 09 2027 Unknown builder <builder@libsam-rs.invalid> - 0.3.38-1
- Version 0.3.38, see CHANGELOG.md.

* Fri Jan 08 2027 Unknown builder <builder@libsam-rs.invalid> - 0.3.37-1
- Version 0.3.37, see CHANGELOG.md.

* Fri Jan 08 2027 Unknown builder <builder@libsam-rs.invalid> - 0.3.36-1
- Version 0.3.36, see CHANGELOG.md.

* Fri Jan 08 2027 Unknown builder <builder@libsam-rs.invalid> - 0.3.35-1
- Version 0.3.35, see CHANGELOG.md.

* Tue Jan 05 2027 Unknown builder <builder@libsam-rs.invalid> - 0.3.34-1
- Version 0.3.34, see CHANGELOG.md.

* Tue Jan 05 2027 Unknown builder <builder@libsam-rs.invalid> - 0.3.33-1
- Version 0.3.33, see CHANGELOG.md.

* Tue Jan 05 2027 Unknown builder <builder@libsam-rs.invalid> - 0.3.32-1
- Version 0.3.32, see CHANGELOG.md.

* Mon Jan 04 2027 Unknown builder <builder@libsam-rs.invalid> - 0.3.31-1
- Version 0.3.31, see CHANGELOG.md.

* Mon Jan 04 2027 Unknown builder <builder@libsam-rs.invalid> - 0.3.30-1
- Version 0.3.30, see CHANGELOG.md.

* Mon Jan 04 2027 Unknown builder <builder@libsam-rs.invalid> - 0.3.29-1
- Version 0.3.29, see CHANGELOG.md.

* Mon Jan 04 2027 Unknown builder <builder@libsam-rs.invalid> - 0.3.28-1
- Version 0.3.28, see CHANGELOG.md.

* Sun Jan 03 2027 Unknown builder <builder@libsam-rs.invalid> - 0.3.27-1
- Version 0.3.27, see CHANGELOG.md.

* Sun Jan 03 2027 Unknown builder <builder@libsam-rs.invalid> - 0.3.26-1
- Version 0.3.26, see CHANGELOG.md.

* Sun Jan 03 2027 Unknown builder <builder@libsam-rs.invalid> - 0.3.25-1
- Version 0.3.25, see CHANGELOG.md.

* Sat Jan 02 2027 Unknown builder <builder@libsam-rs.invalid> - 0.3.24-1
- Version 0.3.24, see CHANGELOG.md.

* Sat Jan 02 2027 Unknown builder <builder@libsam-rs.invalid> - 0.3.23-1
- Version 0.3.23, see CHANGELOG.md.

* Sat Jan 02 2027 Unknown builder <builder@libsam-rs.invalid> - 0.3.22-1
- Version 0.3.22, see CHANGELOG.md.

* Fri Jan 01 2027 Unknown builder <builder@libsam-rs.invalid> - 0.3.21-1
- Version 0.3.21, see CHANGELOG.md.

* Fri Jan 01 2027 Unknown builder <builder@libsam-rs.invalid> - 0.3.20-1
- Version 0.3.20, see CHANGELOG.md.

* Fri Jan 01 2027 Unknown builder <builder@libsam-rs.invalid> - 0.3.19-1
- Version 0.3.19, see CHANGELOG.md.

* Fri Jan 01 2027 Unknown builder <builder@libsam-rs.invalid> - 0.3.18-1
- Version 0.3.18, see CHANGELOG.md.

* Fri Jan 01 2027 Unknown builder <builder@libsam-rs.invalid> - 0.3.17-1
- Version 0.3.17, see CHANGELOG.md.

* Thu Dec 31 2026 Unknown builder <builder@libsam-rs.invalid> - 0.3.16-1
- Version 0.3.16, see CHANGELOG.md.

* Thu Dec 31 2026 Unknown builder <builder@libsam-rs.invalid> - 0.3.15-1
- Version 0.3.15, see CHANGELOG.md.

* Thu Dec 31 2026 Unknown builder <builder@libsam-rs.invalid> - 0.3.14-1
- Version 0.3.14, see CHANGELOG.md.

* Thu Dec 31 2026 Unknown builder <builder@libsam-rs.invalid> - 0.3.13-1
- Version 0.3.13, see CHANGELOG.md.

* Wed Dec 30 2026 Unknown builder <builder@libsam-rs.invalid> - 0.3.12-1
- Version 0.3.12, see CHANGELOG.md.

* Wed Dec 30 2026 Unknown builder <builder@libsam-rs.invalid> - 0.3.11-1
- Version 0.3.11, see CHANGELOG.md.

* Wed Dec 30 2026 Unknown builder <builder@libsam-rs.invalid> - 0.3.10-1
- Version 0.3.10, see CHANGELOG.md.

* Tue Dec 29 2026 Unknown builder <builder@libsam-rs.invalid> - 0.3.9-1
- Version 0.3.9, see CHANGELOG.md.

* Tue Dec 29 2026 Unknown builder <builder@libsam-rs.invalid> - 0.3.8-1
- Version 0.3.8, see CHANGELOG.md.

* Mon Dec 28 2026 Unknown builder <builder@libsam-rs.invalid> - 0.3.7-1
- Version 0.3.7, see CHANGELOG.md.

* Mon Dec 28 2026 Unknown builder <builder@libsam-rs.invalid> - 0.3.6-1
- Version 0.3.6, see CHANGELOG.md.

* Sun Dec 27 2026 Unknown builder <builder@libsam-rs.invalid> - 0.3.5-1
- Version 0.3.5, see CHANGELOG.md.

* Sun Dec 27 2026 Unknown builder <builder@libsam-rs.invalid> - 0.3.4-1
- Version 0.3.4, see CHANGELOG.md.

* Sun Dec 27 2026 Unknown builder <builder@libsam-rs.invalid> - 0.3.3-1
- Version 0.3.3, see CHANGELOG.md.

* Sat Dec 26 2026 Unknown builder <builder@libsam-rs.invalid> - 0.3.2-1
- Version 0.3.2, see CHANGELOG.md.

* Sat Dec 26 2026 Unknown builder <builder@libsam-rs.invalid> - 0.3.1-1
- Version 0.3.1, see CHANGELOG.md.

* Tue Dec 22 2026 Unknown builder <builder@libsam-rs.invalid> - 0.3.0-1
- Version 0.3.0, see CHANGELOG.md.

* Wed Nov 25 2026 Unknown builder <builder@libsam-rs.invalid> - 0.2.0-1
- Version 0.2.0, see CHANGELOG.md.

* Sun Nov 22 2026 Unknown builder <builder@libsam-rs.invalid> - 0.1.0-1
- First release.
