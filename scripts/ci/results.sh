# shellcheck shell=bash
# Counts and reports the results of a check script. Source this file first, and call `finish` last.
set -uo pipefail
project=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
ci=$project/scripts/ci
passed=0 failed=0 skipped=0

step() { printf '%5d s  %s\n' "$SECONDS" "$*"; }

# result STATUS NAME LOG: counts a test, and prints the end of its log if it failed.
result() {
    if [ "$1" -eq 0 ]; then
        passed=$((passed + 1))
        step "ok      $2"
    else
        failed=$((failed + 1))
        tail -n 60 "$3"
        step "FAILED  $2, see $3"
    fi
}

# skip NUMBER REASON: counts tests that this machine cannot run.
skip() {
    skipped=$((skipped + $1))
    printf 'skipped: %s\n\n' "$2"
}

# need_root NUMBER PACKAGE..: installs the packages. If that is not possible, skips NUMBER tests and exits.
need_root() {
    [ "$(id -u)" -eq 0 ] && "$ci/install-packages" "${@:2}" >/dev/null && return
    skip "$1" "$0 needs root, and the Debian packages ${*:2}"
    finish
}

# Sends SIGTERM to the background jobs that are still running. The pid of any other may have been reused.
terminate_jobs() {
    local pid
    for pid in $(jobs -pr); do
        kill "$pid"
    done
}

finish() {
    echo "$passed passed, $failed failed, $skipped skipped"
    [ "${SAM_TESTS_REQUIRE:-}" != all ] || failed=$((failed + skipped))
    exit $((failed > 0))
}
