//! Checks that the map on the architecture page names every crate and every group of the daemon, and nothing else.

use std::collections::BTreeSet;
use std::fs;

use super::daemon_layers::LAYERS;
use super::project::{self, Finding};

const MAP: &str = "docs/internals/architecture.md";
/// The map must end before this line.
const FIRST_SCREEN_LINES: usize = 40;
/// The column at which a row's explanation starts.
const NAMES_WIDTH: usize = 66;

/// The map is the page's first code block. Each of `names` must also have a row in one of the page's tables.
fn findings(page: &str, names: &BTreeSet<String>) -> Vec<Finding> {
    let screen: Vec<&str> = page.lines().take(FIRST_SCREEN_LINES).collect();
    let [_, map, _, ..] = screen.split(|line| *line == "```").collect::<Vec<_>>()[..] else {
        return vec![Finding::new(MAP, 1, format!("the first {FIRST_SCREEN_LINES} lines have no map"))];
    };
    let words = map.iter().flat_map(|line| line.get(..NAMES_WIDTH).unwrap_or(line).split_whitespace());
    let mapped: BTreeSet<String> = words.filter(|word| !word.ends_with('/')).map(str::to_owned).collect();
    let unknown = mapped.difference(names).map(|name| format!("the map has `{name}`, which does not exist"));
    let missing = names.difference(&mapped).map(|name| format!("the map lacks `{name}`"));
    let unexplained = names.iter().filter(|name| !page.contains(&format!("\n| `{name}` |")));
    let unexplained = unexplained.map(|name| format!("no table has a row for `{name}`"));
    unknown.chain(missing).chain(unexplained).map(|text| Finding::new(MAP, 1, text)).collect()
}

#[test]
fn architecture_page_matches_the_crates() {
    let page = fs::read_to_string(project::root().join(MAP)).expect("the map is there");
    let crates = project::packages().into_iter().filter(|package| package.manifest.path.starts_with("crates/"));
    let groups = LAYERS.iter().filter(|name| project::root().join("crates/daemon/src").join(name).is_dir());
    let names = crates.map(|package| package.crate_name).chain(groups.map(|name| (*name).to_owned())).collect();
    project::assert_no_findings(&findings(&page, &names));
}

#[test]
fn gaps_in_the_architecture_page_are_detected() {
    let page =
        format!("# Map\n\n```\ncrates/\n{:NAMES_WIDTH$}not a name\n```\n\n| `a` | one |\n| `c` | two |\n", "  a b");
    for (names, expected) in [(&["a"][..], 1), (&["a", "b"], 1), (&["a", "b", "c"], 2), (&["a", "b", "d"], 3)] {
        let names = names.iter().map(|name| (*name).to_owned()).collect();
        assert_eq!(findings(&page, &names).len(), expected, "{names:?}");
    }
    assert_eq!(findings(&page.replace(" b", "  "), &BTreeSet::from(["a".to_owned()])), []);
    assert_eq!(findings(&format!("{}{page}", "\n".repeat(FIRST_SCREEN_LINES)), &BTreeSet::new()).len(), 1);
}
