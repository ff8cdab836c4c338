# shellcheck shell=bash
# Creates and boots a Debian 13 container with a real systemd, for `make check-systemd` and `make compare-run`. Needs root,
# systemd-nspawn and debootstrap. Source scripts/ci/results.sh first.

# create_container ROOT PREFIX [PACKAGE..]: creates the container in the directory ROOT, with these extra packages. The library
# and the tools that are installed in PREFIX are copied to its /opt/libsam.
create_container() {
    local root=$1 prefix=$2
    # shellcheck disable=SC2154 # ci comes from results.sh
    "$ci/debian-chroot" trixie "$root" systemd systemd-sysv dbus "${@:3}" || return

    # The journal must keep every line, and must not be flooded with core dumps.
    mkdir -p "$root/etc/systemd/journald.conf.d" "$root/etc/systemd/system.conf.d"
    printf '[Journal]\nRateLimitIntervalSec=0\n' >"$root/etc/systemd/journald.conf.d/tests.conf"
    printf '[Manager]\nDefaultLimitCORE=0\n' >"$root/etc/systemd/system.conf.d/tests.conf"

    mkdir -p "$root/opt/libsam/bin" "$root/opt/libsam/lib"
    cp "$prefix/lib/libsam.so.4" "$root/opt/libsam/lib" &&
        cp "$prefix"/bin/sam-{restart,run,status,stop} "$root/opt/libsam/bin"
}

# run_in_container ROOT COMMAND: boots the container, runs the shell command as a service, and powers off. The command's output
# goes to ROOT/opt/libsam/results, and the console's to standard output. Fails only if the command was never started.
run_in_container() {
    local root=$1 command=$2 cgroup=libsam-check-$$

    cat >"$root/etc/systemd/system/tests.service" <<END
[Unit]
Description=Tests of libsam
SuccessAction=poweroff-force
FailureAction=poweroff-force
[Service]
Type=oneshot
ExecStart=/bin/bash -c 'exec $command >/opt/libsam/results 2>&1'
END
    mkdir -p "$root/etc/systemd/system/multi-user.target.wants"
    ln -sf ../tests.service "$root/etc/systemd/system/multi-user.target.wants/tests.service"
    ln -sf /lib/systemd/system/multi-user.target "$root/etc/systemd/system/default.target"

    # systemd needs a cgroup v2 hierarchy, which the host's other cgroup mounts may hide.
    SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 SYSTEMD_NSPAWN_LOCK=0 timeout --kill-after=10 900 \
        unshare --mount --pid --fork --kill-child --mount-proc --propagation private bash -c '
            while umount -R /sys/fs/cgroup 2>/dev/null; do :; done
            mount -t cgroup2 cgroup2 /sys/fs/cgroup && mkdir -p "/sys/fs/cgroup/$2" &&
                echo $$ >"/sys/fs/cgroup/$2/cgroup.procs" || exit
            exec systemd-nspawn --register=no --keep-unit -q -b -D "$1" --resolv-conf=off --console=pipe
        ' - "$root" "$cgroup" </dev/null 2>&1
    unshare --mount --propagation private bash -c '
        while umount -R /sys/fs/cgroup 2>/dev/null; do :; done
        mount -t cgroup2 cgroup2 /sys/fs/cgroup && find "/sys/fs/cgroup/$1" -depth -type d -exec rmdir {} ";"
    ' - "$cgroup" 2>/dev/null

    [ -e "$root/opt/libsam/results" ]
}
