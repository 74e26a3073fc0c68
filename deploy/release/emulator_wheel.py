"""Writes the Python package bascule-emulator as a wheel: both programs, and the pytest fixture. Prints its path."""

import argparse
import base64
import hashlib
import re
import stat
import sys
import zipfile
from pathlib import Path
from time import gmtime

TREE = Path(__file__).resolve().parents[2]
NAME = "bascule_emulator"
MACHINES = {"amd64": "x86_64", "arm64": "aarch64"}
# The programs are built on Debian 12. These are the newest symbol versions that its libraries have.
NEWEST = {b"GLIBC_2.": 36, b"GLIBCXX_3.4.": 30}
# The earliest time that a ZIP file can hold.
YEAR_1980_SECONDS = 315_532_800


def too_new(program: bytes) -> list[str]:
    """Returns the symbol versions for which the wheel's platform tag would be wrong."""
    found = re.findall(rb"\0(GLIBC_2\.|GLIBCXX_3\.4\.)(\d+)(?=\0)", program)
    return sorted({(prefix + number).decode() for prefix, number in found if int(number) > NEWEST[prefix]})


def metadata(version: str, tag: str) -> dict[str, bytes]:
    python = (TREE / ".python-version").read_text().strip()
    texts = {
        "METADATA": f"Metadata-Version: 2.4\nName: bascule-emulator\nVersion: {version}\n"
        "Summary: Bascule's daemon and CLI, and a pytest fixture that stands in for EventBridge and SQS.\n"
        f"License-Expression: Apache-2.0\nLicense-File: LICENSE\nRequires-Python: >={python}\n",
        "WHEEL": f"Wheel-Version: 1.0\nGenerator: bascule\nRoot-Is-Purelib: false\nTag: {tag}\n",
        "entry_points.txt": f"[pytest11]\nbascule = {NAME}.plugin\n",
        "licenses/LICENSE": (TREE / "LICENSE").read_text(),
    }
    return {f"{NAME}-{version}.dist-info/{name}": text.encode() for name, text in texts.items()}


def record_line(path: str, content: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(content).digest()).rstrip(b"=").decode()
    return f"{path},sha256={digest},{len(content)}\n"


def write(programs: dict[str, bytes], version: str, architecture: str, time: int, folder: Path) -> Path:
    tag = f"py3-none-manylinux_2_{NEWEST[b'GLIBC_2.']}_{MACHINES[architecture]}"
    sources = sorted(path for path in Path(__file__).with_name(NAME).iterdir() if path.suffix in (".py", ".typed"))
    scripts = {f"{NAME}-{version}.data/scripts/{name}": content for name, content in programs.items()}
    files = {f"{NAME}/{path.name}": path.read_bytes() for path in sources} | scripts | metadata(version, tag)
    record = f"{NAME}-{version}.dist-info/RECORD"
    files[record] = "".join([*(record_line(*file) for file in files.items()), f"{record},,\n"]).encode()
    wheel = folder / f"{NAME}-{version}-{tag}.whl"
    folder.mkdir(parents=True, exist_ok=True)
    with zipfile.ZipFile(wheel, "w") as archive:
        for path, content in files.items():
            entry = zipfile.ZipInfo(path, gmtime(max(time, YEAR_1980_SECONDS))[:6])
            entry.external_attr = (stat.S_IFREG | (0o755 if path in scripts else 0o644)) << 16
            archive.writestr(entry, content, zipfile.ZIP_DEFLATED)
    return wheel


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--programs", type=Path, required=True, help="the folder with basculed and bascule")
    parser.add_argument("--version", required=True, help="the package's version")
    parser.add_argument("--architecture", choices=MACHINES, required=True)
    parser.add_argument("--time", type=int, required=True, help="the time of all files, in seconds since 1970")
    parser.add_argument("--out", type=Path, required=True, help="the folder to write the wheel to")
    options = parser.parse_args()
    try:
        programs = {name: (options.programs / name).read_bytes() for name in ("basculed", "bascule")}
        for name, content in programs.items():
            if versions := too_new(content):
                sys.exit(f"release: {name} needs {', '.join(versions)}, which Debian 12 lacks. Build it on Debian 12")
        print(write(programs, options.version, options.architecture, options.time, options.out))
    except OSError as error:
        sys.exit(f"release: cannot build the wheel: {error}")


if __name__ == "__main__":
    main()
