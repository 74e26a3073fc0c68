import pytest

from check_links import problems
from source_links import without_source_links


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("[queues](../guides/queues.md#fifo)", "[queues](../guides/queues.md#fifo)"),
        ("the [example](../../examples/a.py#L3)", "the example (`examples/a.py`)"),
        ("[calls](../calls/README.md)", "[calls](../calls/index.md)"),
        ("[it_works](../../tests/a.rs)", "`it_works`"),
        ("[`a.py`](../../examples/a.py)", "`examples/a.py`"),
    ],
)
def test_only_links_out_of_the_manual_become_paths(text, expected):
    assert without_source_links("start/page.md", text) == expected


@pytest.mark.parametrize(
    ("name", "text", "expected"),
    [
        ("a.html", '<a href="b.html#top"></a><a href="https://example.com/"></a>', ""),
        ("a.html", '<a href="b.html#none">', "broken link"),
        ("a.html", '<img src="none.svg">', "broken link"),
        ("a.html", '<script src="//example.com/a.js"></script>', "from elsewhere"),
        ("a.css", "a { background: url('https://example.com/a.png') }", "from elsewhere"),
    ],
)
def test_broken_links_and_outside_files_are_found(tmp_path, name, text, expected):
    (tmp_path / "b.html").write_text('<h1 id="top">')
    (tmp_path / name).write_text(text)
    assert [expected in problem for problem in problems(tmp_path)] == ([True] if expected else [])
