"""Generates the stubs and the named operations from the repository's proto folder while the package is built."""

import subprocess
import sys
import tempfile
from pathlib import Path

from setuptools import setup
from setuptools.command.build_py import build_py

HERE = Path(__file__).resolve().parent
PROTO = HERE.parents[1] / "proto"
PUBLIC = ("bascule/v1", "bascule/admin/v1", "bascule/iam/v1")


class BuildWithStubs(build_py):
    def run(self) -> None:
        super().run()
        files = sorted(str(file) for folder in PUBLIC for file in (PROTO / folder).glob("*.proto"))
        if not files:
            sys.exit(f"{PROTO} has no .proto files: build this package in a checkout of the whole repository")
        outputs = [f"--{kind}_out={self.build_lib}" for kind in ("python", "grpc_python")]
        outputs += [f"--{kind}_out=quiet:{self.build_lib}" for kind in ("mypy", "mypy_grpc")]
        with tempfile.TemporaryDirectory() as temporary:
            descriptors, package = Path(temporary, "api.pb"), Path(self.build_lib, "bascule")
            outputs += [f"--descriptor_set_out={descriptors}", "--include_source_info"]
            subprocess.run([sys.executable, "-m", "grpc_tools.protoc", f"-I{PROTO}", *outputs, *files], check=True)
            subprocess.run([sys.executable, HERE / "generate_services.py", descriptors, package], check=True)
        for folder in (*PUBLIC, "bascule/admin", "bascule/iam"):
            Path(self.build_lib, folder, "__init__.py").touch()


setup(cmdclass={"build_py": BuildWithStubs})
