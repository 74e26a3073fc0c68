//! Tests partners with Ed25519 keys, over gRPC and the CLI. `tests/aws/test_events_partners.py` has a source's life.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, ensure};
use bascule_api::v1::{
    CreateEventBusRequest, CreatePartnerEventSourceRequest, CreatePartnerRequest, PutPartnerEventsRequest,
    PutPartnerEventsRequestEntry, PutPartnerEventsResponse, UpdatePartnerRequest,
};
use bascule_keyring::signature::ed25519_sign;
use bascule_tests::client::{Client, reason, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{ACCOUNT, TestPrincipals};
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use bascule_tests::{Outcome, command};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

const PARTNER: &str = "111111111111";
const SOURCE: &str = "aws.partner/crm/eu/7";
const DETAIL: &str = r#"{"to":{}}"#;

/// Returns the public key of a seed, and its signature of a message.
fn sign(seed: u8, message: &[u8]) -> (Vec<u8>, Vec<u8>) {
    ed25519_sign(&[seed; 32], message).unwrap_or_default()
}

fn public_key(seed: u8) -> String {
    format!("whpk_{}", STANDARD.encode(sign(seed, b"").0))
}

/// Signs an entry by the manual's description, not with the product's code.
fn signed(seed: u8, id: &str, age_seconds: u64) -> PutPartnerEventsRequestEntry {
    let signed_at_seconds = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs() - age_seconds;
    let message = format!("{id}.{signed_at_seconds}.20:{SOURCE},4:Lead,0:,{}:{DETAIL},", DETAIL.len());
    PutPartnerEventsRequestEntry {
        source: SOURCE.into(),
        detail_type: "Lead".into(),
        detail: DETAIL.into(),
        id: id.into(),
        signed_at_seconds,
        signature: format!("v1a,{}", STANDARD.encode(sign(seed, message.as_bytes()).1)),
        ..Default::default()
    }
}

/// Returns the response, or the reason and message of the refusal.
async fn put(by: &Client, entries: &[PutPartnerEventsRequestEntry]) -> Result<PutPartnerEventsResponse, String> {
    let request = PutPartnerEventsRequest { entries: entries.to_vec(), ..Default::default() };
    let response = by.session().event_sources().put_partner_events(request).await;
    response.map(tonic::Response::into_inner).map_err(|status| format!("{}: {}", reason(&status), status.message()))
}

async fn accepted(by: &Client, entries: &[PutPartnerEventsRequestEntry]) -> Outcome<PutPartnerEventsResponse> {
    let response = put(by, entries).await.map_err(anyhow::Error::msg)?;
    ensure!(response.failed_entry_count == 0, "{response:?}");
    Ok(response)
}

#[tokio::test(flavor = "multi_thread")]
async fn only_recent_signatures_of_registered_keys_count_and_repeats_are_stored_once() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let (customer, partner) = (principals.operator(), principals.account(PARTNER, "").await?);
    let signing_keys = vec![public_key(1), public_key(2)];
    let create =
        CreatePartnerRequest { name: "crm".into(), account: PARTNER.into(), signing_keys, ..Default::default() };
    let by_itself = partner.session().partners().create_partner(create.clone()).await;
    assert_eq!(reason(&by_itself.err().context("an account made itself a partner")?), "ACCESS_DENIED");
    customer.session().partners().create_partner(create).await?;
    let offer = CreatePartnerEventSourceRequest { name: SOURCE.into(), account: ACCOUNT.into(), ..Default::default() };
    partner.session().event_sources().create_partner_event_source(offer).await?;
    let dropped = accepted(&partner, &[signed(1, "early", 0), signed(1, "early-too", 0)]).await?;
    assert!(matches!(&dropped.warnings[..], [it] if it.warning_message.contains("not accepted")), "{dropped:?}");

    let accept = CreateEventBusRequest { name: SOURCE.into(), event_source_name: SOURCE.into(), ..Default::default() };
    customer.session().event_buses().create_event_bus(accept).await?;
    // An object is no token, but an entry with an id needs none.
    command::run_json(&daemon, &["bus", "update", SOURCE, "--client-token-path", "$.detail.to"])?;
    customer.rule(SOURCE, "all", r#"{"source":[{"prefix":"aws.partner/crm/"}]}"#).await?;
    customer.targets(SOURCE, "all", vec![target("q", &customer.queue("leads").await?)]).await?;
    let changed = PutPartnerEventsRequestEntry { detail: r#"{"a":1}"#.into(), ..signed(1, "x", 0) };
    let unsigned = PutPartnerEventsRequestEntry { signature: String::new(), ..signed(1, "x", 0) };
    for (by, entry, expected) in [
        (&partner, changed, ["ACCESS_DENIED", "does not match"]),
        (&partner, signed(3, "x", 0), ["ACCESS_DENIED", "does not match"]),
        (&partner, signed(1, "x", 3_600), ["ACCESS_DENIED", "the limit is 300"]),
        (&partner, unsigned, ["ACCESS_DENIED", "has no signature"]),
        (&partner, signed(1, "", 0), ["VALIDATION_FAILED", "entries[1].id"]),
        (&partner, signed(1, "a.b", 0), ["VALIDATION_FAILED", "entries[1].id"]),
        (customer, signed(1, "x", 0), ["ACCESS_DENIED", "is not the partner `crm`"]),
    ] {
        let refusal = put(by, &[signed(1, "beside", 0), entry]).await.err().context(expected[1])?;
        assert!(expected.iter().all(|part| refusal.contains(part)), "{refusal}");
    }
    let dry = PutPartnerEventsRequest { entries: vec![signed(1, "dry", 0)], validate_only: true, ..Default::default() };
    let dry = partner.session().event_sources().put_partner_events(dry).await?.into_inner();
    assert!(dry.failed_entry_count == 0 && dry.entries[0].event_id.is_empty(), "{dry:?}");

    let first = accepted(&partner, &[signed(1, "a", 0), signed(1, "a", 1), signed(2, "b", 0)]).await?;
    let rotate = UpdatePartnerRequest { name: "crm".into(), signing_keys: vec![public_key(2)], ..Default::default() };
    customer.session().partners().update_partner(rotate).await?;
    assert!(put(&partner, &[signed(1, "c", 0)]).await.is_err_and(|refusal| refusal.contains("does not match")));
    let again = accepted(&partner, &[signed(2, "a", 0)]).await?;
    let ids: Vec<_> = first.entries.iter().chain(&again.entries).map(|it| it.event_id.as_str()).collect();
    assert!(
        ids[0] == ids[1] && ids[0] == ids[3] && ids[0] != ids[2] && first.warnings.is_empty(),
        "{first:?} {again:?}"
    );
    assert_eq!(customer.drain_at_least("leads", 2).await?.len(), 2);
    daemon.end()
}

/// Runs a command line, and checks whether it succeeds and that it says `part`.
fn says(daemon: &Daemon, line: &str, succeeds: bool, part: &str) -> Outcome {
    let said = command::run(daemon, &line.split(' ').collect::<Vec<_>>())?;
    let has_part = said.output.contains(part) || said.errors.contains(part);
    ensure!((said.code == Some(0)) == succeeds && has_part, "`{line}` should say `{part}`: {said:?}");
    Ok(())
}

/// Writes the key pair of a seed as `openssl` does, and returns the paths of the private and the public key.
fn key_files(daemon: &Daemon, seed: u8) -> Outcome<[String; 2]> {
    let private = [STANDARD.decode("MC4CAQAwBQYDK2VwBCIEIA==")?, vec![seed; 32]].concat();
    let public = [STANDARD.decode("MCowBQYDK2VwAyEA")?, sign(seed, b"").0].concat();
    let write = |label: &str, der: &[u8]| -> Outcome<String> {
        let path = daemon.home().join(label);
        fs::write(
            &path,
            format!("-----BEGIN {label} KEY-----\n{}\n-----END {label} KEY-----\n", STANDARD.encode(der)),
        )?;
        fs::set_permissions(&path, fs::Permissions::from_mode(0o600))?;
        Ok(path.display().to_string())
    };
    Ok([write("PRIVATE", &private)?, write("PUBLIC", &public)?])
}

#[tokio::test(flavor = "multi_thread")]
async fn the_cli_serves_operator_partner_and_customer() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let ([private, public], folder) = (key_files(&daemon, 1)?, daemon.home().join("folder").display().to_string());
    let create = format!("partner create crm --account {ACCOUNT} --signing-key");
    let put = format!("event-source put {SOURCE} --detail-type Lead --detail {{}} --signing-key-file");
    let arn = format!("arn:aws:bascule:us-east-1:{ACCOUNT}:partner/crm");
    for (line, succeeds, part) in [
        (format!("{create} @{private}"), false, "this is a private key"),
        (format!("{create} whpk_AAAA"), false, "key 1 must be an Ed25519 public key"),
        (format!("{create} @{public} --offer-lifetime 15d"), false, "14 days"),
        (format!("{create} @{public} --tag team=sales"), true, "partner/crm"),
        (format!("tag list {arn}"), true, "sales"),
        ("partner list".to_owned(), true, ACCOUNT),
        (format!("bus create {SOURCE}"), false, "does not exist"),
        (format!("event-source create {SOURCE} --account {ACCOUNT}"), true, "::event-source/"),
        (format!("event-source accounts {SOURCE}"), true, "PENDING"),
        (format!("{put} {private}"), true, "are dropped"),
        (format!("bus create {SOURCE} --tag k=v --log-level info"), true, ":event-bus/"),
        (format!(r#"rule put all --bus {SOURCE} --pattern {{"source":["{SOURCE}"]}}"#), true, ""),
        ("event-source list".to_owned(), true, "ACTIVE"),
        ("event-source list --as-partner".to_owned(), true, SOURCE),
        (format!("{put} {public}"), false, "no Ed25519 private key"),
        (format!("export {folder}"), true, "partners.yaml"),
        (format!("rule delete all --bus {SOURCE}"), true, ""),
        (format!("bus delete {SOURCE}"), true, ""),
        (format!("apply {folder}"), true, SOURCE),
        (format!("plan {folder} --detailed-exitcode"), true, ""),
    ] {
        says(&daemon, &line, succeeds, part)?;
    }
    let signed = format!("{put} {private}");
    explained(&daemon, &signed, r#""Kind": "PARTNER""#).await?;
    says(&daemon, &format!("event-source deactivate {SOURCE}"), true, "ControlIndex")?;
    explained(&daemon, &signed, "its source was deactivated").await?;
    for (line, succeeds, part) in [
        (format!("event-source activate {SOURCE}"), true, "ControlIndex"),
        (format!("validator create v --bus {SOURCE} --mode quarantine"), true, ""),
        (signed.clone(), true, "QUARANTINED"),
        ("validator update v --mode reject".to_owned(), true, ""),
        (format!("{signed} --validate-only"), false, "ENTRY_SCHEMA_VIOLATED"),
        (signed.clone(), false, "ENTRY_SCHEMA_VIOLATED"),
        ("partner update crm --suspended".to_owned(), true, ""),
        (signed.clone(), false, "is suspended"),
        (signed, false, "bascule partner describe"),
        (format!("event-source describe {SOURCE} --as-partner"), true, "suspended"),
        ("partner describe crm".to_owned(), true, "1209600"),
        (format!("event-source delete {SOURCE} --account {PARTNER}"), true, "nothing was deleted"),
        ("partner delete crm".to_owned(), true, "1 active event sources"),
        (format!("event-source describe {SOURCE}"), true, "DELETED"),
    ] {
        says(&daemon, &line, succeeds, part)?;
    }
    daemon.end()
}

/// Puts an event, and waits until `event explain` says `part` about it.
async fn explained(daemon: &Daemon, put: &str, part: &str) -> Outcome {
    let answer: Value = command::run_json(daemon, &put.split(' ').collect::<Vec<_>>())?;
    let id = answer["EventId"].as_str().with_context(|| answer.to_string())?;
    let mut last = String::new();
    let found = wait::until(part, WAIT_TIMEOUT, async || {
        last = command::run(daemon, &["event", "explain", id, "--bus", SOURCE])?.output;
        Ok(last.contains(part).then_some(()))
    });
    ensure!(found.await.is_ok(), "`{part}` is not in: {last}");
    Ok(())
}
