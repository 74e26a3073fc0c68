//! Tests `bascule region link`, and links in `plan`, `apply` and `export`.

use std::fs;

use anyhow::{Context as _, ensure};
use bascule_tests::Outcome;
use bascule_tests::command::run_json;
use bascule_tests::daemon::Daemon;
use bascule_tests::principals::ACCOUNT;
use bascule_tests::regions::{BUS, FORWARDER, FROM, PATTERN, Pair, TO};
use bascule_tests::wait::{LONG_PAUSE, WAIT_TIMEOUT, until_every};

use crate::operator::shell::{contains, sh};

/// Runs shell lines, each with its expected exit code and a part of its output.
fn check(daemon: &Daemon, rows: &[(&str, i32, &str)]) -> Outcome {
    rows.iter().try_for_each(|(line, exit, part)| contains(&sh(daemon, line, *exit)?, part))
}

/// Waits until the table of links matches this regular expression.
async fn listed(daemon: &Daemon, row: &str) -> Outcome {
    let line = format!("bascule region link list | tr -s ' ' | grep -c '{row}' || true");
    let found = until_every(LONG_PAUSE, row, WAIT_TIMEOUT, async || Ok((sh(daemon, &line, 0)? == "1\n").then_some(())));
    found.await.with_context(|| format!("{:?}", sh(daemon, "bascule region link list", 0)))
}

