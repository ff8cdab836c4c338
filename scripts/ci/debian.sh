# shellcheck shell=sh
# What install-packages and unpack-packages share.

# need_debian PACKAGE...: exits, naming the packages, unless apt manages this system. Other distributions may have dpkg too.
need_debian() {
    [ -e /etc/debian_version ] && command -v dpkg-query >/dev/null && command -v apt-get >/dev/null && return
    echo "${0##*/}: works only on Debian and Ubuntu. Install this system's equivalents of: $*" >&2
    exit 1
}

is_installed() {
    dpkg-query -W -f '${db:Status-Status}\n' "$1" 2>/dev/null | grep -qx installed
}

# not_installed PACKAGE...: prints those of the packages that are not installed, each after a space.
not_installed() {
    for package in "$@"; do
        is_installed "$package" || printf ' %s' "$package"
    done
}
