//! Tests that policies with ineffective statements are stored, with a warning to the caller.

use anyhow::ensure;
use bascule_api::iam::v1::{
    ControlPolicyType, CreateControlPolicyRequest, CreatePolicyRequest, CreatePolicyVersionRequest, CreateRoleRequest,
    CreateUserRequest, PutRolePolicyRequest, PutUserPolicyRequest, UpdateAssumeRolePolicyRequest,
    UpdateControlPolicyRequest,
};
use bascule_api::v1::{PolicyWarning, PutPermissionRequest, PutQueuePolicyRequest};
use bascule_tests::Outcome;
use bascule_tests::client::Client;
use bascule_tests::command;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{ACCOUNT, document};

/// Returns the code and location of each warning.
fn codes_and_locations(warnings: &[PolicyWarning]) -> Vec<(&str, &str)> {
    warnings.iter().map(|one| (one.code.as_str(), one.place.as_str())).collect()
}

/// Builds a policy for one principal with an ineffective condition.
fn of_principal(principal: &str, action: &str, resource: &str) -> String {
    let resource = if resource.is_empty() { String::new() } else { format!(r#""Resource":"{resource}","#) };
    format!(
        r#"{{"Version":"2012-10-17","Statement":[{{"Effect":"Allow","Principal":{principal},"Action":"{action}",{resource}
            "Condition":{{"StringEquals":{{"aws:SourceAcount":"{ACCOUNT}"}}}}}}]}}"#
    )
}

const KEY: (&str, &str) = ("CONDITION_KEY_UNKNOWN", "Statement[0].Condition.StringEquals.aws:SourceAcount");

