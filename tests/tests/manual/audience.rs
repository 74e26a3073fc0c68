//! Keeps the terms of developers out of the pages for users.

use bascule_tests::Outcome;

use super::pages;

#[test]
fn only_the_upgrade_guide_and_the_internals_speak_of_feature_levels() -> Outcome {
    let pages = pages::written()?;
    let may = |name: &str| {
        ["docs/operate/upgrade.md", "docs/internals/", "CHANGELOG.md", "CONTRIBUTING.md"]
            .iter()
            .any(|it| name.starts_with(it))
    };
    let found = pages.iter().filter(|(name, page)| !may(name) && page.to_lowercase().contains("feature level"));
    pages::report(
        &found.map(|(name, _)| format!("{name}: move this to the upgrade guide")).collect::<Vec<_>>(),
        pages.len(),
        50,
    )
}
