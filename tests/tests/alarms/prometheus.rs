//! Runs promtool on the alerts and on the dashboard's expressions.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context as _, ensure};
use bascule_api::reasons::{Again, Reason};
use bascule_tests::{Outcome, peers, skip};
use serde_json::{Value, json};

use super::deploy;

type Scrape = BTreeMap<String, f64>;

/// Returns the program, or reports the test as skipped.
fn promtool(test: &str) -> Outcome<Option<PathBuf>> {
    let program = peers::installed("promtool/promtool");
    if program.is_none() {
        skip(&format!("alarms::{test}"), "`./x test --long` installs promtool")?;
    }
    Ok(program)
}

fn run(program: &Path, verb: &str, file: &Path) -> Outcome {
    let done = Command::new(program).args([verb, "rules"]).arg(file).output()?;
    let said = [done.stdout, done.stderr].concat();
    ensure!(done.status.success(), "promtool {verb} rules: {}", String::from_utf8_lossy(&said));
    Ok(())
}

/// Runs promtool on a file with this content. JSON is YAML too.
fn run_on(program: &Path, verb: &str, content: &Value) -> Outcome {
    let file = tempfile::NamedTempFile::new()?;
    fs::write(file.path(), content.to_string())?;
    run(program, verb, file.path())
}

#[test]
fn a_healthy_hour_fires_no_alert_and_failures_fire_each() -> Outcome {
    let Some(program) = promtool("prometheus::a_healthy_hour")? else { return Ok(()) };
    run(&program, "test", &deploy("prometheus/alerts.test.yaml"))
}

/// A new reason of this kind fails here until an alert covers it.
#[test]
fn each_lasting_refusal_that_is_not_the_fault_of_the_request_fires_an_alert() -> Outcome {
    let Some(program) = promtool("prometheus::each_lasting_refusal")? else { return Ok(()) };
    let is_state = |reason: &&Reason| match reason {
        // These come from other callers' changes and from the caller's own deadline.
        Reason::ConcurrentModification | Reason::DeadlineExceeded => false,
        Reason::Internal | Reason::Unauthenticated | Reason::CredentialsExpired => true,
        other => other.again() != Again::Never,
    };
    let test = |reason: &Reason| {
        let labels = format!(r#"{{outcome="{}"}}"#, reason.name());
        let series = json!([
            {"series": r#"up{job="bascule", instance="a"}"#, "values": "1x20"},
            {"series": format!("bascule_calls_total{labels}"), "values": "0+9x20"},
        ]);
        let expr = r#"group by (outcome) (ALERTS{alertstate="firing", outcome!=""})"#;
        let check = json!({"expr": expr, "eval_time": "20m", "exp_samples": [{"labels": labels, "value": 1}]});
        json!({"interval": "1m", "input_series": series, "promql_expr_test": [check]})
    };
    let tests: Vec<Value> = Reason::ALL.iter().filter(is_state).map(test).collect();
    let rules = deploy("prometheus/alerts.yaml").canonicalize()?;
    run_on(&program, "test", &json!({"rule_files": [rules], "tests": tests}))
}

#[test]
fn the_dashboard_has_valid_expressions() -> Outcome {
    let Some(program) = promtool("prometheus::the_dashboard")? else { return Ok(()) };
    let text = fs::read_to_string(deploy("grafana/bascule.json"))?.replace("$__rate_interval", "5m");
    let dashboard: Value = serde_json::from_str(&text)?;
    let panels = dashboard["panels"].as_array().context("no panels")?;
    let queries = panels.iter().filter_map(|panel| panel["targets"].as_array()).flatten();
    let rules: Vec<Value> = queries.map(|query| json!({"record": "panel", "expr": query["expr"]})).collect();
    ensure!(rules.len() > 10, "{rules:?}");
    let groups = rules.iter().enumerate().map(|(at, rule)| json!({"name": format!("panel {at}"), "rules": [rule]}));
    run_on(&program, "check", &json!({"groups": groups.collect::<Vec<_>>()}))
}

/// Checks that the alerts of buses and rules are silent for an hour of the first scrape, and that the second one fires
/// exactly these alerts on these buses. In virtual time the values stay, except that waiting events grow older.
pub fn check_scrapes(before: &Scrape, after: &Scrape, alerts: &[(&str, String)]) -> Outcome {
    let Some(program) = promtool("events::each_staged_failure, its alerts")? else { return Ok(()) };
    let prefixes = ["bascule_bus_", "bascule_rule_", "bascule_build_info"];
    let used = |name: &str| prefixes.iter().any(|it| name.starts_with(it)) && !name.contains("_latency_");
    let series = after.iter().filter(|(name, _)| used(name)).map(|(name, value)| {
        let healthy = before.get(name).map_or_else(|| "_x61".to_owned(), |value| format!("{value}x60"));
        let growth = if name.contains("_backlog_age_") && *value > 0.0 { 60 } else { 0 };
        json!({"series": name, "values": format!("{healthy} {value}+{growth}x10")})
    });
    // Prometheus adds this series itself. Without it, the cluster counts as missing.
    let series = series.chain([json!({"series": r#"up{job="bascule", instance="a"}"#, "values": "1x71"})]);
    let fired = alerts.iter().map(|(alert, bus)| format!(r#"{{alertname="{alert}", bus="{bus}"}}"#));
    let fired: Vec<Value> = fired.map(|labels| json!({"labels": labels, "value": 1})).collect();
    let checks = json!([
        {"expr": "count_over_time(ALERTS[61m])", "eval_time": "60m", "exp_samples": []},
        {"expr": r#"count by (alertname, bus) (ALERTS{alertstate="firing"})"#, "eval_time": "68m", "exp_samples": fired},
    ]);
    let test = json!({"interval": "1m", "input_series": series.collect::<Vec<_>>(), "promql_expr_test": checks});
    let content = json!({"rule_files": [deploy("prometheus/alerts.yaml").canonicalize()?], "tests": [test]});
    run_on(&program, "test", &content)
}
