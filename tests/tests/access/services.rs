//! Tests separation of duties: three services, each with its own certificate and only the built-in policy for its job.

use anyhow::{Context as _, ensure};
use bascule_api::iam::v1::{
    AttachUserPolicyRequest, EvaluationResult, PolicyDecision, PutUserPolicyRequest, SimulatePrincipalPolicyRequest,
};
use bascule_api::v1::{DeleteMessageRequest, ListRulesRequest};
use bascule_tests::Outcome;
use bascule_tests::client::{Client, entry, reason, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{ACCOUNT, TestPrincipals, allow};
use bascule_tests::wait;

const RULES: &str = "arn:aws:events:us-east-1:000000000000:rule/orders";
const BUS: &str = "arn:aws:events:us-east-1:000000000000:event-bus/default";
const QUEUE: &str = "arn:aws:sqs:us-east-1:000000000000:inbox";

async fn attach(principals: &TestPrincipals, user: &str, policy: &str) -> Outcome {
    let request = AttachUserPolicyRequest {
        user_name: user.to_owned(),
        policy_arn: format!("arn:aws:iam::aws:policy/{policy}"),
        ..AttachUserPolicyRequest::default()
    };
    principals.operator().session().users().attach_user_policy(request).await?;
    Ok(())
}

/// The clients of the three services.
struct ServiceClients {
    publisher: Client,
    manager: Client,
    consumer: Client,
}

impl ServiceClients {
    async fn hired(principals: &TestPrincipals) -> Outcome<Self> {
        let publisher = principals.user("publisher", "").await?;
        let manager = principals.user("manager", "").await?;
        let consumer = principals.user("consumer", "").await?;
        attach(principals, "publisher", "BasculePublisher").await?;
        attach(principals, "manager", "BasculeRuleManager").await?;
        attach(principals, "consumer", "BasculeConsumer").await?;
        // The rule manager may pass exactly one role.
        let request = PutUserPolicyRequest {
            user_name: "manager".to_owned(),
            policy_name: "pass".to_owned(),
            policy_document: allow("iam:PassRole", &format!("arn:aws:iam::{ACCOUNT}:role/deliver")),
            ..PutUserPolicyRequest::default()
        };
        principals.operator().session().users().put_user_policy(request).await?;
        Ok(Self { publisher, manager, consumer })
    }
}

async fn work(principals: &TestPrincipals, services: &ServiceClients) -> Outcome {
    let operator = principals.operator();
    operator.queue("inbox").await?;
    let trust = bascule_tests::principals::trust(r#"{"Service":"events.amazonaws.com"}"#);
    let role = operator.role("deliver", &trust, &allow("sqs:SendMessage", QUEUE)).await?;
    services.manager.rule("", "orders", r#"{"source":["shop"]}"#).await?;
    let to_inbox = bascule_api::v1::Target { role_arn: role, ..target("inbox", QUEUE) };
    let index = services.manager.targets("", "orders", vec![to_inbox]).await?;
    ensure!(index > 0, "targets without an index");
    services.publisher.put_one(entry("shop", "sold", r#"{"n":1}"#)).await?;
    let next = async || Ok(services.consumer.receive("inbox", None).await?.into_iter().next());
    let message = wait::until("the event", wait::WAIT_TIMEOUT, next).await?;
    let delete = DeleteMessageRequest {
        queue_name: "inbox".to_owned(),
        receipt_handles: vec![message.receipt_handle],
        ..DeleteMessageRequest::default()
    };
    services.consumer.session().queues().delete_message(delete).await?;
    Ok(())
}

async fn each_is_refused_the_others_work(services: &ServiceClients) -> Outcome {
    for (who, client) in [("manager", &services.manager), ("consumer", &services.consumer)] {
        let answer = client.try_put(vec![entry("shop", "sold", "{}")]).await?;
        ensure!(answer.entries[0].error_code == "ACCESS_DENIED", "{who} publishes: {answer:?}");
    }
    for (who, client) in [("publisher", &services.publisher), ("consumer", &services.consumer)] {
        let told = client.rule("", "own", r#"{"source":["shop"]}"#).await.err().map(|error| error.to_string());
        ensure!(told.as_ref().is_some_and(|told| told.contains("events:PutRule")), "{who} makes a rule: {told:?}");
        let listed = client.session().rules().list_rules(ListRulesRequest::default()).await;
        ensure!(listed.is_err_and(|status| reason(&status) == "ACCESS_DENIED"), "{who} lists rules");
    }
    for (who, client) in [("publisher", &services.publisher), ("manager", &services.manager)] {
        let told = client.receive("inbox", None).await.err().map(|error| error.to_string());
        ensure!(told.as_ref().is_some_and(|told| told.contains("sqs:ReceiveMessage")), "{who} receives: {told:?}");
    }
    // A role that the manager may not pass.
    let other =
        bascule_api::v1::Target { role_arn: format!("arn:aws:iam::{ACCOUNT}:role/OfOthers"), ..target("other", QUEUE) };
    let told = services.manager.targets("", "orders", vec![other]).await.err().map(|error| error.to_string());
    ensure!(told.as_ref().is_some_and(|told| told.contains("iam:PassRole")), "{told:?}");
    // The manager may not target the queue without a role either.
    let told = services.manager.targets("", "orders", vec![target("own", QUEUE)]).await.err();
    ensure!(told.as_ref().is_some_and(|told| told.to_string().contains("sqs:SendMessage")), "{told:?}");
    Ok(())
}

async fn explained(principals: &TestPrincipals, user: &str, action: &str, resource: &str) -> Outcome<EvaluationResult> {
    let request = SimulatePrincipalPolicyRequest {
        policy_source_arn: format!("arn:aws:iam::{ACCOUNT}:user/{user}"),
        action_names: vec![action.to_owned()],
        resource_arns: vec![resource.to_owned()],
        ..SimulatePrincipalPolicyRequest::default()
    };
    let answer = principals.operator().session().authorization().simulate_principal_policy(request).await?.into_inner();
    answer.results.into_iter().next().context("an answer without a result")
}

#[tokio::test(flavor = "multi_thread")]
async fn three_services_have_only_their_own_permissions() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let services = ServiceClients::hired(&principals).await?;
    work(&principals, &services).await?;
    each_is_refused_the_others_work(&services).await?;
    // An authorized caller can see which statement allows each action.
    for (user, action, resource, sid) in [
        ("publisher", "events:PutEvents", BUS, "Publish"),
        ("manager", "events:PutTargets", RULES, "Rules"),
        ("consumer", "sqs:ReceiveMessage", QUEUE, "Consume"),
    ] {
        let result = explained(&principals, user, action, resource).await?;
        ensure!(result.decision() == PolicyDecision::Allowed, "{user}: {result:?}");
        ensure!(result.reason.contains(&format!("statement `{sid}`")), "{user}: {}", result.reason);
        let applies = result.statements.iter().any(|statement| statement.applies && statement.sid == sid);
        ensure!(applies, "{user}: {result:?}");
    }
    for (user, action, resource) in [
        ("publisher", "events:PutRule", RULES),
        ("manager", "events:PutEvents", BUS),
        ("consumer", "sqs:SendMessage", QUEUE),
    ] {
        let result = explained(&principals, user, action, resource).await?;
        ensure!(result.decision() == PolicyDecision::ImplicitDeny, "{user}: {result:?}");
        ensure!(result.reason == "no identity policy allows it", "{user}: {}", result.reason);
    }
    Ok(())
}
