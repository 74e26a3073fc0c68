//! Keeps the key files of all members equal, over the peer connection.
//!
//! A name only moves forward, from missing to present to destroyed, so members agree without a log. Before a node sends,
//! accepts or erases a key, it has a majority confirm who the members are. Otherwise a node that missed a removal would
//! still trust the removed node.

use std::io;
use std::ops::Bound;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use opentelemetry::metrics::Meter;

use bascule_api::peer::v1::{KeyFileAction, KeyFileAnswer, KeyFileName, KeyFileRequest};
use bascule_keyring::key_store::{Destruction, KeyFiles, SecretBytes, StoreError, StoreFuture};
use bascule_keyring::signature::sha256_hex;
use bascule_model::ambient::{PortFuture, Spawn};
use bascule_model::uid::NodeId;

use crate::backend::{logged, refused, unavailable};
use crate::env::blocking;
use crate::folder::{KeyFolder, Listing};
use crate::limits::{LISTING_LIMIT_PAGES, PAGE_LIMIT_NAMES, PEER_LIMIT_MS, SYNC_INTERVAL_MS, SYNC_RETRY_MS};

/// The members of a cluster, including this node.
#[derive(Debug, Clone, Default)]
pub struct Members {
    /// Every node that has not been removed.
    pub all: Vec<NodeId>,
    /// Those that have finished joining. A majority of them must store a new file.
    pub joined: Vec<NodeId>,
}

/// The port to the other members.
pub trait KeyPeers: Send + Sync {
    /// Returns the members as far as this node knows, or none while the cluster does not support key files.
    fn known_members(&self) -> Vec<NodeId>;
    /// Returns the members as confirmed by a majority after this call began, or `None` without a majority.
    fn confirmed_members(&self) -> PortFuture<'_, Option<Members>>;
    /// Sends a request to another member's [`KeyTransfer::serve`].
    fn call(&self, peer: NodeId, request: KeyFileRequest) -> PortFuture<'_, Result<KeyFileAnswer, String>>;
}

/// One node's part in the transfer of key files.
pub struct KeyTransfer {
    node: NodeId,
    folder: Arc<KeyFolder>,
    spawn: Arc<dyn Spawn>,
    peers: OnceLock<Arc<dyn KeyPeers>>,
    /// Files that this node has yet to fetch or erase.
    pending: Arc<AtomicU64>,
}

fn request(action: KeyFileAction, name: &str) -> KeyFileRequest {
    KeyFileRequest { action: action.into(), name: name.to_owned(), ..KeyFileRequest::default() }
}

fn digest(listing: &Listing) -> String {
    let lines = listing.iter().flat_map(|(name, destroyed)| [name.as_str(), if *destroyed { " 1\n" } else { " 0\n" }]);
    sha256_hex(lines.collect::<String>().as_bytes())
}

/// The nodes in `nodes` that are not among those that answered.
fn others(nodes: &[NodeId], answers: &[(NodeId, KeyFileAnswer)]) -> Vec<NodeId> {
    nodes.iter().copied().filter(|node| answers.iter().all(|(answered, _)| answered != node)).collect()
}

/// Carries out a request of this node or another member.
fn apply(folder: &KeyFolder, request: &KeyFileRequest) -> io::Result<KeyFileAnswer> {
    let (name, mut answer) = (request.name.as_str(), KeyFileAnswer::default());
    match request.action() {
        KeyFileAction::Unspecified => return Err(io::Error::other("this build does not support the request")),
        KeyFileAction::Store => folder.write(name, &request.content)?,
        KeyFileAction::Erase => folder.erase(name)?,
        KeyFileAction::Check => answer.present = folder.read_intact(name)?.is_some(),
        KeyFileAction::Fetch => match folder.read_intact(name)? {
            Some(content) => (answer.present, answer.content) = (true, Bytes::from_owner(content)),
            None => answer.destroyed = folder.is_destroyed(name)?,
        },
        KeyFileAction::List => {
            let listing = folder.scan()?;
            if digest(&listing) != request.digest {
                let page = listing.range::<str, _>((Bound::Excluded(name), Bound::Unbounded)).take(PAGE_LIMIT_NAMES);
                answer.names = page.map(|(name, &destroyed)| KeyFileName { name: name.clone(), destroyed }).collect();
            }
        }
    }
    Ok(answer)
}

impl KeyTransfer {
    /// This node's key files.
    #[must_use]
    pub fn folder(&self) -> Arc<KeyFolder> {
        Arc::clone(&self.folder)
    }

