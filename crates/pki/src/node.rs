//! Maps between node ids and the names in node certificates.

use bascule_model::id::ClusterId;
use bascule_model::uid::NodeId;

use crate::authority::Leaf;
use crate::error::Error;
use crate::peer::TlsPeer;
use crate::spiffe::SpiffeId;

/// The DNS suffix reserved for node names.
const DOMAIN: &str = "bascule.internal";
const PATH: &str = "/node/";

/// The identity of a node: `spiffe://<cluster id>/node/<number>`.
///
/// # Errors
/// Fails if the node id is 0.
pub fn spiffe_id(cluster: ClusterId, node: NodeId) -> Result<SpiffeId, Error> {
    let id = SpiffeId::parse(&format!("spiffe://{cluster}{PATH}{}", node.0))?;
    if node.0 == 0 { Err(refused(&id, "node id 0 is invalid")) } else { Ok(id) }
}

/// Returns a node's DNS name, `node-<number>.<cluster id>.bascule.internal`. It is never resolved; it lets ordinary
/// server name verification confirm the node and cluster.
#[must_use]
pub fn dns_name(cluster: ClusterId, node: NodeId) -> String {
    format!("node-{}.{cluster}.{DOMAIN}", node.0)
}

/// Describes a node certificate with the node's SPIFFE ID, its DNS name and the extra `names`.
///
/// # Errors
/// Fails if the node id is 0 or one of `names` has the reserved node suffix.
pub fn leaf(cluster: ClusterId, node: NodeId, names: &[String]) -> Result<Leaf, Error> {
    for name in names {
        let lower = name.to_ascii_lowercase();
        let lower = lower.trim_end_matches('.');
        if lower == DOMAIN || lower.ends_with(&format!(".{DOMAIN}")) {
            return Err(Error::BadName { name: name.clone() });
        }
    }
    let id = spiffe_id(cluster, node)?;
    let all = std::iter::once(dns_name(cluster, node)).chain(names.iter().cloned());
    Ok(Leaf::Node(all.collect(), id))
}

/// Returns the node id of a verified peer.
///
/// # Errors
/// Fails with [`Error::NotOneUri`], [`Error::BadSpiffe`] or [`Error::NotNode`].
pub fn id_of_peer(cluster: ClusterId, peer: &TlsPeer) -> Result<NodeId, Error> {
    id_of_spiffe(cluster, &peer.spiffe()?)
}

/// Parses the node id from a SPIFFE ID of this cluster.
pub(crate) fn id_of_spiffe(cluster: ClusterId, id: &SpiffeId) -> Result<NodeId, Error> {
    if id.trust_domain() != cluster.to_string() {
        return Err(refused(id, "it belongs to another cluster"));
    }
    let number = id.path().strip_prefix(PATH).ok_or_else(|| refused(id, "it is a client identity"))?;
    // Accept only the canonical form, so that each node has exactly one identity.
    if number.is_empty() || number.starts_with('0') || !number.bytes().all(|digit| digit.is_ascii_digit()) {
        return Err(refused(id, "the node id is invalid"));
    }
    number.parse().map(NodeId).map_err(|_| refused(id, "the node id is invalid"))
}

fn refused(id: &SpiffeId, reason: &'static str) -> Error {
    Error::NotNode { id: id.as_str().chars().take(256).collect(), reason }
}

#[cfg(test)]
mod tests {
    use super::*;

    const CLUSTER: ClusterId = ClusterId([7; 16]);

    fn check(id: &str, expected: Result<u64, &str>) {
        let id = id.replace("CLUSTER", &CLUSTER.to_string());
        let got = SpiffeId::parse(&id).and_then(|id| id_of_spiffe(CLUSTER, &id)).map(|node| node.0);
        match (&got, expected) {
            (Ok(node), Ok(wanted)) => assert_eq!(*node, wanted, "{id}"),
            (Err(error), Err(part)) => assert!(error.to_string().contains(part), "{id}: {error}"),
            _ => panic!("{id}: {got:?}"),
        }
    }

    #[test]
    fn node_identity_has_one_canonical_form() {
        check("spiffe://CLUSTER/node/1", Ok(1));
        check("spiffe://CLUSTER/node/18446744073709551615", Ok(u64::MAX));
        for (id, part) in [
            ("spiffe://CLUSTER/node/0", "node id is invalid"),
            ("spiffe://CLUSTER/node/01", "node id is invalid"),
            ("spiffe://CLUSTER/node/18446744073709551616", "node id is invalid"),
            ("spiffe://CLUSTER/node/-1", "node id is invalid"),
            ("spiffe://CLUSTER/node/1a", "node id is invalid"),
            ("spiffe://CLUSTER/node/1/2", "node id is invalid"),
            ("spiffe://CLUSTER/node", "a client identity"),
            ("spiffe://CLUSTER/operator", "a client identity"),
            ("spiffe://CLUSTER/Node/1", "a client identity"),
            ("spiffe://CLUSTER/a/node/1", "a client identity"),
            ("spiffe://other/node/1", "another cluster"),
            ("spiffe://CLUSTER/node/", "empty"),
        ] {
            check(id, Err(part));
        }
        let id = spiffe_id(CLUSTER, NodeId(3)).unwrap();
        assert_eq!(id_of_spiffe(CLUSTER, &id).unwrap(), NodeId(3));
        assert!(spiffe_id(CLUSTER, NodeId(0)).is_err());
    }

    #[test]
    fn node_certificate_lists_its_own_name_first_and_no_other_node() {
        let names = ["n3.example.test".to_owned(), "10.0.0.3".to_owned()];
        let Leaf::Node(all, id) = leaf(CLUSTER, NodeId(3), &names).unwrap() else { panic!() };
        assert_eq!(all[0], format!("node-3.{CLUSTER}.bascule.internal"));
        assert_eq!((&all[1..], id.path()), (&names[..], "/node/3"));
        for name in ["node-2.x.bascule.internal", "BASCULE.internal", "a.Bascule.Internal."] {
            assert!(matches!(leaf(CLUSTER, NodeId(3), &[name.to_owned()]), Err(Error::BadName { .. })), "{name}");
        }
    }
}
