//! Writes to a Kinesis data stream with `PutRecords`.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};

use bascule_egress::HttpResponse;
use bascule_model::target::Target;
use bascule_targets::outcome::AttemptOutcome;

use crate::aws::client::Endpoint;
use crate::aws::service::{self, Call, Entry, Probe, Service, by_position};

pub(super) fn open(target: &Target, _: &Endpoint) -> Result<Box<dyn Service>, AttemptOutcome> {
    // Some compatible servers read only the name.
    let names = json!({"StreamARN": target.arn.to_string(), "StreamName": target.arn.resource_of("kinesis", "stream")});
    Ok(Box::new(Stream { names }))
}

struct Stream {
    names: Value,
}

impl Service for Stream {
    fn name(&self) -> &'static str {
        "kinesis"
    }

    fn request(&self, entries: &[Entry<'_>]) -> Result<Call, AttemptOutcome> {
        let record = |entry: &Entry<'_>| json!({"Data": STANDARD.encode(entry.text), "PartitionKey": entry.key});
        let mut input = self.names.clone();
        input["Records"] = entries.iter().map(record).collect();
        Ok(Call::json("1.1", "Kinesis_20131202.PutRecords", &input).traced(entries))
    }

    fn outcomes(&self, reply: &HttpResponse, _: usize) -> Option<Vec<AttemptOutcome>> {
        by_position(&service::json(reply)["Records"], "SequenceNumber", &[])
    }

    fn probe(&self) -> Option<Probe> {
        Some(Probe {
            call: Call::json("1.1", "Kinesis_20131202.DescribeStreamSummary", &self.names),
            confirms: |reply| service::json(reply)["StreamDescriptionSummary"].is_object(),
            proves: "The stream exists. It was not checked whether the credentials may write to it.",
            optional_action: Some("kinesis:DescribeStreamSummary"),
        })
    }
}
