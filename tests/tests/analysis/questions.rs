//! Tests each question of `bascule analyze` against what the daemon really allows.

use anyhow::ensure;
use bascule_api::iam::v1::ListAccessRequest;
use bascule_api::v1::{CreatePipeRequest, ListQueuesRequest, SendMessageEntry, SendMessageRequest, Target};
use bascule_tests::Outcome;
use bascule_tests::client::{entry, reason, target};
use bascule_tests::principals::{ACCOUNT, allow, document, trust};
use serde_json::json;

use super::fixture::{BUS, Fixture, OTHER, admit};

#[tokio::test(flavor = "multi_thread")]
async fn who_can_lists_own_principals_and_only_the_ids_of_other_accounts() -> Outcome {
    let fixture = Fixture::start().await?;
    let principals = &fixture.principals;
    let shop = json!({"Statement": {"Effect": "Allow", "Action": "events:Put*", "Resource": "*", "Condition": {"StringLike": {"events:source": "shop.?*"}}}});
    let shop = principals.user("shop", &shop.to_string()).await?;
    principals.user("barred", &document(&[("Allow", "events:PutEvents", BUS), ("Deny", "events:*", "*")])).await?;
    let other = principals.account(OTHER, "").await?;
    principals.user_by(&other, "hidden", &allow("*", "*")).await?;
    fixture.cli(&format!("bus permission add default --statement-id s --principal {OTHER}"), 0)?;

    let expected = ["OTHER_ACCOUNT default", "ALLOWED administrator", "ALLOWED shop"];
    let found = fixture.finds(&format!("who-can events:putevents {BUS}"), &expected)?;
    ensure!(!json!(found).to_string().contains("hidden"));
    let source = found[2]["Examples"][0]["ContextEntries"][0]["Values"][0].as_str().unwrap_or_default();
    shop.put_one(entry(source, "t", "{}")).await?;

    let first = ListAccessRequest {
        action_name: "events:PutEvents".to_owned(),
        resource_arn: BUS.to_owned(),
        page_size: 1,
        ..Default::default()
    };
    let (mut request, mut counts) = (first.clone(), Vec::new());
    for _ in 0..5 {
        let page = principals.operator().session().analysis().list_access(request.clone()).await?.into_inner();
        counts.push(page.findings.len());
        request.page_token = page.next_page_token;
    }
    ensure!(counts == [1, 1, 0, 1, 0] && request.page_token.is_empty(), "{counts:?}");
    let foreign = other.session().analysis().list_access(first.clone()).await;
    ensure!(foreign.is_err_and(|status| status.message().contains("in your account")));
    ensure!(shop.session().analysis().list_access(first).await.is_err_and(|status| reason(&status) == "ACCESS_DENIED"));

    fixture.finds("who-can sts:AssumeRole role/missing", &[])?;
    fixture.refused(&format!("analyze who-can events:* {BUS}"), "without wildcards")?;
    fixture.refused(&format!("analyze who-can sqs:SendMessage {BUS}"), "does not apply")?;
    fixture.refused("analyze statements user/missing", "RESOURCE_NOT_FOUND")?;
    fixture.finds("statements", &["ALWAYS_DENIED barred"])?;
    fixture.finds("external --ignore OTHER_ACCOUNT", &[])?;
    fixture.cli("bus permission add default --statement-id t --principal 444455556666", 0)?;
    fixture.finds("external", &["OUTSIDE_ORGANIZATION default"]).map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn files_are_compared_offline_and_with_the_stored_policy() -> Outcome {
    let fixture = Fixture::start().await?;
    let narrow = fixture.file("narrow", &admit(ACCOUNT, "events:PutEvents", BUS))?;
    let wide = fixture.file("wide", &admit("*", "events:PutEvents", BUS))?;
    fixture.finds(&format!("policy {narrow} --kind resource"), &[])?;
    fixture.finds(&format!("policy {narrow} --kind resource --account {OTHER}"), &["OTHER_ACCOUNT narrow"])?;
    fixture.finds(&format!("policy {wide} --kind resource"), &["PUBLIC_ACCESS wide"])?;
    fixture.finds(&format!("change {wide} --from {narrow} --kind resource"), &["NEW_ACCESS wide"])?;
    fixture.finds(&format!("change {narrow} --from {wide} --kind resource"), &[])?;
    fixture.cli(&format!("analyze policy {wide}"), 2)?;

    fixture.finds(&format!("policy {wide} --for {BUS}"), &["PUBLIC_ACCESS default"])?;
    fixture.finds(&format!("change {wide} --for {BUS}"), &["NEW_ACCESS default"])?;
    fixture.cli(&format!("bus policy put default --document {wide}"), 0)?;
    fixture.finds(&format!("change {wide} --for {BUS}"), &[])?;
    fixture.finds(&format!("change {wide} --from {narrow} --for {BUS}"), &["NEW_ACCESS default"])?;
    fixture.refused(&format!("analyze policy {} --for {BUS}", fixture.file("broken", "{")?), "POLICY_INVALID")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reported_escalation_works_and_its_rights_count_as_used() -> Outcome {
    let fixture = Fixture::start().await?;
    let operator = fixture.principals.operator();
    let queue = operator.queue("payouts").await?;
    operator.rule("default", "all", r#"{"source":["shop"]}"#).await?;
    let role = operator
        .role("sender", &trust(r#"{"Service":"events.amazonaws.com"}"#), &allow("sqs:SendMessage", &queue))
        .await?;
    let rights =
        [("Allow", "events:PutTargets", "*"), ("Allow", "events:PutEvents", "*"), ("Allow", "iam:PassRole", "*")];
    let developer = fixture.principals.user("developer", &document(&rights)).await?;
    fixture.principals.user("limited", &document(&rights[..2])).await?;
    let found = fixture.finds("escalation", &["PASS_ROLE_ESCALATION developer"])?;
    ensure!(found[0]["Examples"][2]["ResourceArn"] == queue, "{found:?}");
    fixture.finds("unused role/sender", &["UNUSED_ACCESS sender"])?;
    fixture.finds("unused user/developer", &["UNUSED_ACCESS developer"; 2])?;

    developer.targets("default", "all", vec![Target { role_arn: role, ..target("t", &queue) }]).await?;
    developer.put_one(entry("shop", "t", "{}")).await?;
    operator.drain_at_least("payouts", 1).await?;
    fixture.finds("unused role/sender", &[])?;
    fixture.finds("unused user/developer", &[])?;

    // A session's calls count for its role.
    let reader =
        operator.role("reader", &trust(&json!({"AWS": ACCOUNT}).to_string()), &allow("sqs:List*", "*")).await?;
    operator.assume(&reader, "night").await?.session().queues().list_queues(ListQueuesRequest::default()).await?;
    let found = fixture.finds("unused role/reader", &["UNUSED_ACCESS reader"])?;
    let unused = ": sqs:ListDeadLetterSourceQueues, sqs:ListMessageMoveTasks, sqs:ListQueueTags";
    ensure!(found[0]["Message"].as_str().is_some_and(|text| text.ends_with(unused)), "{found:?}");

    let scheduler = trust(r#"{"Service":"scheduler.amazonaws.com"}"#);
    operator.role("timer", &scheduler, &allow("sqs:SendMessage", &queue)).await?;
    fixture.principals.user("planner", &document(&[("Allow", "scheduler:CreateSchedule", "*"), rights[2]])).await?;
    fixture.finds("escalation", &["PASS_ROLE_ESCALATION developer", "PASS_ROLE_ESCALATION planner"])?;
    fixture.refused("analyze unused --days 9999", "3650")
}

#[tokio::test(flavor = "multi_thread")]
async fn a_reported_escalation_through_a_pipe_works() -> Outcome {
    let fixture = Fixture::start().await?;
    let operator = fixture.principals.operator();
    let (source, target) = (operator.queue("notes").await?, operator.queue("payouts").await?);
    let sends = document(&[("Allow", "sqs:*", &source), ("Allow", "sqs:SendMessage", &target)]);
    let role_arn = operator.role("piper", &trust(r#"{"Service":"pipes.amazonaws.com"}"#), &sends).await?;
    let rights = [("Allow", "sqs:*", &*source), ("Allow", "iam:PassRole", "*"), ("Allow", "pipes:CreatePipe", "*")];
    let developer = fixture.principals.user("developer", &document(&rights)).await?;
    // The role does not trust the service of rules.
    fixture.principals.user("router", &document(&[rights[0], rights[1], ("Allow", "events:PutTargets", "*")])).await?;
    fixture.principals.user("limited", &document(&[rights[0], rights[2]])).await?;
    let found = fixture.finds("escalation", &["PASS_ROLE_ESCALATION developer"])?;
    let names_pipe = found[0]["Message"].as_str().is_some_and(|text| text.contains("can add a pipe"));
    ensure!(names_pipe && found[0]["Examples"][2]["ResourceArn"] == target, "{found:?}");

    let pipe = CreatePipeRequest { name: "p".to_owned(), role_arn, source, target, ..Default::default() };
    developer.session().pipes().create_pipe(pipe).await?;
    let entries = vec![SendMessageEntry { body: "pay".to_owned(), ..Default::default() }];
    let message = SendMessageRequest { queue_name: "notes".to_owned(), entries, ..Default::default() };
    developer.session().queues().send_message(message).await?;
    operator.drain_at_least("payouts", 1).await.map(drop)
}
