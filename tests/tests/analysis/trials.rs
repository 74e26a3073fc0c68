//! Tests `bascule pattern try` and `bascule policy try` on events and calls that a daemon has really seen.

use anyhow::ensure;
use bascule_api::iam::v1::{CreateUserRequest, TryPolicyRequest};
use bascule_api::v1::{ListQueuesRequest, PutEventsRequestEntry, TryPatternRequest};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry, reason};
use bascule_tests::principals::{ACCOUNT, allow, document, trust};
use serde_json::{Value, json};

use super::fixture::{BUS, Fixture, OTHER, admit};

/// Runs a trial, and checks its groups. Each is given as the values of `members` that it has.
fn check(fixture: &Fixture, line: &str, code: i32, members: &[&str], expected: &[&str]) -> Outcome<Value> {
    let found = fixture.cli(line, code)?;
    let brief = |group: &Value| {
        let values = members.iter().filter_map(|name| group.get(*name));
        values.map(|value| value.to_string().replace('"', "")).collect::<Vec<_>>().join(" ")
    };
    let groups: Vec<String> = found["Groups"].as_array().into_iter().flatten().map(brief).collect();
    ensure!(groups == expected, "{line}: {groups:?} in {found}");
    Ok(found)
}

fn try_policy(fixture: &Fixture, draft: &str, place: &str, expected: &[&str]) -> Outcome<Value> {
    let line = format!("policy try {} --for {place}", fixture.file("draft.json", &draft.replace(',', ",\r\n"))?);
    check(fixture, &line, i32::from(!expected.is_empty()), &["Result", "ActionName", "CallCount"], expected)
}

