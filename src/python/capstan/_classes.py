# SPDX-License-Identifier: BSD-3-Clause
"""Values of a state that are more than a plain dict, list, tuple, number or string.

A subclass of those (OrderedDict, Counter, a named tuple, torch.Size), an Enum, a number of
NumPy's and a Parameter are stored as the name of the class, the plain value, and the
attributes, such as a state_dict()'s `_metadata`. Unlike pickle, a load imports nothing that
the file names, and makes only subclasses of the plain value's type.

What cannot come back as it was is a TypeError when it is saved.
"""
from __future__ import annotations

import argparse
import collections
import enum
import functools
import importlib
import pathlib
import sys
import types
import warnings
from typing import Any, Callable

import numpy

TENSOR, _PARAMETER = "torch:Tensor", "torch.nn.parameter:Parameter"
_NUMPY = "numpy "  # and the type
_COMPLEX = "builtins:complex"
_ITSELF = "__dict__"  # an attribute that says: the attributes of a dictionary are its entries

_FACTORIES = {kind.__name__: kind for kind in (  # of a defaultdict
    bool, int, float, str, list, tuple, set, dict, collections.Counter,
    collections.OrderedDict, collections.deque)}
# The plain value of a subclass, whatever that overrides.
_BASES: dict[type, Callable[[Any], Any]] = {
    dict: lambda value: dict(value.items()), list: list, tuple: tuple, bytes: bytes,
    int: int.__int__, float: float.__float__, str: str.__str__}


def _torch_dtype(name: str) -> Any:
    torch = importlib.import_module("torch")
    if not isinstance(getattr(torch, name, None), torch.dtype):
        raise ValueError(f"this PyTorch has no type {name}")
    return getattr(torch, name)


def _namespace(kind: type) -> Callable[[dict[str, Any]], Any]:
    def make(attributes: dict[str, Any]) -> Any:
        value = kind()
        vars(value).update(attributes)
        return value

    return make


# Other classes: to a plain value, and back.
_VALUES: dict[str, tuple[Callable[[Any], Any], Callable[[Any], Any]]] = {
    "builtins:set": (list, set),
    "builtins:frozenset": (list, frozenset),
    "builtins:complex": (lambda z: [z.real, z.imag], lambda items: complex(*items)),
    "builtins:range": (lambda r: [r.start, r.stop, r.step], lambda items: range(*items)),
    "collections:deque": (lambda queue: [list(queue), queue.maxlen],
                          lambda items: collections.deque(*items)),
    "argparse:Namespace": (vars, _namespace(argparse.Namespace)),
    "types:SimpleNamespace": (vars, _namespace(types.SimpleNamespace)),
    **{f"pathlib:{name}": (str, getattr(pathlib, name))
       for name in ("PosixPath", "PurePosixPath", "PureWindowsPath")},
    "torch:dtype": (lambda dtype: str(dtype).split(".")[1], _torch_dtype),
    "torch:device": (str, lambda name: importlib.import_module("torch").device(name))}


def _name(kind: type) -> str:
    return f"{kind.__module__}:{kind.__qualname__}"


def is_tensor(value: Any) -> bool:
    return not isinstance(value, (type, dict, tuple, numpy.generic, argparse.Namespace,
                                  types.SimpleNamespace)) and \
        hasattr(value, "dtype") and hasattr(value, "shape")


def of_tensor(value: Any) -> tuple[str | None, dict[str, Any]]:
    """The class and the attributes of a tensor of PyTorch; None: it is an array."""
    name, short = _name(type(value)), type(value).__name__
    if not hasattr(value, "detach"):
        is_more = hasattr(value, "index") and hasattr(value, "dtype") or \
            isinstance(value, numpy.ndarray) and type(value) not in (numpy.ndarray, numpy.memmap)
        if is_more or numpy.asarray(value).dtype.names:
            raise TypeError(f"a {short if is_more else 'structured array'} would come back as "
                            "a plain array: save its parts")
        return None, {}
    if name not in (TENSOR, _PARAMETER):
        raise TypeError(f"a {short} would come back as a plain tensor: "
                        "capstan.torch.StorageWriter saves DTensor and ShardedTensor")
    if str(value.layout) != "torch.strided":
        raise TypeError(f"a tensor of {value.layout} would come back dense: save its parts")
    return name, {**vars(value), **({"requires_grad": True} if value.requires_grad else {})}