/// Runs a command that prints a token, and saves the token as the file `token` of each daemon.
fn save_token(issuer: &Daemon, words: &[&str], daemons: &[&Daemon]) -> Outcome {
    let output = run_json(issuer, words)?;
    let token = output["Token"].as_str().context("no token")?;
    daemons.iter().try_for_each(|daemon| Ok(fs::write(daemon.home().join("token"), format!("{token}\r\n"))?))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_link_is_set_up_changed_and_revoked() -> Outcome {
    let pair = Pair::start(1).await?;
    let (us, eu) = (pair.from.daemon()?, pair.to.daemon()?);
    save_token(us, &["region", "link", "create", TO, "--endpoint", &pair.to.endpoints()[0]], &[us, eu])?;
    listed(us, "^eu-west-1 outgoing UNPAIRED").await?;
    check(
        us,
        &[
            ("bascule region link accept --token-file token --bus orders", 3, "eu-west-1"),
            ("bascule region link list | grep -c incoming", 1, "0"),
        ],
    )?;
    check(
        eu,
        &[
            ("bascule region link accept $(head -c 200 token) --bus orders", 2, "copy the whole token"),
            ("bascule region link accept - < token", 2, "--bus"),
            ("bascule region link accept - --bus orders --pattern '{' < token", 3, "pattern"),
            ("bascule region link accept - --bus orders --validate-only < token", 0, "would be created"),
            ("bascule region link list", 0, "no links"),
            ("bascule region link accept \"$(fold token)\" --bus orders --rate 500 | tee said", 0, "created"),
            ("$(grep -o 'bascule bus permission add[^`]*' said)", 0, "written to the policy"),
        ],
    )?;
    pair.forward().await?;
    listed(us, "^eu-west-1 outgoing PAIRED UP").await?;
    listed(eu, "^us-east-1 incoming PAIRED UP").await?;

    check(us, &[("bascule region link pause eu-west-1", 0, "link to `eu-west-1` paused")])?;
    let ids = pair.put(3).await?;
    listed(us, "^eu-west-1 outgoing PAUSED [A-Z]* [0-9]* 3 20").await?;
    save_token(us, &["region", "link", "token", TO], &[eu])?;
    check(eu, &[("bascule region link accept - --description again < token", 0, "paired again")])?;
    let shown = run_json(eu, &["region", "link", "describe", FROM])?;
    ensure!(shown["Incoming"]["MaxEventsPerSecond"] == 500 && shown["Incoming"]["Description"] == "again", "{shown}");
    check(
        us,
        &[
            ("bascule region link update eu-west-1 --max-age 36h -o jsonl", 0, r#""MaxEventAgeSeconds":129600"#),
            ("bascule region link resume eu-west-1 --incoming", 3, "does not exist"),
            ("bascule region link resume eu-west-1 --request-id once", 0, "resumed"),
        ],
    )?;
    ensure!(pair.arrived().await?.len() == ids.len(), "the events that waited did not arrive once each");
    check(eu, &[("bascule region link revoke us-east-1 && bascule region link list", 0, "no links")])?;
    check(
        us,
        &[
            ("bascule region link revoke eu-west-1", 0, "link to `eu-west-1` revoked"),
            ("bascule region link describe eu-west-1", 3, "bascule region link list"),
        ],
    )
}

/// A link with a forwarder, and an acceptance, written with short names and defaults.
fn settings(endpoint: &str) -> String {
    let role = format!("arn:aws:iam::{ACCOUNT}:role/{FORWARDER}");
    format!(
        "RegionLinks: [{{Name: {TO}, Endpoints: ['{endpoint}'], Buses: [{BUS}], MaxEventAgeSeconds: 1209600}}]
RegionAcceptances: [{{Name: {TO}, Accounts: [{ACCOUNT}], Buses: [{BUS}, default], EventPattern: {{source: [a]}}}}]
Roles:
- RoleName: {FORWARDER}
  AssumeRolePolicyDocument:
    Version: '2012-10-17'
    Statement: {{Effect: Allow, Action: 'sts:AssumeRole', Principal: {{Service: events.amazonaws.com}}}}
EventBus:
  Name: {BUS}
  Rules:
  - Name: {FORWARDER}
    EventPattern: {PATTERN}
    Targets: [{{Id: t, Arn: 'arn:aws:events:{TO}:{ACCOUNT}:event-bus/{BUS}', RoleArn: '{role}'}}]
"
    )
}

#[tokio::test(flavor = "multi_thread")]
async fn files_hold_the_settings_but_not_the_pairing() -> Outcome {
    let pair = Pair::start(1).await?;
    let (us, eu) = (pair.from.daemon()?, pair.to.daemon()?);
    fs::write(us.home().join("all.yaml"), settings(&pair.to.endpoints()[0]))?;
    check(
        us,
        &[
            ("mkdir in && cp all.yaml in && bascule plan in", 0, "steps that weaken protection: 2"),
            ("bascule apply in > said && grep -c 'starts unpaired' said | grep -x 2", 0, "2"),
            ("bascule plan in", 0, "nothing to do"),
        ],
    )?;
    save_token(us, &["region", "link", "token", TO], &[eu])?;
    check(eu, &[("bascule region link accept - --bus orders < token", 0, "created")])?;
    pair.paired().await?;
    check(
        us,
        &[
            ("bascule region link pause eu-west-1 | grep -c paused", 0, "2"),
            ("bascule export out && bascule plan out", 0, "nothing to do"),
            ("cat out/region-links.yaml out/region-acceptances.yaml > all && ! grep -i 'pause\\|peer' all", 0, ""),
            ("sed 's/Buses: .orders., //' all.yaml > in/all.yaml; bascule apply in", 0, "allows every bus"),
            ("bascule plan in", 0, "nothing to do"),
            ("bascule region link list | grep -c ' PAUSED '", 0, "2"),
            ("bascule region link resume eu-west-1 && bascule region link list", 0, " PAIRED "),
            ("sed 's/Buses: .orders.,/Buses: [],/' all.yaml > in/all.yaml; bascule plan in", 2, "at least one"),
            ("echo 'Queues: []' > in/all.yaml; bascule plan in --prune > said; ! grep 'region link' said", 0, ""),
        ],
    )?;
    // Another account cannot read links, and does not need to.
    let member = "bascule account create 000000000002 --name shop &&
        eval \"$(bascule role assume arn:aws:iam::000000000002:role/OrganizationAccountAccessRole --export)\" &&
        bascule export theirs && test ! -e theirs/region-links.yaml && bascule apply theirs";
    check(us, &[(member, 0, "nothing to do")])
}
