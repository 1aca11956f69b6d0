"""Runs commands on a terminal, and checks the preview and the confirmation of those that cannot be undone."""

import os
import subprocess
from concurrent.futures import ThreadPoolExecutor

from samples import run

PROMPT = 'Type "yes" to continue'


def on_terminal(reply, *command):
    """Runs a command whose standard input is a terminal, on which `reply` is typed."""
    keyboard, terminal = os.openpty()
    try:
        os.write(keyboard, f"{reply}\n".encode())
        return subprocess.run(command, stdin=terminal, capture_output=True, text=True, timeout=120)
    finally:
        os.close(keyboard)
        os.close(terminal)


def check_guards(command, preview, is_done, *, dry_run_code=0, concurrency=1):
    """Checks that a dry run and a refusal show the preview and change nothing, and that a confirmation acts.

    With a `concurrency` of 2, the dry run and the refusal overlap, which saves time if the command waits before its preview.
    """
    with ThreadPoolExecutor(concurrency) as pool:
        runs = pool.submit(run, *command, "--dry-run"), pool.submit(on_terminal, "no", *command)
    dry, refused = (it.result() for it in runs)
    assert (dry.returncode, preview in dry.stdout, PROMPT in dry.stderr) == (dry_run_code, True, False), dry
    assert (refused.returncode, preview in refused.stdout, PROMPT in refused.stderr) == (1, True, True), refused
    assert not is_done(), "the dry run or the refusal has acted"
    confirmed = on_terminal("yes", *command)
    assert confirmed.returncode == 0, confirmed
    assert is_done(), confirmed
