//! Publishes to an SNS topic with `PublishBatch`.

use bascule_egress::HttpResponse;
use bascule_model::schedule::TOPIC_MEMBER_PREFIX;
use bascule_model::target::Target;
use bascule_targets::batcher::Batched;
use bascule_targets::outcome::AttemptOutcome;

use crate::aws::client::Endpoint;
use crate::aws::errors;
use crate::aws::service::{Call, Entry, Probe, Service, by_id, element, elements, encoded};

/// The size limit of a message and of a batch, which includes attributes.
const BATCH_LIMIT_BYTES: usize = 256 * 1_024;
/// More than the attributes of one trace context take.
const TRACE_ATTRIBUTES_BYTES: usize = 640;

pub(super) fn open(target: &Target, _: &Endpoint) -> Result<Box<dyn Service>, AttemptOutcome> {
    Ok(Box::new(Topic { arn: encoded(&target.arn.to_string()), is_fifo: target.is_fifo() }))
}

struct Topic {
    arn: String,
    is_fifo: bool,
}

impl Topic {
    fn form(&self, action: &str) -> String {
        format!("Action={action}&Version=2010-03-31&TopicArn={}", self.arn)
    }
}

/// The text of a reply, if it ends as the response to this action does.
fn response<'a>(reply: &'a HttpResponse, action: &str) -> Option<&'a str> {
    std::str::from_utf8(&reply.body).ok()?.trim_end().strip_suffix(format!("</{action}Response>").as_str())
}

impl Service for Topic {
    fn name(&self) -> &'static str {
        "sns"
    }

    fn request(&self, entries: &[Entry<'_>]) -> Result<Call, AttemptOutcome> {
        let mut form = self.form("PublishBatch");
        let has_room = entries.iter().map(|it| it.message.size_bytes() + TRACE_ATTRIBUTES_BYTES).sum::<usize>()
            <= BATCH_LIMIT_BYTES;
        for (at, entry) in entries.iter().enumerate() {
            let (mut members, mut attributes) =
                (vec![("Id", at.to_string()), ("Message", entry.text.to_owned())], Vec::new());
            for (name, data_type, member, value) in entry.attributes() {
                match name.strip_prefix(TOPIC_MEMBER_PREFIX) {
                    Some(name) => members.push((name, value)),
                    None => attributes.push((name, data_type, member, value)),
                }
            }
            for (name, value) in members.into_iter().chain(entry.group_members(self.is_fifo)) {
                form.push_str(&format!("&PublishBatchRequestEntries.member.{}.{name}={}", at + 1, encoded(&value)));
            }
            // The call's trace header cannot describe a batch of several traces. Further attributes could exceed the
            // limits that the schedule's own were checked against.
            let trace = entry.message.trace.iter().filter(|_| has_room && entry.message.attributes.is_empty());
            attributes.extend(trace.flat_map(|it| it.headers()).map(|(name, it)| (name, "String", "StringValue", it)));
            for (nth, (name, data_type, member, value)) in attributes.into_iter().enumerate() {
                let it = format!("&PublishBatchRequestEntries.member.{}.MessageAttributes.entry.{}", at + 1, nth + 1);
                let [name, data_type, value] = [name, data_type, &value].map(encoded);
                form.push_str(&format!("{it}.Name={name}{it}.Value.DataType={data_type}{it}.Value.{member}={value}"));
            }
        }
        Ok(Call::form(&form).traced(entries))
    }

    fn outcomes(&self, reply: &HttpResponse, count: usize) -> Option<Vec<AttemptOutcome>> {
        let xml = response(reply, "PublishBatch")?;
        let members = |list: &str| elements(element(xml, list), "member").into_iter();
        let accepted = members("Successful").filter(|member| !element(member, "MessageId").is_empty());
        let accepted = accepted.map(|member| (element(member, "Id"), AttemptOutcome::Accepted));
        let failed = members("Failed").map(|member| {
            let [id, code, message, is_final] = ["Id", "Code", "Message", "SenderFault"].map(|it| element(member, it));
            (id, errors::of_entry(code, message, is_final == "true"))
        });
        Some(by_id(count, accepted.chain(failed)))
    }

    fn probe(&self) -> Option<Probe> {
        Some(Probe {
            call: Call::form(&self.form("GetTopicAttributes")),
            confirms: |reply| response(reply, "GetTopicAttributes").is_some(),
            proves: "The topic exists. It was not checked whether the credentials may publish to it.",
            optional_action: Some("sns:GetTopicAttributes"),
        })
    }
}
