//! Tests that an update needs what creating its result would need.
//!
//! The permissions are not listed here. They are read from the audit records of the calls that create each resource, so
//! whatever a create needs in future is demanded of the updates too.

use std::collections::BTreeSet;

use anyhow::{Context as _, bail, ensure};
use bascule_api::iam::v1 as iam;
use bascule_api::v1;
use bascule_policy::catalog::Operation;
use bascule_tests::client::{Client, reason, signing, target};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{ACCOUNT, TestPrincipals, allow, document, trust};
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use bascule_tests::{Outcome, audit};
use bytes::Bytes;
use prost::Message;
use serde_json::json;
use tonic::Status;
use tonic::transport::Channel;

use super::{operations, raw};

/// An operation whose name starts with one of these changes something that exists.
const UPDATE_VERBS: &str =
    "Add Attach Change Edit Enable Modify Move Put Rename Reopen Replace Resume Rotate Set Tag Update";

/// The updates that have no row, by the reason.
const WITHOUT_ROW: [(&str, &str); 5] = [
    (
        "`permissions::log_settings` has what it needs, because its resource takes several calls to create",
        "UpdateLogDelivery UpdateLogDeliveryDestination UpdateLogDeliverySource UpdateLogPolicy",
    ),
    (
        "it has the permission that a create needs for the same part",
        "PutRegistryPolicy UpdateKeyAlias UpdateRegistry UpdateSchedule UpdateScheduleGroup \
         MoveAccount SetUserIdentities TagPolicy TagQueue TagResource TagRole TagUser UpdateControlPolicy",
    ),
    (
        "a create needs no further permission for this part, or cannot set it",
        "AddQueuePermission \
         AttachControlPolicy AttachRolePolicy AttachUserPolicy PutPermission PutQueuePolicy PutRolePolicy \
         PutUserPolicy SetDefaultPolicyVersion UpdateOrganizationalUnit UpdateSchema",
    ),
    (
        "it changes only a state, and has a permission for just that",
        "EnableEncryptionKey EnableRule ReopenAccount ResumeRegionAcceptance ResumeRegionLink ResumeTarget \
         EnableKeyRotation RotateDataKeys RotateEncryptionKey UpdateAccessKey",
    ),
    (
        "it changes nothing that a call creates",
        "ChangeMessageVisibility PutEvents PutLogEvents PutPartnerEvents ResumeNode ResumeUpgrade RotateRoleTokenKey \
         UpdateAccountQuotas UpdateAccountSettings UpdateClusterSettings UpdateQuotas",
    ),
];

const NARROW: &str = r#"{"source":["public"]}"#;
const WIDE: &str = r#"{"source":[{"prefix":""}]}"#;

struct Call {
    operation: Operation,
    message: Bytes,
}

/// Builds a call from the name of its operation and the fields of its request.
macro_rules! call {
    ($operation:ident, $($request:ident)::+ { $($field:ident: $value:expr),* $(,)? }) => {
        Call {
            operation: Operation::$operation,
            message: $($request)::+ { $($field: $value.into(),)* ..Default::default() }.encode_to_vec().into(),
        }
    };
}

struct Row {
    create: Vec<Call>,
    /// How many permissions these calls need, besides the first.
    needs: usize,
    /// Made in order. Only the last may remove or replace a key.
    updates: Vec<Call>,
}

fn arn(service: &str, resource: &str) -> String {
    let region = if service == "iam" { "" } else { "us-east-1" };
    format!("arn:aws:{service}:{region}:{ACCOUNT}:{resource}")
}

fn text(text: &str) -> String {
    text.to_owned()
}

fn letters() -> v1::DeadLetterConfig {
    v1::DeadLetterConfig { arn: arn("sqs", "letters") }
}

