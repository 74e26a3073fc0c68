//! Tests granting and revoking cross-account access to a bus by account, organization and organizational unit.

use std::time::Duration;

use anyhow::{Context as _, ensure};

use bascule_api::iam::v1::{
    CloseAccountRequest, CreateOrganizationalUnitRequest, DescribeOrganizationRequest, MoveAccountRequest,
    PolicyDecision, ReopenAccountRequest, SimulatePrincipalPolicyRequest,
};
use bascule_api::v1::{
    DescribeEventBusRequest, DescribeRuleRequest, PutEventsRequestEntry, PutPermissionRequest, PutQueuePolicyRequest,
    PutRuleRequest, PutTargetsRequest, RemovePermissionRequest,
};
use bascule_tests::client::{Client, entry, reason, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{TestPrincipals, allow};
use bascule_tests::{Outcome, wait};

use crate::providers::setup::cli;

const A: &str = "000000000000";
const B: &str = "111111111111";
const BUS: &str = "arn:aws:events:us-east-1:000000000000:event-bus/shared";

/// Account A has a bus that delivers to a queue. Account B has a user whose identity policy allows puts to that bus.
struct TwoAccounts {
    principals: TestPrincipals,
    b: Client,
    publisher: Client,
}

impl TwoAccounts {
    async fn of(daemon: &Daemon) -> Outcome<Self> {
        let principals = TestPrincipals::of(daemon).await?;
        let operator = principals.operator();
        operator.bus("shared").await?;
        let queue = operator.queue("inbox").await?;
        operator.rule("shared", "all", r#"{"source":["shop"]}"#).await?;
        operator.targets("shared", "all", vec![target("inbox", &queue)]).await?;
        let b = principals.account(B, "").await?;
        let context = principals.user_by(&b, "publisher", &allow("events:PutEvents", BUS)).await?;
        let publisher = Client::connect(&context).await?;
        Ok(Self { principals, b, publisher })
    }

    async fn policy(&self, condition: &str, principal: &str) -> Outcome {
        let policy = format!(
            r#"{{"Version":"2012-10-17","Statement":[{{"Sid":"Shared","Effect":"Allow","Principal":{principal},
                "Action":"events:PutEvents","Resource":"{BUS}"{condition}}}]}}"#
        );
        let request =
            PutPermissionRequest { event_bus_name: "shared".to_owned(), policy, ..PutPermissionRequest::default() };
        self.principals.operator().session().event_buses().put_permission(request).await?;
        Ok(())
    }

    async fn no_policy(&self) -> Outcome {
        let request = RemovePermissionRequest {
            event_bus_name: "shared".to_owned(),
            remove_all_permissions: true,
            ..RemovePermissionRequest::default()
        };
        self.principals.operator().session().event_buses().remove_permission(request).await?;
        Ok(())
    }

    /// Puts an event as B. Returns the error code and message, which are empty on success.
    async fn put(&self) -> Outcome<(String, String)> {
        let entry = PutEventsRequestEntry { event_bus_name: BUS.to_owned(), ..entry("shop", "sold", "{}") };
        let answer = self.publisher.try_put(vec![entry]).await?.entries.remove(0);
        Ok((answer.error_code, answer.error_message))
    }

    async fn ensure_allowed(&self, how: &str) -> Outcome {
        let (code, message) = self.put().await?;
        ensure!(code.is_empty(), "{how}: {message}");
        Ok(())
    }

    /// Checks that B's next put is refused, and that the error reveals nothing about A.
    async fn ensure_denied(&self, how: &str) -> Outcome {
        let (code, message) = self.put().await?;
        ensure!(
            code == "ACCESS_DENIED" && message.ends_with("no resource policy allows it"),
            "{how}: {code} {message}"
        );
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn cross_account_access_can_be_granted_and_revoked() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let world = TwoAccounts::of(&daemon).await?;
    let operator = world.principals.operator();
    world.ensure_denied("without a word").await?;
    // By account.
    world.policy("", &format!(r#"{{"AWS":"{B}"}}"#)).await?;
    world.ensure_allowed("by account").await?;
    world.no_policy().await?;
    world.ensure_denied("by account").await?;
    // By organisation.
    let mut organizations = operator.session().organizations();
    let organization = organizations.describe_organization(DescribeOrganizationRequest::default());
    let organization = organization.await?.into_inner().organization.context("an answer without one")?;
    let by = |id: &str| format!(r#","Condition":{{"StringEquals":{{"aws:PrincipalOrgID":"{id}"}}}}"#);
    world.policy(&by(&organization.id), r#""*""#).await?;
    world.ensure_allowed("by organisation").await?;
    world.policy(&by("o-zzzzzzzzzz"), r#""*""#).await?;
    world.ensure_denied("by another organisation").await?;
    // By organizational unit.
    let unit = CreateOrganizationalUnitRequest {
        parent_id: organization.root_id.clone(),
        name: "shops".to_owned(),
        ..CreateOrganizationalUnitRequest::default()
    };
    let unit = operator.session().organizations().create_organizational_unit(unit).await?.into_inner();
    let unit = unit.organizational_unit.context("an answer without the unit")?.id;
    let path = format!("{}/{}/{unit}/*", organization.id, organization.root_id);
    let condition = format!(r#","Condition":{{"ForAnyValue:StringLike":{{"aws:PrincipalOrgPaths":"{path}"}}}}"#);
    world.policy(&condition, r#""*""#).await?;
    world.ensure_denied("from another place").await?;
    let relocate = |parent: &str| MoveAccountRequest {
        account_id: B.to_owned(),
        parent_id: parent.to_owned(),
        ..MoveAccountRequest::default()
    };
    operator.session().organizations().move_account(relocate(&unit)).await?;
    world.ensure_allowed("by its place").await?;
    operator.session().organizations().move_account(relocate(&organization.root_id)).await?;
    world.ensure_denied("from another place again").await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn both_accounts_must_allow_access() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let world = TwoAccounts::of(&daemon).await?;
    world.policy("", &format!(r#"{{"AWS":"{B}"}}"#)).await?;
    world.ensure_allowed("both").await?;
    world.b.allow("publisher", &allow("events:PutEvents", &format!("{BUS}x"))).await?;
    let (code, message) = world.put().await?;
    ensure!(code == "ACCESS_DENIED" && message.ends_with("no identity policy allows it"), "{message}");
    // An account that is closed has no principals.
    world.b.allow("publisher", &allow("events:PutEvents", BUS)).await?;
    world.ensure_allowed("both again").await?;
    let organizations = || world.principals.operator().session().organizations();
    let close = CloseAccountRequest { account_id: B.to_owned(), ..CloseAccountRequest::default() };
    organizations().close_account(close).await?;
    let (code, message) = world.put().await?;
    ensure!(code == "ACCESS_DENIED" && message.contains("is closed"), "{message}");
    let reopen = ReopenAccountRequest { account_id: B.to_owned(), ..ReopenAccountRequest::default() };
    organizations().reopen_account(reopen).await?;
    world.ensure_allowed("reopened").await
}

#[tokio::test(flavor = "multi_thread")]
async fn foreign_and_missing_resources_look_the_same() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let world = TwoAccounts::of(&daemon).await?;
    world.b.allow("publisher", &allow("*", "*")).await?;
    world.policy("", r#"{"AWS":"222222222222"}"#).await?;
    let arn = |account: &str, bus: &str| format!("arn:aws:events:us-east-1:{account}:event-bus/{bus}");
    let mut told = Vec::new();
    // An existing bus, a missing bus, and a bus in a missing account.
    for bus in [arn(A, "shared"), arn(A, "absent"), arn("333333333333", "shared")] {
        let name = bus.clone();
        let describe = DescribeEventBusRequest { name, ..DescribeEventBusRequest::default() };
        let Err(status) = world.publisher.session().event_buses().describe_event_bus(describe).await else {
            anyhow::bail!("{bus} was described")
        };
        let put = PutEventsRequestEntry { event_bus_name: bus.clone(), ..entry("shop", "sold", "{}") };
        let put = world.publisher.try_put(vec![put]).await?.entries.remove(0);
        let message = status.message().replace(&bus, "BUS");
        told.push((reason(&status), message, put.error_code, put.error_message.replace(&bus, "BUS")));
    }
    ensure!(told[0] == told[1] && told[1] == told[2], "{told:#?}");
    ensure!(told[0].0 == "ACCESS_DENIED" && told[0].2 == "ACCESS_DENIED", "{told:#?}");
    // The error must not reveal a deny statement either.
    let deny = format!(
        r#"{{"Version":"2012-10-17","Statement":[{{"Sid":"OfNobodysBusiness","Effect":"Deny","Principal":"*",
            "Action":"events:PutEvents","Resource":"{BUS}"}}]}}"#
    );
    let request =
        PutPermissionRequest { event_bus_name: "shared".to_owned(), policy: deny, ..PutPermissionRequest::default() };
    world.principals.operator().session().event_buses().put_permission(request).await?;
    let (code, message) = world.put().await?;
    ensure!(code == "ACCESS_DENIED" && message.ends_with("no resource policy allows it"), "{message}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn rule_cannot_bypass_cross_account_permissions() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let world = TwoAccounts::of(&daemon).await?;
    // B's administrator has full access in B, and makes A's queue and bus the targets of a rule in B.
    world.b.rule("", "deputy", r#"{"source":["shop"]}"#).await?;
    let targets = PutTargetsRequest {
        rule: "deputy".to_owned(),
        targets: vec![
            target("queue", "arn:aws:sqs:us-east-1:000000000000:inbox"),
            bascule_api::v1::Target {
                role_arn: world
                    .b
                    .role(
                        "deputy",
                        &bascule_tests::principals::trust(r#"{"Service":"events.amazonaws.com"}"#),
                        &allow("*", "*"),
                    )
                    .await?,
                ..target("bus", BUS)
            },
        ],
        ..PutTargetsRequest::default()
    };
    world.b.session().targets().put_targets(targets).await?;
    let put = || async {
        let own = entry("shop", "sold", "{}");
        let answer = world.b.try_put(vec![own]).await?;
        ensure!(answer.failed_entry_count == 0, "{answer:?}");
        anyhow::Ok(())
    };
    put().await?;
    let inbox = async || Ok(world.principals.operator().receive("inbox", Some(0)).await?.is_empty());
    wait::stays("A's queue is empty", Duration::from_secs(2), inbox).await?;
    // Once A grants access to B's role, the event arrives through both targets.
    let trusted = format!(
        r#"{{"Version":"2012-10-17","Statement":[{{"Sid":"Deputy","Effect":"Allow","Principal":{{"AWS":"arn:aws:iam::{B}:role/deputy"}},
            "Action":"events:PutEvents","Resource":"{BUS}"}}]}}"#
    );
    let request = PutPermissionRequest {
        event_bus_name: "shared".to_owned(),
        policy: trusted,
        ..PutPermissionRequest::default()
    };
    world.principals.operator().session().event_buses().put_permission(request).await?;
    put().await?;
    let came = async || Ok(world.principals.operator().receive("inbox", None).await?.into_iter().next());
    wait::until("the event over the bus", wait::WAIT_TIMEOUT, came).await?;
    Ok(())
}

/// `pol-only-one-rule`: a bus policy can identify the forwarding rule, even though forwarding uses a role.
#[tokio::test(flavor = "multi_thread")]
async fn a_bus_admits_one_rule_of_another_account_and_no_other() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let world = TwoAccounts::of(&daemon).await?;
    let trust = bascule_tests::principals::trust(r#"{"Service":"events.amazonaws.com"}"#);
    let role = world.b.role("carrier", &trust, &allow("events:PutEvents", BUS)).await?;
    for rule in ["out", "other"] {
        world.b.rule("", rule, &format!(r#"{{"source":["shop"],"detail-type":["{rule}"]}}"#)).await?;
        let bus = bascule_api::v1::Target { role_arn: role.clone(), ..target("bus", BUS) };
        world.b.targets("", rule, vec![bus]).await?;
    }
    let condition = format!(
        r#","Condition":{{"ArnEquals":{{"aws:SourceArn":"arn:aws:events:us-east-1:{B}:rule/out"}},
            "StringEquals":{{"aws:SourceAccount":"{B}"}}}}"#
    );
    world.policy(&condition, &format!(r#"{{"AWS":"{role}"}}"#)).await?;
    world.b.put(vec![entry("shop", "other", "{}"), entry("shop", "out", "{}")]).await?;
    let operator = world.principals.operator();
    let came = async || Ok(operator.receive("inbox", None).await?.into_iter().next());
    let message = wait::until("the event of the one rule", wait::WAIT_TIMEOUT, came).await?;
    ensure!(message.body.contains(r#""detail-type":"out""#), "{}", message.body);
    let inbox = async || Ok(operator.receive("inbox", None).await?.is_empty());
    wait::stays("the other rule's event is not let in", Duration::from_secs(2), inbox).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_owner_of_a_bus_can_have_a_refused_call_explained() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let world = TwoAccounts::of(&daemon).await?;
    let operator = world.principals.operator();
    let publisher = format!("arn:aws:iam::{B}:user/publisher");
    let ask = |by: &Client, principal: &str, resource: &str| {
        let request = SimulatePrincipalPolicyRequest {
            policy_source_arn: principal.to_owned(),
            action_names: vec!["events:PutEvents".to_owned()],
            resource_arns: vec![resource.to_owned()],
            ..SimulatePrincipalPolicyRequest::default()
        };
        let mut authorization = by.session().authorization();
        async move {
            let answer = authorization.simulate_principal_policy(request).await?;
            Ok::<_, tonic::Status>(answer.into_inner().results.remove(0))
        }
    };
    let denied = |decision: PolicyDecision| decision != PolicyDecision::Allowed;
    let found = ask(operator, &publisher, BUS).await?;
    // The owner learns nothing about a principal that its bus policy does not allow.
    ensure!(denied(found.decision()) && found.reason == "no resource policy allows it", "{found:?}");
    world.policy("", r#"{"AWS":"222222222222"}"#).await?;
    let found = ask(operator, &publisher, BUS).await?;
    ensure!(
        found.statements.len() == 1 && found.statements[0].reason == "the statement applies to other principals",
        "{found:?}"
    );
    world.policy("", &format!(r#"{{"AWS":"{B}"}}"#)).await?;
    ensure!(ask(operator, &publisher, BUS).await?.decision() == PolicyDecision::Allowed);
    world.ensure_allowed("as it was explained").await?;
    // For the other account, only the decision is reported: not the policy, nor whether the principal exists.
    world.b.allow("publisher", &allow("events:PutEvents", &format!("{BUS}x"))).await?;
    let found = ask(operator, &publisher, BUS).await?;
    ensure!(denied(found.decision()) && found.reason.contains(&format!("account `{B}` does not")), "{found:?}");
    ensure!(found.statements.iter().all(|one| one.layer.starts_with("resource")), "{found:?}");
    ensure!(found == ask(operator, &publisher.replace("publisher", "absent"), BUS).await?, "{found:?}");
    // The operation needs its own permission and works only on the caller's own resources.
    let ann = world.principals.user("ann", "").await?;
    for (by, resource) in [(&ann, BUS), (operator, &*BUS.replace(A, B)), (operator, "*"), (&world.publisher, BUS)] {
        let refused = ask(by, &publisher, resource).await.err().map(|status| reason(&status));
        ensure!(refused.as_deref() == Some("ACCESS_DENIED"), "{resource}: {refused:?}");
    }
    Ok(())
}

/// AWS's template for a shared bus: each account can manage only the rules that it created.
#[tokio::test(flavor = "multi_thread")]
async fn a_rule_belongs_to_the_account_that_created_it() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let world = TwoAccounts::of(&daemon).await?;
    let operator = world.principals.operator();
    let rules = BUS.replace("event-bus/shared", "rule/shared/*");
    let policy = format!(
        r#"{{"Version":"2012-10-17","Statement":[{{"Sid":"Own","Effect":"Allow","Principal":{{"AWS":"{B}"}},
            "Action":["events:PutRule","events:DescribeRule","events:DisableRule","events:DeleteRule","events:TagResource"],
            "Resource":"{rules}","Condition":{{"StringEquals":{{"events:creatorAccount":"${{aws:PrincipalAccount}}"}}}}}}]}}"#
    );
    let request =
        PutPermissionRequest { event_bus_name: "shared".to_owned(), policy, ..PutPermissionRequest::default() };
    operator.session().event_buses().put_permission(request).await?;
    let put = |name: &str| PutRuleRequest {
        name: name.to_owned(),
        event_bus_name: BUS.to_owned(),
        event_pattern: r#"{"source":["b"]}"#.to_owned(),
        tags: [("of".to_owned(), "b".to_owned())].into(),
        ..PutRuleRequest::default()
    };
    world.b.session().rules().put_rule(put("mine")).await?;
    // An update by the bus owner does not change the rule's creator.
    operator.session().rules().put_rule(PutRuleRequest { tags: Default::default(), ..put("mine") }).await?;
    let describe = DescribeRuleRequest {
        name: "mine".to_owned(),
        event_bus_name: BUS.to_owned(),
        ..DescribeRuleRequest::default()
    };
    let shown = world.b.session().rules().describe_rule(describe.clone()).await?.into_inner().rule;
    ensure!(shown.as_ref().is_some_and(|rule| rule.created_by == B), "{shown:?}");
    let others = DescribeRuleRequest { name: "all".to_owned(), ..describe };
    let refused = world.b.session().rules().describe_rule(others).await.err().map(|status| reason(&status));
    ensure!(refused.as_deref() == Some("ACCESS_DENIED"), "B sees a rule of A: {refused:?}");
    let refused = world.b.session().rules().put_rule(put("all")).await.err().map(|status| reason(&status));
    ensure!(refused.as_deref() == Some("ACCESS_DENIED"), "B changes a rule of A: {refused:?}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subscribers_target_stays_denied_if_the_owner_changes_its_retries() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let world = TwoAccounts::of(&daemon).await?;
    let operator = world.principals.operator();
    let policy = format!(
        r#"{{"Statement":{{"Effect":"Allow","Principal":{{"AWS":"{B}"}},"Action":"events:PutTargets","Resource":"{}"}}}}"#,
        BUS.replace("event-bus/shared", "rule/shared/*")
    );
    let request = PutPermissionRequest { event_bus_name: "shared".to_owned(), policy, ..Default::default() };
    operator.session().event_buses().put_permission(request).await?;
    let key_policy = |effect: &str| {
        format!(
            r#"{{"Statement":{{"Effect":"{effect}","Principal":{{"AWS":"{B}"}},"Action":"kms:Decrypt","Resource":"*"}}}}"#
        )
    };
    cli(&daemon, &format!("encryption-key create k --policy {}", key_policy("Allow")))?;
    cli(&daemon, "bus update shared --kms-key-identifier k")?;
    let queue = world.b.queue("theirs").await?;
    let policy = format!(
        r#"{{"Statement":{{"Effect":"Allow","Principal":{{"Service":"events.amazonaws.com"}},"Action":"sqs:SendMessage",
            "Resource":"{queue}","Condition":{{"StringEquals":{{"aws:SourceAccount":"{A}"}}}}}}}}"#
    );
    let request = PutQueuePolicyRequest { queue_name: "theirs".to_owned(), policy, ..Default::default() };
    world.b.session().queues().put_queue_policy(request).await?;
    world.b.targets(BUS, "all", vec![target("theirs", &queue)]).await?;
    cli(&daemon, &format!("encryption-key update k --policy {}", key_policy("Deny")))?;
    cli(&daemon, "target update --bus shared --rule all --id theirs --max-retry-attempts 5")?;
    cli(&daemon, "target update --bus shared --rule all --id theirs --dead-letter-arn inbox")?;
    operator
        .put_one(PutEventsRequestEntry { event_bus_name: "shared".to_owned(), ..entry("shop", "sold", "{}") })
        .await?;
    wait::until("the delivery is denied", wait::WAIT_TIMEOUT, async || {
        let all = format!("{:?}", operator.deliveries("shared", "all").await?);
        Ok(all.contains(&format!("account {B} is denied")).then_some(()))
    })
    .await?;
    ensure!(world.b.drain("theirs").await?.is_empty());
    world.no_policy().await?;
    let found = bascule_tests::command::run(&daemon, &["analyze", "external"])?;
    ensure!(found.output.contains(&format!("account {B} has targets on this bus")), "{found:?}");
    Ok(())
}

/// `arn:aws:events:*` in an identity policy matches all resources of the service.
#[tokio::test(flavor = "multi_thread")]
async fn short_arns_work_in_identity_policies() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    principals.operator().bus("orders").await?;
    for (name, resource, allowed) in [
        ("service", "arn:aws:events", true),
        ("star", "arn:aws:events:*", true),
        ("region", "arn:aws:events:us-east-1", true),
        ("account", "arn:aws:events:us-east-1:000000000000", true),
        ("elsewhere", "arn:aws:events:eu-west-1", false),
        ("other", "arn:aws:sqs", false),
    ] {
        let client = principals.user(name, &allow("events:PutEvents", resource)).await?;
        let put = PutEventsRequestEntry { event_bus_name: "orders".to_owned(), ..entry("shop", "sold", "{}") };
        let code = client.try_put(vec![put]).await?.entries.remove(0).error_code;
        ensure!(code.is_empty() == allowed, "{resource}: {code}");
    }
    Ok(())
}
