"""The skips that CI accepts. Any other means that a test stopped running, for example because a set-up step broke."""

import re
from dataclasses import replace

from execution import Result

# Each entry is a regular expression, which is searched for in the line `name: reason`.
ALWAYS = (
    # Files that are not part of the project.
    r"BASCULE_(VECTORS|CASES|RELEASED) is not set",
    r"BASCULE_FIXTURES has no ",
    # Tests with a command or a program of their own.
    r"run `\./x released-client`",
    r"run `\./x campaign arm64`",
    r"run `cargo info aws-sigv4@",
    r"BASCULE_(VAULT|OPENTOFU) is not set",
    r"python3 has no grpcio",
    # What not every machine has.
    r"the CPU has no AVX-512",
    r"the kernel has no Landlock",
    r"(needs|takes) root",
    r"systemd-analyze",
    r"core dumps",
    r"network namespaces are not available",
    r"cannot mount a small disk",
    r"open files is too low",
)
WITHOUT_LONG = (r"`\./x test --long`", r"run `\./x browser`", r"BASCULED_PLANTED is not set")


def fail_unexpected(result: Result, is_long: bool) -> Result:
    expected = ALWAYS if is_long else ALWAYS + WITHOUT_LONG
    unexpected = [skip for skip in result.skips if not any(re.search(entry, skip) for entry in expected)]
    if result.failure or not unexpected:
        return result
    advice = "Make the test run, or list the reason in tests/runner/expected_skips.py"
    return replace(result, failure=f"CI does not expect this skip: {'; '.join(unexpected)}. {advice}")
