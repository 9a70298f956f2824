"""Runs Python code without what Python lacks on Windows: `python -m tests.support.as_on_windows CODE ARGUMENTS…`.

The list comes from mypy's stubs of the standard library, which say for each name where it exists. Python and other
libraries still know that they run on Linux. So the modules that then ask for such names get copies that have them.
"""

import ast
import signal
import sys
from functools import partial
from importlib import import_module
from importlib.util import find_spec
from pathlib import Path
from types import ModuleType, SimpleNamespace

ABSENT = ("fcntl", "grp", "posix", "pty", "pwd", "readline", "resource", "syslog", "termios", "tty", "uvloop")
SMALLER = ("asyncio", "errno", "mmap", "os", "select", "signal", "socket", "time")
LOOP_LACKS = ("add_reader", "add_writer", "add_signal_handler", "create_unix_connection", "create_unix_server")
"""See "Platform Support" in the documentation of asyncio."""
ASK_FOR_LINUX = ("asyncio", "multiprocessing", "pathlib", "selectors", "shutil", "subprocess", "uuid")


def names_in(body: list[ast.stmt], platform: str) -> set[str]:
    """What a stub declares or exports on this platform."""
    names = set()
    for statement in body:
        match statement:
            case ast.If(test, then, otherwise):
                system = SimpleNamespace(platform=platform, version_info=sys.version_info)
                holds = eval(ast.unparse(test), {"sys": system})
                names |= names_in(then if holds else otherwise, platform)
            case ast.FunctionDef(name) | ast.ClassDef(name) | ast.AnnAssign(ast.Name(name)):
                names.add(name)
            case ast.Assign([ast.Name(name)]):
                names.add(name)
            case ast.ImportFrom(_, aliases):
                names |= {alias.asname for alias in aliases if alias.asname}
            case ast.AugAssign(ast.Name("__all__"), _, ast.List(items) | ast.Tuple(items)):
                names |= {item.value for item in items}
    return names


def lacking_in(module: str) -> set[str]:
    stubs = Path(find_spec("mypy").origin).with_name("typeshed") / "stdlib"
    (stub,) = [*stubs.glob(f"{module}.pyi"), *stubs.glob(f"{module}/__init__.pyi")]
    body = ast.parse(stub.read_bytes()).body
    return {name for name in names_in(body, "linux") - names_in(body, "win32") if not name.startswith("_")}


def not_implemented(*_, **__):
    raise NotImplementedError


def become_windows() -> None:
    for name in (*ASK_FOR_LINUX, *SMALLER):
        import_module(name)
    users = [module for name, module in sys.modules.items() if name.partition(".")[0] in ASK_FOR_LINUX]
    socket = sys.modules["socket"]
    socket.socketpair = partial(socket.socketpair, socket.AF_UNIX)  # Windows has this function, with another family.
    for name in SMALLER:
        module, whole = sys.modules[name], ModuleType(name)
        vars(whole).update(vars(module))
        for user in users:
            if vars(user).get(name) is module:
                setattr(user, name, whole)
        lacking = lacking_in(name)
        for lacks in lacking:
            vars(module).pop(lacks, None)
        if hasattr(module, "__all__"):
            module.__all__ = [exported for exported in module.__all__ if exported not in lacking]
    sys.modules.update(dict.fromkeys(ABSENT))
    for name in LOOP_LACKS:
        setattr(sys.modules["asyncio"].SelectorEventLoop, name, not_implemented)


if __name__ == "__main__":
    signal.signal(signal.SIGINT, signal.default_int_handler)  # A job in the background ignores the signal.
    become_windows()
    del sys.argv[0]
    exec(sys.argv[0], {})
