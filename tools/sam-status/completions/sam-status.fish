function __sam_programs
    sam-status 2>/dev/null | sed '1d; s/  .*//'
end

complete -c sam-status -f -a '(__sam_programs)'
complete -c sam-status -l json -d 'Print a JSON array'
complete -c sam-status -l metrics -d 'Print metrics for Prometheus'
complete -c sam-status -l openmetrics -d 'Print metrics in the OpenMetrics format'
complete -c sam-status -l wide -d 'Print all columns'
complete -c sam-status -l watch -d 'Refresh the list periodically'
complete -c sam-status -l wait -x -d 'Wait until the programs are healthy'
complete -c sam-status -l started -d 'Also wait for sam_start'
complete -c sam-status -l pid -x -a '(__sam_programs)' -d 'Print the pid of one program'
complete -c sam-status -l supervisor -x -a '(__sam_programs)' -d 'Print the pid of its supervisor'
complete -c sam-status -l user -x -a '(__fish_complete_users)' -d 'Only programs of this user'
complete -c sam-status -s h -l help -d 'Print help'
complete -c sam-status -s V -l version -d 'Print the version'
