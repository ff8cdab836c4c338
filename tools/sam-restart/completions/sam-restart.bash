# shellcheck shell=bash
# Completion of sam-restart(8) and sam-stop(8), with the functions of bash-completion.

_sam_restart() {
    # shellcheck disable=SC2034 # _init_completion sets them
    local cur prev words cword split name
    _init_completion -s || return
    if [[ $prev == --user ]]; then
        mapfile -t COMPREPLY < <(compgen -u -- "$cur")
    elif [[ $cur == -* ]]; then
        mapfile -t COMPREPLY < <(compgen -W "$("$1" -h | grep -o -e '--[a-z][a-z-]*' | sort -u)" -- "$cur")
    elif [[ $prev != --wait ]]; then
        # Not compgen -W, which would expand the names that other users have chosen.
        while IFS= read -r name; do
            printf -v name %q "$name"
            [[ $name != "$cur"* ]] || COMPREPLY+=("$name")
        done < <("${1%sam-*}sam-status" 2>/dev/null | sed '1d; s/  .*//')
    fi
} && complete -F _sam_restart sam-restart sam-stop