/// Rows for resources with the key `k`, whose last update sets `key` instead.
fn with_keys(name: &str, key: &str) -> Vec<Row> {
    let redrive = v1::RedrivePolicy { dead_letter_target_arn: letters().arn, max_receive_count: 3 };
    let reader = json!({"Effect": "Allow", "Principal": {"AWS": "111111111111"}, "Action": "bascule:ReadArchive",
        "Resource": arn("events", &format!("archive/{name}"))});
    let policy = json!({"Version": "2012-10-17", "Statement": reader}).to_string();
    let auth = v1::ConnectionAuthorization { method: Some(signing()), ..Default::default() };
    vec![
        Row {
            create: vec![call!(
                CreateEventBus,
                v1::CreateEventBusRequest { name: name, kms_key_identifier: "k", dead_letter_config: letters() }
            )],
            needs: 2,
            updates: vec![
                call!(UpdateEventBus, v1::UpdateEventBusRequest { name: name, dead_letter_config: letters() }),
                call!(UpdateEventBus, v1::UpdateEventBusRequest { name: name, kms_key_identifier: text(key) }),
            ],
        },
        Row {
            create: vec![call!(
                CreateQueue,
                v1::CreateQueueRequest { name: name, kms_key_identifier: "k", redrive_policy: redrive }
            )],
            needs: 2,
            updates: vec![
                call!(UpdateQueue, v1::UpdateQueueRequest { queue_name: arn("sqs", name), max_messages: 9_u64 }),
                call!(UpdateQueue, v1::UpdateQueueRequest { queue_name: name, kms_key_identifier: text(key) }),
            ],
        },
        Row {
            create: vec![call!(
                CreateArchive,
                v1::CreateArchiveRequest {
                    name: name,
                    event_bus_arn: "secret",
                    event_pattern: NARROW,
                    kms_key_identifier: "k"
                }
            )],
            needs: 3,
            updates: vec![
                call!(UpdateArchive, v1::UpdateArchiveRequest { name: name, event_pattern: text(WIDE) }),
                call!(UpdateArchive, v1::UpdateArchiveRequest { name: name, event_pattern: text("") }),
                call!(UpdateArchive, v1::UpdateArchiveRequest { name: name, retention_days: 0_u32 }),
                call!(UpdateArchive, v1::UpdateArchiveRequest { name: name, policy: policy }),
                call!(UpdateArchive, v1::UpdateArchiveRequest { name: name, kms_key_identifier: text(key) }),
            ],
        },
        Row {
            create: vec![call!(CreateLogGroup, v1::CreateLogGroupRequest { name: name, kms_key_identifier: "k" })],
            needs: 1,
            updates: vec![
                call!(UpdateLogGroup, v1::UpdateLogGroupRequest { name: name, retention_days: 7_u32 }),
                call!(UpdateLogGroup, v1::UpdateLogGroupRequest { name: name, kms_key_identifier: text(key) }),
            ],
        },
        Row {
            create: vec![call!(
                CreateConnection,
                v1::CreateConnectionRequest { name: name, authorization: auth.clone(), kms_key_identifier: "k" }
            )],
            needs: 1,
            updates: vec![
                call!(UpdateConnection, v1::UpdateConnectionRequest { name: name, authorization: auth }),
                call!(UpdateConnection, v1::UpdateConnectionRequest { name: name, kms_key_identifier: text(key) }),
            ],
        },
    ]
}

fn put_rule(name: &str, pattern: &str, role: &str, state: v1::RuleState) -> Call {
    call!(PutRule, v1::PutRuleRequest { name: name, event_pattern: pattern, role_arn: role, state: state })
}

fn rules() -> Vec<Row> {
    let (on, off, role) = (v1::RuleState::Enabled, v1::RuleState::Disabled, arn("iam", "role/rule"));
    let put_targets = |rule: &str, input: &str| {
        let plain = v1::Target { input: Some(text(input)), ..target("plain", &arn("sqs", "inbox")) };
        let own = v1::Target {
            role_arn: arn("iam", "role/target"),
            dead_letter_config: Some(letters()),
            ..target("own", &arn("events", "event-bus/secret"))
        };
        call!(PutTargets, v1::PutTargetsRequest { rule: rule, targets: vec![plain, own] })
    };
    vec![
        Row {
            create: vec![put_rule("a", NARROW, &role, on), put_targets("a", "1")],
            needs: 5,
            updates: vec![put_rule("a", WIDE, &role, on)],
        },
        Row { create: vec![put_targets("a", "2")], needs: 4, updates: vec![put_targets("a", "3")] },
        Row {
            create: vec![put_rule("b", NARROW, "", off), put_targets("b", "1")],
            needs: 4,
            updates: vec![
                put_rule("b", NARROW, "", on),
                put_rule("b", NARROW, "", v1::RuleState::EnabledWithAllCloudtrailManagementEvents),
                call!(
                    PutRule,
                    v1::PutRuleRequest { name: "b", event_pattern: NARROW, schedule_expression: "rate(1 day)" }
                ),
            ],
        },
    ]
}

