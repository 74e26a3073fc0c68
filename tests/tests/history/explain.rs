//! Tests `bascule event explain` and `bascule event search` as a person uses them.

use std::collections::BTreeSet;
use std::process::Command;

use anyhow::{Context as _, ensure};
use bascule_api::v1::{
    EventOutcome, ExplainEventRequest, PutEventsRequestEntry, RemoveTargetsRequest, SearchEventsRequest, Target,
};
use bascule_tests::binaries::Program;
use bascule_tests::client::{Client, entry, reason, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::failures::{self, Failure, TARGET_ID, stage};
use bascule_tests::principals::{ACCOUNT, TestPrincipals, allow, document, trust};
use bascule_tests::regions::{self, Pair};
use bascule_tests::wait::{LONG_PAUSE, WAIT_TIMEOUT, until_every};
use bascule_tests::{Outcome, command};

const SHOP: &str = r#"{"source":["shop"]}"#;

/// Runs the CLI with its default output. Returns the exit code, and both streams.
fn run(daemon: &Daemon, line: &str) -> Outcome<(Option<i32>, String)> {
    let mut command = Command::new(Program::Command.find()?);
    let done = command.args(line.split(' ')).env("BASCULE_CONTEXT", daemon.context_path()).output()?;
    Ok((done.status.code(), String::from_utf8([done.stdout, done.stderr].concat())?))
}

/// Waits until `event explain` succeeds and prints all the parts.
async fn explains(daemon: &Daemon, arguments: &str, parts: &[&str]) -> Outcome<String> {
    let mut last = String::new();
    let probe = async || -> Outcome<_> {
        let (code, text) = run(daemon, &format!("event explain {arguments}"))?;
        last.clone_from(&text);
        Ok((code == Some(0) && parts.iter().all(|part| text.contains(part))).then_some(text))
    };
    let text = until_every(LONG_PAUSE * 3, &format!("the answer has {parts:?}"), WAIT_TIMEOUT * 2, probe).await;
    text.with_context(|| format!("the last answer:\n{last}"))
}

/// Runs the command that an answer recommends.
fn follow_advice(daemon: &Daemon, answer: &str, start: &str) -> Outcome {
    let advice = answer.split('`').filter_map(|part| part.strip_prefix("bascule ")).find(|it| it.starts_with(start));
    let (code, text) = run(daemon, advice.with_context(|| format!("no `{start}` in {answer}"))?)?;
    ensure!(code == Some(0), "{advice:?}: {text}");
    Ok(())
}

fn bus_arn(name: &str) -> String {
    format!("arn:aws:events:us-east-1:{ACCOUNT}:event-bus/{name}")
}

const fn cause(failure: Failure) -> &'static [&'static str] {
    match failure {
        Failure::Typo => &["(PATTERN_MISMATCH)", r#"`detail-type`: expected ["OrderPlacd"], found "OrderPlaced""#],
        Failure::RuleDisabled => &["(RULE_DISABLED)"],
        Failure::WrongBus => &["(OTHER_BUS_MATCHES)", "-new`"],
        Failure::NoPermission => &["(PERMISSION_DENIED)", "sqs:SendMessage"],
        Failure::TargetFails => &["(RETRYING)", "attempt 1, ", "HTTP 503", "the next attempt is due"],
        Failure::TargetRefuses => &["DEAD_LETTERED on", "(TARGET_REFUSED)", "HTTP 400"],
        Failure::Paused => &["(TARGET_PAUSED)"],
        Failure::MissingQueue => &["(TARGET_MISSING)", "` does not exist"],
        Failure::KeyDisabled => &["(KEY_UNAVAILABLE)", "` is disabled"],
        Failure::BadTransformer => &["(TRANSFORM_FAILED)", "not valid JSON"],
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cli_alone_names_the_cause_of_ten_failures_and_its_advice_works() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    let mut all = Vec::new();
    for failure in failures::ALL {
        all.push((failure, Box::pin(stage(&client, &daemon, failure)).await?));
    }
    for (failure, staged) in &all {
        let id = &staged.event_id;
        let answer = explains(&daemon, id, cause(*failure)).await?;
        println!("{failure:?}:\n{answer}");
        let rule = format!("why: Rule `{}`", staged.rule);
        ensure!(answer.contains(&rule) && answer.contains("put by arn:aws:"), "{answer}");
        match failure {
            Failure::Paused => {
                follow_advice(&daemon, &answer, "target resume")?;
                explains(&daemon, id, &["DELIVERED on"]).await?;
            }
            Failure::MissingQueue => {
                client.queue(&staged.rule).await?;
                follow_advice(&daemon, &answer, "dead-letter redrive")?;
                explains(&daemon, id, &["DELIVERED on", "DEAD_LETTERED", "sent again"]).await?;
            }
            Failure::RuleDisabled => {
                follow_advice(&daemon, &answer, "rule enable")?;
                explains(&daemon, id, &["(RULE_CHANGED)"]).await?;
            }
            Failure::NoPermission => {
                let (event_bus_name, rule, ids) = (staged.bus.clone(), staged.rule.clone(), vec![TARGET_ID.to_owned()]);
                let request = RemoveTargetsRequest { event_bus_name, rule, ids, ..Default::default() };
                client.session().targets().remove_targets(request).await?;
                explains(&daemon, id, &["CANCELLED on", "(TARGET_REMOVED)", TARGET_ID]).await?;
            }
            _ => {}
        }
    }
    let unknown = "00000000-0000-4000-8000-000000000000";
    let (code, text) = run(&daemon, &format!("event explain {unknown}"))?;
    ensure!(code == Some(1) && text.contains("reaches back to") && text.contains("were asked: default, "), "{text}");
    let (_, text) = run(&daemon, &format!("event get {unknown}"))?;
    ensure!(text.contains("`bascule event explain ID`"), "{text}");
    for (arguments, error) in [("x", "must be a UUID"), (&*format!("{unknown} --bus gone"), "`gone` does not exist")] {
        let (code, text) = run(&daemon, &format!("event explain {arguments}"))?;
        ensure!(code == Some(3) && text.contains(error), "{text}");
    }
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn an_event_is_followed_to_the_next_bus_and_its_text_stays_text() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    let service = trust(r#"{"Service":"events.amazonaws.com"}"#);
    let role_arn = client.role("hop", &service, &allow("events:PutEvents", "*")).await?;
    let mut index = 0;
    for (from, to) in [("default", "second"), ("second", "third")] {
        client.bus(to).await?;
        client.rule(from, to, SHOP).await?;
        index =
            client.targets(from, to, vec![Target { role_arn: role_arn.clone(), ..target(to, &bus_arn(to)) }]).await?;
    }
    let id = client.put_after(index, entry("shop", "\u{1b}[2J\u{202e}\nDELIVERED", "{}")).await?;
    let parts = ["DEAD_LETTERED on the bus `second` (HOP_LIMIT)", "forwarded by arn:", "put by arn:"];
    for arguments in [id.clone(), format!("{id} --bus default"), format!("{id} --rule second -o wide")] {
        let answer = explains(&daemon, &arguments, &parts).await?;
        ensure!(answer.contains(r"\u{1b}[2J") && !answer.contains(['\u{1b}', '\u{202e}']), "{answer:?}");
    }
    let (_, list) = run(&daemon, "event search")?;
    ensure!(list.contains(&id) && !list.contains(['\u{1b}', '\u{202e}']), "{list:?}");
    let json = command::run_json(&daemon, &["event", "explain", &id])?;
    let first = &json["Buses"][0]["Arrivals"][0]["Deliveries"][0];
    ensure!(json["Reason"] == "HOP_LIMIT" && first["ForwardedToArn"] == bus_arn("second"), "{json}");

    let changed = command::run_json(&daemon, &["bus", "update", "default", "--region-only"])?;
    let index = changed["ControlIndex"].as_u64().unwrap_or_default();
    let id = client.put_after(index, entry("shop", "Order", "{}")).await?;
    explains(&daemon, &id, &["PENDING on the bus `default` (REGION_ONLY)"]).await?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forwarder_says_where_the_event_went_or_why_it_waits() -> Outcome {
    let pair = Box::pin(Pair::start(1)).await?;
    Box::pin(pair.link()).await?;
    let index = Box::pin(pair.forward()).await?;
    let (near, far) = (pair.from.daemon()?, pair.to.daemon()?);
    let put = async || pair.from.client.put_after(index, regions::order("placed", "{}")).await;
    let id = put().await?;
    let answer = explains(near, &id, &["(FORWARDED)", regions::TO]).await?;
    explains(far, &id, &["(DELIVERED)", "forwarded by arn:"]).await?;
    follow_advice(far, &answer, "event explain")?;
    pair.cut();
    let id = put().await?;
    explains(near, &id, &["(REGION_UNREACHABLE)"]).await?;
    pair.revoke_link().await?;
    explains(near, &id, &["(LINK_UNUSABLE)"]).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn values_and_other_buses_need_their_own_rights() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let operator = principals.operator();
    operator.queued("paid", r#"{"source":["shop"],"detail":{"card":["none"]}}"#).await?;
    operator.bus("private").await?;
    operator.rule("private", "hidden", SHOP).await?;
    let queue = operator.queue("q").await?;
    operator.targets("private", "hidden", vec![target("q", &queue)]).await?;
    let event_id = operator.put_one(entry("shop", "Order", r#"{"card":"marker-4111"}"#)).await?;
    explains(&daemon, &event_id, &["UNMATCHED on"]).await?;
    let (history, bus) = ("bascule:ReadEventHistory", bus_arn("default"));
    let rows = [
        ("narrow", allow(history, &bus), Some((false, false))),
        ("wide", allow(history, "*"), Some((false, true))),
        ("reader", document(&[("Allow", history, &bus), ("Allow", "bascule:GetEvent", &bus)]), Some((true, false))),
        ("wildcards", document(&[("Allow", "events:*", "*"), ("Allow", "bascule:Get*", "*")]), None),
    ];
    for (name, policy, expected) in rows {
        let user = principals.user(name, &policy).await?;
        let request = ExplainEventRequest { event_id: event_id.clone(), ..Default::default() };
        let answer = user.session().event_history().explain_event(request).await;
        let text = answer.map_or_else(|status| reason(&status), |answer| format!("{:?}", answer.into_inner()));
        let seen = text.contains("detail.card").then(|| (text.contains("marker-4111"), text.contains("hidden")));
        ensure!(seen == expected && (seen.is_some() || text == "ACCESS_DENIED"), "{name}: {text}");
    }
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_search_filters_pages_and_refuses_bad_input() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    client.queued("orders", SHOP).await?;
    let events = [("shop", "Placed"), ("shop", "Paid"), ("shpo", "Placed"), ("other", "Paid")];
    let entries: Vec<PutEventsRequestEntry> = events.iter().map(|(source, kind)| entry(source, kind, "{}")).collect();
    let ids = client.put(entries).await?;
    let search = |flags: &str| -> Outcome<(BTreeSet<usize>, Option<String>)> {
        let line = format!("event search {flags}");
        let json = command::run_json(&daemon, &line.split_whitespace().collect::<Vec<_>>())?;
        let found = json["Events"].as_array().context("no list")?.iter();
        let found = found.filter_map(|event| ids.iter().position(|id| event["EventId"] == *id));
        Ok((found.collect(), json["NextToken"].as_str().map(str::to_owned)))
    };
    until_every(LONG_PAUSE, "all are listed", WAIT_TIMEOUT, async || Ok((search("")?.0.len() == 4).then_some(())))
        .await?;
    let rows: [(&str, &[usize]); 6] = [
        ("--source shop", &[0, 1]),
        ("--detail-type Placed --outcome UNMATCHED", &[2]),
        ("--outcome dead-lettered,delivered", &[0, 1]),
        ("--from 2001-01-01", &[0, 1, 2, 3]),
        ("--to 2001-01-01", &[]),
        ("--source sho", &[]),
    ];
    for (flags, expected) in rows {
        assert_eq!(Vec::from_iter(search(flags)?.0), expected, "{flags}");
    }
    assert!(search(&format!("--source {}", "x".repeat(300)))?.0.is_empty());
    let (first, token) = search("--from 1d --limit 3")?;
    let page_token = token.context("no token")?;
    let (rest, token) = search(&format!("--from 1d --page-token {page_token}"))?;
    assert_eq!((first.len(), rest.len(), first.is_disjoint(&rest), token), (3, 1, true, None));
    let time = |ms| Some(bascule_api::time::timestamp(bascule_model::time::Millis(ms)));
    let refused = [
        (SearchEventsRequest { source: "shop".to_owned(), page_token, ..Default::default() }, "PAGE_TOKEN_INVALID"),
        (SearchEventsRequest { source: "x".repeat(1_048_577), ..Default::default() }, "VALIDATION_FAILED"),
        (
            SearchEventsRequest { outcomes: vec![EventOutcome::Unknown.into()], ..Default::default() },
            "VALIDATION_FAILED",
        ),
        (SearchEventsRequest { start_time: time(2), end_time: time(1), ..Default::default() }, "VALIDATION_FAILED"),
    ];
    for (request, expected) in refused {
        let status = client.session().event_history().search_events(request).await.err().context(expected)?;
        assert_eq!(reason(&status), expected, "{status:?}");
    }
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pending_event_is_explained_without_its_history() -> Outcome {
    let daemon = Daemon::start(&Options::small().set("history.max_mib=0"))?;
    let client = Client::operator(&daemon).await?;
    let staged = Box::pin(stage(&client, &daemon, Failure::Paused)).await?;
    explains(&daemon, &staged.event_id, &["(TARGET_PAUSED)", "OrderPlaced", "The history lacks this event"]).await?;
    let id = client.put_one(entry("shop", "Order", "{}")).await?;
    let (code, text) = run(&daemon, &format!("event explain {id}"))?;
    ensure!(code == Some(1) && text.contains("(HISTORY_INCOMPLETE)") && text.contains("history.max_mib"), "{text}");
    daemon.end()
}
