//! Posts each event to the host that the target's ARN names.

use std::sync::Arc;

use bascule_model::ambient::Pending;
use bascule_model::target::Target;
use http_body_util::Full;

use crate::attempted::Attempted;
use crate::code::Code;
use crate::kind::{Caller, Order, Ports, TargetKind, own_name};
use crate::limits::HTTP_ANSWER_LIMIT_BYTES;

pub(super) struct Host;

impl TargetKind for Host {
    fn name(&self) -> &'static str {
        "HTTPS host"
    }

    fn label(&self) -> &'static str {
        "host"
    }

    fn caller(&self, ports: &Arc<Ports>) -> Box<dyn Caller> {
        Box::new(Posts(Arc::clone(ports)))
    }
}

struct Posts(Arc<Ports>);

impl Caller for Posts {
    fn call<'a>(&'a self, target: &'a Target, order: Order<'a>) -> Pending<'a, Attempted> {
        Box::pin(async move {
            let host = own_name(&target.arn, "host").unwrap_or_default();
            let request = http::Request::post(format!("https://{host}/")).body(Full::new(order.payload.body));
            let Ok(request) = request else {
                return Attempted::Refused { code: Code::InvalidParameter, message: format!("`{host}` is not a host") };
            };
            match self.0.http.call(request, HTTP_ANSWER_LIMIT_BYTES).await {
                Ok(answer) => answer.meaning(self.0.clock.wall()),
                Err(failure) => failure.into(),
            }
        })
    }
}
