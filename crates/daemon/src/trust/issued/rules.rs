//! Decides from the record whether a verified certificate is accepted.

use bascule_model::time::Millis;
use bascule_view::View;

/// Where a certificate is presented.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Listener {
    /// gRPC and the AWS endpoint.
    Api,
    /// The connections between nodes, in both directions.
    Peers,
}

pub(super) struct Presented<'a> {
    pub(super) fingerprint: &'a [u8],
    /// The position, newest first, of the cluster's oldest CA that has signed any certificate of the chain.
    pub(super) oldest_authority: Option<usize>,
    pub(super) not_before: Millis,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    Accept,
    /// It is from before the record began.
    AcceptAndRecord,
    /// Only if this node has issued it, and is about to record it.
    AcceptIfOwn,
    Refuse,
}

pub(super) fn judge(view: &View, listener: Listener, presented: &Presented<'_>) -> Verdict {
    let Some(position) = presented.oldest_authority else { return Verdict::Accept };
    let is_api = listener == Listener::Api;
    match view.issued.certificate(presented.fingerprint) {
        // Peers refuse a removed node by its id, and tell it so, which makes it exit.
        Some(recorded) if is_api && view.is_withdrawn(recorded) => Verdict::Refuse,
        Some(_) => Verdict::Accept,
        None if view.exposed_authorities().include(position == 0) => Verdict::AcceptIfOwn,
        None if is_api && presented.not_before.0 < view.issued.state.first_use_before_ms => Verdict::AcceptAndRecord,
        None => Verdict::Accept,
    }
}

#[cfg(test)]
mod tests {
    use bascule_statemachine::codec::control::NodeState;
    use bascule_statemachine::codec::control::issued::{Exposure, IssuedCredential, IssuedState};
    use bascule_statemachine::codec::control::rotation::{RotationState, RotationStep};
    use bascule_statemachine::codec::control::rows::{MetaRow, NodeRow};
    use bascule_statemachine::control::state::{Effect, Row};

    use super::Listener::{Api, Peers};
    use super::Verdict::{Accept, AcceptAndRecord, AcceptIfOwn, Refuse};
    use super::*;

    const CLIENT: u8 = 1;
    const OF_REMOVED_NODE: u8 = 2;
    const KEPT: u8 = 3;
    const UNKNOWN: u8 = 4;

    fn view(issued: IssuedState, steps: &[RotationStep]) -> View {
        let rotation = RotationState { steps: steps.iter().map(|step| (*step).into()).collect(), ..Default::default() };
        let meta = MetaRow {
            cluster_id: vec![1; 16].into(),
            partition: "aws".to_owned(),
            region: "us-east-1".to_owned(),
            rotation: Some(Box::new(rotation)),
            issued: Some(Box::new(IssuedState { kept: vec![u64::from_be_bytes([KEPT; 8])], ..issued })),
            ..MetaRow::default()
        };
        let gone = NodeRow { id: 2, state: NodeState::Gone.into(), ..NodeRow::default() };
        let recorded = [(CLIENT, 0), (OF_REMOVED_NODE, 2), (KEPT, 2)].map(|(byte, holder)| {
            Row::IssuedCredential(IssuedCredential { digest: vec![byte; 32].into(), holder, ..Default::default() })
        });
        let rows = [Row::Cluster(meta), Row::Node(gone)].into_iter().chain(recorded);
        let mut view = View::default();
        view.apply_effects(rows.map(|row| Effect::Upsert(Box::new(row))));
        view
    }

    #[test]
    fn an_exposed_authority_counts_only_for_what_is_on_record() {
        let exposed = || IssuedState { exposure: Some(Exposure::default()), ..IssuedState::default() };
        let upgraded = view(IssuedState { first_use_before_ms: 10, ..IssuedState::default() }, &[]);
        let removed = view(exposed(), &[RotationStep::DistributeAuthority]);
        let rotated = view(exposed(), &[RotationStep::IssueCertificates]);
        let plain = view(IssuedState::default(), &[]);
        let rows = [
            (&plain, Api, UNKNOWN, Some(0), 0, Accept),
            (&upgraded, Api, UNKNOWN, Some(0), 9, AcceptAndRecord),
            (&upgraded, Api, UNKNOWN, Some(0), 10, Accept),
            (&upgraded, Api, UNKNOWN, None, 9, Accept),
            (&upgraded, Api, CLIENT, Some(0), 9, Accept),
            (&upgraded, Peers, UNKNOWN, Some(0), 9, Accept),
            (&removed, Api, UNKNOWN, Some(0), 0, AcceptIfOwn),
            (&removed, Peers, UNKNOWN, Some(0), 0, AcceptIfOwn),
            (&removed, Api, UNKNOWN, None, 0, Accept),
            (&removed, Api, CLIENT, Some(0), 0, Accept),
            (&removed, Api, OF_REMOVED_NODE, Some(0), 0, Refuse),
            (&removed, Peers, OF_REMOVED_NODE, Some(0), 0, Accept),
            (&removed, Api, KEPT, Some(0), 0, Accept),
            (&rotated, Api, UNKNOWN, Some(0), 0, Accept),
            (&rotated, Api, UNKNOWN, Some(1), 0, AcceptIfOwn),
            (&rotated, Api, CLIENT, Some(1), 0, Accept),
        ];
        for (at, (view, listener, byte, oldest_authority, not_before, expected)) in rows.into_iter().enumerate() {
            let presented = Presented { fingerprint: &[byte; 32], oldest_authority, not_before: Millis(not_before) };
            assert_eq!(judge(view, listener, &presented), expected, "row {at}");
        }
    }
}
