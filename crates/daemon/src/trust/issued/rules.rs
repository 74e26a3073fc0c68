//! Decides from the record whether a verified certificate is accepted.

use bytes::Bytes;

use bascule_model::id::ClusterId;
use bascule_model::time::Millis;
use bascule_pki::authority::is_of_cluster;
use bascule_pki::inventory::name_text;
use bascule_view::View;

/// Where a certificate is presented.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Listener {
    /// gRPC and the AWS endpoint.
    Api,
    /// The connections between nodes, in both directions.
    Peers,
}

/// What a CA is to the cluster. Later variants are trusted less.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Authority {
    /// No node ever had its key.
    Foreign,
    Newest,
    Earlier,
    /// It verifies only because `tls.authorities` still has a copy of it.
    Retired,
}

pub(super) struct Presented<'a> {
    pub(super) fingerprint: &'a [u8],
    /// The least trusted CA that has signed any certificate of the chain.
    pub(super) authority: Authority,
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

/// Classifies the issuers of a chain. `listed` has the cluster's CAs, newest first. All names are DER-encoded.
pub(super) fn oldest_authority<'a>(
    cluster: ClusterId,
    listed: &[Vec<u8>],
    issuers: impl Iterator<Item = &'a [u8]>,
) -> Authority {
    let classify = |issuer: &[u8]| match listed.iter().position(|own| own == issuer) {
        Some(0) => Authority::Newest,
        Some(_) => Authority::Earlier,
        None if !name_text(issuer).is_some_and(|name| is_of_cluster(cluster, &name)) => Authority::Foreign,
        // The node is starting, or runs without the CA's files.
        None if listed.is_empty() => Authority::Earlier,
        None => Authority::Retired,
    };
    issuers.map(classify).max().unwrap_or(Authority::Foreign)
}

/// Whether these issuers came into use after the view. Any CA that peers used before has their certificates on record.
pub(super) fn is_later_than<'a>(view: &View, issuers: impl Iterator<Item = &'a [u8]>) -> bool {
    let names: Vec<String> = issuers.filter_map(name_text).collect();
    !view.issued.certificates(Bytes::new()).any(|recorded| names.contains(&recorded.issuer))
}

pub(super) fn judge(view: &View, listener: Listener, presented: &Presented<'_>) -> Verdict {
    let is_newest = match presented.authority {
        Authority::Foreign => return Verdict::Accept,
        Authority::Retired => return Verdict::Refuse,
        own => own == Authority::Newest,
    };
    let is_api = listener == Listener::Api;
    match view.issued.certificate(presented.fingerprint) {
        // Peers refuse a removed node by its id, and tell it so, which makes it exit.
        Some(recorded) if is_api && view.is_withdrawn(recorded) => Verdict::Refuse,
        Some(_) => Verdict::Accept,
        None if view.exposed_authorities().include(is_newest) => Verdict::AcceptIfOwn,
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

    use super::Authority::{Earlier, Foreign, Newest, Retired};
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
            let (digest, issuer) = (vec![byte; 32].into(), "CN=used".to_owned());
            Row::IssuedCredential(IssuedCredential { digest, holder, issuer, ..Default::default() })
        });
        let rows = [Row::Cluster(meta), Row::Node(gone)].into_iter().chain(recorded);
        let mut view = View::default();
        view.apply_effects(rows.map(|row| Effect::Upsert(Box::new(row))));
        view
    }

    /// Returns the DER-encoded name of a CA.
    fn name(common_name: &str) -> Vec<u8> {
        let span = bascule_pki::authority::Validity { not_before_unix_s: 0, not_after_unix_s: 100 };
        let authority = bascule_pki::authority::Authority::create(common_name, span, [1; 16]).unwrap();
        bascule_pki::inventory::subject_der(authority.certificate_pem()).unwrap()
    }

    #[test]
    fn the_clusters_authorities_are_known_by_name_even_if_the_node_does_not_list_them() {
        let cluster = ClusterId([1; 16]);
        let own = |suffix| name(&format!("{}{suffix}", bascule_pki::authority::name(cluster)));
        let (retired, listed) = (own(""), [own(" 02"), own(" 01")]);
        let other = name(&bascule_pki::authority::name(ClusterId([2; 16])));
        let rows = [
            (&listed[..], vec![&other], Foreign),
            (&listed[..], vec![&listed[0]], Newest),
            (&listed[..], vec![&other, &listed[1]], Earlier),
            (&listed[..], vec![&retired], Retired),
            (&listed[..], vec![&listed[0], &retired], Retired),
            (&listed[..0], vec![&listed[0]], Earlier),
            (&listed[..0], vec![&other], Foreign),
        ];
        for (at, (listed, issuers, expected)) in rows.into_iter().enumerate() {
            assert_eq!(oldest_authority(cluster, listed, issuers.into_iter().map(Vec::as_slice)), expected, "row {at}");
        }
    }

    #[test]
    fn an_intermediate_does_not_make_a_used_authority_look_later_than_the_view() {
        let view = view(IssuedState::default(), &[]);
        for (issuers, expected) in [(&["used"][..], false), (&["new", "used"][..], false), (&["new"][..], true)] {
            let names: Vec<_> = issuers.iter().copied().map(name).collect();
            assert_eq!(is_later_than(&view, names.iter().map(Vec::as_slice)), expected, "{issuers:?}");
        }
    }

    #[test]
    fn an_exposed_authority_counts_only_for_what_is_on_record() {
        let exposed = || IssuedState { exposure: Some(Exposure::default()), ..IssuedState::default() };
        let upgraded = view(IssuedState { first_use_before_ms: 10, ..IssuedState::default() }, &[]);
        let removed = view(exposed(), &[RotationStep::DistributeAuthority]);
        let rotated = view(exposed(), &[RotationStep::IssueCertificates]);
        let plain = view(IssuedState::default(), &[]);
        let rows = [
            (&plain, Api, UNKNOWN, Newest, 0, Accept),
            (&plain, Api, UNKNOWN, Retired, 0, Refuse),
            (&plain, Api, CLIENT, Retired, 0, Refuse),
            (&upgraded, Api, UNKNOWN, Newest, 9, AcceptAndRecord),
            (&upgraded, Api, UNKNOWN, Newest, 10, Accept),
            (&upgraded, Api, UNKNOWN, Foreign, 9, Accept),
            (&upgraded, Api, CLIENT, Newest, 9, Accept),
            (&upgraded, Peers, UNKNOWN, Newest, 9, Accept),
            (&removed, Api, UNKNOWN, Newest, 0, AcceptIfOwn),
            (&removed, Peers, UNKNOWN, Newest, 0, AcceptIfOwn),
            (&removed, Api, UNKNOWN, Foreign, 0, Accept),
            (&removed, Api, CLIENT, Newest, 0, Accept),
            (&removed, Api, OF_REMOVED_NODE, Newest, 0, Refuse),
            (&removed, Peers, OF_REMOVED_NODE, Newest, 0, Accept),
            (&removed, Api, KEPT, Newest, 0, Accept),
            (&rotated, Api, UNKNOWN, Newest, 0, Accept),
            (&rotated, Api, UNKNOWN, Earlier, 0, AcceptIfOwn),
            (&rotated, Api, CLIENT, Earlier, 0, Accept),
        ];
        for (at, (view, listener, byte, authority, not_before, expected)) in rows.into_iter().enumerate() {
            let presented = Presented { fingerprint: &[byte; 32], authority, not_before: Millis(not_before) };
            assert_eq!(judge(view, listener, &presented), expected, "row {at}");
        }
    }
}
