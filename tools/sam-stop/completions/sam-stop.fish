function __sam_stop_programs
    sam-status 2>/dev/null | sed '1d; s/  .*//'
end

complete -c sam-stop -f -a '(__sam_stop_programs)'
complete -c sam-stop -l wait -x -d 'Wait at most this long for the supervisor to exit'
complete -c sam-stop -l user -x -a '(__fish_complete_users)' -d 'Select a program of this user'
complete -c sam-stop -s h -l help -d 'Print help'
complete -c sam-stop -s V -l version -d 'Print the version'
