//! Batches read-index requests for the control group. A request joins the next round that has not started, so the
//! result covers everything committed before the request.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;

use futures_util::FutureExt;
use futures_util::future::Shared;
use parking_lot::Mutex;

use bascule_statemachine::ports::propose::ProposeError;

pub(crate) type ReadIndexResult = Result<u64, ProposeError>;
pub(crate) type ReadIndexRound = Shared<Pin<Box<dyn Future<Output = ReadIndexResult> + Send>>>;

/// A node's read-index batcher. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) struct ReadIndexBatcher {
    /// The next round, which has not started yet.
    waiting: Arc<Mutex<Option<ReadIndexRound>>>,
    /// Held by the running round.
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl ReadIndexBatcher {
    /// Joins the next round, creating it from `ask` if there is none yet.
    pub(crate) fn next<F>(&self, ask: impl FnOnce() -> F) -> ReadIndexRound
    where
        F: Future<Output = ReadIndexResult> + Send + 'static,
    {
        let mut waiting = self.waiting.lock();
        waiting
            .get_or_insert_with(|| {
                let (asking, rounds) = (ask(), self.clone());
                let round = async move {
                    let _turn = rounds.turn.lock().await;
                    // Later calls must join a new round.
                    rounds.waiting.lock().take();
                    asking.await
                };
                round.boxed().shared()
            })
            .clone()
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicU64, Ordering};

    use tokio::sync::Semaphore;

    use super::*;

    #[tokio::test]
    async fn a_call_is_served_by_a_round_that_begins_after_it() {
        let (rounds, begun) = (ReadIndexBatcher::default(), Arc::new(AtomicU64::new(0)));
        let gate = Arc::new(Semaphore::new(0));
        let ask = || {
            let (begun, gate) = (Arc::clone(&begun), Arc::clone(&gate));
            async move {
                let number = begun.fetch_add(1, Ordering::SeqCst) + 1;
                gate.acquire().await.unwrap().forget();
                Ok(number)
            }
        };
        let first = tokio::spawn(rounds.next(ask));
        while begun.load(Ordering::SeqCst) == 0 {
            tokio::task::yield_now().await;
        }
        let later: Vec<_> = (0..10).map(|_| tokio::spawn(rounds.next(ask))).collect();
        gate.add_permits(2);
        assert_eq!(first.await.unwrap(), Ok(1));
        for one in later {
            assert_eq!(one.await.unwrap(), Ok(2), "all that waited share the second round");
        }
        // A cancelled caller does not block later ones.
        drop(rounds.next(ask));
        gate.add_permits(1);
        assert_eq!(rounds.next(ask).await, Ok(3));
    }
}
