# shellcheck shell=bash
# Completion of sam-run(1), with the functions of bash-completion.

_sam_run() {
    # shellcheck disable=SC2034 # _init_completion sets them
    local cur prev words cword split
    _init_completion -s || return

    # The program begins after --, or at the first word that is neither an option nor a value. bash splits words at = and :.
    local i flags='@(--watchdog|--ready|--keep-leftovers|--non-blocking|--quorum|--cmap|-[in]?*)'
    for ((i = 1; i <= COMP_CWORD; i++)); do
        # shellcheck disable=SC2254 # a pattern
        case ${COMP_WORDS[i - 1]} in
        --) ;;
        !($flags|[!-]*) | *[=:]) continue ;;
        *) [[ ${COMP_WORDS[i]} == [-=:]* ]] && continue ;;
        esac
        _command_offset "$i"
        return
    done

    local choices=
    case $prev in
    --pid-file)
        _filedir
        return
        ;;
    --restart) choices='always on-failure never' ;;
    --notify-access) choices='main main-only all' ;;
    --*-signal)
        choices=$(compgen -A signal SIG | grep -v JUNK)
        [[ $cur == SIG* ]] || choices=${choices//SIG/}
        [[ $prev == --warn-signal ]] && choices+=' none'
        ;;
    *) [[ $cur == -* ]] && choices=$("$1" -h | grep -o -e '--[a-z][a-z-]*' | sort -u) ;;
    esac
    mapfile -t COMPREPLY < <(compgen -W "$choices" -- "$cur")
} && complete -F _sam_run sam-run
