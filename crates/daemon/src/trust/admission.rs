//! Admits joining nodes: exchanges a join token for a node id, a certificate from the cluster CA, and the cluster's
//! keys.
//!
//! These keys give full control of the cluster. They are sent only after the control group has accepted the caller's
//! token. The caller verifies the connection against the CA hash in that token.
//! `docs/internals/design-decisions.md` says why every node gets the CA's key.

use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::oneshot;

use bascule_api::peer::v1::{JoinAnswer, JoinRequest, Member};
use bascule_audit::record::{Identity, Record};
use bascule_ingress::audit::Auditor;
use bascule_keyring::node_keys;
use bascule_keyring::root_keys::RootKeys;
use bascule_model::ambient::{Clock, Entropy, PortFuture, Spawn, TaskKind};
use bascule_model::uid::NodeId;
use bascule_pki::token;
use bascule_replication::groups::Groups;
use bascule_replication::limits::FORMAT;
use bascule_replication::transport::admission::{Admission, JoinRefusal};
use bascule_statemachine::codec::control::issued::CredentialKind;
use bascule_statemachine::codec::control::{AdmitNode, Command, Kind, NodeFacts};
use bascule_statemachine::control::reply::Outcome;
use bascule_statemachine::control::secret_hash;
use bascule_statemachine::ports::propose::{ControlChange, Propose};
use bascule_view::store::ViewStore;

use crate::disk::data_dir::NodeIdentity;
use crate::process::error::Error;
use crate::trust::certificates::{CertIssuer, PEER_AUTHORITY, read_optional};
use crate::trust::issued::IssuedRecord;
use crate::trust::join_record::JoinRecord;
use crate::trust::renewal::RenewalService;

/// Handles join requests and returns credentials to admitted nodes.
pub struct JoinHandler {
    /// The identity of this node and its cluster.
    pub identity: NodeIdentity,
    /// The data folder.
    pub data: PathBuf,
    /// The path of the root key file.
    pub root_key: PathBuf,
    /// Locates and locks the certificate directory.
    pub renewal: Arc<RenewalService>,
    /// Used to propose to the control group.
    pub groups: Arc<Groups>,
    /// Records joins and refused connections.
    pub auditor: Arc<Auditor>,
    /// Records the certificates of new nodes.
    pub issued: Arc<IssuedRecord>,
    /// Provides the current cluster membership.
    pub view_store: Arc<ViewStore>,
    /// Runs blocking file reads.
    pub spawn: Arc<dyn Spawn>,
    /// The clock.
    pub clock: Arc<dyn Clock>,
    /// The source of randomness.
    pub entropy: Arc<dyn Entropy>,
}

/// The certificates and keys for a joining node. They come from local files, not from the control group.
struct JoinCredentials {
    certificate: String,
    authority: String,
    authority_key: String,
    revocations: String,
    peer_authority: String,
    root_key: Bytes,
    root_key_file: Bytes,
    wrapped_keys: Bytes,
}

