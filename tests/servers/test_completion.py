"""The completion scripts, in a real bash with bash-completion."""

import os

from harness.packages import unpacked
from harness.paths import PREFIX
from harness.run import Run
from harness.terminal import Terminal


def test_bash_completes_programs_commands_and_signals() -> None:
    Run("--name 'zebra $(x)'").shown()
    shell = Terminal()
    shell.type(f"BASH_COMPLETION_COMPAT_DIR={os.path.dirname(unpacked('etc/bash_completion.d/000_*'))}; "
               f"set -o emacs; PATH={PREFIX}/bin:$PATH; . {unpacked('usr/share/bash-completion/bash_completion')}; "
               f"for file in {PREFIX}/share/bash-completion/completions/*; do . $file; done; echo $((6 * 7)):\n", "42:")
    for typed, added in [("sam-status --pid zeb", "ra $(x)"), ("sam-run --listen 127.0.0.1:80 -- whoa", "mi"),
                         ("sam-run -i 5s --ready ls --almo", "st-all"), ("sam-run --stop-signal WIN", "CH"),
                         ("sam-run --restart=never --quo", "rum"), ("sam-run --kil", ""),
                         ("sam-restart --wait 5s zeb", "ra $(x)"), ("sam-restart --us", "er"),
                         ("sam-stop --wait 5s zeb", "ra $(x)"), ("sam-stop --wa", "it"), ("sam-stop --no", ""),
                         ("sam-run --pid-file /etc/os-rel", "ease")]:
        # Ctrl-A goes to the beginning of the line.
        shell.type(f"{typed}\t\x01echo $((6 * 7)): \n", f"42: {typed}{added}\r\n")
