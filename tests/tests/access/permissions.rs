//! Tests that each operation needs exactly its documented permissions.
//!
//! In: a daemon, an operator who creates the fixtures, and a user `probe` whose only policy changes for each check.
//! Out: proof that each request succeeds with exactly its permissions. It must be denied with no policy, with a policy
//! for a similar resource or another action, and with an explicit deny. Each denial names the action and resource.
//! Never: an operation without a row; `the_table_has_a_row_for_every_operation` checks this against the API.
//!
//! Rows are ordered so that each can succeed. A denied call must have no effect: the control index must not advance,
//! and later rows would notice received or deleted messages.

/// Like [`row`], for the request of an operation with these fields.
macro_rules! row {
    ($operation:ident { $($field:ident $(: $value:expr)?),* $(,)? } => $asks:expr) => {{
        #[allow(clippy::needless_update, reason = "some rows set every field")]
        let request =
            bascule_permissions::operation::requests::$operation { $($field $(: $value)?,)* ..Default::default() };
        row(&request, &$asks)
    }};
}

mod access_keys;
mod accounts;
mod alarms;
mod archives;
mod aws_parity;
mod buses;
mod destinations;
mod discoverers;
mod encryption_keys;
mod findings;
mod log_groups;
mod log_settings;
mod nodes;
mod other_region;
mod partners;
mod pipes;
mod policies;
mod queues;
mod recorded;
mod regions;
mod replays;
mod roles;
mod rules;
mod schedules;
mod schemas;
mod sessions;
mod settling;
mod units;
mod users;
mod validators;
mod webhooks;

use std::collections::BTreeSet;

use anyhow::{Context as _, bail, ensure};
use bascule_api::iam::v1::{DeleteUserPolicyRequest, PutUserPolicyRequest, TagUserRequest};
use bascule_api::status::Refusal;
use bascule_api::v1::PutEventsResponse;
use bascule_model::arn::Scope;
use bascule_model::name::AccountId;
use bascule_permissions::operation::{METHODS, OperationRequest};
use bascule_policy::catalog::Operation;
use bascule_policy::lint;
use bascule_tests::Outcome;
use bascule_tests::client::reason;
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::principals::{ACCOUNT, TestPrincipals, document};
use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message;
use tonic::transport::Channel;
use tonic::{Code, Status};

use super::{operations, raw};

/// The calling user. No row modifies it.
const PROBE: &str = "probe";
/// The one policy of that user.
const POLICY: &str = "of-the-moment";
/// Maximum attempts to run a denied call without a concurrent background change.
const MARKED_LIMIT_TIMES: u32 = 50;
/// The denial reason for a user without permissions.
const NOTHING: &str = "no identity policy allows it";

/// Effect, action and resource.
type Statement = (&'static str, &'static str, String);

/// A request and the permissions that it needs.
struct Row {
    /// `package.Service/Method`.
    method: &'static str,
    message: Bytes,
    /// The action and full ARN of each required permission, in order.
    asks: Vec<(&'static str, String)>,
    shape: DenialForm,
    /// Checks the response that an authorized caller gets.
    good: fn(&Bytes) -> Outcome,
    /// The error that even an authorized caller gets, if a single daemon cannot perform the operation.
    refused_for: Option<&'static str>,
}

/// How a denial is reported.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DenialForm {
    /// As the call's status.
    Call,
    /// As the first status or response of a stream that the client keeps open.
    Open,
    /// In the response's only entry.
    Entry,
}

/// The details of a denial.
struct ObservedDenial {
    /// The action and resource from the status metadata. Entries have none.
    named: Option<(String, String)>,
    message: String,
}