impl JoinHandler {
    async fn admit_node(&self, request: JoinRequest, audit: &JoinRecord<'_>) -> Result<JoinAnswer, JoinRefusal> {
        let secret = self.validate(&request)?;
        let facts = NodeFacts {
            address: request.address.clone(),
            api_address: request.api_address,
            names: request.names,
            build: String::new(),
            format: request.format,
            serial: Bytes::new(),
        };
        let admit = AdmitNode {
            token: request.token_id,
            secret_hash: Bytes::copy_from_slice(&secret_hash(&secret)),
            zone: request.zone.clone(),
            facts: Some(facts),
        };
        let not_now = |why: String| JoinRefusal::Unavailable { why };
        // A dry run comes first, so that a caller without a valid token cannot write to every node's logs.
        let change = self.change(admit.clone());
        let mut reply = self.groups.dry_run(change.clone()).await.map_err(|error| not_now(error.to_string()))?;
        if matches!(reply.outcome, Outcome::Done(_)) {
            self.check_signer().await?;
            let change = ControlChange { record: audit.before_proposal(self.level()).await?, ..change };
            reply = self.groups.control(change).await.map_err(|error| not_now(error.to_string()))?;
        }
        let node = match reply.outcome {
            Outcome::Done(done) => NodeId(done.uid.0),
            Outcome::Refused(bascule_model::fault::Fault::AccessDenied { .. }) => return Err(self.denial(admit).await),
            Outcome::Refused(fault) => return Err(JoinRefusal::Invalid { why: fault.to_string() }),
            Outcome::Dropped => return Err(not_now("the leader changed".to_owned())),
        };
        let handed = self.credentials_for(node, request.certificate_request).await?;
        let recorded = self.issued.add_certificate(&handed.certificate, CredentialKind::Node, Some(node));
        recorded.map_err(|error| not_now(error.to_string()))?;
        tracing::info!(peer = node.0, peer_zone = request.zone, address = request.address, "admitted a new node");
        Ok(JoinAnswer {
            node: node.0,
            groups: self.identity.groups,
            partition: self.identity.scope.partition().to_owned(),
            region: self.identity.scope.region().to_owned(),
            account: self.identity.scope.account().to_string(),
            certificate: handed.certificate,
            authority: handed.authority,
            authority_key: handed.authority_key,
            revocations: handed.revocations,
            peer_authority: handed.peer_authority,
            root_key: handed.root_key,
            root_key_file: handed.root_key_file,
            wrapped_keys: handed.wrapped_keys,
            members: self.members(),
            level: self.level(),
        })
    }

    /// Keeps an outage of the signer from using up the token, and from leaving a member that has no certificate.
    async fn check_signer(&self) -> Result<(), JoinRefusal> {
        let ((done, checked), tls) = (oneshot::channel(), self.renewal.settings());
        let (clock, entropy) = (Arc::clone(&self.clock), Arc::clone(&self.entropy));
        let work = move || CertIssuer::open(&tls, &*clock, &*entropy).and_then(|issuer| issuer.check_signer());
        self.spawn.block(TaskKind::Maintenance, Box::new(move || drop(done.send(work()))));
        match checked.await {
            Ok(Err(error)) if error.is_of_signer() => {
                Err(JoinRefusal::Unavailable { why: format!("{}; try again with the same token", error.chain()) })
            }
            _ => Ok(()),
        }
    }

    fn change(&self, admit: AdmitNode) -> ControlChange {
        let account = self.identity.scope.account().number();
        let command = Command { account, kind: Some(Kind::AdmitNode(admit)), ..Command::default() };
        ControlChange { command, record: Bytes::new(), only_in_term: None }
    }

    /// Builds the error for a denied join. It names the token's zone only if a dry run in that zone succeeds, so a
    /// caller without a valid token learns nothing.
    async fn denial(&self, admit: AdmitNode) -> JoinRefusal {
        let view = self.view_store.current();
        let token = view.members.tokens().find(|token| token.id == admit.token);
        let Some(zone) = token.map(|token| token.zone.clone()).filter(|zone| !zone.is_empty() && *zone != admit.zone)
        else {
            return JoinRefusal::Denied;
        };
        let why = format!(
            "this token is for zone `{zone}`, but this node is in zone `{}`. Correct `node.zone`, or create another token",
            admit.zone
        );
        match self.groups.dry_run(self.change(AdmitNode { zone, ..admit })).await.map(|reply| reply.outcome) {
            Ok(Outcome::Done(_)) => JoinRefusal::Invalid { why },
            _ => JoinRefusal::Denied,
        }
    }