fn destinations_and_replays() -> Vec<Row> {
    let (connection, url) = (arn("events", "connection/given"), "https://127.0.0.1:9/");
    let destination = v1::ReplayDestination { arn: arn("events", "event-bus/secret"), ..Default::default() };
    vec![
        Row {
            create: vec![call!(
                CreateApiDestination,
                v1::CreateApiDestinationRequest {
                    name: "d",
                    connection_arn: &connection,
                    invocation_endpoint: url,
                    http_method: v1::HttpMethod::Post
                }
            )],
            needs: 1,
            updates: vec![
                call!(
                    UpdateApiDestination,
                    v1::UpdateApiDestinationRequest { name: "d", invocation_endpoint: text(url) }
                ),
                call!(
                    UpdateApiDestination,
                    v1::UpdateApiDestinationRequest { name: "d", http_method: v1::HttpMethod::Put }
                ),
                call!(UpdateApiDestination, v1::UpdateApiDestinationRequest { name: "d", connection_arn: connection }),
            ],
        },
        Row {
            create: vec![call!(
                StartReplay,
                v1::StartReplayRequest {
                    name: "r",
                    event_source_arn: arn("events", "archive/kept"),
                    destination: destination
                }
            )],
            needs: 5,
            updates: vec![call!(ResumeReplay, v1::ResumeReplayRequest { name: "r" })],
        },
    ]
}

fn service_destination() -> Row {
    let (connection, at) = (arn("events", "connection/given"), || vec!["127.0.0.1:9".to_owned()]);
    Row {
        create: vec![call!(
            CreateServiceDestination,
            v1::CreateServiceDestinationRequest { name: "grpc/d", connection_arn: &connection, addresses: at() }
        )],
        needs: 1,
        updates: vec![
            call!(UpdateServiceDestination, v1::UpdateServiceDestinationRequest { name: "grpc/d", addresses: at() }),
            call!(UpdateServiceDestination, v1::UpdateServiceDestinationRequest { name: "grpc/d", plaintext: false }),
            call!(
                UpdateServiceDestination,
                v1::UpdateServiceDestinationRequest { name: "grpc/d", connection_arn: connection }
            ),
        ],
    }
}

/// The pipes are stopped, so nothing connects to the database.
fn pipes() -> Vec<Row> {
    let row = |name: &str, source: String, connection: String, needs| Row {
        create: vec![call!(
            CreatePipe,
            v1::CreatePipeRequest {
                name: name,
                source: source,
                connection_arn: connection,
                role_arn: arn("iam", "role/target"),
                target: arn("sqs", "letters"),
                desired_state: v1::PipeState::Stopped
            }
        )],
        needs,
        updates: vec![
            call!(UpdatePipe, v1::UpdatePipeRequest { name: name, target: arn("events", "event-bus/default") }),
            call!(UpdatePipe, v1::UpdatePipeRequest { name: name, input_template: text("{}") }),
            call!(UpdatePipe, v1::UpdatePipeRequest { name: name, filter_criteria: v1::PipeFilterCriteria::default() }),
            call!(UpdatePipe, v1::UpdatePipeRequest { name: name, max_concurrency: 1_u32 }),
        ],
    };
    vec![
        row("queue", arn("sqs", "inbox"), String::new(), 3),
        row("outbox", text("postgres://127.0.0.1:9/shop"), arn("events", "connection/given"), 2),
    ]
}

fn validator() -> Row {
    Row {
        create: vec![call!(CreateValidator, v1::CreateValidatorRequest { name: "v", event_bus_arn: "secret" })],
        needs: 1,
        updates: vec![call!(UpdateValidator, v1::UpdateValidatorRequest { name: "v", source: text("s") })],
    }
}

