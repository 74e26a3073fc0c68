//! Keeps one append stream open for a group's Raft heartbeats to a peer. Opening a stream costs more than a heartbeat.

use futures_util::{StreamExt, stream};
use parking_lot::Mutex;
use tokio::sync::mpsc;

use bascule_api::peer::v1::{AppendAnswer, AppendRequest};
use bascule_model::uid::NodeId;

use crate::peers::{PeerError, PeerStream, Peers};
use crate::wire;

type OpenStream = (mpsc::Sender<AppendRequest>, PeerStream<Result<AppendAnswer, PeerError>>);

/// A stream on which no request is outstanding, or none.
#[derive(Default)]
pub(super) struct HeartbeatStream(Mutex<Option<OpenStream>>);

impl HeartbeatStream {
    /// Sends a request and returns its response. A cancelled call closes the stream, so that a late response is never
    /// taken for that of a later request.
    pub(super) async fn send(
        &self,
        peers: &dyn Peers,
        peer: NodeId,
        request: AppendRequest,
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
        let answers = peers.append(peer, Box::pin(requests)).await?;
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