def of_number(value: Any) -> str:
    """The class of a number that is stored as a tensor."""
    return _COMPLEX if type(value) is complex else _NUMPY + value.dtype.str


def of_value(value: Any) -> tuple[str, Any] | None:
    name = _name(type(value)).replace("pathlib._local:", "pathlib:")  # of Python 3.13
    return (name, _VALUES[name][0](value)) if name in _VALUES else None


def make_value(name: str, plain: Any) -> Any:
    if name not in _VALUES:
        raise ValueError(f"a {name} is of a later version")
    return _VALUES[name][1](plain)


def of_subclass(value: Any) -> tuple[str, Any, dict[str, Any]]:
    """Its class, its plain value, and its attributes."""
    kind = type(value)
    if isinstance(value, numpy.generic) and not isinstance(value.item(), (numpy.generic, tuple)):
        return _NUMPY + value.dtype.str, value.item(), {}
    if isinstance(value, enum.Enum):
        return _name(kind), value.value, {}
    if kind is bytearray:
        return _name(kind), bytes(value), {}
    base = next((base for base in _BASES if isinstance(value, base)), None)
    if base is None or any(vars(parent).get("__slots__") for parent in kind.__mro__):
        raise TypeError(f"{kind.__name__} is neither a tensor nor a number, string, None, or "
                        "dict, list, tuple or set of them")
    attributes = getattr(value, "__dict__", {})
    attributes = {_ITSELF: None} if attributes is value else dict(attributes)
    factory: Any = value.default_factory if isinstance(value, collections.defaultdict) else None
    if factory in _FACTORIES.values():
        attributes["default_factory"] = factory.__name__
    elif factory is not None and "<" not in getattr(factory, "__qualname__", ""):
        # A lambda is left out: no format keeps it.
        raise TypeError(f"a defaultdict of {factory!r} would come back without it: save a dict")
    return _name(kind), _BASES[base](value), attributes


def _find(name: str) -> Any:
    module, _, path = name.partition(":")
    return functools.reduce(lambda owner, part: getattr(owner, part, None), path.split("."),
                            sys.modules.get(module))


def _make_tensor(name: str, tensor: Any, attributes: dict[str, Any]) -> Any:
    if isinstance(tensor, numpy.ndarray):  # loaded without PyTorch
        return tensor
    if not is_tensor(tensor):  # export.py's, whose data are still in the file
        return tensor._replace(is_parameter=name == _PARAMETER, attributes=attributes)
    if name == _PARAMETER:
        tensor = sys.modules["torch"].nn.Parameter(tensor, False)
    for key, value in attributes.items():
        setattr(tensor, key, value)
    return tensor


def _make_instance(kind: Any, plain: Any) -> Any:
    if isinstance(plain, (dict, list)):
        # Not by its own methods, which may need attributes that are not set yet.
        value = type(plain).__new__(kind)
        base: Any = collections.OrderedDict if isinstance(value, collections.OrderedDict) else dict
        if isinstance(plain, list):
            list.extend(value, plain)
        for key in plain if isinstance(plain, dict) else ():
            base.__setitem__(value, key, plain[key])
        return value
    try:
        return type(plain).__new__(kind, plain)
    except TypeError:  # a class in C, such as torch.Size
        return kind(plain)


def make_subclass(name: str, plain: Any, attributes: dict[str, Any]) -> Any:
    if name in (TENSOR, _PARAMETER):
        return _make_tensor(name, plain, attributes)
    if name == _COMPLEX or name.startswith(_NUMPY):
        if is_tensor(plain) and not isinstance(plain, numpy.ndarray) or isinstance(plain, tuple):
            return plain  # a state of nothing but NumPy's values is tensors to PyTorch
        if name == _COMPLEX:
            return complex(plain)
        return numpy.array(plain, name[len(_NUMPY):])[()]
    kind = _find(name)
    if kind is bytearray or isinstance(kind, enum.EnumMeta):
        return kind(plain)
    if not isinstance(kind, type) or type(plain) not in _BASES or \
            not issubclass(kind, type(plain)):
        warnings.warn(f"a {name.replace(':', '.')} comes back as a {type(plain).__name__}: "
                      "import or define its class, at the top of a module, before the load")
        return plain
    value = _make_instance(kind, plain)
    if isinstance(value, collections.defaultdict):
        value.default_factory = _FACTORIES.get(attributes.pop("default_factory", ""))
    if _ITSELF in attributes:
        object.__setattr__(value, "__dict__", value)
    elif attributes:
        vars(value).update(attributes)
    return value