fn webhook_source() -> Row {
    let bus = arn("events", "event-bus/default");
    Row {
        create: vec![call!(
            CreateWebhookSource,
            v1::CreateWebhookSourceRequest { name: "w", event_bus_arn: bus, source: "s", signature_header: "x-sig" }
        )],
        needs: 1,
        updates: vec![call!(UpdateWebhookSource, v1::UpdateWebhookSourceRequest { name: "w", source: text("t") })],
    }
}

fn partner() -> Row {
    let keys = [text("AKIAPARTNER000000001")];
    Row {
        create: vec![call!(
            CreatePartner,
            v1::CreatePartnerRequest { name: "crm", account: ACCOUNT, signing_keys: keys }
        )],
        needs: 0,
        updates: vec![call!(UpdatePartner, v1::UpdatePartnerRequest { name: "crm", suspended: true })],
    }
}

fn discoverer() -> Row {
    Row {
        create: vec![call!(
            CreateDiscoverer,
            v1::CreateDiscovererRequest { name: "d", event_bus_arn: "secret", skip_other_accounts: true }
        )],
        needs: 2,
        updates: vec![call!(UpdateDiscoverer, v1::UpdateDiscovererRequest { name: "d", skip_other_accounts: false })],
    }
}

fn alarm() -> Row {
    Row {
        create: vec![call!(
            CreateAlarm,
            v1::CreateAlarmRequest { name: "a", metric_name: "Invocations", event_bus_name: "secret", rule: "r" }
        )],
        needs: 1,
        updates: vec![
            call!(UpdateAlarm, v1::UpdateAlarmRequest { name: "a", threshold: 5.0_f64 }),
            call!(UpdateAlarm, v1::UpdateAlarmRequest { name: "a", description: text("d") }),
            call!(UpdateAlarm, v1::UpdateAlarmRequest { name: "a", rule: text("r") }),
        ],
    }
}

fn detector() -> Row {
    Row {
        create: vec![call!(CreateDetector, v1::CreateDetectorRequest { name: "d" })],
        needs: 1,
        updates: vec![call!(UpdateDetector, v1::UpdateDetectorRequest { name: "d", denial_threshold: 999_u32 })],
    }
}

