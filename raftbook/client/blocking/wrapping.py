"""Makes blocking classes and methods from asynchronous ones."""

import inspect
from annotationlib import Format
from collections.abc import Callable, Coroutine
from contextlib import AbstractAsyncContextManager, suppress
from functools import wraps
from typing import Any, Concatenate, Self

from raftbook.client.blocking.runner import Runner
from raftbook.client.policy.failures import UnusableError
from raftbook.client.values.arguments import is_lazy
from raftbook.client.values.wrong_calls import usage_of


class Blocking[Original: AbstractAsyncContextManager[Any]]:
    """The base of the blocking wrappers. It wraps the asynchronous `original`, which runs on the loop of `thread`."""

    def __init__(self, thread: Runner, original: Original) -> None:
        self._runner = thread
        self._original = original
        self._must_leave = False

    def __enter__(self) -> Self:
        try:
            self._runner.run(self._enter())
        except KeyboardInterrupt as interrupt:
            self._leave_after(interrupt)
            raise
        return self

    def __exit__(self, *details: object) -> None:
        try:
            self._must_leave = True
            if self._runner.is_running:
                self._runner.run(self._leave(*details))
        except KeyboardInterrupt as interrupt:
            self._leave_after(interrupt)
            raise

    async def _enter(self) -> None:
        await self._original.__aenter__()
        self._must_leave = True

    async def _leave(self, *details: Any) -> None:
        if self._must_leave:
            self._must_leave = False
            await self._original.__aexit__(*details)

    def _leave_after(self, interrupt: KeyboardInterrupt) -> None:
        """Closes the wrapped object if Ctrl-C came just after it was opened, or just before its closing began."""
        with suppress(UnusableError):
            self._runner.start(self._leave(type(interrupt), interrupt, None))


def _run[T](runner: Runner, work: Coroutine[Any, Any, T]) -> T:
    return runner.run(work)


def made_from[Original: AbstractAsyncContextManager[Any], **P, Returned, T](
    method: Callable[Concatenate[Original, P], Returned], end: Callable[[Runner, Returned], T]
) -> Callable[Concatenate[Blocking[Original], P], T]:
    """Builds a blocking method that calls `method` of the wrapped object, with the same parameters and docstring.

    `end` converts the asynchronous result, such as a coroutine or a feed, into its blocking form.
    """

    @wraps(method)
    def call(self: Blocking[Original], /, *arguments: P.args, **named: P.kwargs) -> T:
        original = self._original
        try:
            result = method(original, *arguments, **named)
        except TypeError as error:  # The coroutine's body has not run yet, so the arguments must be wrong.
            raise TypeError(f"{error}; the call is {usage_of(method)}") from None
        return end(self._runner, result)

    if end is not _run:  # Otherwise the signature is that of `method`, which is read only on demand.
        signature = inspect.signature(method, annotation_format=Format.STRING)
        returned = end.__name__ if isinstance(end, type) else signature.return_annotation.replace("Async", "")
        call.__signature__ = signature.replace(return_annotation=returned)  # type: ignore[attr-defined]
    call.__doc__ = (method.__doc__ or "").replace("an `async ", "a `").replace("`async ", "`")
    return call


def blocking[Original: AbstractAsyncContextManager[Any], **P, T](
    method: Callable[Concatenate[Original, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Blocking[Original], P], T]:
    """Returns a blocking version of an asynchronous method."""
    return made_from(method, _run)


def blocking_batch[Original: AbstractAsyncContextManager[Any], **P, T](
    method: Callable[Concatenate[Original, P], Coroutine[Any, Any, T]],
) -> Callable[Concatenate[Blocking[Original], P], T]:
    """Like `blocking`, but reads an iterable of commands in the caller's thread, which has the caller's transaction."""

    @wraps(method)
    def read_first(original: Any, /, *arguments: Any, **named: Any) -> Coroutine[Any, Any, T]:
        arguments = tuple(list(one) if is_lazy(one) else one for one in arguments)
        named = {name: list(one) if is_lazy(one) else one for name, one in named.items()}
        return method(original, *arguments, **named)

    return blocking(read_first)


def with_arguments_of[T, **P](model: Callable[P, object]) -> Callable[[Callable[..., T]], Callable[P, T]]:
    """Returns a decorator that gives a function the signature of `model`, to which it passes all its arguments."""

    def declare(function: Callable[..., T]) -> Callable[P, T]:
        function.__wrapped__ = model  # type: ignore[attr-defined]
        return function

    return declare


def init_like[**P](model: Callable[P, object]) -> Callable[[Callable[..., None]], Callable[Concatenate[Any, P], None]]:
    """Like `with_arguments_of`, for an `__init__`. Type checkers must see its `self`."""
    return with_arguments_of(model)
