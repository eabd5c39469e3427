"""Prints what a program can rely on in the package weida, one fact a line."""

import inspect
from collections.abc import Iterator

import weida


def parameters(name: str, signature: inspect.Signature) -> Iterator[str]:
    """A call that gives the required parameters must stay valid, so one line has all of them."""
    required = [p.name for p in signature.parameters.values() if p.default is p.empty]
    yield f"{name} requires ({', '.join(required)})"
    for position, parameter in enumerate(signature.parameters.values()):
        if parameter.kind is parameter.POSITIONAL_OR_KEYWORD and parameter.name != "self":
            yield f"{name} takes {parameter.name} at position {position}"
        if parameter.default is not parameter.empty:
            yield f"{name} takes {parameter.name} with the default {parameter.default!r}"


def members(name: str, kind: type) -> Iterator[str]:
    for base in kind.__mro__[1:-1]:
        if not base.__name__.startswith("_"):
            yield f"{name} is a {base.__name__}"
        yield from (f"{name}.{field} exists" for field in inspect.get_annotations(base) if not field.startswith("_"))
    yield from (f"{name}.{field} exists" for field in inspect.get_annotations(kind) if not field.startswith("_"))
    for member, value in inspect.getmembers(kind):
        if member in ("__init__", "__enter__", "__exit__", "__aenter__", "__aexit__") or not member.startswith("_"):
            if inspect.isfunction(value):
                yield f"{name}.{member} is {'a coroutine' if inspect.iscoroutinefunction(value) else 'a'} function"
                yield from parameters(f"{name}.{member}", inspect.signature(value))
            elif not hasattr(Exception, member):
                yield f"{name}.{member} exists"


for name in weida.__all__:
    print(f"{name} exists")
    if inspect.isclass(value := getattr(weida, name)):
        print(*members(name, value), sep="\n")
