//! Tests the warnings about public policies, and the setting that refuses them.

use anyhow::ensure;
use bascule_api::iam::v1::UpdateAccountSettingsRequest;
use bascule_api::v1::{PutPermissionRequest, RemovePermissionRequest};
use bascule_tests::Outcome;
use bascule_tests::principals::{ACCOUNT, trust};
use serde_json::json;

use super::fixture::{BUS, Fixture, OTHER, admit};

const BLOCK: &str = "account settings --block-public-access true";
const BLOCKED: &str = "this account blocks public access";

/// Every command that stores a resource policy. New resources get the given name.
fn writes(fixture: &Fixture, principal: &str, name: &str) -> Outcome<Vec<String>> {
    let bus = fixture.file("bus", &admit(principal, "events:PutEvents", BUS))?;
    let queue = fixture.file("queue", &admit(principal, "sqs:*", "*"))?;
    let archive = fixture.file("archive", &admit(principal, "bascule:ReadArchive", "*"))?;
    let key = fixture.file("key", &admit(principal, "kms:Decrypt", "*"))?;
    let role = fixture.file("role", &trust(&json!({"AWS": principal}).to_string()))?;
    Ok(vec![
        format!("bus policy put default --document {bus}"),
        format!("bus permission add default --statement-id s --principal {principal}"),
        format!("queue policy put q --document {queue}"),
        format!("encryption-key create {name} --policy @{key}"),
        format!("encryption-key update first --policy @{key}"),
        format!("archive create {name} --bus default --policy @{archive}"),
        format!("archive create {name}-keyed --bus default --kms-key-identifier first --policy @{archive}"),
        format!("archive update first --policy @{archive}"),
        format!("role create {name} --trust {role}"),
        format!("role trust first --trust {role}"),
    ])
}

#[tokio::test(flavor = "multi_thread")]
async fn every_write_of_a_public_policy_is_refused_or_warned_about() -> Outcome {
    let fixture = Fixture::start().await?;
    fixture.cli("queue create q", 0)?;
    fixture.cli(&format!("{BLOCK} --validate-only"), 0)?;
    ensure!(fixture.cli("account settings", 0)?["BlockPublicAccess"] == false);
    fixture.cli(BLOCK, 0)?;
    ensure!(fixture.cli("account settings", 0)?["BlockPublicAccess"] == true);
    for line in writes(&fixture, ACCOUNT, "first")? {
        ensure!(fixture.cli(&line, 0)?["Warnings"].is_null(), "{line}");
    }
    let public = writes(&fixture, "*", "second")?;
    public.iter().try_for_each(|line| fixture.refused(line, BLOCKED))?;
    fixture.finds("external", &[])?;

    // The setting is per account.
    let other = fixture.principals.account(OTHER, "").await?;
    other.role("open", &trust(r#""*""#), "").await?;

    fixture.cli("account settings --block-public-access false", 0)?;
    for line in &public {
        let warnings = fixture.cli(line, 0)?["Warnings"].to_string();
        ensure!(warnings.contains("PUBLIC_ACCESS"), "{line}: {warnings}");
    }
    ensure!(fixture.cli("analyze external", 1)?["Findings"].as_array().map(Vec::len) == Some(9));
    fixture.refused(BLOCK, "archive/first")
}

#[tokio::test(flavor = "multi_thread")]
async fn the_block_holds_against_races_removed_denials_and_undecided_policies() -> Outcome {
    let fixture = Fixture::start().await?;
    let session = fixture.principals.operator().session();
    let (mut analysis, mut buses) = (session.analysis(), session.event_buses());
    let setting = |on| UpdateAccountSettingsRequest { block_public_access: Some(on), ..Default::default() };
    for _ in 0..10 {
        let put = PutPermissionRequest { policy: admit("*", "events:PutEvents", BUS), ..Default::default() };
        let (blocked, opened) =
            tokio::join!(analysis.update_account_settings(setting(true)), buses.put_permission(put));
        ensure!(blocked.is_ok() != opened.is_ok(), "{blocked:?} {opened:?}");
        analysis.update_account_settings(setting(false)).await?;
        buses.remove_permission(RemovePermissionRequest { remove_all_permissions: true, ..Default::default() }).await?;
    }

    fixture.cli(BLOCK, 0)?;
    let put = |operator: &str| -> Outcome<String> {
        let allow = json!({"Effect": "Allow", "Principal": "*", "Action": "events:PutEvents", "Resource": BUS});
        let mut deny = allow.clone();
        (deny["Sid"], deny["Effect"]) = (json!("Others"), json!("Deny"));
        deny["Condition"] = json!({operator: {"aws:PrincipalAccount": ACCOUNT}});
        let file = fixture.file("bus", &json!({"Statement": [allow, deny]}).to_string())?;
        Ok(format!("bus policy put default --document {file}"))
    };
    fixture.refused(&put("NumericNotEquals")?, "cannot decide")?;
    fixture.cli(&put("StringNotEquals")?, 0)?;
    fixture.refused("bus permission remove default --statement-id Others", BLOCKED)
}
