"""Runs commands on a terminal, and checks the preview and the confirmation of those that cannot be undone."""

import os
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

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


def start_on_terminal(reply, server, *flags):
    """Starts a stopped server on a terminal, on which `reply` is typed. Returns a future of all that it prints until it ends."""
    keyboard, terminal = os.openpty()
    os.write(keyboard, f"{reply}\n".encode())
    server.process = subprocess.Popen([*server.command, *flags], stdin=terminal, stdout=terminal, stderr=terminal, start_new_session=True)
    os.close(terminal)

    def read_screen():
        screen = b""
        # The read fails once the other side is closed.
        with suppress(OSError):
            while text := os.read(keyboard, 4096):
                screen += text
        os.close(keyboard)
        return screen.decode()

    return ThreadPoolExecutor(1).submit(read_screen)


def check_guards(command, preview, is_done, *, dry_run_code=0):
    """Checks that a dry run and a refusal show the preview and change nothing, and that a confirmation acts."""
    dry, refused = run(*command, "--dry-run"), on_terminal("no", *command)
    assert (dry.returncode, preview in dry.stdout, PROMPT in dry.stderr) == (dry_run_code, True, False), dry
    assert (refused.returncode, preview in refused.stdout, PROMPT in refused.stderr) == (1, True, True), refused
    assert not is_done(), "the dry run or the refusal has acted"
    confirmed = on_terminal("yes", *command)
    assert confirmed.returncode == 0, confirmed
    assert is_done(), confirmed
