//! `basculed join`: adds this machine to an existing cluster with a join token.
//!
//! Everything is validated before anything is written. The identity file is written last, so an incomplete node cannot
//! start.

use std::fmt::Write as _;
use std::fs;
use std::io::{self, Read, Write};
use std::path::Path;
use std::sync::Arc;

use bascule_api::peer::v1::{JoinAnswer, JoinRequest};
use bascule_keyring::node_keys::{FILE_NAME, NodeKeys};
use bascule_keyring::root_keys::RootKeys;
use bascule_keyring::secret::Secret;
use bascule_model::ambient::{Clock, Entropy};
use bascule_model::arn::Scope;
use bascule_model::name::AccountId;
use bascule_model::uid::NodeId;
use bascule_pki::authority_set::AuthoritySet;
use bascule_pki::joining::JoinTls;
use bascule_pki::peering::PeerTls;
use bascule_pki::request::certificate_request;
use bascule_pki::secret::{PrivateKey, write_private};
use bascule_pki::token::Token;
use bascule_pki::{TlsSource, inventory, node, pem};
use bascule_replication::limits::FORMAT;
use bascule_replication::transport::joining::{self, Error as Refusal};
use bascule_statemachine::level;
use bascule_statemachine::limits::SHARD_GROUPS_LIMIT_COUNT;

use crate::config::Settings;
use crate::disk::data_dir::{self, DataDir, InitState, NodeIdentity};
use crate::disk::log_format;
use crate::disk::peer_addresses::{self, PeerAddresses};
use crate::limits::TOKEN_LIMIT_BYTES;
use crate::maintenance::init;
use crate::process::error::{Error, file};
use crate::process::system::{self, LeaderTaskLifetime, System, TaskMonitor, TaskSpawner};
use crate::trust::certificates::{
    self, AUTHORITY, AUTHORITY_KEY, CertIssuer, NODE, NODE_KEY, PEER_AUTHORITY, WriteMode,
};

/// Joins the token's cluster and returns the next steps to print. `number` is the configured `node.id`, if set.
///
/// # Errors
/// Fails with [`Error::PathsExist`], [`Error::NotAdmitted`] or [`Error::NoMember`] before creating any files, or with
/// [`Error::HalfJoined`], which lists the files created.
pub fn join(
    settings: &Settings,
    number: Option<NodeId>,
    token: &str,
    entropy: &Arc<dyn Entropy>,
) -> Result<String, Error> {
    let settings = &init::prepare(settings, None)?;
    let token = read_token(token, &System)?;
    let (certificate_request, key) = certificate_request()?;
    let answer = send_request(settings, &token, certificate_request)?;
    let given = NodeCredentials::validate(settings, number, &token, answer, key, entropy)?;
    if let Err(error) = given.write(settings, entropy) {
        let made = init::existing_paths(settings);
        return Err(if made.is_empty() { error } else { Error::HalfJoined { made, source: Box::new(error) } });
    }
    print_progress(&format!(
        "node {} of cluster {}: all files are written",
        given.identity.node.0, given.identity.cluster
    ));
    let advice = match settings.recovery_key {
        Some(_) => "",
        None => "Back up the root key separately from the data, unless you have already done so on another node.\n",
    };
    Ok(format!(
        "this is node {node} of cluster {cluster}: data in {data}, the cluster's root key in {root}, \
         certificates in {pki}\n{advice}Now start the node. It catches up with its peers automatically.\n",
        node = given.identity.node.0,
        cluster = given.identity.cluster,
        data = settings.node.data.display(),
        root = settings.root_key.display(),
        pki = settings.tls.folder.display(),
    ))
}

/// Parses the token argument, or reads the token from stdin if the argument is `-`.
fn read_token(text: &str, clock: &dyn Clock) -> Result<Token, Error> {
    let refused = |why: String| Error::NotAdmitted { why };
    let token = if text == "-" {
        let mut bytes = Vec::new();
        let input = io::stdin().lock().take(TOKEN_LIMIT_BYTES).read_to_end(&mut bytes);
        input.map_err(file("read", Path::new("standard input")))?;
        Token::parse(&bascule_model::text::decode(&bytes).map_err(|error| refused(error.to_string()))?)
    } else {
        Token::parse(text.trim_start_matches(bascule_model::text::BOM))
    };
    let token = token.map_err(|error| refused(error.to_string()))?;
    if clock.wall().0 / 1_000 > token.expires_unix_s() {
        return Err(refused(
            "the token has expired, or this machine's clock is wrong; create a new token with `bascule cluster \
             token create`"
                .to_owned(),
        ));
    }
    Ok(token)
}

