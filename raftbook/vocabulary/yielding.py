"""Lets other threads run during work that takes seconds.

Python switches between threads by itself. Compiled code does so only when it calls Python. Therefore this file is never
compiled. Without it, a compiled node would stall for 3 s while it restores a million orders.
"""


def let_others_run() -> None:
    """Call this for each order, or piece of a file, in a long loop. It takes 50 ns.

    The function is empty. Calling it lets the interpreter switch to any thread that has waited for 5 ms.
    """
