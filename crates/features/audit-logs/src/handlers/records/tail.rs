//! Handles TailAuditRecords. A tail is a single call, so reading records creates no further records.

use futures_util::stream;

use bascule_api::admin::v1::{TailAuditRecordsRequest, TailAuditRecordsResponse};
use bascule_api::status::Refusal;
use bascule_ingress::audit_logs::follow::Follower;
use bascule_ingress::routes::StreamHandler;
use bascule_ingress::stack::{Incoming, ResponseStream, StreamPermit, shutting_down};
use bascule_model::time::Millis;

use crate::Handlers;
use crate::handlers::records::selection::{self, Selection};

/// Calls that arrived longer than this before the tail are not shown, even if a replica writes their records now. The
/// margin allows for calls in progress and for differences between clocks.
const MARGIN_MS: u64 = 60_000;

struct Tail {
    service: Handlers,
    permit: StreamPermit,
    follower: Follower,
    has_started: bool,
}

impl Tail {
    async fn next(mut self) -> Result<Option<(TailAuditRecordsResponse, Self)>, Refusal> {
        loop {
            let page = tokio::select! {
                biased;
                refusal = self.permit.ended() => Err(refusal),
                () = self.service.stack.drained() => Err(shutting_down()),
                page = self.follower.next() => Ok(page),
            }?;
            self.permit.recheck()?;
            if !self.has_started || !page.records.is_empty() || !page.gaps.is_empty() {
                self.has_started = true;
                let (records, gaps) = selection::to_api(&self.service.services, self.permit.permit(), page);
                return Ok(Some((TailAuditRecordsResponse { records, gaps }, self)));
            }
        }
    }
}

impl StreamHandler<TailAuditRecordsRequest> for Handlers {
    fn open(
        &self,
        request: Incoming<TailAuditRecordsRequest>,
    ) -> Result<ResponseStream<TailAuditRecordsResponse>, Refusal> {
        let handle = |permit, Selection { logs, mut filter }| {
            filter.start = Some(Millis(self.services.clock.wall().0.saturating_sub(MARGIN_MS)));
            let follower = Follower::open(&self.services.audit_logs, logs, filter);
            Ok(stream::try_unfold(Tail { service: self.clone(), permit, follower, has_started: false }, Tail::next))
        };
        self.stack.server_stream(request, |permit, request| selection::check(permit, request.filter), handle)
    }
}
