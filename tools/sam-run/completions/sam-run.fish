# Prints the finished words of the program. Fails if the cursor is before the program.
function __sam_run_command
    set words (commandline -opc)[2..-1]
    while set -q words[1]
        if test "$words[1]" = -- ; or not string match -q -- '-*' $words[1]
            test "$words[1]" = -- ; and set -e words[1]
            string escape -- $words
            return 0
        end
        string match -qr -- '=|^-[in].|^-+(watchdog|ready|keep-leftovers|non-blocking|quorum|cmap)$' $words[1]; or set -e words[1]
        set -e words[1]
    end
    return 1
end

function __sam_run_takes_options
    not __sam_run_command >/dev/null
end

function __sam_run_signals
    __fish_make_completion_signals
    string replace -r '^\d+ ' '' $__kill_signals
end

complete -c sam-run -n 'not __sam_run_takes_options; or not string match -q -- "-*" (commandline -ct)' \
    -f -a '(complete -C (string join -- " " "" (__sam_run_command) (commandline -ct)))'
complete -c sam-run -n __sam_run_takes_options -s n -l name -x -d 'Name in sam-status and the log'
complete -c sam-run -n __sam_run_takes_options -s i -l interval -x -d 'Longest silence between two heartbeats'
complete -c sam-run -n __sam_run_takes_options -l watchdog -d 'Take WATCHDOG=1 as a heartbeat'
complete -c sam-run -n __sam_run_takes_options -l check -x -d 'Take the success of a command as a heartbeat'
complete -c sam-run -n __sam_run_takes_options -l check-http -x -d 'Take a successful HTTP request as a heartbeat'
complete -c sam-run -n __sam_run_takes_options -l check-every -x -d 'Time between two checks'
complete -c sam-run -n __sam_run_takes_options -l check-timeout -x -d 'Time after which a check is killed'
complete -c sam-run -n __sam_run_takes_options -l check-start -x -d 'Time after a start in which the check may fail'
complete -c sam-run -n __sam_run_takes_options -l notify-access -x -a 'main main-only all' -d 'Processes whose messages count'
complete -c sam-run -n __sam_run_takes_options -l ready -d 'Begin supervision with READY=1'
complete -c sam-run -n __sam_run_takes_options -l start-timeout -x -d 'longest time until READY=1 or the first passing check'
complete -c sam-run -n __sam_run_takes_options -l stop-timeout -x -d 'Longest time that a stop may take'
complete -c sam-run -n __sam_run_takes_options -l keep-leftovers -d 'End only the main process'
complete -c sam-run -n __sam_run_takes_options -l listen -x -d 'Pass a socket to every instance'
complete -c sam-run -n __sam_run_takes_options -l socket-mode -x -d 'Mode of Unix sockets'
complete -c sam-run -n __sam_run_takes_options -l non-blocking -d 'Pass the sockets with O_NONBLOCK'
complete -c sam-run -n __sam_run_takes_options -l quorum -d 'Run only with quorum'
complete -c sam-run -n __sam_run_takes_options -l cmap -d 'Show the state to the watchdog of corosync'
complete -c sam-run -n __sam_run_takes_options -l restart -x -a 'always on-failure never' -d 'When to restart the program'
complete -c sam-run -n __sam_run_takes_options -l no-restart-on -x -d 'Exit codes after which not to restart'
complete -c sam-run -n __sam_run_takes_options -l restart-limit -x -d 'Give up after N restarts in TIME'
complete -c sam-run -n __sam_run_takes_options -l restart-delay -x -d 'Wait before a restart'
complete -c sam-run -n __sam_run_takes_options -l pid-file -r -F -d 'File that names the main process'
complete -c sam-run -n __sam_run_takes_options -l stop-signal -x -a '(__sam_run_signals)' -d 'Signal in place of SIGTERM'
complete -c sam-run -n __sam_run_takes_options -l end-signal -x -a '(__sam_run_signals)' -d 'Signal that stops the program for good'
complete -c sam-run -n __sam_run_takes_options -l warn-signal -x -a '(__sam_run_signals)' -d 'Signal that warns a silent program'
complete -c sam-run -n __sam_run_takes_options -l hang-signal -x -a '(__sam_run_signals)' -d 'Signal for a hung program before SIGKILL'
complete -c sam-run -n __sam_run_takes_options -s h -l help -d 'Print help'
complete -c sam-run -n __sam_run_takes_options -s V -l version -d 'Print the version'
