"""Locates files of the source tree, regardless of the build directory."""

import os

ROOT = os.path.normpath(os.path.join(os.path.dirname(os.path.realpath(__file__)), "../../.."))


def source_path(*parts):
    return os.path.join(ROOT, *parts)
