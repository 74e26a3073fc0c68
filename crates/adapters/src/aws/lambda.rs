//! Invokes a Lambda function asynchronously, as EventBridge does.

use bytes::Bytes;

use bascule_egress::HttpResponse;
use bascule_model::target::Target;
use bascule_targets::outcome::AttemptOutcome;

use crate::aws::client::Endpoint;
use crate::aws::service::{Call, Entry, Probe, Service, encoded, only};

pub(super) fn open(target: &Target, _: &Endpoint) -> Result<Box<dyn Service>, AttemptOutcome> {
    Ok(Box::new(Function { path: format!("/2015-03-31/functions/{}/invocations", encoded(&target.arn.to_string())) }))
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
        Ok(self.invoke("Event", entry.message.body.clone()).traced(entries))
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