    /// Validates the join request and returns its token secret.
    fn validate(&self, request: &JoinRequest) -> Result<[u8; 32], JoinRefusal> {
        let invalid = |why: String| JoinRefusal::Invalid { why };
        if request.cluster.as_ref() != self.identity.cluster.0 {
            return Err(JoinRefusal::Denied);
        }
        if request.format != FORMAT {
            return Err(invalid(format!(
                "the new node uses data format {}, but this cluster uses format {FORMAT}",
                request.format
            )));
        }
        let level = self.level();
        if request.highest_level < level {
            return Err(invalid(format!(
                "this cluster is at feature level {level}, but the new node supports only levels up to {}: \
                 install version `{}` or later on the new node",
                request.highest_level,
                env!("CARGO_PKG_VERSION")
            )));
        }
        if let Some(why) = token::address_error(&request.address) {
            return Err(invalid(format!("`peers.address` `{}`: {why}", request.address)));
        }
        request.token_secret.as_ref().try_into().map_err(|_| JoinRefusal::Denied)
    }

    fn level(&self) -> u32 {
        self.view_store.current().cluster.as_ref().map_or(0, |cluster| cluster.level)
    }

    fn members(&self) -> Vec<Member> {
        let view = self.view_store.current();
        let members = view.members.nodes().filter(|node| view.members.is_member(node.id));
        members.map(|node| Member { node: node.id.0, address: node.facts.address.clone() }).collect()
    }

    async fn credentials_for(&self, node: NodeId, request: String) -> Result<JoinCredentials, JoinRefusal> {
        let (done, handed) = oneshot::channel();
        let (renewal, root_key, data) = (Arc::clone(&self.renewal), self.root_key.clone(), self.data.clone());
        let (clock, entropy, cluster) = (Arc::clone(&self.clock), Arc::clone(&self.entropy), self.identity.cluster);
        let work = move || -> Result<JoinCredentials, Error> {
            let (_lock, tls) = renewal.lock_files();
            let issuer = CertIssuer::open(&tls, &*clock, &*entropy)?;
            let certificate = issuer.sign_node(cluster, node, &request)?;
            let root = RootKeys::load(&root_key, &data, &tls.seal, Arc::clone(&entropy))?;
            let path = data.join(node_keys::FILE_NAME);
            let wrapped = std::fs::read(&path).map_err(crate::process::error::file("read", &path))?;
            let (authority, authority_key, revocations) = issuer.export_pem()?;
            Ok(JoinCredentials {
                certificate,
                authority,
                authority_key,
                revocations,
                peer_authority: read_optional(&tls.folder.join(PEER_AUTHORITY))?,
                root_key: Bytes::copy_from_slice(root.active().secret().expose()),
                root_key_file: Bytes::copy_from_slice(&root.text()),
                wrapped_keys: Bytes::from(wrapped),
            })
        };
        self.spawn.block(TaskKind::Maintenance, Box::new(move || drop(done.send(work()))));
        let failed = |why: String| {
            tracing::error!(why, "admitted a node, but cannot prepare its certificate and keys");
            JoinRefusal::Unavailable {
                why: "the contacted node cannot issue certificates; see its log for the reason".to_owned(),
            }
        };
        match handed.await {
            Ok(Ok(handed)) => Ok(handed),
            Ok(Err(error)) => Err(failed(error.chain())),
            Err(_) => Err(failed("the worker thread exited unexpectedly".to_owned())),
        }
    }
}

impl Admission for JoinHandler {
    fn admit(&self, request: JoinRequest, from: IpAddr) -> PortFuture<'_, Result<JoinAnswer, JoinRefusal>> {
        Box::pin(async move {
            let audit = JoinRecord::new(&self.auditor, &request, from);
            audit.finish(self.admit_node(request, &audit).await).await
        })
    }

    fn connection_refused(&self, from: IpAddr, node: Option<NodeId>, error_code: &str) {
        let name = node.map(|NodeId(id)| format!("node/{id}")).unwrap_or_default();
        let identity = Identity { origin: &name, ..Identity::default() };
        self.auditor.count(&Record {
            listener: "peer",
            name: "ConnectPeer",
            identity,
            address: Some(from),
            error_code,
            ..Record::default()
        });
    }
}
