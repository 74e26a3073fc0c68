"""The split of these tests into parts loses no file and no record."""

import collections
from pathlib import Path

import pytest

from harness import coverage, parts

PARTS = ["sqs", "others"]


@pytest.mark.parametrize(
    ("file", "part"), [("test_sqs.py", "sqs"), ("test_sqs_query.py", "sqs"), ("test_sqsx.py", "others")]
)
def test_every_file_has_a_part(file, part):
    assert parts.of(Path(file), PARTS) == part


def test_the_last_part_gets_all_records(tmp_path, monkeypatch):
    def end(part, usage):
        record = collections.defaultdict(coverage.Usage, {("sqs", "CreateQueue"): usage})
        monkeypatch.setattr(coverage, "RECORD", record)
        return parts.join(tmp_path, part, PARTS)

    assert not end("sqs", coverage.Usage({"boto3"}, {("a", "b")}, {("c",)}))
    assert end("others", coverage.Usage({"CLI"}, {("a",)}))
    assert coverage.RECORD == {("sqs", "CreateQueue"): coverage.Usage({"boto3", "CLI"}, {("a",), ("a", "b")}, {("c",)})}
