"""Chooses the files of the container image: the programs, and what they need from Debian's packages."""

import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

TREE = Path(__file__).resolve().parents[2]
USER = 65532
# What the Helm chart's scripts and the Compose file run.
TOOLS = ("cat", "dash", "grep", "ls", "mkdir", "mkfifo", "mktemp", "openssl", "rm", "sed", "sleep", "timeout", "tr")
PUBLIC_CAS = "usr/share/ca-certificates/mozilla"


class BuildError(Exception):
    """The image cannot be built. The message says why, and what to do."""


@dataclass(frozen=True)
class Entry:
    """A file if it has content, a symbolic link if it has a target, and otherwise a folder."""

    content: bytes | None = None
    target: str = ""
    mode: int = 0o644
    owner: int = 0


def output(*command: str | Path) -> str:
    environment = {"PATH": "/usr/bin:/bin", "LC_ALL": "C"}
    return subprocess.run(command, check=True, stdout=subprocess.PIPE, text=True, env=environment).stdout


class Debian:
    """Debian packages of one architecture, unpacked into one folder. Its paths are relative to that folder."""

    def __init__(self, packages: Path, root: Path) -> None:
        self.root = root
        self.controls: dict[str, str] = {}
        self.owners: dict[Path, str] = {}
        for package in sorted(packages.glob("*.deb")):
            name = package.name.partition("_")[0]
            self.controls[name] = output("dpkg-deb", "--field", package)
            self.owners |= {Path(path): name for path in output("dpkg-deb", "--vextract", package, root).splitlines()}

    def file(self, path: str | Path) -> Path:
        """Follows links. An absolute one must not lead to this machine's own file."""
        file = self.root / path
        while file.is_symlink():
            target = file.readlink()
            file = self.root / target.relative_to("/") if target.is_absolute() else file.parent / target
        return file

    def read(self, path: str | Path) -> bytes:
        return self.file(path).read_bytes()

    def find(self, name: str, *folders: str) -> Path:
        for path in self.owners:
            if path.name == name and any(path.parent.full_match(folder) for folder in folders):
                return path
        raise BuildError(f"it needs {name}. Add the Debian package with that file to deploy/release/download-packages")


def libraries(programs: list[Path], debian: Debian) -> set[Path]:
    """Returns the loader and all shared libraries of the programs. Unlike ldd, this works for any architecture."""
    found: set[Path] = set()
    pending = list(programs)
    while pending:
        headers = output("readelf", "--wide", "--program-headers", "--dynamic", pending.pop())
        # The loader is needed only under the path that programs name.
        names = re.findall(r"Shared library: \[(?!ld-linux)(.+)]", headers)
        needed = {debian.find(name, "lib/*-linux-gnu", "usr/lib/*-linux-gnu") for name in names}
        needed |= {Path(loader) for loader in re.findall(r"program interpreter: /(.+)]", headers)}
        pending += map(debian.file, needed - found)
        found |= needed
    return found


def package_records(packages: set[str], debian: Debian) -> dict[str, Entry]:
    """Returns the licenses of the packages, and their versions where vulnerability scanners look for them."""
    entries = {"etc/os-release": Entry(debian.read("etc/os-release"))}
    for name in packages:
        record = debian.controls[name].replace("\n", "\nStatus: install ok installed\n", 1)
        entries[f"var/lib/dpkg/status.d/{name}"] = Entry(record.encode())
        entries[f"usr/share/doc/{name}/copyright"] = Entry(debian.read(f"usr/share/doc/{name}/copyright"))
    licenses = [path for path in debian.owners if path.full_match("usr/share/common-licenses/*")]
    return entries | {str(path): Entry(debian.read(path)) for path in licenses}


def system_files(programs: list[Path], debian: Debian) -> dict[str, Entry]:
    tools = [debian.find(name, "bin", "usr/bin") for name in TOOLS]
    executables = [*tools, *libraries([*programs, *map(debian.file, tools)], debian)]
    entries = {"usr/" + str(path).removeprefix("usr/"): Entry(debian.read(path), mode=0o755) for path in executables}
    for folder in ("bin", "lib", "lib64"):
        if any(path.startswith(f"usr/{folder}/") for path in entries):
            entries[folder] = Entry(target=f"usr/{folder}", mode=0o777)
    entries["usr/bin/sh"] = Entry(target="dash", mode=0o777)
    cas = sorted((debian.root / PUBLIC_CAS).glob("*.crt"))
    if not cas:
        raise BuildError(f"the Debian packages have no CA certificates in /{PUBLIC_CAS}")
    entries["etc/ssl/certs/ca-certificates.crt"] = Entry(b"".join(ca.read_bytes().rstrip() + b"\n" for ca in cas))
    return entries | package_records({"ca-certificates", *(debian.owners[path] for path in executables)}, debian)


def image_files(folder: Path, debian: Debian) -> dict[str, Entry]:
    """Returns all entries by path."""
    programs = [folder / "basculed", folder / "bascule"]
    users = f"root:x:0:0::/:/sbin/nologin\nbascule:x:{USER}:{USER}::/var/lib/bascule:/sbin/nologin\n"
    entries = system_files(programs, debian) | {
        "etc/passwd": Entry(users.encode()),
        "etc/group": Entry(f"root:x:0:\nbascule:x:{USER}:\n".encode()),
        "etc/nsswitch.conf": Entry(b"hosts: files dns\n"),
        "tmp": Entry(mode=0o1777),
        # A new volume takes owner and mode from the folder that it is mounted on.
        "var/lib/bascule": Entry(mode=0o700, owner=USER),
        "etc/bascule": Entry(mode=0o700, owner=USER),
        "etc/bascule/basculed.toml": Entry((TREE / "config/container.toml").read_bytes(), owner=USER),
        "usr/share/doc/bascule/copyright": Entry((TREE / "LICENSE").read_bytes()),
    }
    entries |= {f"usr/bin/{program.name}": Entry(program.read_bytes(), mode=0o755) for program in programs}
    parents = {str(parent): Entry(mode=0o755) for path in entries for parent in Path(path).parents[:-1]}
    return parents | entries
