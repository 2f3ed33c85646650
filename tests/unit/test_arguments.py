"""No public function or command accepts an argument that it never reads."""

import ast
import inspect
import textwrap

import semraft
from semraft.cli.main import COMMANDS


def unread_parameters(function):
    (definition,) = ast.parse(textwrap.dedent(inspect.getsource(function))).body
    read = {node.id for node in ast.walk(definition) if isinstance(node, ast.Name)}
    return [name for name in inspect.signature(function).parameters if name not in read]


def test_every_parameter_is_read():
    public = (getattr(semraft, name) for name in semraft.__all__)
    functions = filter(inspect.isfunction, (*public, *COMMANDS.values(), semraft.Stream.__init__))
    assert {one.__qualname__: unread for one in functions if (unread := unread_parameters(one))} == {}
