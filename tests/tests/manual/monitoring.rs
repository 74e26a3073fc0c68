//! Checks the metric names of the alerts and the dashboard in `deploy/`, and that each alert has a runbook and a test.

use std::collections::BTreeSet;
use std::fs;

use bascule_tests::Outcome;
use bascule_tests::daemon::{Daemon, Options};

use super::links::resolves;
use super::pages::{self, root};

fn metric_names(text: &str) -> BTreeSet<&str> {
    let words = text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.filter(|word| word.starts_with("bascule_")).map(|word| word.trim_end_matches("_bucket")).collect()
}

#[test]
fn every_metric_of_an_alert_or_panel_is_documented() -> Outcome {
    let page = fs::read_to_string(root().join("docs/reference/metrics.md"))?;
    let (documented, mut problems, mut checked) = (metric_names(&page), Vec::new(), 0);
    for (path, text) in pages::files("deploy/prometheus", "")?.into_iter().chain(pages::files("deploy/grafana", "")?) {
        let used = metric_names(&text);
        checked += used.len();
        problems.extend(
            used.difference(&documented).map(|name| format!("{path}: docs/reference/metrics.md lacks `{name}`")),
        );
    }
    pages::report(&problems, checked, 50)
}

/// The reference is read from the source, so compare it with what a node really exports.
#[test]
fn every_metric_of_a_running_node_is_in_the_reference() -> Outcome {
    let page = fs::read_to_string(root().join("docs/reference/metrics.md"))?;
    let scrape = Daemon::start(&Options::small())?.scrape()?;
    let exported: Vec<_> = scrape.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' ')).collect();
    let of_the_api = page.split("\n## Nodes\n").next().unwrap_or_default();
    let is_listed = |name: &str, kind: &str| {
        of_the_api.contains(&format!("`{name}`")) || page.contains(&format!("\n| `{name}` | {kind} |"))
    };
    let missing = exported.iter().filter(|(name, kind)| !is_listed(name, kind));
    let problems: Vec<_> = missing.map(|(name, kind)| format!("the reference lacks the {kind} `{name}`")).collect();
    pages::report(&problems, exported.len(), 60)
}

#[test]
fn every_alert_has_a_runbook_and_a_test() -> Outcome {
    let read = |name: &str| fs::read_to_string(root().join("deploy/prometheus").join(name));
    let (rules, tests) = (read("alerts.yaml")?, read("alerts.test.yaml")?);
    let (alerts, mut problems) = (rules.split("- alert: ").skip(1).collect::<Vec<_>>(), Vec::new());
    for alert in &alerts {
        let name = alert.lines().next().unwrap_or_default();
        let link = alert.lines().find_map(|line| line.trim().strip_prefix("runbook_url: ")).unwrap_or_default();
        if !link.contains('#') || !resolves(&root().join("README.md"), link) {
            problems.push(format!("{name}: the runbook `{link}` is not a section of the manual"));
        }
        if !tests.contains(&format!("alertname=\"{name}\"")) {
            problems.push(format!("{name}: no test fires it"));
        }
    }
    pages::report(&problems, alerts.len(), 20)
}
