"""Builds a guide's program as a reader's project, with the client that `clients/LANG/run driver` has installed."""

import json
import os
import shlex
import shutil
import sys
from pathlib import Path
from typing import NamedTuple

from guide_pages import shell

HERE = Path(__file__).resolve().parent
RUST_LIBRARIES = ("aws_lc_rs", "axum", "base64", "bascule_api", "serde", "serde_json", "tokio")


class Project(NamedTuple):
    """`create` and `build` are shell commands, in which `$INSTALLED` is the folder with the client."""

    source: str
    create: str
    build: str
    command: list[str]


def python(folder: Path) -> Project:
    # Installing pip would take longer than the rest of the test.
    create = f"""
        {quoted(sys.executable)} -m venv --without-pip venv && . venv/bin/activate
        pip() {{ {quoted(sys.executable)} -m pip --python venv/bin/python "$@"; }}
        echo "$INSTALLED"/venv/lib/*/site-packages >"$(echo venv/lib/*/site-packages)/client.pth"
        export PIP_CONSTRAINT={quoted(HERE / "constraints.txt")}"""
    return Project("main.py", create, "", [f"{folder}/venv/bin/python", "-u", f"{folder}/main.py"])


def go(folder: Path) -> Project:
    create = """
        export GOTOOLCHAIN=local GOWORK=off GOFLAGS="-trimpath -buildvcs=false"
        cp "$INSTALLED"/application/go.{mod,sum} .
        go mod edit -replace "example.com/bascule=$INSTALLED/bascule-go\""""
    return Project("main.go", create, "go build -o main .", [f"{folder}/main"])


def java(folder: Path) -> Project:
    jdk = f"{home}/bin/" if (home := os.environ.get("JAVA_HOME")) else ""
    create = f"""
        cp {quoted(HERE / "pom.xml")} .
        mvn --batch-mode --quiet dependency:copy-dependencies
        cp "$INSTALLED"/lib/* target/dependency"""
    build = f"""
        {quoted(f"{jdk}javac")} --release 25 -d classes -cp 'target/dependency/*' \
            -sourcepath target/generated-sources/jsonschema2pojo Main.java"""
    options = ["-XX:TieredStopAtLevel=1", "--enable-native-access=ALL-UNNAMED"]
    path = f"{folder}/classes:{folder}/target/dependency/*"
    return Project("Main.java", create, build, [f"{jdk}java", *options, "-cp", path, "Main"])


def typescript(folder: Path) -> Project:
    tools = HERE.parent / "typescript/node_modules"
    create = 'cp -R "$INSTALLED"/{package.json,package-lock.json,node_modules,*.tgz} .'
    build = f"""
        {quoted(tools / ".bin/tsc")} --strict --target es2025 --module nodenext --skipLibCheck \
            --typeRoots {quoted(tools / "@types")} --types node main.ts"""
    return Project("main.ts", create, build, ["node", f"{folder}/main.js"])


def rust(folder: Path) -> Project:
    """A Cargo project would compile the client and its dependencies again, so this reuses the driver's build."""
    messages = map(json.loads, Path(os.environ["BASCULE_RUST_BUILD"]).read_text().splitlines())
    built = [message for message in messages if message["reason"] == "compiler-artifact"]
    flags = [f"-Ldependency={path}" for path in {Path(file).parent for it in built for file in it["filenames"]}]
    for name in RUST_LIBRARIES:
        # A library that build scripts use too is built twice, for them with fewer features.
        library = max((it for it in built if it["target"]["name"] == name), key=lambda it: len(it["features"]))
        flags += [f"--extern={name}={file}" for file in library["filenames"]]
    # In the checkout, rustup chooses the compiler that has built the libraries.
    build = f"cd {quoted(HERE)} && rustc --edition 2024 -Dwarnings -Cstrip=symbols {shlex.join(flags)}"
    build += f" {quoted(folder / 'src/main.rs')} -o {quoted(folder / 'main')}"
    return Project("src/main.rs", "", build, [f"{folder}/main"])


LANGUAGES = {"python": python, "go": go, "java": java, "typescript": typescript, "rust": rust}


def quoted(path: Path | str) -> str:
    return shlex.quote(str(path))


def build(language: str, folder: Path, commands: str, program: str, files: list[Path]) -> list[str]:
    """Runs the guide's `commands` in a new project that has `files`, builds `program`, and returns its command."""
    project = LANGUAGES[language](folder)
    (folder / project.source).parent.mkdir(parents=True)
    (folder / project.source).write_text(program)
    for file in files:
        shutil.copy(file, folder)
    env = os.environ | {"INSTALLED": os.environ["BASCULE_CLIENT_FOLDER"]}
    with shell(f"{project.create}\n{commands}\n{project.build}", folder, env):
        return project.command
