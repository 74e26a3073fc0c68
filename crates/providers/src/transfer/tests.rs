//! Tests of the transfer between nodes that have real folders and a simulated network.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::PathBuf;
use std::sync::Weak;

use parking_lot::Mutex;

use bascule_model::ambient::TaskKind;

use super::*;

struct Inline;

impl Spawn for Inline {
    fn spawn(&self, _: TaskKind, work: PortFuture<'static, ()>) {
        tokio::spawn(work);
    }

    fn block(&self, _: TaskKind, work: Box<dyn FnOnce() + Send>) {
        work();
    }
}

/// Four nodes, numbered from 0. The last is not a member at first.
struct Cluster {
    home: tempfile::TempDir,
    nodes: Vec<KeyTransfer>,
    members: Mutex<Vec<NodeId>>,
    down: Mutex<BTreeSet<u64>>,
}

struct Link(NodeId, Weak<Cluster>);

impl KeyPeers for Link {
    /// Always includes the last node, as an outdated view would.
    fn known_members(&self) -> Vec<NodeId> {
        (0..4).map(NodeId).collect()
    }

    fn confirmed_members(&self) -> PortFuture<'_, Option<Members>> {
        let all = self.1.upgrade().unwrap().members.lock().clone();
        Box::pin(async { Some(Members { joined: all.clone(), all }) })
    }

    fn call(&self, peer: NodeId, request: KeyFileRequest) -> PortFuture<'_, Result<KeyFileAnswer, String>> {
        Box::pin(async move {
            let cluster = self.1.upgrade().unwrap();
            if cluster.down.lock().contains(&peer.0) {
                return Err("down".to_owned());
            }
            cluster.nodes[peer.0 as usize].serve(self.0, request).await.map_err(|error| error.to_string())
        })
    }
}

impl Cluster {
    fn start() -> Arc<Self> {
        Arc::new_cyclic(|cluster| {
            let home = tempfile::tempdir().unwrap();
            let node = |id: u64| {
                let node = KeyTransfer::new(
                    NodeId(id),
                    KeyFolder::new(home.path().join(id.to_string()), Default::default()),
                    Arc::new(Inline),
                );
                node.connect(Arc::new(Link(NodeId(id), cluster.clone())));
                node
            };
            let nodes = (0..4).map(node).collect();
            Self { home, nodes, members: Mutex::new((0..3).map(NodeId).collect()), down: Mutex::default() }
        })
    }

    fn set_down(&self, nodes: &[u64]) {
        *self.down.lock() = nodes.iter().copied().collect();
    }

    fn file(&self, node: u64) -> PathBuf {
        self.home.path().join(format!("{node}/k.key"))
    }

    fn holders(&self) -> Vec<u64> {
        (0..4).filter(|node| self.file(*node).exists()).collect()
    }
}

#[tokio::test]
async fn a_file_needs_a_majority_and_reaches_the_others_later() {
    let cluster = Cluster::start();
    cluster.set_down(&[1, 2]);
    assert!(cluster.nodes[0].put("k", b"secret").await.unwrap_err().to_string().contains("did not: 1, 2"));
    cluster.set_down(&[2]);
    cluster.nodes[0].put("k", b"secret").await.unwrap();
    cluster.set_down(&[]);
    assert_eq!(cluster.nodes[0].missing_on("k").await, Ok(vec![NodeId(2)]));
    cluster.nodes[2].sync().await.unwrap();
    cluster.members.lock().push(NodeId(3));
    assert_eq!(*cluster.nodes[3].get("k").await.unwrap(), b"secret");
    assert_eq!(cluster.holders(), [0, 1, 2, 3]);
    assert_eq!(cluster.file(3).metadata().unwrap().mode() & 0o777, 0o600);
}

#[tokio::test]
async fn a_destroyed_file_does_not_return_from_an_old_copy() {
    let cluster = Cluster::start();
    cluster.nodes[0].put("k", b"secret").await.unwrap();
    cluster.set_down(&[2]);
    assert_eq!(cluster.nodes[0].destroy("k").await, Ok(Destruction::Unconfirmed(vec![NodeId(2)])));
    fs::copy(cluster.file(2), cluster.file(1)).unwrap();
    cluster.set_down(&[]);
    cluster.members.lock().push(NodeId(3));
    for node in [1, 3, 0] {
        assert_eq!(cluster.nodes[node].get("k").await, Err(refused("the key was destroyed")));
        cluster.nodes[node].sync().await.unwrap();
    }
    assert!(cluster.nodes[2].put("k", b"secret").await.is_err());
    assert_eq!(cluster.holders(), [2]);
    cluster.nodes[2].sync().await.unwrap();
    assert!(cluster.holders().is_empty());
    assert_eq!(cluster.nodes[0].destroy("k").await, Ok(Destruction::Done));
}

#[tokio::test]
async fn a_node_that_is_no_member_cannot_read_add_or_destroy() {
    let cluster = Cluster::start();
    let (member, outsider) = (&cluster.nodes[0], &cluster.nodes[3]);
    member.put("k", b"secret").await.unwrap();
    assert!(outsider.get("k").await.is_err() && outsider.put("new", b"x").await.is_err());
    assert_ne!(outsider.destroy("k").await, Ok(Destruction::Done));
    outsider.folder.erase("k").unwrap();
    member.sync().await.unwrap();
    assert_eq!(cluster.holders(), [0, 1, 2]);
    assert!(member.get("new").await.is_err());
}

#[tokio::test]
async fn a_damaged_file_is_replaced_and_an_intact_one_never_is() {
    let cluster = Cluster::start();
    let node = &cluster.nodes[0];
    node.put("k", b"secret").await.unwrap();
    let intact = fs::read(cluster.file(0)).unwrap();
    for at in [0, 20, 40] {
        let mut altered = intact.clone();
        altered[at] ^= 1;
        for damaged in [&altered[..], &intact[..at]] {
            fs::write(cluster.file(0), damaged).unwrap();
            assert_eq!(*node.get("k").await.unwrap(), b"secret");
        }
    }
    for (name, size) in [("k", 1), ("../k", 1), ("", 1), ("empty", 0), ("large", 16_385)] {
        assert!(node.put(name, &vec![1; size]).await.is_err(), "{name}");
    }
    assert_eq!(fs::read(cluster.file(0)).unwrap(), intact);
}

#[tokio::test]
async fn a_change_beyond_the_first_page_is_found() {
    let cluster = Cluster::start();
    cluster.set_down(&[2]);
    cluster.nodes[0].put("k", b"secret").await.unwrap();
    for number in 0..PAGE_LIMIT_NAMES {
        fs::write(cluster.file(0).with_file_name(format!("{number}.destroyed")), "").unwrap();
    }
    let changes = cluster.nodes[2].changes_at(NodeId(0), &Listing::new()).await;
    assert_eq!((changes.len(), changes.last().unwrap().as_str()), (PAGE_LIMIT_NAMES + 1, "k"));
}