    /// Until [`Self::connect`], only files that this node has can be read.
    #[must_use]
    pub fn new(node: NodeId, folder: KeyFolder, spawn: Arc<dyn Spawn>) -> Self {
        Self { node, folder: Arc::new(folder), spawn, peers: OnceLock::new(), pending: Arc::default() }
    }

    /// Sets the port to the other members, once.
    pub fn connect(&self, peers: Arc<dyn KeyPeers>) {
        self.peers.get_or_init(|| peers);
    }

    /// Answers another node.
    ///
    /// # Errors
    /// Fails if the caller is not confirmed as a member, or on a disk error.
    pub async fn serve(&self, caller: NodeId, request: KeyFileRequest) -> Result<KeyFileAnswer, StoreError> {
        let names_only = matches!(request.action(), KeyFileAction::List | KeyFileAction::Check);
        if !names_only && !self.members().await?.all.contains(&caller) {
            return Err(refused("the caller is not a member of the cluster"));
        }
        self.apply_here(request).await
    }

    /// Keeps fetching the files that this node lacks, and erasing those that were destroyed while it was away.
    pub fn run(self: Arc<Self>, meter: Meter) -> PortFuture<'static, ()> {
        Box::pin(async move {
            let pending = Arc::clone(&self.pending);
            let _gauge = meter
                .u64_observable_gauge("bascule.key_files.pending")
                .with_description("Key files left to fetch or erase. If it stays above 0, check `keys.folder`.")
                .with_callback(move |gauge| gauge.observe(pending.load(Ordering::Relaxed), &[]))
                .build();
            loop {
                if let Err(error) = self.sync().await {
                    tracing::debug!(%error, "cannot synchronize the key files");
                }
                let files = self.pending.load(Ordering::Relaxed);
                if files > 0 {
                    tracing::warn!(
                        files,
                        "this node's key files are out of date; check `keys.folder`, and wipe no other node"
                    );
                }
                tokio::time::sleep(Duration::from_millis(if files > 0 { SYNC_RETRY_MS } else { SYNC_INTERVAL_MS }))
                    .await;
            }
        })
    }

    async fn sync(&self) -> Result<(), StoreError> {
        let mut peers = self.peers.get().map(|peers| peers.known_members()).unwrap_or_default();
        peers.retain(|peer| *peer != self.node);
        // If the folder is unreadable, every file counts as pending.
        let own = self.in_folder(KeyFolder::scan).await.unwrap_or_default();
        let listings = join_all(peers.iter().map(|peer| self.changes_at(*peer, &own))).await;
        let mut names: Vec<&String> = listings.iter().flatten().collect();
        names.sort_unstable();
        names.dedup();
        self.pending.store(names.len() as u64, Ordering::Relaxed);
        // Ask only those that listed changes, so that a silent member does not delay every file.
        let sources: Vec<NodeId> =
            peers.iter().zip(&listings).filter(|(_, names)| !names.is_empty()).map(|(peer, _)| *peer).collect();
        for name in names {
            let mut members = self.members().await?.all;
            members.retain(|member| sources.contains(member));
            if self.fetch(name, &members).await.is_ok() {
                self.pending.fetch_sub(1, Ordering::Relaxed);
            }
        }
        Ok(())
    }

    /// Returns the names for which `peer` is ahead of this node.
    async fn changes_at(&self, peer: NodeId, own: &Listing) -> Vec<String> {
        let mut next = KeyFileRequest { digest: digest(own), ..request(KeyFileAction::List, "") };
        let mut changes = Vec::new();
        for _ in 0..LISTING_LIMIT_PAGES {
            let Some((_, page)) = self.ask(peer, next.clone()).await else { break };
            let Some(last) = page.names.last() else { break };
            next.name.clone_from(&last.name);
            let ahead = page.names.into_iter().filter(|file| own.get(&file.name).copied() < Some(file.destroyed));
            changes.extend(ahead.map(|file| file.name));
        }
        changes
    }

    /// Copies a file from other members, or erases it here if any of them knows that it is destroyed.
    async fn fetch(&self, name: &str, members: &[NodeId]) -> Result<(), StoreError> {
        let answers = self.ask_all(members, request(KeyFileAction::Fetch, name)).await;
        let change = if answers.iter().any(|(_, answer)| answer.destroyed) {
            request(KeyFileAction::Erase, name)
        } else if let Some((_, answer)) = answers.into_iter().find(|(_, answer)| answer.present) {
            KeyFileRequest { content: answer.content, ..request(KeyFileAction::Store, name) }
        } else {
            return Err(unavailable(
                "no reachable node has the key's file; start the other nodes, or restore `keys.folder`",
            ));
        };
        self.apply_here(change).await.map(drop)
    }

    async fn members(&self) -> Result<Members, StoreError> {
        let peers = self.peers.get().ok_or_else(|| unavailable("the node is still starting"))?;
        let members = tokio::time::timeout(Duration::from_millis(PEER_LIMIT_MS), peers.confirmed_members()).await;
        let mut members =
            members.ok().flatten().ok_or_else(|| unavailable("this node cannot reach a majority of the cluster"))?;
        // A cluster of one may have no record of its node.
        if members.all.is_empty() {
            members.all.push(self.node);
        }
        Ok(members)
    }

    /// Returns the answers of the nodes that carried out the request.
    async fn ask_all(&self, nodes: &[NodeId], request: KeyFileRequest) -> Vec<(NodeId, KeyFileAnswer)> {
        join_all(nodes.iter().map(|node| self.ask(*node, request.clone()))).await.into_iter().flatten().collect()
    }

    async fn ask(&self, node: NodeId, request: KeyFileRequest) -> Option<(NodeId, KeyFileAnswer)> {
        if node == self.node {
            return Some((node, self.apply_here(request).await.ok()?));
        }
        let call = self.peers.get()?.call(node, request);
        let answer = tokio::time::timeout(Duration::from_millis(PEER_LIMIT_MS), call).await.ok()?;
        Some((node, answer.inspect_err(|error| tracing::debug!(%error, "a request about key files failed")).ok()?))
    }

    async fn apply_here(&self, request: KeyFileRequest) -> Result<KeyFileAnswer, StoreError> {
        self.in_folder(move |folder| apply(folder, &request)).await
    }

    async fn in_folder<T: Send + 'static>(
        &self,
        work: impl FnOnce(&KeyFolder) -> io::Result<T> + Send + 'static,
    ) -> Result<T, StoreError> {
        let folder = Arc::clone(&self.folder);
        let call = move || {
            work(&folder).map_err(|error| {
                logged("`keys.folder` cannot be used", format!("`{}`: {error}", folder.path().display()))
            })
        };
        blocking(&*self.spawn, call).await
    }
}

