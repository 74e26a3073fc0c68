//! Records a logout in the audit log, which every node follows and can search.
//!
//! That covers the logouts that the control state lacks: those without a majority, or below feature level 4.

use std::collections::BTreeSet;
use std::mem;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use serde_json::Value;

use bascule_api::iam::v1::GetCallerIdentityResponse;
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_audit::attributes::Attribute;
use bascule_audit::reader::Filter;
use bascule_audit::record::Log;
use bascule_ingress::audit::{self, Auditor};
use bascule_ingress::audit_logs::follow::Follower;
use bascule_ingress::audit_logs::{AuditLogs, MergedRecord, PAGE_LIMIT_RECORDS};
use bascule_ingress::listener::grpc::ListenerOptions;
use bascule_ingress::signed::Browser;
use bascule_model::name::AccountId;
use bascule_model::time::Millis;

use crate::limits::{CLOCKS_LIMIT_MS, ENDED_LIMIT_SESSIONS, LOGOUT_SEARCH_LIMIT_PAGES};
use crate::sessions::Sessions;

const EVENT_NAME: &str = "ConsoleLogout";
const LOGS: &[Log] = &[Log::Management];
/// The pause of a node that has no peers to follow.
const ALONE_PAUSE: Duration = Duration::from_secs(1);
/// The follower returns at once while it has no log to read.
const IDLE_PAUSE: Duration = Duration::from_millis(5);

/// The ids of the sessions that ended last, in two generations.
#[derive(Default)]
struct Ended {
    newer: BTreeSet<String>,
    older: BTreeSet<String>,
}

pub(crate) struct Logouts {
    logs: Arc<AuditLogs>,
    auditor: Arc<Auditor>,
    started: Millis,
    /// These are known even while the node that recorded them is down.
    ended: Mutex<Ended>,
}

fn filter(since: Millis, id: Option<&str>) -> Filter {
    let mut attributes = vec![(Attribute::EventName, EVENT_NAME.to_owned())];
    attributes.extend(id.map(|id| (Attribute::AccessKeyId, id.to_owned())));
    Filter { attributes, start: Some(Millis(since.0.saturating_sub(CLOCKS_LIMIT_MS))), end: None }
}

/// The session that a record ends. Clients of the AWS endpoint can choose the names in theirs, which do not count.
fn ended_by(record: &MergedRecord) -> Option<String> {
    let record: Value = serde_json::from_slice(&record.json).ok()?;
    let id = record["userIdentity"]["accessKeyId"].as_str()?;
    (record["additionalEventData"]["listener"] == "console").then(|| id.to_owned())
}

impl Logouts {
    pub(crate) fn new(listener: &ListenerOptions) -> Self {
        Self {
            logs: Arc::clone(&listener.services.audit_logs),
            auditor: Arc::clone(listener.stack.auditor()),
            started: listener.services.clock.wall(),
            ended: Mutex::default(),
        }
    }

    pub(crate) fn has_ended(&self, id: &str) -> bool {
        let ended = self.ended.lock();
        ended.newer.contains(id) || ended.older.contains(id)
    }

    fn remember(&self, id: &str) {
        let mut ended = self.ended.lock();
        if ended.newer.len() >= ENDED_LIMIT_SESSIONS / 2 {
            ended.older = mem::take(&mut ended.newer);
        }
        ended.newer.insert(id.to_owned());
    }

    /// Ends a session on this node.
    pub(crate) fn end(&self, id: &str, sessions: &Sessions) {
        // In this order, a request that continues the session meanwhile sees one of the two.
        self.remember(id);
        sessions.remove(id);
    }

    /// Returns when the record of a logout is on disk.
    pub(crate) async fn record(
        &self,
        browser: Browser<'_>,
        id: &str,
        identity: &GetCallerIdentityResponse,
    ) -> Result<(), Refusal> {
        let call = browser.client.audit(&self.auditor, browser.user_agent);
        call.describe("bascule", EVENT_NAME, id);
        let account = AccountId::parse(&identity.account).ok();
        call.enter(|| audit::note(|facts| facts.set_login(&identity.arn, account)));
        call.finish_request(None).await
    }

    /// Ends the sessions that are logged out on other nodes. It never returns.
    pub(crate) async fn follow(&self, sessions: &Sessions) {
        while self.logs.nodes().len() < 2 {
            tokio::time::sleep(ALONE_PAUSE).await;
        }
        let mut follower = Follower::open(&self.logs, LOGS, filter(self.started, None));
        loop {
            let page = follower.next().await;
            page.records.iter().filter_map(ended_by).for_each(|id| self.end(&id, sessions));
            if page.records.is_empty() {
                tokio::time::sleep(IDLE_PAUSE).await;
            }
        }
    }

    /// Whether any node has recorded the session's logout. A minority of the nodes need not answer, since that is when
    /// sessions have to move.
    pub(crate) async fn search(&self, id: &str, login: Millis) -> Result<bool, Refusal> {
        let (filter, members, mut before) = (filter(login, Some(id)), self.logs.nodes(), None);
        for _ in 0..LOGOUT_SEARCH_LIMIT_PAGES {
            let page = self.logs.lookup(LOGS, &filter, before, PAGE_LIMIT_RECORDS).await;
            if page.records.iter().any(|record| ended_by(record).is_some()) {
                self.remember(id);
                return Ok(true);
            }
            let silent = members.iter().filter(|node| page.gaps.iter().any(|gap| gap.node_id == node.0)).count();
            before = page.next;
            if 2 * silent >= members.len() {
                break;
            } else if before.is_none() {
                return Ok(false);
            }
        }
        let message = "This node cannot find out whether your session was logged out. Try again, or log in again.";
        Err(Refusal::new(Reason::AuditUnavailable, message))
    }
}