#[tokio::test(flavor = "multi_thread")]
async fn every_policy_write_warns_about_ineffective_parts() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let client = Client::operator(&daemon).await?;
    let session = client.session();
    let text = str::to_owned;
    let typo = document(&[("Allow", "*", "*"), ("Deny", "events:PutEvent", "*")]);
    let unknown = vec![("ACTION_UNKNOWN", "Statement[1].Action")];

    let create = CreatePolicyRequest { policy_name: text("p"), policy_document: typo.clone(), ..Default::default() };
    let tried = CreatePolicyRequest { validate_only: true, ..create.clone() };
    ensure!(codes_and_locations(&session.policies().create_policy(tried).await?.get_ref().warnings) == unknown);
    let answer = session.policies().create_policy(create).await?.into_inner();
    ensure!(codes_and_locations(&answer.warnings) == unknown, "{answer:?}");
    let policy_arn = answer.policy.map(|policy| policy.arn).unwrap_or_default();
    let version = CreatePolicyVersionRequest { policy_arn, policy_document: typo.clone(), ..Default::default() };
    ensure!(
        codes_and_locations(&session.policies().create_policy_version(version).await?.get_ref().warnings) == unknown
    );

    session.users().create_user(CreateUserRequest { user_name: text("u"), ..Default::default() }).await?;
    let (policy_name, policy_document) = (text("p"), typo.clone());
    let put = PutUserPolicyRequest { user_name: text("u"), policy_name, policy_document, ..Default::default() };
    ensure!(codes_and_locations(&session.users().put_user_policy(put).await?.get_ref().warnings) == unknown);

    let trust = of_principal(&format!(r#"{{"AWS":"{ACCOUNT}"}}"#), "sts:AssumeRole", "");
    let (role_name, assume_role_policy_document) = (text("r"), trust.clone());
    let create = CreateRoleRequest { role_name, assume_role_policy_document, ..Default::default() };
    ensure!(codes_and_locations(&session.roles().create_role(create).await?.get_ref().warnings) == [KEY]);
    let (role_name, assume_role_policy_document) = (text("r"), trust);
    let update = UpdateAssumeRolePolicyRequest { role_name, assume_role_policy_document, ..Default::default() };
    ensure!(codes_and_locations(&session.roles().update_assume_role_policy(update).await?.get_ref().warnings) == [KEY]);
    let (policy_name, policy_document) = (text("p"), typo.clone());
    let put = PutRolePolicyRequest { role_name: text("r"), policy_name, policy_document, ..Default::default() };
    ensure!(codes_and_locations(&session.roles().put_role_policy(put).await?.get_ref().warnings) == unknown);
    control_and_resource_policies(&client, &typo).await
}

async fn control_and_resource_policies(client: &Client, typo: &str) -> Outcome {
    let (session, text) = (client.session(), str::to_owned);
    let unknown = vec![("ACTION_UNKNOWN", "Statement[1].Action")];
    let (name, content, r#type) = (text("c"), text(typo), ControlPolicyType::ServiceControlPolicy.into());
    let create = CreateControlPolicyRequest { r#type, name, content, ..Default::default() };
    let answer = session.organizations().create_control_policy(create).await?.into_inner();
    ensure!(codes_and_locations(&answer.warnings) == unknown, "{answer:?}");
    let policy_arn = answer.policy.map(|policy| policy.arn).unwrap_or_default();
    // Warnings are still returned after the version limit is reached.
    for _ in 0..6 {
        let (policy_arn, content) = (policy_arn.clone(), text(typo));
        let update = UpdateControlPolicyRequest { policy_arn, content, ..Default::default() };
        ensure!(
            codes_and_locations(&session.organizations().update_control_policy(update).await?.get_ref().warnings)
                == unknown
        );
    }

    let bus = format!("arn:aws:events:us-east-1:{ACCOUNT}:event-bus/default");
    let put = PutPermissionRequest { policy: of_principal(r#""*""#, "events:PutEvents", &bus), ..Default::default() };
    ensure!(codes_and_locations(&session.event_buses().put_permission(put).await?.get_ref().warnings) == [KEY]);
    // The new statement is fine; the warning is about the existing one.
    let (action, principal, statement_id) = (text("events:PutEvents"), text(ACCOUNT), text("s"));
    let put = PutPermissionRequest { action, principal, statement_id, ..Default::default() };
    ensure!(codes_and_locations(&session.event_buses().put_permission(put).await?.get_ref().warnings) == [KEY]);

    let queue = client.queue("q").await?;
    let policy = of_principal(r#""*""#, "sqs:SendMessag", &queue);
    let put = PutQueuePolicyRequest { queue_name: text("q"), policy, ..Default::default() };
    let answer = session.queues().put_queue_policy(put).await?.into_inner();
    ensure!(codes_and_locations(&answer.warnings) == [("ACTION_UNKNOWN", "Statement[0].Action"), KEY], "{answer:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn warnings_name_the_problem_and_valid_policies_have_none() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let folder = tempfile::tempdir()?;
    let path = folder.path().join("policy.json");
    let file = path.to_string_lossy().into_owned();
    let bus = |region: &str, blank: &str| format!("arn:aws:events:{region}:{ACCOUNT}:event-bus/shop{blank}");
    let unused = std::net::TcpListener::bind("127.0.0.1:0")?;
    let endpoint = unused.local_addr()?.to_string();
    command::run_json(&daemon, &["region", "link", "create", "ap-south-1", "--endpoint", &endpoint])?;
    for (resource, code, message) in [
        (bus("us-east-1", ""), "", ""),
        (bus("ap-south-1", ""), "", ""),
        (bus("us-east-1", " "), "BLANK_AT_END", "no resource can have the ARN"),
        (bus("eu-west-1", ""), "RESOURCE_ELSEWHERE", "resources of this cluster are in the region `us-east-1`"),
    ] {
        std::fs::write(&path, document(&[("Deny", "events:PutEvents", &resource)]))?;
        let said = command::run_json(&daemon, &["policy", "create", "p", "--document", &file, "--validate-only"])?;
        let warning = &said["Warnings"][0];
        ensure!(warning["Code"].as_str().unwrap_or_default() == code, "{resource}: {said}");
        ensure!(warning["Message"].as_str().unwrap_or_default().contains(message), "{resource}: {said}");
    }
    Ok(())
}
