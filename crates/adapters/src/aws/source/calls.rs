//! The calls of SQS with which a pipe reads a queue, and what their errors mean for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use serde::Deserialize;
use serde_json::{Value, json};

use bascule_egress::HttpResponse;
use bascule_model::connection::Auth;
use bascule_targets::adapter::{AdapterPorts, SinkSetup, printable};
use bascule_targets::code::DeadLetterCode;
use bascule_targets::outcome::AttemptOutcome;
use bascule_targets::source::{SourceError, SourceResult};

use crate::aws::client::{Client, Endpoint, REPLY_LIMIT_BYTES};
use crate::aws::errors::{self, garbled, is_refused};
use crate::aws::service::{Call, Service};
use crate::aws::sqs::Queue;

/// The most that SQS takes or returns in one call.
pub const BATCH_LIMIT_MESSAGES: usize = 10;
/// Enough for ten messages of 1 MiB, which JSON's escapes can make three times as large.
const RECEIVE_LIMIT_BYTES: usize = 32 * 1_024 * 1_024;
/// The most batches that are deleted or hidden at once.
const BATCHES_LIMIT_CALLS: usize = 16;

pub struct Calls {
    client: Client,
    queue: Queue,
}

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Attributes {
    attributes: BTreeMap<String, String>,
}

/// SQS leaves out an empty list.
#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct BatchResult {
    successful: Vec<EntryResult>,
    failed: Vec<EntryResult>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "PascalCase")]
struct EntryResult {
    id: String,
    code: String,
}

impl Calls {
    pub fn new(ports: &AdapterPorts, setup: &SinkSetup) -> SourceResult<Self> {
        let Auth::Aws(access) = &setup.connection.auth else {
            return Err(SourceError("the queue's connection has no AWS credentials. Update the connection".to_owned()));
        };
        let endpoint = Endpoint::new(setup.target.arn.region(), access.endpoint.as_deref());
        let (queue, http) = (Queue::new(&setup.target, &endpoint), Arc::new(ports.outbound.http(&setup.security)));
        Ok(Self { client: Client::new(ports, setup, access, (endpoint, http)), queue })
    }

    /// `GetQueueAttributes`. If the queue seems to be missing, asks the server for its URL and calls once more.
    pub async fn attributes(&self, names: Value) -> SourceResult<BTreeMap<String, String>> {
        const OPERATION: &str = "GetQueueAttributes";
        let call = || self.send(OPERATION, json!({"AttributeNames": names}), REPLY_LIMIT_BYTES, 0);
        let mut reply = call().await?;
        if errors::rejection(&reply).is_some_and(|it| is_refused(&it.outcome, DeadLetterCode::NoResource))
            && let Some(lookup) = self.queue.lookup()
            && let Ok(found) = self.client.call(&self.queue, lookup).await
        {
            self.queue.found(&found)?;
            reply = call().await?;
        }
        Ok(serde_json::from_slice::<Attributes>(&body(OPERATION, reply)?).map_err(|_| garbled())?.attributes)
    }

    /// `ReceiveMessage`. Returns the body of the reply.
    pub async fn receive(&self, limit: usize, wait_seconds: u64, visibility_seconds: u64) -> SourceResult<Bytes> {
        // Some compatible servers know only the older `AttributeNames`.
        let input = json!({
            "MaxNumberOfMessages": limit, "WaitTimeSeconds": wait_seconds, "VisibilityTimeout": visibility_seconds,
            "AttributeNames": ["All"], "MessageSystemAttributeNames": ["All"], "MessageAttributeNames": ["All"],
        });
        body("ReceiveMessage", self.send("ReceiveMessage", input, RECEIVE_LIMIT_BYTES, wait_seconds).await?)
    }

    /// `DeleteMessageBatch`. A batch gets a second try, because an error makes the pipe repeat all its open messages.
    pub async fn delete(&self, receipts: &[String]) -> SourceResult<()> {
        let once =
            async |batch: &[String]| all_deleted(&self.batch("DeleteMessage", batch, &json!({})).await?, batch.len());
        for wave in receipts.chunks(BATCH_LIMIT_MESSAGES * BATCHES_LIMIT_CALLS) {
            let mut calls = Vec::new();
            for batch in wave.chunks(BATCH_LIMIT_MESSAGES) {
                calls.push(async { if once(batch).await.is_ok() { Ok(()) } else { once(batch).await } });
            }
            join_all(calls).await.into_iter().collect::<SourceResult<()>>()?;
        }
        Ok(())
    }

