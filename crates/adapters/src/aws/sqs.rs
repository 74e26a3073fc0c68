//! Sends to an SQS queue with `SendMessageBatch`.

use std::sync::OnceLock;

use serde_json::{Value, json};

use bascule_egress::HttpResponse;
use bascule_model::target::Target;
use bascule_targets::outcome::AttemptOutcome;

use crate::aws::client::Endpoint;
use crate::aws::errors::{self, garbled};
use crate::aws::service::{self, Call, Entry, Probe, Service, by_id, is_text};

pub(super) fn open(target: &Target, endpoint: &Endpoint) -> Result<Box<dyn Service>, AttemptOutcome> {
    Ok(Box::new(Queue::new(target, endpoint)))
}

pub(super) struct Queue {
    name: String,
    account: String,
    /// The form that AWS uses. It is tried first, because `GetQueueUrl` needs a permission of its own.
    usual_url: String,
    /// The URL from a server that has another form. It only names the queue in requests to the endpoint.
    reported_url: OnceLock<String>,
    is_in_aws: bool,
    is_fifo: bool,
}

impl Queue {
    pub(super) fn new(target: &Target, endpoint: &Endpoint) -> Self {
        let name = target.arn.resource().to_owned();
        let account = target.arn.account().map(|account| account.to_string()).unwrap_or_default();
        Self {
            usual_url: format!("{}/{account}/{name}", endpoint.url("sqs")),
            reported_url: OnceLock::new(),
            is_in_aws: endpoint.is_aws(),
            is_fifo: target.is_fifo(),
            name,
            account,
        }
    }

    /// What names the queue in requests.
    pub(super) fn url(&self) -> &str {
        self.reported_url.get().unwrap_or(&self.usual_url)
    }

    fn get_url(&self) -> Call {
        let input = json!({"QueueName": self.name, "QueueOwnerAWSAccountId": self.account});
        Call::json("1.0", "AmazonSQS.GetQueueUrl", &input)
    }
}

fn text<'a>(result: &'a Value, member: &str) -> &'a str {
    result[member].as_str().unwrap_or_default()
}

impl Service for Queue {
    fn name(&self) -> &'static str {
        "sqs"
    }

    fn request(&self, entries: &[Entry<'_>]) -> Result<Call, AttemptOutcome> {
        let mut list = Vec::new();
        for (at, entry) in entries.iter().enumerate() {
            let mut item = json!({"Id": at.to_string(), "MessageBody": entry.text});
            for (name, value) in entry.group_members(self.is_fifo) {
                item[name] = json!(value);
            }
            for (name, data_type, member, value) in entry.attributes() {
                item["MessageAttributes"][name] = json!({"DataType": data_type, member: value});
            }
            if let Some(trace) = entry.trace() {
                item["MessageSystemAttributes"] =
                    json!({"AWSTraceHeader": {"DataType": "String", "StringValue": trace}});
            }
            list.push(item);
        }
        Ok(Call::json("1.0", "AmazonSQS.SendMessageBatch", &json!({"QueueUrl": self.url(), "Entries": list})))
    }

    fn outcomes(&self, reply: &HttpResponse, count: usize) -> Option<Vec<AttemptOutcome>> {
        let document = service::json(reply);
        // SQS leaves out an empty list.
        let [accepted, failed] = ["Successful", "Failed"].map(|list| document[list].as_array().into_iter().flatten());
        let accepted = accepted.filter(|result| is_text(&result["MessageId"]));
        let accepted = accepted.map(|result| (text(result, "Id"), AttemptOutcome::Accepted));
        let failed = failed.map(|result| {
            let is_final = result["SenderFault"] == true;
            (text(result, "Id"), errors::of_entry(text(result, "Code"), text(result, "Message"), is_final))
        });
        let outcomes = by_id(count, accepted.chain(failed));
        document.is_object().then_some(outcomes)
    }

    fn probe(&self) -> Option<Probe> {
        Some(Probe {
            call: self.get_url(),
            confirms: |reply| is_text(&service::json(reply)["QueueUrl"]),
            proves: "The queue exists. It was not checked whether the credentials may send to it.",
            optional_action: Some("sqs:GetQueueUrl"),
        })
    }

    fn lookup(&self) -> Option<Call> {
        (!self.is_in_aws).then(|| self.get_url())
    }

    fn found(&self, reply: &HttpResponse) -> Result<(), AttemptOutcome> {
        let document = service::json(reply);
        let url = document["QueueUrl"].as_str().ok_or_else(garbled)?;
        self.reported_url.get_or_init(|| url.to_owned());
        Ok(())
    }
}
