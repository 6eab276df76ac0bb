# SPDX-License-Identifier: BSD-3-Clause
"""Sphinx's settings, for the pages that make_html.py has gathered."""
import pathlib
import sys
from typing import Any

from sphinx.ext.autodoc.mock import mock

HERE = pathlib.Path(__file__).resolve().parent
sys.path[:0] = [str(HERE), str(HERE.parents[1] / "src/python")]

import comments  # noqa: E402

project = "Capstan"
extensions = ["breathe", "myst_parser", "sphinx.ext.autodoc", "sphinx_rtd_theme"]
highlight_language = "none"
smartquotes = False  # they would turn --option into a dash
toc_object_entries = False
myst_heading_anchors = 3

html_theme = "sphinx_rtd_theme"
html_theme_options = {"navigation_depth": 2}
html_static_path = ["manual.css"]
html_css_files = ["manual.css"]
html_copy_source = False
html_show_copyright = False

breathe_default_project = "capstan"
breathe_domain_by_extension = {"h": "c"}
breathe_show_include = False

# The reference needs neither PyTorch nor a build. Our three modules call them when imported.
autodoc_mock_imports = ["fsspec", "torch",
                        "capstan._checkpoint_id", "capstan._fields", "capstan._find"]
autodoc_default_options = {"members": True}
autodoc_inherit_docstrings = False
autodoc_member_order = "bysource"
autodoc_typehints = "none"


def convert_docstring(*event: Any) -> None:
    lines = event[-1]
    lines[:] = comments.to_rst("\n".join(lines)).split("\n")


def setup(app: Any) -> None:
    with mock(autodoc_mock_imports):  # autodoc would load these lazy names without the mocks
        import capstan
        for name in capstan.__all__:
            getattr(capstan, name)
    app.connect("autodoc-process-docstring", convert_docstring)
