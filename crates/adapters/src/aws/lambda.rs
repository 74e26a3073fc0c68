//! Invokes a Lambda function: asynchronously as EventBridge does, unless a pipe waits for the result.

use bytes::Bytes;

use bascule_egress::HttpResponse;
use bascule_model::target::Target;
use bascule_targets::code::DeadLetterCode;
use bascule_targets::kind::AnswerSlot;
use bascule_targets::outcome::AttemptOutcome;

use crate::aws::client::Endpoint;
use crate::aws::errors::garbled;
use crate::aws::service::{Call, Entry, Probe, Service, encoded, only};

pub(super) fn open(target: &Target, _: &Endpoint) -> Result<Box<dyn Service>, AttemptOutcome> {
    Ok(Box::new(Function { path: format!("/2015-03-31/functions/{}/invocations", encoded(&target.arn.to_string())) }))
}

/// Reads the reply to a call that waited for the function. Its status is 200 even if the function has failed.
pub(super) fn result(reply: &HttpResponse, answer: &AnswerSlot) -> AttemptOutcome {
    if reply.status != 200 || !reply.is_complete {
        return garbled();
    }
    if reply.headers.contains_key("x-amz-function-error") {
        let message = "the function ended with an error; see its log".to_owned();
        return AttemptOutcome::failed(DeadLetterCode::ErrorFromTarget, message);
    }
    answer.get_or_init(|| reply.body.clone());
    AttemptOutcome::Accepted
}

struct Function {
    path: String,
}

impl Function {
    fn invoke(&self, kind: &str, payload: Bytes) -> Call {
        Call::post(self.path.clone(), "application/json", payload).header("x-amz-invocation-type", kind)
    }
}

impl Service for Function {
    fn name(&self) -> &'static str {
        "lambda"
    }

    fn request(&self, entries: &[Entry<'_>]) -> Result<Call, AttemptOutcome> {
        let entry = only(entries)?;
        let kind = if entry.message.answer.is_some() { "RequestResponse" } else { "Event" };
        Ok(self.invoke(kind, entry.message.body.clone()).traced(entries))
    }

    fn outcomes(&self, reply: &HttpResponse, _: usize) -> Option<Vec<AttemptOutcome>> {
        (reply.status == 202).then(|| vec![AttemptOutcome::Accepted])
    }

    fn probe(&self) -> Option<Probe> {
        Some(Probe {
            call: self.invoke("DryRun", Bytes::new()),
            confirms: |reply| reply.status == 204,
            proves: "Lambda accepted a dry run: the function exists, and the credentials may invoke it.",
            optional_action: None,
        })
    }
}
