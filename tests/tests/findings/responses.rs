//! Tests the shipped rules: what they answer, what they leave alone, and what the audit log then shows.

use std::fs;

use anyhow::{Context as _, ensure};
use bascule_api::v1::{
    CreateWebhookSourceRequest, DescribeWebhookSourceRequest, ImportFindingsRequest, PutPermissionRequest, Target,
    WebhookPreset,
};
use bascule_tests::client::{Client, entry, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{ACCOUNT, TestPrincipals, allow, document, trust};
use bascule_tests::repository::in_repository;
use bascule_tests::wait::{self, LONG_PAUSE, WAIT_TIMEOUT};
use bascule_tests::{Outcome, audit, command};
use serde_json::{Value, json};

use super::{Inbox, Key, WITH_AWS, cli};

const SHIPPED: &str = "deploy/findings";
const EVENTS: &str = "arn:aws:events:us-east-1:000000000000";
const RESPONSE: &str = "arn:aws:bascule:us-east-1:000000000000:target/response";
const SERVICE: &str = r#"{"Service":"events.amazonaws.com"}"#;
/// The threshold of the shipped detector.
const DENIALS: usize = 20;

fn start() -> Outcome<Daemon> {
    let daemon = Daemon::start(&Options::small().set(WITH_AWS))?;
    let applied = command::run(&daemon, &["apply", &in_repository(SHIPPED).to_string_lossy()])?;
    ensure!(applied.code == Some(0) && !applied.errors.contains("warning"), "{applied:?}");
    Ok(daemon)
}

fn asff(kind: &str, id: &str, severity: &str) -> Value {
    json!({
        "SchemaVersion": "2018-10-08", "Id": "f", "ProductArn": "scanner", "GeneratorId": "g", "AwsAccountId": ACCOUNT,
        "CreatedAt": "2026-01-01T00:00:00Z", "UpdatedAt": "2026-01-01T00:00:00Z", "Title": "Leak", "Description": "d",
        "Types": ["Exposure"], "Severity": {"Label": severity}, "Resources": [{"Type": kind, "Id": id}],
    })
}

fn ocsf(resource: &str, actor: &str) -> Value {
    json!({
        "class_uid": 2004, "activity_id": 1, "time": 1_767_225_600_000_u64, "severity_id": 5,
        "metadata": {"version": "1.3.0", "product": {"name": "scanner"}}, "resources": [{"uid": resource}],
        "finding_info": {"uid": "f", "types": ["Abuse"]}, "evidences": [{"actor": {"user": {"uid": actor}}}],
    })
}

async fn import(client: &Client, finding: &Value) -> Outcome {
    let request = ImportFindingsRequest { findings: vec![finding.to_string()], ..Default::default() };
    let response = client.session().findings().import_findings(request).await?.into_inner();
    ensure!(response.failed_entry_count == 0, "{response:?}");
    Ok(())
}

/// Waits for the record of a response's call that succeeded.
async fn response_record(client: &Client, operation: &str) -> Outcome<Value> {
    let found = wait::until_every(LONG_PAUSE, operation, WAIT_TIMEOUT, async || {
        let records = audit::lookup(client.session(), &[("EventName", operation)]).await?;
        Ok(records.into_iter().find(|it| it["errorCode"].is_null() && it["additionalEventData"]["raftIndex"].is_u64()))
    });
    let found = found.await;
    ensure!(found.is_ok(), "{found:?}; dead letters: {:?}", client.dead_letters("default").await?);
    found
}

async fn dead_letter(client: &Client, message: &str) -> Outcome {
    let found = wait::until_every(LONG_PAUSE, message, WAIT_TIMEOUT, async || {
        Ok(client.dead_letters("default").await?.iter().any(|it| it.error_message.contains(message)).then_some(()))
    });
    let found = found.await;
    ensure!(found.is_ok(), "{found:?}; dead letters: {:?}", client.dead_letters("default").await?);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_misused_key_is_deactivated_and_the_audit_log_shows_why() -> Outcome {
    let (daemon, mut inbox) = (start()?, Inbox::default());
    let client = Client::operator(&daemon).await?;
    let (stolen, known) = (Key::create(&client, "stolen", &[]).await?, Key::create(&client, "known", &[]).await?);
    let exempt = Key::create(&client, "exempt", &[("AutomaticResponse", "off")]).await?;

    let only_the_id = Key { secret: "0".repeat(40), ..known.clone() };
    for _ in 0..DENIALS {
        let reply = only_the_id.call(&daemon).await?;
        ensure!(reply.contains("signature"), "{reply}");
    }
    exempt.be_denied(&daemon, DENIALS).await?;
    stolen.be_denied(&daemon, DENIALS).await?;

    let finding = inbox.expect(&client, "RepeatedDenials", "user/stolen").await?;
    ensure!(finding["detail"]["accessKeyId"] == stolen.id && finding["source"] == "bascule.security", "{finding}");
    let record = response_record(&client, "UpdateAccessKey").await?;
    ensure!(!stolen.is_active(&client).await? && stolen.call(&daemon).await?.contains("security token"));
    dead_letter(&client, "user/exempt").await?;
    ensure!(exempt.is_active(&client).await? && known.is_active(&client).await?);
    ensure!(inbox.all("RepeatedDenials", "user/known").is_empty(), "a key's id was enough for a finding");

    let (who, id) = (&record["userIdentity"], finding["id"].as_str().context("no id")?);
    ensure!(who["arn"] == format!("arn:aws:sts::{ACCOUNT}:assumed-role/findings-access-keys/{id}"), "{record}");
    ensure!(who["origin"] == format!("{EVENTS}:rule/findings-denied-key"), "{record}");
    ensure!(record["requestParameters"]["accessKeyId"] == stolen.id, "{record}");
    for (filter, operation, count) in [
        (format!("--access-key-id {} --error-code ACCESS_DENIED", stolen.id), "ListEventBuses", DENIALS),
        (format!("--username {id}"), "UpdateAccessKey", 1),
    ] {
        let shown = cli(&daemon, &format!("audit lookup {filter}"))?;
        let records = shown["Records"].as_array().context("no list")?;
        ensure!(records.len() == count && records.iter().all(|it| it.to_string().contains(operation)), "{shown}");
    }

    // The next change is reported, so the response's own change would have been too.
    cli(&daemon, &format!("key enable {} --user stolen", stolen.id))?;
    Key::create(&client, "last", &[]).await?;
    inbox.expect(&client, "AccessKeyChanged", "user/last").await?;
    let changes = inbox.all("AccessKeyChanged", "user/stolen");
    ensure!(changes.len() == 2 && stolen.is_active(&client).await?, "{changes:#?}");
    ensure!(
        command::run(&daemon, &["plan", &in_repository(SHIPPED).to_string_lossy(), "--detailed-exitcode"])?.code
            == Some(0)
    );
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn imported_findings_are_stored_once_and_the_serious_ones_are_answered() -> Outcome {
    let (daemon, mut inbox) = (start()?, Inbox::default());
    let client = Client::operator(&daemon).await?;
    let (leaked, minor) = (Key::create(&client, "leaked", &[]).await?, Key::create(&client, "minor", &[]).await?);
    let source = CreateWebhookSourceRequest {
        name: "code".to_owned(),
        event_bus_arn: format!("{EVENTS}:event-bus/default"),
        source: "github".to_owned(),
        preset: WebhookPreset::Github.into(),
        ..Default::default()
    };
    client.session().webhook_sources().create_webhook_source(source).await?;
    let findings = json!({"Findings": [
        asff("AwsIamAccessKey", &minor.id, "LOW"),
        asff("AwsIamAccessKey", &format!("AWS::IAM::AccessKey:{}", leaked.id), "CRITICAL"),
        asff("Other", "x", "severe"),
        ocsf(&format!("{EVENTS}:webhook-source/code"), ""),
    ]});
    let file = daemon.home().join("findings.json");
    fs::write(&file, format!("\u{feff}{findings:#}"))?;
    for is_repeat in [false, true] {
        let said = command::run(&daemon, &["finding", "import", &file.to_string_lossy()])?;
        let shown: Value = serde_json::from_str(&said.output).with_context(|| format!("{said:?}"))?;
        ensure!(said.code == Some(1) && shown["FailedEntryCount"] == 1, "{said:?}");
        ensure!(shown["Entries"][2].to_string().contains("`Severity.Label`"), "{shown}");
        ensure!((shown["Entries"][1]["IsRepeat"] == true) == is_repeat, "{shown}");
    }

    response_record(&client, "UpdateAccessKey").await?;
    ensure!(!leaked.is_active(&client).await? && minor.is_active(&client).await?);
    response_record(&client, "UpdateWebhookSource").await?;
    let request = DescribeWebhookSourceRequest { name: "code".to_owned(), ..Default::default() };
    let source = client.session().webhook_sources().describe_webhook_source(request).await?.into_inner();
    ensure!(source.webhook_source.is_some_and(|it| it.paused));
    let event = inbox.expect(&client, "Exposure", &leaked.id).await?;
    let detail = &event["detail"];
    ensure!(event["source"] == "bascule.findings" && detail["original"] == findings["Findings"][1], "{event}");
    ensure!(detail["importedBy"].as_str().is_some_and(|it| it.contains(":user/")), "{event}");
    ensure!(inbox.all("Exposure", "").len() == 2, "{:#?}", inbox.0);

    // The shipped role may make this call, and only the source is missing.
    import(&client, &ocsf("arn:aws:events:us-east-1::event-source/aws.partner/shop/orders", "")).await?;
    dead_letter(&client, "does not exist").await?;
    daemon.end()
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_real_event_of_the_own_account_triggers_a_response() -> Outcome {
    let daemon = start()?;
    let principals = TestPrincipals::of(&daemon).await?;
    let (client, other) = (principals.operator(), principals.account("111111111111", "").await?);
    let key = Key::create(client, "victim", &[]).await?;
    let rights = document(&[("Allow", "bascule:InvokeTarget", "*"), ("Allow", "bascule:RevokeRoleSessions", "*")]);
    let role_arn = client.role("revoke", &trust(SERVICE), &rights).await?;
    client.rule("default", "careless", r#"{"source":["bascule.findings"]}"#).await?;
    let revoke = Target { role_arn: role_arn.clone(), ..target("t", &format!("{RESPONSE}/revoke-role-sessions")) };
    for (refused, expected) in [
        (Target { role_arn: String::new(), ..revoke.clone() }, "needs a role"),
        (Target { arn: revoke.arn.replace(ACCOUNT, "111111111111"), ..revoke.clone() }, "account of its rule"),
        (Target { arn: format!("{RESPONSE}/delete-user"), ..revoke.clone() }, "Unknown response"),
    ] {
        let found = format!("{:?}", client.targets("default", "careless", vec![refused]).await);
        ensure!(found.contains(expected), "{found}");
    }
    client.targets("default", "careless", vec![revoke]).await?;

    let detail = json!({"type": "RepeatedDenials", "accessKeyId": key.id}).to_string();
    ensure!(client.put_one(entry("bascule.security", "Security Finding", &detail)).await.is_err());
    let tested = cli(&daemon, &format!("target test --rule findings-denied-key --id respond --detail {detail}"))?;
    ensure!(tested.to_string().contains("DELIVERED"), "{tested}");

    let bus = format!("{EVENTS}:event-bus/default");
    let permission = PutPermissionRequest {
        action: "events:PutEvents".to_owned(),
        principal: "111111111111".to_owned(),
        statement_id: "other".to_owned(),
        ..Default::default()
    };
    client.session().event_buses().put_permission(permission).await?;
    let forward = other.role("forward", &trust(SERVICE), &allow("events:PutEvents", &bus)).await?;
    other.rule("default", "forward", r#"{"source":["bascule.findings"]}"#).await?;
    other.targets("default", "forward", vec![Target { role_arn: forward, ..target("t", &bus) }]).await?;
    import(&other, &asff("AwsIamAccessKey", &key.id, "CRITICAL")).await?;
    dead_letter(client, "from another account").await?;
    ensure!(client.dead_letters("default").await?.len() == 1, "a shipped rule matched");

    import(client, &ocsf("host", &role_arn)).await?;
    ensure!(response_record(client, "RevokeRoleSessions").await?["requestParameters"]["roleName"] == "revoke");
    ensure!(key.is_active(client).await?);
    daemon.end()
}
