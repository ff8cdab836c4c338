function __sam_restart_programs
    sam-status 2>/dev/null | sed '1d; s/  .*//'
end

complete -c sam-restart -f -a '(__sam_restart_programs)'
complete -c sam-restart -l wait -x -d 'Wait at most this long for the new instance'
complete -c sam-restart -l no-wait -d 'Return as soon as the supervisor has taken the request'
complete -c sam-restart -l user -x -a '(__fish_complete_users)' -d 'Select a program of this user'
complete -c sam-restart -s h -l help -d 'Print help'
complete -c sam-restart -s V -l version -d 'Print the version'