/// Sends the join request to each member listed in the token until one accepts or rejects it.
fn send_request(settings: &Settings, token: &Token, certificate_request: String) -> Result<JoinAnswer, Error> {
    let clock: Arc<dyn Clock> = Arc::new(System);
    let tls = JoinTls::new(token.cluster(), token.authority_sha256(), &clock)?;
    let request = request(settings, token, certificate_request)?;
    let refused = |source| Error::System { what: "a runtime", source };
    let runtime = system::runtime("bascule-join", Some(1)).map_err(refused)?;
    let tasks = Arc::new(TaskSpawner::on(runtime.handle(), &TaskMonitor::default(), LeaderTaskLifetime::Terms));
    let mut said = String::new();
    for member in token.members() {
        print_progress(&format!("contacting {member}"));
        match runtime.block_on(joining::join(member, &tls, request.clone(), tasks.clone())) {
            Ok(answer) => return Ok(answer),
            Err(refusal @ Refusal::Refused { .. }) => return Err(Error::NotAdmitted { why: refusal.to_string() }),
            Err(other) => {
                print_progress(&other.to_string());
                // Writing to a `String` cannot fail.
                let _ = write!(said, "{}{other}", if said.is_empty() { "" } else { "; " });
            }
        }
    }
    Err(Error::NoMember { why: said })
}

fn request(settings: &Settings, token: &Token, certificate_request: String) -> Result<JoinRequest, Error> {
    let unset = || Error::NotAdmitted {
        why: "`peers.address` must be set to the address at which other nodes can reach this one".to_owned(),
    };
    let host = settings.tls.names.first().map_or("localhost", String::as_str);
    let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    Ok(JoinRequest {
        cluster: token.cluster().0.to_vec().into(),
        token_id: token.id().to_owned(),
        token_secret: token.expose_secret().to_vec().into(),
        zone: settings.node.zone.clone(),
        address: settings.peers.address.clone().ok_or_else(unset)?,
        api_address: format!("{host}:{}", settings.listen.grpc.port()),
        names: settings.tls.announced_names(),
        certificate_request,
        format: FORMAT,
        highest_level: level::HIGHEST,
    })
}

/// The validated identity, certificates and keys from a join response.
struct NodeCredentials {
    identity: NodeIdentity,
    certificate: String,
    key: PrivateKey,
    authority: AuthoritySet,
    peer_authority: String,
    revocations: String,
    root: RootKeys,
    wrapped_keys: Vec<u8>,
    members: PeerAddresses,
    level: u32,
}

impl NodeCredentials {
    fn validate(
        settings: &Settings,
        number: Option<NodeId>,
        token: &Token,
        answer: JoinAnswer,
        key: PrivateKey,
        entropy: &Arc<dyn Entropy>,
    ) -> Result<Self, Error> {
        let refused = |why: &str| Error::NotAdmitted { why: format!("invalid join response: {why}") };
        let identity = identity(settings, number, token, &answer)?;
        let mut fingerprints = pem::blocks(&answer.authority).into_iter().flat_map(inventory::fingerprint_sha256);
        if !fingerprints.any(|fingerprint| fingerprint == token.authority_sha256()) {
            return Err(refused("the CA does not match the token"));
        }
        let clock: Arc<dyn Clock> = Arc::new(System);
        let authority_key = PrivateKey::from_pem(answer.authority_key)?;
        let now_unix_s = i64::try_from(clock.wall().0 / 1_000).unwrap_or(i64::MAX);
        let authority =
            AuthoritySet::parse(&answer.authority, &authority_key)?.with_signer(Arc::new(settings.tls.signers.clone()));
        authority.active(now_unix_s)?.check_signer().map_err(|error| Error::NotAdmitted {
            why: format!(
                "this node needs the cluster's signer, but {error}. Correct that, run `bascule cluster remove {}`, and \
                 join with a new token",
                identity.node.0
            ),
        })?;
        let facts = inventory::parse_pem(&answer.certificate)?;
        let own = node::spiffe_id(token.cluster(), identity.node)?;
        if facts.len() != 1 || facts[0].uris != [own.as_str()] {
            return Err(refused("the certificate was not issued for this node"));
        }
        // Load the certificates as the node will at startup.
        let source = TlsSource::Pem {
            chain: answer.certificate.clone(),
            key: key.clone(),
            authorities: authority.bundle(),
            crls: Some(answer.revocations.clone()).filter(|list| !list.is_empty()).into_iter().collect(),
        };
        PeerTls::load(token.cluster(), source, clock)?;
        let root = match answer.root_key_file.is_empty() {
            true => Secret::from_slice(&answer.root_key).map(|secret| RootKeys::new(secret, Arc::clone(entropy))),
            false => RootKeys::parse(&answer.root_key_file, Arc::clone(entropy)),
        };
        let root = root.ok_or_else(|| refused("the root key has the wrong length or format"))?;
        check_root_key(&identity, &root, &answer.wrapped_keys, entropy)?;
        Ok(Self {
            root,
            peer_authority: answer.peer_authority,
            identity,
            certificate: answer.certificate,
            key,
            authority,
            revocations: answer.revocations,
            wrapped_keys: answer.wrapped_keys.to_vec(),
            level: answer.level,
            members: answer.members.into_iter().map(|member| (NodeId(member.node), member.address)).collect(),
        })
    }