/// Rows for resources that use no others.
fn independent() -> Vec<Row> {
    let row = |create, updates| Row { create: vec![create], needs: 0, updates };
    let own = trust(&format!(r#"{{"AWS":"{ACCOUNT}"}}"#));
    vec![
        row(
            call!(CreateEncryptionKey, v1::CreateEncryptionKeyRequest { name: "new" }),
            vec![call!(UpdateEncryptionKey, v1::UpdateEncryptionKeyRequest { name: "new", description: text("d") })],
        ),
        row(
            call!(CreateOidcProvider, iam::CreateOidcProviderRequest { name: "id.example", client_ids: [text("a")] }),
            vec![call!(
                UpdateOidcProvider,
                iam::UpdateOidcProviderRequest { name: "id.example", client_ids: [text("b")] }
            )],
        ),
        row(
            call!(
                CreateRegionLink,
                v1::CreateRegionLinkRequest { name: "eu-west-1", endpoints: [text("127.0.0.1:9")] }
            ),
            vec![call!(UpdateRegionLink, v1::UpdateRegionLinkRequest { name: "eu-west-1", accounts: [text("*")] })],
        ),
        row(
            call!(
                CreateRegionAcceptance,
                v1::CreateRegionAcceptanceRequest {
                    name: "eu-west-1",
                    accounts: [text("*")],
                    buses: [text("default")]
                }
            ),
            vec![call!(
                UpdateRegionAcceptance,
                v1::UpdateRegionAcceptanceRequest { name: "eu-west-1", buses: [text("secret")] }
            )],
        ),
        row(
            call!(CreateUser, iam::CreateUserRequest { user_name: "u" }),
            vec![call!(UpdateUser, iam::UpdateUserRequest { user_name: "u", description: text("d") })],
        ),
        row(
            call!(CreateRole, iam::CreateRoleRequest { role_name: "r", assume_role_policy_document: &own }),
            vec![
                call!(UpdateRole, iam::UpdateRoleRequest { role_name: "r", max_session_duration_seconds: 7_200_u32 }),
                call!(
                    UpdateAssumeRolePolicy,
                    iam::UpdateAssumeRolePolicyRequest { role_name: "r", assume_role_policy_document: own }
                ),
            ],
        ),
    ]
}

fn table() -> Vec<Row> {
    let keys = [with_keys("removed", ""), with_keys("replaced", "other")];
    keys.into_iter()
        .chain([
            rules(),
            destinations_and_replays(),
            vec![service_destination(), partner(), validator(), webhook_source(), discoverer(), alarm(), detector()],
            pipes(),
            independent(),
        ])
        .flatten()
        .collect()
}

/// A daemon with the resources that the rows use, and the user `editor`.
struct Fixture {
    operator: Client,
    as_operator: Channel,
    as_editor: Channel,
}

impl Fixture {
    async fn of(daemon: &Daemon) -> Outcome<Self> {
        let principals = TestPrincipals::of(daemon).await?;
        let operator = principals.operator().clone();
        let as_editor = raw::channel(&principals.user_by(&operator, "editor", "").await?, true).await?;
        let as_operator = raw::channel(&daemon.context()?, true).await?;
        for name in ["k", "other", "of-bus"] {
            send(&as_operator, &call!(CreateEncryptionKey, v1::CreateEncryptionKeyRequest { name: name })).await.1?;
        }
        let bus = call!(CreateEventBus, v1::CreateEventBusRequest { name: "secret", kms_key_identifier: "of-bus" });
        send(&as_operator, &bus).await.1?;
        operator.archive("kept", "secret", "").await?;
        operator
            .connection("given", bascule_api::v1::connection_authorization::Method::None(Default::default()))
            .await?;
        for (queue, role) in [("inbox", "rule"), ("letters", "target")] {
            operator.queue(queue).await?;
            operator.role(role, &trust(r#"{"Service":["events.amazonaws.com","pipes.amazonaws.com"]}"#), "").await?;
        }
        Ok(Self { operator, as_operator, as_editor })
    }

    /// Creates a row's resource. Returns the actions and resources that this needed, except for the first.
    async fn create(&self, row: &Row) -> Outcome<BTreeSet<(String, String)>> {
        let mut needs = Vec::new();
        for call in &row.create {
            let (id, result) = send(&self.as_operator, call).await;
            result?;
            let record = wait::until("the record of the call", WAIT_TIMEOUT, async || {
                let records = audit::lookup(self.operator.session(), &[("EventName", call.operation.name())]).await?;
                Ok(records.into_iter().find(|record| record["requestID"] == id))
            });
            let record = record.await?;
            for decision in record["additionalEventData"]["decisions"].as_array().context("no decisions")? {
                let field = |name: &str| text(decision[name].as_str().unwrap_or_default());
                needs.push((field("action"), field("resource")));
            }
        }
        Ok(needs.into_iter().skip(1).collect())
    }

    async fn edit(&self, policy: &str, call: &Call) -> Outcome<Result<Bytes, Status>> {
        self.operator.allow("editor", policy).await?;
        Ok(send(&self.as_editor, call).await.1)
    }

    async fn check(&self, update: &Call, needs: &BTreeSet<(String, String)>) -> Outcome {
        for (action, resource) in needs {
            let policy = document(&[("Allow", "*", "*"), ("Deny", action, resource)]);
            let Err(status) = self.edit(&policy, update).await? else { bail!("done without {action} on {resource}") };
            ensure!(status.message().contains(&format!("{action} on `{resource}`")), "{action} {resource}: {status:?}");
        }
        let other = arn("kms", "key/other");
        let mut statements = vec![
            ("Allow", update.operation.action(), "*"),
            ("Allow", "bascule:PutArchivePolicy", "*"),
            ("Allow", "logs:PutRetentionPolicy", "*"),
            ("Allow", "logs:*KmsKey", "*"),
            ("Allow", "kms:GenerateDataKey", other.as_str()),
        ];
        statements.extend(needs.iter().map(|(action, resource)| ("Allow", action.as_str(), resource.as_str())));
        match self.edit(&document(&statements), update).await? {
            // The replay of an empty archive ends at once.
            Err(status) if reason(&status) != "ILLEGAL_STATUS" => bail!("refused with {needs:?}: {status:?}"),
            _ => Ok(()),
        }
    }
}

async fn send(channel: &Channel, call: &Call) -> (String, Result<Bytes, Status>) {
    let name = format!("/{}", call.operation.name());
    let method = operations::methods().into_iter().find(|method| method.ends_with(&name)).unwrap_or_default();
    raw::call_with_id(channel, &method, call.message.clone(), false).await
}

#[tokio::test(flavor = "multi_thread")]
async fn an_update_needs_what_creating_the_result_would_need() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let fixture = Fixture::of(&daemon).await?;
    for (at, row) in table().iter().enumerate() {
        let needs = fixture.create(row).await.with_context(|| format!("row {at}"))?;
        ensure!(needs.len() == row.needs, "row {at} needs {needs:?}");
        for (nth, update) in row.updates.iter().enumerate() {
            let checked = fixture.check(update, &needs).await;
            checked.with_context(|| format!("row {at}, update {nth}: {:?}", update.operation))?;
        }
    }
    Ok(())
}

#[test]
fn every_update_operation_has_a_row_or_a_reason() {
    let rows = table();
    let tested = rows.iter().flat_map(|row| &row.updates).map(|call| call.operation.name());
    let known: BTreeSet<&str> = tested.chain(WITHOUT_ROW.iter().flat_map(|(_, names)| names.split(' '))).collect();
    let changes = Operation::ALL.iter().filter(|operation| operation.changes()).map(|operation| operation.name());
    let updates: BTreeSet<&str> =
        changes.filter(|name| UPDATE_VERBS.split(' ').any(|verb| name.starts_with(verb))).collect();
    let differing: Vec<_> = updates.symmetric_difference(&known).collect();
    assert!(differing.is_empty(), "add a row for each of {differing:?}, or say in `WITHOUT_ROW` why it needs none");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_description_or_an_unchanged_rule_needs_nothing_more() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let fixture = Fixture::of(&daemon).await?;
    for row in with_keys("x", "").iter().chain(&rules()).chain(&pipes()) {
        fixture.create(row).await?;
    }
    let role = arn("iam", "role/rule");
    for update in [
        call!(UpdateEventBus, v1::UpdateEventBusRequest { name: "x", description: text("d") }),
        call!(UpdateConnection, v1::UpdateConnectionRequest { name: "x", description: text("d") }),
        call!(UpdateArchive, v1::UpdateArchiveRequest { name: "x", description: text("d") }),
        call!(UpdatePipe, v1::UpdatePipeRequest { name: "queue", description: text("d") }),
        put_rule("a", NARROW, &role, v1::RuleState::Enabled),
        put_rule("a", NARROW, &role, v1::RuleState::Disabled),
    ] {
        let policy = document(&[("Allow", update.operation.action(), "*"), ("Allow", "iam:PassRole", &role)]);
        fixture.edit(&policy, &update).await??;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_denied_type_of_control_policy_cannot_be_updated() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let content = allow("*", "*");
    let create = iam::CreateControlPolicyRequest {
        r#type: iam::ControlPolicyType::ServiceControlPolicy.into(),
        name: text("p"),
        content: content.clone(),
        ..Default::default()
    };
    let created = principals.operator().session().organizations().create_control_policy(create).await?.into_inner();
    let policy_arn = created.policy.context("no policy")?.arn;
    let update = iam::UpdateControlPolicyRequest { policy_arn, content, ..Default::default() };
    let editor = principals.user("editor", "").await?;
    for (denied, allowed) in [("SERVICE_CONTROL_POLICY", false), ("RESOURCE_CONTROL_POLICY", true)] {
        let condition = json!({"StringEquals": {"organizations:PolicyType": denied}});
        let statements = json!([{"Effect": "Allow", "Action": "*", "Resource": "*"},
            {"Effect": "Deny", "Action": "*", "Resource": "*", "Condition": condition}]);
        let policy = json!({"Version": "2012-10-17", "Statement": statements});
        principals.operator().allow("editor", &policy.to_string()).await?;
        let result = editor.session().organizations().update_control_policy(update.clone()).await;
        ensure!(result.is_ok() == allowed, "{denied}: {result:?}");
    }
    Ok(())
}
