"""Generates the stubs from the repository's proto folder while the package is built."""

import subprocess
import sys
from pathlib import Path

from setuptools import setup
from setuptools.command.build_py import build_py

PROTO = Path(__file__).resolve().parents[2] / "proto"
PUBLIC = ("bascule/v1", "bascule/admin/v1", "bascule/iam/v1")


class BuildWithStubs(build_py):
    def run(self) -> None:
        super().run()
        files = sorted(str(file) for folder in PUBLIC for file in (PROTO / folder).glob("*.proto"))
        if not files:
            sys.exit(f"{PROTO} has no .proto files: build this package in a checkout of the whole repository")
        outputs = [f"--{kind}_out={self.build_lib}" for kind in ("python", "grpc_python")]
        outputs += [f"--{kind}_out=quiet:{self.build_lib}" for kind in ("mypy", "mypy_grpc")]
        subprocess.run([sys.executable, "-m", "grpc_tools.protoc", f"-I{PROTO}", *outputs, *files], check=True)
        for folder in (*PUBLIC, "bascule/admin", "bascule/iam"):
            Path(self.build_lib, folder, "__init__.py").touch()


setup(cmdclass={"build_py": BuildWithStubs})
