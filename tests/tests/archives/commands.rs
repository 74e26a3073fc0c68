//! Tests `bascule archive`, keys of archives, and archives in `plan`, `apply` and `export`.

use bascule_tests::Outcome;
use bascule_tests::archives::timed_entry;
use bascule_tests::client::Client;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::wait::{WAIT_TIMEOUT, until};

use crate::operator::shell::{contains, sh};

const FILE: &str = "\u{feff}EventBus: {Name: orders}\r
Archives:\r
  - ArchiveName: kept
    EventSourceArn: arn:aws:events:us-east-1:000000000000:event-bus/orders
    EventPattern: {source: [shop]}
    RetentionDays: 30
    Tags: {team: shop}
    Policy:
      Version: '2012-10-17'
      Statement: {Effect: Deny, Principal: '*', Action: 'events:StartReplay', Resource: '*'}
";

/// Runs shell lines, each with its expected exit code and a part of its output.
fn check(daemon: &Daemon, rows: &[(&str, i32, &str)]) -> Outcome {
    rows.iter().try_for_each(|(line, exit, part)| contains(&sh(daemon, line, *exit)?, part))
}

#[tokio::test(flavor = "multi_thread")]
async fn archives_are_managed_and_read() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    check(
        &daemon,
        &[
            ("bascule archive create kept --bus orders", 3, "`orders` does not exist"),
            ("bascule bus create orders", 0, "created"),
            ("bascule archive create kept --bus orders --validate-only && bascule archive list", 0, "no archives"),
            ("bascule archive create kept --bus orders --retention-days 7 --tag a=b", 0, "archive `kept` created"),
            ("bascule archive create kept", 3, "archive `kept` already exists"),
            ("bascule archive create $(printf %049d 0)", 3, "1 to 48 characters"),
            ("bascule archive create other --pattern '{\"a\":1}'", 3, "pattern"),
            ("bascule archive update kept --retention-days 4000000000", 3, "0 to 2147483647"),
            (": > empty; bascule archive update kept --pattern @empty", 2, "empty"),
        ],
    )?;
    let client = Client::operator(&daemon).await?;
    client.put((0..4).map(|day| timed_entry("orders", day * 86_400, 0)).collect()).await?;
    check(
        &daemon,
        &[
            ("bascule archive read kept | grep -c '^{.*}$'", 0, "4"),
            ("bascule archive read kept --limit 3 -o json | wc -l", 0, "3"),
            ("bascule archive read kept --from 1970-01-02 --to 1970-01-04T00:00:00Z | wc -l", 0, "2"),
            ("bascule archive read kept --from 1970-01-02 --count -o jsonl", 0, r#""EventCount":3"#),
            (r#"bascule archive read kept --pattern '{"detail":{"second":[0]}}' --count"#, 0, " 1\n"),
            ("bascule archive read kept --from yesterday", 2, "such as 2026-11-23"),
            ("bascule archive list --bus orders", 0, "kept  ENABLED  4"),
            ("bascule archive list --bus default", 0, "no archives"),
            ("bascule archive describe kept --allow-stale | grep -c EventCount", 1, "0"),
            (r#"bascule archive update kept --pattern '{"source":["other"]}' -o jsonl"#, 0, r#""RetentionDays":7"#),
        ],
    )?;
    client.put_one(timed_entry("orders", 0, 0)).await?;
    check(
        &daemon,
        &[
            ("bascule archive describe kept -o jsonl", 0, r#""EventCount":4"#),
            ("bascule bus delete orders", 3, "used by archive `kept`"),
            ("bascule archive delete kept && bascule bus delete orders", 0, "bus `orders` deleted"),
            ("bascule archive read kept", 3, "archive `kept` does not exist"),
        ],
    )
}

#[test]
fn archives_are_planned_applied_and_exported() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    std::fs::write(daemon.home().join("all.yaml"), FILE)?;
    check(
        &daemon,
        &[
            ("mkdir in && cp all.yaml in && bascule apply in", 0, "kept"),
            ("bascule export out && cat out/archives.yaml", 0, "events:StartReplay"),
            ("(bascule plan in; bascule plan out) | grep -c kept", 1, "0"),
            ("sed 's|bus/orders|bus/default|' all.yaml > in/all.yaml; bascule plan in", 2, "EventSourceArn"),
            ("sed 's|arn:.*bus/||' all.yaml > in/all.yaml; bascule plan in", 2, "must be an ARN"),
            ("sed 's/: 30/: 3/; s/team/tier/' all.yaml > in/all.yaml; bascule apply in", 0, "loses the events older"),
            ("bascule export changed && grep -A1 Tags changed/archives.yaml", 0, "tier: shop"),
            ("head -1 all.yaml > in/all.yaml; bascule apply in --prune && bascule archive list", 0, "kept"),
            ("sed s/kept/other/ all.yaml > in/all.yaml; bascule apply in --prune", 0, "`kept` loses all its events"),
            (
                "sed 's/kept/other/; s/StartReplay/DescribeArchive/' all.yaml > in/all.yaml; bascule apply in",
                0,
                "other",
            ),
            ("bascule export out && test -f out/archives.yaml", 0, "not exported: archives"),
            ("bascule archive describe kept", 3, "does not exist"),
        ],
    )
}

async fn destroy_key(daemon: &Daemon, name: &str) -> Outcome {
    sh(daemon, &format!("bascule encryption-key disable {name} && bascule encryption-key destroy {name} --yes"), 0)?;
    let describe = format!("bascule encryption-key describe {name}");
    until("destruction", WAIT_TIMEOUT, async || Ok(sh(daemon, &describe, 0)?.contains("DESTROYED").then_some(()))).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_archive_with_its_own_key_depends_on_that_key_alone() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    let setup = "set -e; for key in bus one two; do bascule encryption-key create $key; done
        bascule bus create orders --kms-key-identifier bus
        bascule archive create one --bus orders --kms-key-identifier one
        bascule archive create plain --bus orders
        bascule archive create two --bus orders --kms-key-identifier two";
    sh(&daemon, setup, 0)?;
    client.put_one(timed_entry("orders", 1, 0)).await?;
    destroy_key(&daemon, "one").await?;
    client.put_one(timed_entry("orders", 2, 0)).await?;
    check(
        &daemon,
        &[
            ("bascule archive create three --kms-key-identifier missing", 3, "does not exist"),
            ("bascule archive list --prefix one", 0, "DISABLED  1"),
            ("bascule archive read one", 1, "key was destroyed or their data is damaged: 1"),
            ("bascule archive read plain | grep -c Timed", 0, "2"),
            ("bascule archive update one --kms-key-identifier two -o json", 0, "ENABLED"),
        ],
    )?;
    client.put_one(timed_entry("orders", 3, 0)).await?;
    destroy_key(&daemon, "bus").await?;
    check(
        &daemon,
        &[
            ("bascule archive read one", 1, r#""second":3"#),
            ("bascule archive read two | grep -c Timed", 0, "3"),
            ("bascule archive read plain", 1, "damaged: 3"),
        ],
    )
}
