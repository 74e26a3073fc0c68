//! Checks that every file in `tests/tests` is part of a test program. Cargo does not find these files by itself.

use super::project::{self, Finding, Source};

const PROGRAMS: [&str; 3] = ["daemons", "simulation", "tidy"];
const LIST: &str = "tests/tests/daemons.rs";

fn findings(sources: &[Source]) -> Vec<Finding> {
    let list = sources.iter().find(|source| source.path == LIST).map_or("", |source| &source.text);
    let unlisted = sources.iter().filter_map(|source| {
        let name = source.path.strip_prefix("tests/tests/")?.strip_suffix(".rs")?;
        let line = format!("mod {name};");
        let is_listed = name.contains('/') || PROGRAMS.contains(&name) || list.lines().any(|own| own == line);
        (!is_listed).then(|| Finding::new(&source.path, 1, format!("its tests never run: add `{line}` to {LIST}")))
    });
    unlisted.collect()
}

#[test]
fn every_test_file_is_compiled() {
    project::assert_no_findings(&findings(&project::rust()));
}

#[test]
fn an_unlisted_test_file_is_detected() {
    for (path, count) in [("tests/tests/a.rs", 0), ("tests/tests/b.rs", 1), ("tests/tests/a/b.rs", 0)] {
        assert_eq!(findings(&[Source::new(LIST, "mod a;\n// mod b;\n"), Source::new(path, "")]).len(), count, "{path}");
    }
}
