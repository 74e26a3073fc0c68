"""Chooses the files of the container image: the programs, and what they need from this machine's Debian packages."""

import re
import subprocess
from dataclasses import dataclass
from pathlib import Path

TREE = Path(__file__).resolve().parents[2]
USER = 65532
# What the Helm chart's scripts and the Compose file run.
TOOLS = ("cat", "dash", "grep", "ls", "mkdir", "mkfifo", "mktemp", "openssl", "rm", "sed", "sleep", "timeout", "tr")
# The machine's own bundle is not used, because it may hold CAs that its administrator added.
PUBLIC_CAS = Path("/usr/share/ca-certificates/mozilla")


class BuildError(Exception):
    """The image cannot be built. The message says why, and what to do."""


@dataclass(frozen=True)
class Entry:
    """A file if it has content, a symbolic link if it has a target, and otherwise a folder."""

    content: bytes | None = None
    target: str = ""
    mode: int = 0o644
    owner: int = 0


def output(*command: str | Path, check: bool = True) -> str:
    environment = {"PATH": "/usr/bin:/bin", "LC_ALL": "C"}
    return subprocess.run(command, check=check, stdout=subprocess.PIPE, text=True, env=environment).stdout


def libraries(program: Path) -> set[Path]:
    """Returns the shared libraries of a program and its loader, by the paths under which they are loaded."""
    # Debian's libraries come first, because those of a separately installed compiler belong to no package.
    multiarch = output("dpkg-architecture", "-qDEB_HOST_MULTIARCH").strip()
    listing = output("env", f"LD_LIBRARY_PATH=/lib/{multiarch}", "ldd", program)
    if missing := re.findall(r"(\S+) => not found", listing):
        raise BuildError(f"{program.name} needs {', '.join(missing)}, which this machine lacks. Install its package")
    return {Path(path) for path in re.findall(r"(/\S+) \(0x", listing)}


def packaged(path: Path) -> tuple[str, Path]:
    """Returns a file's package, and the file. If a library's link leads to a foreign version, returns Debian's."""
    for file in [path, *sorted(path.parent.glob(f"{path.name}.[0-9]*"))]:
        # dpkg may know a file in /usr/lib or /usr/bin by its older path, without /usr.
        pattern = "*" + str(file.resolve()).removeprefix("/usr")
        if found := re.search(r"^(\S+): /", output("dpkg-query", "--search", pattern, check=False), re.MULTILINE):
            return found[1], file
    raise BuildError(f"no Debian package provides {path}, so its license is unknown. Install it from a package")


def package_records(packages: set[str]) -> dict[str, Entry]:
    """Returns the licenses of the packages, and their versions where vulnerability scanners look for them."""
    entries = {"etc/os-release": Entry(Path("/etc/os-release").read_bytes())}
    for package in packages:
        name = package.partition(":")[0]
        entries[f"var/lib/dpkg/status.d/{name}"] = Entry(output("dpkg-query", "--status", package).encode())
        entries[f"usr/share/doc/{name}/copyright"] = Entry(Path(f"/usr/share/doc/{name}/copyright").read_bytes())
    for path in Path("/usr/share/common-licenses").iterdir():
        entries[f"usr/share/common-licenses/{path.name}"] = Entry(path.read_bytes())
    return entries


def system_files(programs: list[Path]) -> dict[str, Entry]:
    tools = [Path("/bin", name) for name in TOOLS]
    cas = sorted(PUBLIC_CAS.glob("*.crt"))
    if not cas or not all(tool.exists() for tool in tools):
        raise BuildError("the CA certificates or a tool are missing. Run: apt-get install ca-certificates openssl")
    shared = {library for program in programs + tools for library in libraries(program)}
    entries = {f"usr/bin/{tool.name}": Entry(tool.read_bytes(), mode=0o755) for tool in tools}
    for library in shared:
        entries["usr" + str(library).removeprefix("/usr")] = Entry(packaged(library)[1].read_bytes(), mode=0o755)
    for folder in ("bin", "lib", "lib64"):
        if any(path.startswith(f"usr/{folder}/") for path in entries):
            entries[folder] = Entry(target=f"usr/{folder}", mode=0o777)
    entries["usr/bin/sh"] = Entry(target="dash", mode=0o777)
    entries["etc/ssl/certs/ca-certificates.crt"] = Entry(b"".join(ca.read_bytes().rstrip() + b"\n" for ca in cas))
    return entries | package_records({packaged(path)[0] for path in [*tools, *shared, cas[0]]})


def image_files(folder: Path) -> dict[str, Entry]:
    """Returns all entries by path."""
    programs = [folder / "basculed", folder / "bascule"]
    users = f"root:x:0:0::/:/sbin/nologin\nbascule:x:{USER}:{USER}::/var/lib/bascule:/sbin/nologin\n"
    entries = system_files(programs) | {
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
