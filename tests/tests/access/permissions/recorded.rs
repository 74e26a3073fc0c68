//! Checks that every call of the permission tests is in the audit log under the request id that its client received.

use anyhow::ensure;
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use bascule_tests::{Outcome, audit};
use serde_json::Value;

use super::{POLICY, PROBE, Probe, Row};

/// A call as its client saw it.
pub(super) struct SeenCall {
    request_id: String,
    method: &'static str,
    asks: Vec<(&'static str, String)>,
    error: Option<String>,
}

impl SeenCall {
    pub(super) fn new(row: &Row, request_id: String, error: Option<String>) -> Self {
        Self { request_id, method: row.method, asks: row.asks.clone(), error }
    }

    fn is(&self, record: &Value) -> bool {
        record["requestID"] == self.request_id
            && record["eventName"].as_str() == self.method.rsplit('/').next()
            && record["errorCode"].as_str() == self.error.as_deref()
    }

    fn check_decisions(&self, record: &Value) -> Outcome {
        let decisions = record["additionalEventData"]["decisions"].as_array().cloned().unwrap_or_default();
        let has = |(action, arn): &(&str, String), allowed: bool| {
            let mut found = decisions.iter().filter(|it| it["action"] == *action && it["resource"] == *arn);
            found.any(|it| it["allowed"] == allowed && (!allowed || it["policy"] == POLICY))
        };
        match self.error.as_deref() {
            Some("ACCESS_DENIED") => ensure!(self.asks.iter().any(|ask| has(ask, false)), "{record}"),
            _ => ensure!(self.asks.iter().all(|ask| has(ask, true)), "{record}"),
        }
        Ok(())
    }
}

impl Probe<'_> {
    pub(super) async fn check_records(&self) -> Outcome {
        let (calls, mut records) = (std::mem::take(&mut *self.calls.lock()), Vec::new());
        for call in calls {
            let what = format!("the record of {} with error {:?}", call.method, call.error);
            let record = wait::until(&what, WAIT_TIMEOUT, async || {
                if !records.iter().any(|record| call.is(record)) {
                    records = audit::lookup(self.principals.operator().session(), &[("Username", PROBE)]).await?;
                }
                Ok(records.iter().find(|record| call.is(record)).cloned())
            })
            .await?;
            ensure!(record["userIdentity"]["arn"] == self.arn, "{record}");
            call.check_decisions(&record)?;
        }
        Ok(())
    }
}