    /// Writes all files, the identity file last.
    fn write(&self, settings: &Settings, entropy: &Arc<dyn Entropy>) -> Result<(), Error> {
        let folder = DataDir::create(&settings.node.data)?;
        if let Some(above) = settings.root_key.parent().filter(|above| !above.as_os_str().is_empty()) {
            data_dir::create_dir(above)?;
        }
        self.root.store(&settings.root_key, settings.seal())?;
        let root = RootKeys::load(&settings.root_key, folder.path(), settings.seal(), Arc::clone(entropy))?;
        data_dir::write_new(&folder.path().join(FILE_NAME), 0o600, &self.wrapped_keys)?;
        NodeKeys::load(folder.path(), self.identity.cluster, &root)?;
        data_dir::create_dir(&settings.tls.folder)?;
        let at = |name: &str| settings.tls.folder.join(name);
        write_private(&at(AUTHORITY_KEY), &self.authority.keys()?, settings.seal())?;
        data_dir::write_new(&at(AUTHORITY), 0o644, self.authority.bundle().as_bytes())?;
        if !self.peer_authority.is_empty() {
            data_dir::write_new(&at(PEER_AUTHORITY), 0o644, self.peer_authority.as_bytes())?;
        }
        if !self.revocations.is_empty() {
            let list = certificates::own_crl(&settings.tls.folder);
            data_dir::write_new(&list, 0o644, self.revocations.as_bytes())?;
        }
        write_private(&at(NODE_KEY), &self.key, settings.seal())?;
        data_dir::write_new(&at(NODE), 0o644, self.certificate.as_bytes())?;
        if !settings.tls.external_server {
            let issuer = CertIssuer::open(&settings.tls, &System, &**entropy)?;
            issuer.server(&settings.tls.names, WriteMode::Create)?;
        }
        peer_addresses::write(folder.path(), &self.members).map_err(file("written", folder.path()))?;
        log_format::select(&folder.log(), self.level)?;
        folder.set_identity(&self.identity)
    }
}

/// Builds the node's identity from the response and checks that the configuration matches it.
fn identity(
    settings: &Settings,
    number: Option<NodeId>,
    token: &Token,
    answer: &JoinAnswer,
) -> Result<NodeIdentity, Error> {
    let refused = |why: String| Error::NotAdmitted { why: format!("invalid join response: {why}") };
    let JoinAnswer { node, groups, partition, region, account, .. } = answer;
    if *node == 0 || *groups == 0 || *groups > SHARD_GROUPS_LIMIT_COUNT {
        return Err(refused("the node id or group count is out of bounds".to_owned()));
    }
    let account = AccountId::parse(account).map_err(|fault| refused(fault.to_string()))?;
    let scope = Scope::new(partition, region, account).map_err(|fault| refused(fault.to_string()))?;
    let own = &settings.node.scope;
    let configured = number.map_or(*node, |number| number.0).to_string();
    let pairs = [
        ("node.id", configured, node.to_string()),
        ("node.partition", own.partition().to_owned(), scope.partition().to_owned()),
        ("node.region", own.region().to_owned(), scope.region().to_owned()),
        ("node.account", own.account().to_string(), scope.account().to_string()),
    ];
    for (key, configured, given) in pairs {
        if configured != given {
            let why = format!(
                "`{key}` is `{configured}`, but the cluster requires `{given}`: correct the setting, and join \
                 again with the same token"
            );
            return Err(Error::NotAdmitted { why });
        }
    }
    Ok(NodeIdentity { cluster: token.cluster(), node: NodeId(*node), groups: *groups, scope, begun: InitState::Joined })
}

/// Checks that the root key decrypts the received node keys. Uses a temporary directory so that a failure leaves
/// nothing behind.
fn check_root_key(
    identity: &NodeIdentity,
    root: &RootKeys,
    wrapped: &[u8],
    entropy: &Arc<dyn Entropy>,
) -> Result<(), Error> {
    let mut drawn = [0; 8];
    entropy.fill(&mut drawn)?;
    let place = std::env::temp_dir().join(format!("basculed-join-{:016x}", u64::from_be_bytes(drawn)));
    data_dir::create_dir(&place)?;
    let tried = data_dir::write_new(&place.join(FILE_NAME), 0o600, wrapped)
        .and_then(|()| NodeKeys::load(&place, identity.cluster, root).map(drop).map_err(Error::Keys));
    fs::remove_dir_all(&place).map_err(file("removed", &place))?;
    tried
}

/// Prints a progress message to stderr, ignoring write errors.
fn print_progress(text: &str) {
    let _ = writeln!(io::stderr().lock(), "basculed: {text}");
}

#[cfg(test)]
mod tests;
