//! The sequential model of a named queue, for the linearizability checker.

use bascule_tests::linear;

use super::history::{Call, SimOperation, SimResult};

/// The state of a queue name. The uid is unknown until a response reveals it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub(crate) enum QueueModel {
    #[default]
    Nothing,
    Queue(Option<u64>, u64),
}

/// Returns the state after the call, or `None` if its result is impossible.
fn after(call: &Call, there: QueueModel) -> Option<QueueModel> {
    let is = |known: Option<u64>, uid: u64| known.is_none_or(|known| known == uid);
    match (call.operation, call.told, there) {
        (SimOperation::Create(setting), SimResult::Done(uid), QueueModel::Nothing) => {
            Some(QueueModel::Queue(Some(uid), setting))
        }
        (SimOperation::Create(setting), SimResult::Done(uid), QueueModel::Queue(known, other)) => {
            (is(known, uid) && setting == other).then_some(QueueModel::Queue(Some(uid), other))
        }
        (SimOperation::Create(setting), SimResult::Exists, QueueModel::Queue(_, other)) => {
            (setting != other).then_some(there)
        }
        (SimOperation::Create(setting), SimResult::Unknown, QueueModel::Nothing) => {
            Some(QueueModel::Queue(None, setting))
        }
        (SimOperation::Delete, SimResult::Done(uid), QueueModel::Queue(known, _)) => {
            is(known, uid).then_some(QueueModel::Nothing)
        }
        (SimOperation::Delete, SimResult::Missing, QueueModel::Nothing) => Some(there),
        (SimOperation::Delete, SimResult::Unknown, _) => Some(QueueModel::Nothing),
        (SimOperation::Create(_), SimResult::Unknown, QueueModel::Queue(..)) => Some(there),
        (SimOperation::Read, SimResult::Missing, QueueModel::Nothing) => Some(there),
        (SimOperation::Read, SimResult::Found(uid, setting), QueueModel::Queue(known, other)) => {
            (is(known, uid) && setting == other).then_some(QueueModel::Queue(Some(uid), other))
        }
        _ => None,
    }
}

impl linear::Call for Call {
    type There = QueueModel;

    fn began(&self) -> u64 {
        self.began
    }

    fn ended(&self) -> Option<u64> {
        (self.told != SimResult::Unknown).then_some(self.ended)
    }

    fn after(&self, there: QueueModel) -> Option<QueueModel> {
        after(self, there)
    }
}

/// Checks that the calls on one name are linearizable.
pub(crate) fn check(calls: &[Call]) -> Result<(), String> {
    let calls: Vec<Call> = calls.iter().copied().filter(|call| call.told != SimResult::Nothing).collect();
    linear::check(&calls)
}

#[cfg(test)]
mod tests {
    use super::*;
    use bascule_model::uid::NodeId;

    #[test]
    fn checker_accepts_only_linearizable_histories() {
        use SimOperation::{Create, Delete, Read};
        use SimResult::{Done, Exists, Found, Missing, Unknown};
        type Row<'a> = (&'a [(SimOperation, u64, u64, SimResult)], bool);
        let rows: [Row<'_>; 9] = [
            (
                &[
                    (Create(1), 1, 2, Done(7)),
                    (Read, 3, 4, Found(7, 1)),
                    (Delete, 5, 6, Done(7)),
                    (Read, 7, 8, Missing),
                ],
                true,
            ),
            // Read after a deletion that was confirmed.
            (&[(Create(1), 1, 2, Done(7)), (Delete, 3, 4, Done(7)), (Read, 5, 6, Found(7, 1))], false),
            // The same read, concurrent with the deletion.
            (&[(Create(1), 1, 2, Done(7)), (Delete, 3, 6, Done(7)), (Read, 4, 5, Found(7, 1))], true),
            // Two reads during a create see the queue appear and disappear.
            (&[(Create(1), 1, 9, Done(7)), (Read, 2, 3, Found(7, 1)), (Read, 4, 5, Missing)], false),
            // A call with an unknown outcome may take effect late, or never.
            (&[(Create(1), 1, 2, Unknown), (Read, 3, 4, Missing), (Read, 5, 6, Found(3, 1))], true),
            (&[(Create(1), 1, 2, Unknown), (Read, 3, 4, Missing)], true),
            (&[(Create(1), 1, 2, Unknown), (Read, 3, 4, Found(3, 1)), (Read, 5, 6, Found(4, 1))], false),
            (&[(Create(1), 1, 2, Done(7)), (Create(2), 3, 4, Exists), (Create(1), 5, 6, Done(7))], true),
            (&[(Create(1), 1, 2, Done(7)), (Create(1), 3, 4, Done(8))], false),
        ];
        for (calls, fits) in rows {
            let calls: Vec<Call> = calls
                .iter()
                .map(|(operation, began, ended, told)| Call {
                    node: NodeId(1),
                    name: 0,
                    operation: *operation,
                    began: *began,
                    ended: *ended,
                    told: *told,
                })
                .collect();
            assert_eq!(check(&calls).is_ok(), fits, "{calls:?}");
        }
    }
}