/// Builds a test row that expects a denial as the call's status and accepts any response as success. Resources are
/// `service:resource` or `*`.
fn row<Q: OperationRequest>(request: &Q, asks: &[(&'static str, &str)]) -> Row {
    let service = METHODS.iter().find(|(_, operation)| *operation == Q::OPERATION).map_or("", |(service, _)| service);
    let asks = asks.iter().map(|(action, resource)| (*action, full(resource))).collect();
    Row {
        method: format!("{service}/{}", Q::OPERATION.name()).leak(),
        message: request.encode_to_vec().into(),
        asks,
        shape: DenialForm::Call,
        good: |_| Ok(()),
        refused_for: None,
    }
}

impl Row {
    /// Adds a check of the successful response.
    fn good(mut self, good: fn(&Bytes) -> Outcome) -> Self {
        self.good = good;
        self
    }

    /// Expects this error reason even for an authorized caller.
    const fn then_refused(mut self, reason: &'static str) -> Self {
        self.refused_for = Some(reason);
        self
    }

    const fn shaped(mut self, shape: DenialForm) -> Self {
        self.shape = shape;
        self
    }
}

/// Expands `service:resource` to an ARN in the daemon's account.
fn full(resource: &str) -> String {
    match resource.split_once(':') {
        Some(("arn", _)) | None => resource.to_owned(),
        Some((service @ ("iam" | "organizations"), rest)) => format!("arn:aws:{service}::{ACCOUNT}:{rest}"),
        Some((service, rest)) => format!("arn:aws:{service}:us-east-1:{ACCOUNT}:{rest}"),
    }
}

fn text(text: &str) -> String {
    text.to_owned()
}

/// Escapes `*` in an ARN so that a policy matches it literally.
fn literally(arn: &str) -> String {
    if arn == "*" { text(arn) } else { arn.replace('*', "${*}") }
}

/// Returns a similar but different resource. For `*`, returns one specific resource.
fn sibling(arn: &str) -> String {
    if arn == "*" { full("events:event-bus/default") } else { format!("{}x", literally(arn)) }
}

/// Returns statements that allow all of a row's permissions. `instead` replaces the resource of one of them.
fn statements(row: &Row, instead: Option<(usize, &str)>) -> Vec<Statement> {
    let each = row.asks.iter().enumerate().map(|(at, (action, arn))| match instead {
        Some((other, resource)) if other == at => ("Allow", *action, text(resource)),
        _ => ("Allow", *action, literally(arn)),
    });
    each.collect()
}

/// Checks that the catalog knows the row's actions with these resources.
fn check_linter_accepts(row: &Row) -> Outcome {
    let scope = Scope::new("aws", "us-east-1", AccountId::parse(ACCOUNT)?)?;
    for (action, arn) in &row.asks {
        let policy = document(&[("Deny", action, &literally(arn))]);
        let findings = lint::findings(&policy, Some(&scope));
        ensure!(findings.is_empty(), "the linter warns about {policy}: {findings:?}");
    }
    Ok(())
}

/// The calling user, and the operator who sets its policy.
struct Probe<'a> {
    principals: &'a TestPrincipals,
    channel: Channel,
    arn: String,
    calls: Mutex<Vec<recorded::SeenCall>>,
}

impl<'a> Probe<'a> {
    async fn of(principals: &'a TestPrincipals) -> Outcome<Self> {
        let context = principals.user_by(principals.operator(), PROBE, "").await?;
        Ok(Self {
            principals,
            channel: raw::channel(&context, true).await?,
            arn: full("iam:user/probe"),
            calls: Mutex::default(),
        })
    }

    /// Runs all rows without a policy, then tests each row in turn. Each request is therefore denied both before and
    /// after its resources exist. This shows that a denial does not reveal whether they exist.
    async fn walk(&self, rows: &[Row]) -> Outcome {
        for row in rows {
            self.without(row).await.with_context(|| format!("{} first", row.method))?;
        }
        let mut taken = Vec::new();
        for row in rows {
            let passed = self.pass(row, &mut taken).await;
            passed.with_context(|| format!("{}, which asks for {:?}, after {taken:?}", row.method, row.asks))?;
        }
        ensure!(taken.is_empty(), "ARNs of another region were taken: {taken:#?}");
        self.check_records().await
    }

    async fn without(&self, row: &Row) -> Outcome {
        let told = self.refused(row).await.context("without a policy")?;
        self.names(&told, &row.asks[0], NOTHING).context("without a policy")
    }

    /// Runs all checks on one row. Adds to `taken` what it accepts from another region.
    async fn pass(&self, row: &Row, taken: &mut Vec<String>) -> Outcome {
        self.without(row).await?;
        check_linter_accepts(row)?;
        for (at, ask) in row.asks.iter().enumerate() {
            let beside = sibling(&ask.1);
            let about = || format!("with {} on `{beside}`", ask.0);
            self.allow(&statements(row, Some((at, &beside)))).await?;
            let told = self.refused(row).await.with_context(about)?;
            self.names(&told, ask, NOTHING).with_context(about)?;
            let mut other_action = statements(row, None);
            other_action[at].1 = "bascule:Other";
            self.allow(&other_action).await?;
            let about = || format!("with another action instead of {}", ask.0);
            self.names(&self.refused(row).await.with_context(about)?, ask, NOTHING).with_context(about)?;
        }
        for ask in &row.asks {
            let mut denied = statements(row, None);
            denied.push(("Deny", ask.0, literally(&ask.1)));
            let because = format!("denied by statement `Sid{}` of identity policy `{POLICY}`", row.asks.len());
            self.allow(&denied).await?;
            let told = self.refused(row).await.with_context(|| format!("where {ask:?} is denied"))?;
            self.names(&told, ask, &because).with_context(|| format!("where {ask:?} is denied"))?;
        }
        taken.extend(Box::pin(self.taken_from_other_region(row)).await?);
        self.allow(&statements(row, None)).await?;
        match (self.call(row).await, row.refused_for) {
            (Err(status), Some(why)) => ensure!(reason(&status) == why, "{}: {status:?}", reason(&status)),
            (Ok(answer), None) => (row.good)(&answer)?,
            (Err(status), None) => bail!("{}: {status:?}", reason(&status)),
            (Ok(_), Some(why)) => bail!("it was done, and not refused for {why}"),
        }
        self.disallow().await
    }

    async fn allow(&self, statements: &[Statement]) -> Outcome {
        let each: Vec<_> = statements.iter().map(|(effect, action, on)| (*effect, *action, on.as_str())).collect();
        let request = PutUserPolicyRequest {
            user_name: text(PROBE),
            policy_name: text(POLICY),
            policy_document: document(&each),
            ..PutUserPolicyRequest::default()
        };
        self.principals.operator().session().users().put_user_policy(request).await?;
        Ok(())
    }

    async fn disallow(&self) -> Outcome {
        let request = DeleteUserPolicyRequest {
            user_name: text(PROBE),
            policy_name: text(POLICY),
            ..DeleteUserPolicyRequest::default()
        };
        self.principals.operator().session().users().delete_user_policy(request).await?;
        Ok(())
    }

    /// Makes a harmless change and returns its control index.
    async fn mark(&self) -> Outcome<u64> {
        let tags = [(text("marked"), text("again"))].into();
        let request = TagUserRequest { user_name: text(PROBE), tags, ..TagUserRequest::default() };
        Ok(self.principals.operator().session().users().tag_user(request).await?.into_inner().control_index)
    }

    /// Returns the row's denial and checks that the call changed nothing. To do so, it makes a harmless change before
    /// and after the call and expects consecutive control indexes. It retries if the daemon's background cleanup comes
    /// in between.
    async fn refused(&self, row: &Row) -> Outcome<ObservedDenial> {
        for _ in 0..MARKED_LIMIT_TIMES {
            let before = self.mark().await?;
            let told = self.denial(row).await?;
            if self.mark().await? == before + 1 {
                return Ok(told);
            }
        }
        bail!("something is changed each time that it is refused")
    }

    async fn call(&self, row: &Row) -> Result<Bytes, Status> {
        let keep_open = row.shape == DenialForm::Open;
        let (id, result) = raw::call_with_id(&self.channel, row.method, row.message.clone(), keep_open).await;
        let error = match &result {
            Err(status) => Some(reason(status)),
            Ok(answer) if row.shape == DenialForm::Entry => PutEventsResponse::decode(answer.clone())
                .ok()
                .and_then(|mut it| it.entries.pop())
                .map(|it| it.error_code),
            Ok(_) => None,
        };
        self.calls.lock().push(recorded::SeenCall::new(row, id, error.filter(|code| !code.is_empty())));
        result
    }

    /// Sends the row's request and returns its denial.
    async fn denial(&self, row: &Row) -> Outcome<ObservedDenial> {
        match (self.call(row).await, row.shape) {
            (Ok(answer), DenialForm::Entry) => {
                let answer = PutEventsResponse::decode(answer)?;
                ensure!(answer.failed_entry_count == 1 && answer.entries.len() == 1, "{answer:?}");
                ensure!(answer.control_index == 0, "who may put nothing is told of the control index: {answer:?}");
                let entry = &answer.entries[0];
                ensure!(entry.error_code == "ACCESS_DENIED" && entry.event_id.is_empty(), "{entry:?}");
                Ok(ObservedDenial { named: None, message: entry.error_message.clone() })
            }
            (Ok(_), _) => bail!("it was done"),
            (Err(status), _) => {
                ensure!(reason(&status) == "ACCESS_DENIED", "refused, but not as it should be: {status:?}");
                ensure!(status.code() == Code::PermissionDenied, "{status:?}");
                let refusal = Refusal::from_status(&status)?;
                let told = |key| refusal.metadata.get(key).cloned().unwrap_or_default();
                ensure!(told("principal") == self.arn, "{status:?}");
                ensure!(row.method.ends_with(&format!("/{}", told("operation"))), "{status:?}");
                Ok(ObservedDenial { named: Some((told("action"), told("resource"))), message: refusal.message })
            }
        }
    }

    /// Checks that a denial names the caller, action, resource and reason.
    fn names(&self, told: &ObservedDenial, (action, arn): &(&'static str, String), why: &str) -> Outcome {
        if let Some((named, on)) = &told.named {
            ensure!((named.as_str(), on) == (*action, arn), "it names {named} on `{on}`");
        }
        let message = format!("`{}` may not {action} on `{arn}`: {why}", self.arn);
        ensure!(told.message == message, "it says `{}` and not `{message}`", told.message);
        Ok(())
    }
}

fn buses_and_rules(owed: &str) -> Vec<Row> {
    [buses::create_rows(owed), rules::rows(), buses::delete_rows()].into_iter().flatten().collect()
}

fn queues_and_quotas(receipt: &str) -> Vec<Row> {
    [queues::rows(receipt), queues::quotas()].into_iter().flatten().collect()
}

fn principals_and_policies(key: &str) -> Vec<Row> {
    [users::rows(), access_keys::rows(key), roles::rows(), policies::rows(), aws_parity::rows()]
        .into_iter()
        .flatten()
        .collect()
}

fn organization_and_sessions(tree: &units::Tree) -> Vec<Row> {
    [sessions::rows(), units::create_rows(tree), accounts::rows(tree), units::delete_rows(tree)]
        .into_iter()
        .flatten()
        .collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn bus_and_rule_permissions() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let owed = buses::set_up(principals.operator()).await?;
    rules::set_up(principals.operator()).await?;
    Probe::of(&principals).await?.walk(&buses_and_rules(&owed)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn archive_operations_need_their_permissions() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    Probe::of(&principals).await?.walk(&archives::rows()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn log_group_operations_need_their_permissions() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    Probe::of(&principals).await?.walk(&log_groups::rows()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn destination_and_connection_permissions() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let connection = destinations::set_up(principals.operator()).await?;
    Probe::of(&principals).await?.walk(&destinations::rows(&connection)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn registry_and_schema_permissions() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    Probe::of(&TestPrincipals::of(&daemon).await?).await?.walk(&schemas::rows()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn region_link_permissions() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    Probe::of(&TestPrincipals::of(&daemon).await?).await?.walk(&regions::rows()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn finding_permissions() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    Probe::of(&TestPrincipals::of(&daemon).await?).await?.walk(&findings::rows()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn partner_permissions() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    Probe::of(&TestPrincipals::of(&daemon).await?).await?.walk(&partners::rows()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn discoverer_permissions() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    Probe::of(&TestPrincipals::of(&daemon).await?).await?.walk(&discoverers::rows()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn schedule_permissions() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    schedules::set_up(&daemon, &principals).await?;
    Probe::of(&principals).await?.walk(&schedules::rows()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn pipe_permissions() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    pipes::set_up(principals.operator()).await?;
    Probe::of(&principals).await?.walk(&pipes::rows()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn alarm_permissions() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    Probe::of(&TestPrincipals::of(&daemon).await?).await?.walk(&alarms::rows()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn replay_permissions() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    Probe::of(&TestPrincipals::of(&daemon).await?).await?.walk(&replays::rows()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn validator_permissions() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    crate::validation::create_schema(principals.operator(), "").await?;
    Probe::of(&principals).await?.walk(&validators::rows()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn webhook_source_permissions() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    Probe::of(&TestPrincipals::of(&daemon).await?).await?.walk(&webhooks::rows()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn encryption_key_permissions() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    Probe::of(&principals).await?.walk(&encryption_keys::rows()).await
}

#[tokio::test(flavor = "multi_thread")]
async fn queue_and_quota_permissions() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let receipt = queues::set_up(principals.operator()).await?;
    Probe::of(&principals).await?.walk(&queues_and_quotas(&receipt)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn principal_and_policy_permissions() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let key = access_keys::set_up(principals.operator()).await?;
    Probe::of(&principals).await?.walk(&principals_and_policies(&key)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn organization_and_session_permissions() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let tree = units::set_up(principals.operator()).await?;
    sessions::set_up(principals.operator()).await?;
    Probe::of(&principals).await?.walk(&organization_and_sessions(&tree)).await
}

#[tokio::test(flavor = "multi_thread")]
async fn node_and_join_token_permissions() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let principals = TestPrincipals::of(&daemon).await?;
    let cluster = nodes::set_up(principals.operator()).await?;
    Probe::of(&principals).await?.walk(&nodes::rows(&cluster)).await
}

/// Returns all rows, with placeholders for generated ids.
fn table() -> Vec<Row> {
    let families = [
        buses_and_rules(""),
        discoverers::rows(),
        log_settings::rows(),
        alarms::rows(),
        findings::rows(),
        archives::rows(),
        log_groups::rows(),
        destinations::rows(""),
        replays::rows(),
        regions::rows(),
        partners::rows(),
        schedules::rows(),
        pipes::rows(),
        schemas::rows(),
        validators::rows(),
        webhooks::rows(),
        queues_and_quotas(""),
        encryption_keys::rows(),
        principals_and_policies(""),
        organization_and_sessions(&units::Tree::default()),
        nodes::rows(""),
    ];
    families.into_iter().flatten().collect()
}

#[test]
fn the_table_has_a_row_for_every_operation() {
    let rows: BTreeSet<String> = table().iter().map(|row| text(row.method)).collect();
    let mut contract = operations::methods();
    assert!(contract.remove(operations::FREE), "{} is no operation", operations::FREE);
    let missing: Vec<_> = contract.difference(&rows).collect();
    let unknown: Vec<_> = rows.difference(&contract).collect();
    assert!(missing.is_empty(), "operations without a row of their rights: {missing:?}");
    assert!(unknown.is_empty(), "rows of no operation: {unknown:?}");
}

#[test]
fn permission_rows_name_specific_actions_and_resources() {
    for row in table() {
        assert!(!row.asks.is_empty(), "{} asks for nothing", row.method);
        for (action, arn) in &row.asks {
            assert!(!action.contains(['*', '?']), "{}: {action}", row.method);
            assert!(arn == "*" || arn.starts_with("arn:aws:") && !arn.contains(['?', '$']), "{}: {arn}", row.method);
            // Only the operations that list rules, schemas, registries or discoverers, or delete a group's schedules,
            // use an ARN that ends in `*`.
            let lists = [
                "events:ListRules",
                "events:ListRuleNamesByTarget",
                "schemas:ListSchemas",
                "schemas:SearchSchemas",
                "schemas:ListRegistries",
                "schemas:ListDiscoverers",
            ]
            .contains(action)
                || row.method.ends_with("/DeleteScheduleGroup");
            assert!(arn == "*" || !arn.contains('*') || lists && arn.ends_with("/*"), "{}: {arn}", row.method);
        }
    }
}

#[test]
fn every_operation_has_a_row_that_begins_with_its_declared_action() {
    let rows = table();
    for operation in Operation::ALL.iter().filter(|operation| **operation != Operation::GetCallerIdentity) {
        let mut own = rows.iter().filter(|row| row.method.rsplit('/').next() == Some(operation.name()));
        assert!(own.any(|row| row.asks[0].0 == operation.action()), "{operation:?}");
    }
}