    /// `ChangeMessageVisibilityBatch`. An entry that fails was deleted meanwhile, or will be received again.
    pub async fn hide(&self, receipts: &[String], seconds: u64) -> SourceResult<()> {
        let entry = json!({"VisibilityTimeout": seconds});
        for wave in receipts.chunks(BATCH_LIMIT_MESSAGES * BATCHES_LIMIT_CALLS) {
            let mut calls = Vec::new();
            for batch in wave.chunks(BATCH_LIMIT_MESSAGES) {
                calls.push(self.batch("ChangeMessageVisibility", batch, &entry));
            }
            join_all(calls).await.into_iter().try_for_each(|result| result.map(drop))?;
        }
        Ok(())
    }

    /// Calls the batch form of `action`, with a copy of `entry` for each receipt.
    async fn batch(&self, action: &str, receipts: &[String], entry: &Value) -> SourceResult<Bytes> {
        let mut entries = vec![entry.clone(); receipts.len()];
        for (at, (entry, receipt)) in entries.iter_mut().zip(receipts).enumerate() {
            (entry["Id"], entry["ReceiptHandle"]) = (at.to_string().into(), receipt.as_str().into());
        }
        body(action, self.send(&format!("{action}Batch"), json!({"Entries": entries}), REPLY_LIMIT_BYTES, 0).await?)
    }

    async fn send(
        &self,
        operation: &str,
        mut input: Value,
        limit_bytes: usize,
        wait_seconds: u64,
    ) -> SourceResult<HttpResponse> {
        input["QueueUrl"] = self.queue.url().into();
        let call = Call::json("1.0", &format!("AmazonSQS.{operation}"), &input);
        Ok(self.client.download(&self.queue, call, limit_bytes, Duration::from_secs(wait_seconds)).await?)
    }
}

/// Returns the body of a reply without an error. An error's own message is left out: it can repeat the signed request.
pub fn body(action: &str, reply: HttpResponse) -> SourceResult<Bytes> {
    let Some(rejection) = errors::rejection(&reply) else { return Ok(reply.body) };
    let (AttemptOutcome::Failed { code: kind, .. } | AttemptOutcome::Refused { code: kind, .. }) = rejection.outcome
    else {
        return Err(garbled().into());
    };
    let code = printable(errors::details(&reply).0.as_bytes());
    let advice = match kind {
        _ if reply.status < 300 => return Err(garbled().into()),
        _ if rejection.is_login => "Check the connection's credentials and the node's clock".to_owned(),
        _ if code.to_ascii_lowercase().starts_with("kms") => {
            "Check that the queue's key is enabled, and that the connection's credentials may decrypt".to_owned()
        }
        DeadLetterCode::NoPermissions => format!("Allow the connection's credentials `sqs:{action}` on the queue"),
        DeadLetterCode::NoResource => "Create the queue, or check its account and region".to_owned(),
        DeadLetterCode::Throttling => "Check the queue's quotas".to_owned(),
        _ => "Check the service and the connection's endpoint".to_owned(),
    };
    let said = format!("{} {code}", reply.status);
    Err(SourceError(format!("SQS answered `{action}` with {}. {advice}", said.trim_end())))
}

/// Fails unless the reply lists each of `count` entries as deleted.
pub fn all_deleted(reply: &[u8], count: usize) -> SourceResult<()> {
    let result: BatchResult = serde_json::from_slice(reply).map_err(|_| garbled())?;
    if let Some(failed) = result.failed.first() {
        let code = printable(failed.code.as_bytes());
        return Err(SourceError(format!("SQS did not delete a message: {code}. It will be delivered again")));
    }
    let is_listed = |at: usize| result.successful.iter().any(|entry| entry.id.parse() == Ok(at));
    if (0..count).all(is_listed) { Ok(()) } else { Err(garbled().into()) }
}