impl KeyFiles for KeyTransfer {
    fn put<'a>(&'a self, name: &'a str, content: &'a [u8]) -> StoreFuture<'a, ()> {
        Box::pin(async move {
            let members = self.members().await?;
            let content = Bytes::from_owner(SecretBytes::new(content.to_vec()));
            let store = KeyFileRequest { content, ..request(KeyFileAction::Store, name) };
            // Store it here first, so that a name that is taken or destroyed is sent nowhere.
            self.apply_here(store.clone()).await?;
            let failed = others(&members.joined, &self.ask_all(&members.all, store).await);
            if failed.is_empty() || 2 * failed.len() < members.joined.len() {
                return Ok(());
            }
            let failed: Vec<String> = failed.iter().map(|node| node.0.to_string()).collect();
            Err(unavailable(format!(
                "a majority of the nodes must store the key, but these did not: {}. Check that they run and can write to `keys.folder`",
                failed.join(", ")
            )))
        })
    }

    fn get<'a>(&'a self, name: &'a str) -> StoreFuture<'a, SecretBytes> {
        Box::pin(async move {
            let mut own = self.apply_here(request(KeyFileAction::Fetch, name)).await?;
            if !own.present && !own.destroyed {
                let members = self.members().await?;
                self.fetch(name, &members.all).await?;
                own = self.apply_here(request(KeyFileAction::Fetch, name)).await?;
            }
            own.present.then(|| SecretBytes::new(own.content.to_vec())).ok_or_else(|| refused("the key was destroyed"))
        })
    }

    fn missing_on<'a>(&'a self, name: &'a str) -> StoreFuture<'a, Vec<NodeId>> {
        Box::pin(async move {
            let members = self.members().await?;
            let mut answers = self.ask_all(&members.all, request(KeyFileAction::Check, name)).await;
            answers.retain(|(_, answer)| answer.present);
            Ok(others(&members.all, &answers))
        })
    }

    fn destroy<'a>(&'a self, name: &'a str) -> StoreFuture<'a, Destruction> {
        Box::pin(async move {
            let members = self.members().await?;
            let answers = self.ask_all(&members.all, request(KeyFileAction::Erase, name)).await;
            // A node that joined meanwhile may have fetched the file.
            let unconfirmed = others(&self.members().await?.all, &answers);
            Ok(if unconfirmed.is_empty() { Destruction::Done } else { Destruction::Unconfirmed(unconfirmed) })
        })
    }
}

#[cfg(test)]
mod tests;