async fn list_queues(client: &Client) -> bool {
    client.session().queues().list_queues(ListQueuesRequest::default()).await.is_ok()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pattern_trial_reads_recent_and_archived_events() -> Outcome {
    let fixture = Fixture::start().await?;
    let operator = fixture.principals.operator();
    operator.queued("paid", r#"{"detail":{"state":["paid"]}}"#).await?;
    operator.archive("kept", BUS, "").await?;
    let order =
        |source: &str, state: &str| entry(source, "order", &json!({"state": state, "card": "4111-x"}).to_string());
    operator.put(vec![order("shop", "paid"), order("shop", "sent"), order("shop", "sent")]).await?;
    let lost = operator.put_one(order("shpo", "paid")).await?;
    operator.put_one(order("mail", "new")).await?;

    let file =
        fixture.file("pattern.json", "{\"source\":[\"shop\"],\r\n\"detail\":{\"state\":[\"paid\",\"sent\"]}}")?;
    let (line, members) = (format!("pattern try --pattern @{file}"), ["Result", "Reason", "EventCount"]);
    for source in ["--bus default", "--archive kept"] {
        let expected = ["MATCHED 3", "GAINED 2", "LOST 1", "NEAR_MISS source 1"];
        let found = check(&fixture, &format!("{line} {source} --rule paid"), 1, &members, &expected)?;
        let example = &found["Groups"][2]["Examples"][0];
        ensure!(found["ExaminedCount"] == 5 && example["EventId"] == lost, "{found}");
        ensure!(example["Mismatch"] == r#"`source`: expected ["shop"], found "shpo""#, "{found}");
        ensure!(example["Fields"]["detail.state"] == r#""paid""# && !found.to_string().contains("4111-x"), "{found}");
        let all =
            fixture.cli(&format!(r#"pattern try --pattern {{"detail-type":["order"]}} {source} --limit 2"#), 0)?;
        ensure!(all["MatchedCount"] == 2 && all["LimitReached"] == true, "{all}");
        check(&fixture, &format!("{line} {source} --to 2001-01-01"), 1, &members, &[])?;
    }

    // No rule or archive keeps the events of this bus.
    operator.bus("idle").await?;
    let idle = PutEventsRequestEntry { event_bus_name: "idle".to_owned(), ..order("shop", "paid") };
    operator.put(vec![idle; 3]).await?;
    let event_pattern = r#"{"source":["shop"]}"#.to_owned();
    let first =
        TryPatternRequest { event_pattern, event_bus_name: "idle".to_owned(), page_size: 2, ..Default::default() };
    let (mut request, mut matched) = (first.clone(), 0);
    loop {
        let page = operator.session().rules().try_pattern(request.clone()).await?.into_inner();
        matched += page.matched_count;
        if page.next_page_token.is_empty() {
            break;
        }
        request.page_token = page.next_page_token;
    }
    ensure!(matched == 3, "{matched}");

    let other = fixture.principals.account(OTHER, "").await?;
    let archive_name = BUS.replace("event-bus/default", "archive/kept");
    for (client, request, expected) in [
        (operator, TryPatternRequest { event_bus_name: String::new(), ..request }, "PAGE_TOKEN_INVALID"),
        (operator, TryPatternRequest { event_pattern: String::new(), ..first.clone() }, "VALIDATION_FAILED"),
        (operator, TryPatternRequest { event_pattern: "{".to_owned(), ..first.clone() }, "EVENT_PATTERN_INVALID"),
        (operator, TryPatternRequest { page_size: 1_001, ..first.clone() }, "VALIDATION_FAILED"),
        (&other, TryPatternRequest { event_bus_name: BUS.to_owned(), ..first.clone() }, "ACCESS_DENIED"),
        (&other, TryPatternRequest { archive_name, ..first }, "ACCESS_DENIED"),
    ] {
        let found = client.session().rules().try_pattern(request.clone()).await.map_err(|status| reason(&status));
        ensure!(found.as_ref().is_err_and(|found| found == expected), "{request:?}: {found:?}");
    }
    fixture.refused(&format!("{line} --rule missing"), "RESOURCE_NOT_FOUND")?;
    fixture.refused(&format!("{line} --archive missing"), "RESOURCE_NOT_FOUND")?;
    fixture.refused(&format!("{line} --archive kept --bus idle --rule paid"), "whose events the archive keeps")?;
    fixture.refused(&format!("{line} --from 2002-01-01 --to 2001-01-01"), "after the start time")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_policy_trial_decides_the_calls_of_users_and_roles_again() -> Outcome {
    let fixture = Fixture::start().await?;
    let (principals, put) = (&fixture.principals, allow("events:PutEvents", "*"));
    let shop = principals.user("shop", &put).await?;
    for _ in 0..4 {
        shop.put_one(entry("shop", "order", "{}")).await?;
    }
    ensure!(!list_queues(&shop).await);

    let (place, list) = ("user/shop --name test", allow("sqs:ListQueues", "*"));
    let found = try_policy(&fixture, &list, place, &["DENIED events:PutEvents 4", "ALLOWED sqs:ListQueues 1"])?;
    let examples = found["Groups"][0]["Examples"].as_array().map(Vec::len);
    ensure!(found["CallCount"] == 5 && found["DeniedCount"] == 4 && examples == Some(3), "{found}");
    ensure!(!found["Coverage"].to_string().contains("1970-"), "the logs are younger than that: {found}");
    try_policy(&fixture, &list, "user/shop --name added", &["ALLOWED sqs:ListQueues 1"])?;
    try_policy(&fixture, &list, &format!("{place} --management-only"), &["ALLOWED sqs:ListQueues 1"])?;
    try_policy(&fixture, &list, &format!("{place} --to 2001-01-01"), &[])?;
    let some = try_policy(&fixture, &allow("a:B", "*"), &format!("{place} --limit 2"), &["DENIED events:PutEvents 2"])?;
    ensure!(some["Coverage"][1]["LimitReached"] == true && some["Coverage"][0]["LimitReached"] == false, "{some}");
    let put_if = |condition: Value| {
        json!({"Statement": {"Effect": "Allow", "Action": "events:*", "Resource": "*", "Condition": condition}})
            .to_string()
    };
    try_policy(&fixture, &put_if(json!({"IpAddress": {"aws:SourceIp": "127.0.0.0/8"}})), place, &[])?;
    try_policy(
        &fixture,
        &put_if(json!({"NotIpAddress": {"aws:SourceIp": "127.0.0.0/8"}})),
        place,
        &["DENIED events:PutEvents 4"],
    )?;
    let by_source = put_if(json!({"StringEquals": {"events:source": "shop"}}));
    let found = try_policy(&fixture, &by_source, place, &["UNDECIDED events:PutEvents 4"])?;
    ensure!(found["Groups"][0]["Reason"].to_string().contains("`events:source`"), "{found}");
    // Nothing was stored, and the draft does what its trial said once it is.
    ensure!(!list_queues(&shop).await);
    principals.operator().allow("shop", &list).await?;
    ensure!(list_queues(&shop).await && shop.put_one(entry("shop", "order", "{}")).await.is_err());

    let role = principals.operator().role("night", &trust(&format!(r#"{{"AWS":"{ACCOUNT}"}}"#)), "").await?;
    fixture.cli(&format!("policy create lister --document {}", fixture.file("lister.json", &list)?), 0)?;
    fixture.cli(&format!("role attach night arn:aws:iam::{ACCOUNT}:policy/lister"), 0)?;
    ensure!(list_queues(&principals.operator().assume(&role, "shift").await?).await);
    let deny = document(&[("Deny", "sqs:*", "*")]);
    try_policy(&fixture, &deny, "role/night --name added", &["DENIED sqs:ListQueues 1"])?;
    try_policy(&fixture, &put, "policy/lister", &["DENIED sqs:ListQueues 1"])?;
    try_policy(&fixture, &trust(r#"{"Service":"events.amazonaws.com"}"#), "role/night", &["DENIED sts:AssumeRole 1"])?;

    let line = format!("policy try {} --for", fixture.file("put.json", &put)?);
    fixture.refused(&format!("{line} user/shop"), "it has: test")?;
    fixture.refused(&format!("{line} user/missing --name test"), "RESOURCE_NOT_FOUND")?;
    fixture.refused(&format!("{line} {BUS} --name test"), "unless the subject is a user or role")?;
    fixture.refused(&format!("{line} {BUS}"), "POLICY_INVALID")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_policy_trial_shows_only_the_own_side_of_calls_between_accounts() -> Outcome {
    let fixture = Fixture::start().await?;
    let other = fixture.principals.account(OTHER, "").await?;
    let guest = Client::connect(&fixture.principals.user_by(&other, "guest", &allow("*", "*")).await?).await?;
    let to_bus = || PutEventsRequestEntry { event_bus_name: BUS.to_owned(), ..entry("guest", "order", "{}") };
    ensure!(guest.put_one(to_bus()).await.is_err() && list_queues(&guest).await);
    let open = admit(OTHER, "events:PutEvents", BUS);
    try_policy(&fixture, &open, BUS, &["ALLOWED events:PutEvents 1"])?;

    fixture.cli(&format!("bus permission add default --statement-id s --principal {OTHER}"), 0)?;
    guest.put_one(to_bus()).await?;
    try_policy(&fixture, &open, BUS, &[])?;
    let found = try_policy(&fixture, &admit("444455556666", "events:*", BUS), BUS, &["DENIED events:PutEvents 2"])?;
    ensure!(!found.to_string().contains("ListQueues"), "{found}");
    // Neither side can probe the other's tags.
    let if_untagged = |key: &str| json!({"Effect": "Allow", "Action": "events:*", "Resource": BUS, "Condition": {"Null": {key: "true"}}});
    let mut statement = if_untagged("aws:PrincipalTag/team");
    statement["Principal"] = json!({"AWS": OTHER});
    try_policy(&fixture, &json!({"Statement": statement}).to_string(), BUS, &["UNDECIDED events:PutEvents 2"])?;
    let request = TryPolicyRequest {
        document: json!({"Statement": if_untagged("aws:ResourceTag/team")}).to_string(),
        subject_arn: format!("arn:aws:iam::{OTHER}:user/guest"),
        policy_name: "test".to_owned(),
        data_calls: true,
        ..Default::default()
    };
    let found = other.session().analysis().try_policy(request.clone()).await?.into_inner();
    ensure!((found.call_count, found.undecided_count) == (1, 1), "{found:?}");
    let foreign = fixture.principals.operator().session().analysis().try_policy(request).await;
    ensure!(foreign.is_err_and(|status| status.message().contains("in your account")));

    // The same name in another account is another user.
    let user = CreateUserRequest { user_name: "guest".to_owned(), ..Default::default() };
    fixture.principals.operator().session().users().create_user(user).await?;
    let found = try_policy(&fixture, &allow("*", "*"), "user/guest --name test", &[])?;
    ensure!(found["CallCount"] == 0, "{found}");
    Ok(())
}
