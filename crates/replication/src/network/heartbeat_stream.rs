//! Keeps one append stream open for a group's Raft heartbeats to a peer. Opening a stream costs more than a heartbeat.

use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use bascule_api::peer::v1::{AppendAnswer, AppendRequest};
use bascule_model::ambient::PortFuture;
use bascule_model::uid::NodeId;

use crate::peers::{PeerError, PeerStream};
use crate::wire;

type Answers = PeerStream<Result<AppendAnswer, PeerError>>;
type OpenStream = (mpsc::Sender<AppendRequest>, Answers);

/// A stream on which no request is outstanding, or none.
#[derive(Default)]
pub(super) struct HeartbeatStream(Mutex<Option<OpenStream>>);

impl HeartbeatStream {
    /// Sends a request and returns its response. A cancelled call closes the stream, so that a late response is never
    /// taken for that of a later request.
    pub(super) async fn send<'a>(
        &self,
        peer: NodeId,
        request: AppendRequest,
        connect: impl FnOnce(PeerStream<AppendRequest>) -> PortFuture<'a, Result<Answers, PeerError>>,
    ) -> Result<AppendAnswer, PeerError> {
        let open = self.0.lock().take();
        // The stream may have ended while it was idle. Then the request is repeated on a new one.
        if let Some(open) = open
            && open.0.try_send(request.clone()).is_ok()
            && let Ok(answer) = self.receive(peer, open).await
        {
            return Ok(answer);
        }
        let (sender, mut later) = mpsc::channel(1);
        let requests = stream::iter([request]).chain(stream::poll_fn(move |context| later.poll_recv(context)));
        let answers = connect(Box::pin(requests)).await?;
        self.receive(peer, (sender, answers)).await
    }

    async fn receive(&self, peer: NodeId, (sender, mut answers): OpenStream) -> Result<AppendAnswer, PeerError> {
        let closed = || PeerError::Broken { peer, why: "the peer closed the stream without a response".to_owned() };
        let answer = answers.next().await.ok_or_else(closed)??;
        // The peer ends the stream after a rejection.
        if matches!(wire::read_appended(answer), Ok(Ok(_))) {
            *self.0.lock() = Some((sender, answers));
        }
        Ok(answer)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::time::Duration;

    use tokio::time::{sleep, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn stream_is_reused_until_it_ends_or_a_call_is_cancelled() {
        let (heartbeats, opened) = (HeartbeatStream::default(), Cell::new(0));
        // The peer answers after 10 ms, and ends each stream after three requests.
        let connect = |requests: PeerStream<AppendRequest>| -> PortFuture<'static, Result<Answers, PeerError>> {
            opened.set(opened.get() + 1);
            let answers = requests.take(3).then(|_| sleep(Duration::from_millis(10)));
            let answers: Answers = Box::pin(answers.map(|()| Ok(wire::appended(&Ok(None)))));
            Box::pin(std::future::ready(Ok(answers)))
        };
        for (limit_ms, streams) in [(20, 1), (20, 1), (20, 1), (20, 2), (5, 2), (20, 3)] {
            let call = heartbeats.send(NodeId(2), AppendRequest::default(), connect);
            let is_answered = matches!(timeout(Duration::from_millis(limit_ms), call).await, Ok(Ok(_)));
            assert_eq!((is_answered, opened.get()), (limit_ms > 10, streams));
        }
    }
}
