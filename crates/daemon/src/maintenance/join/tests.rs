//! Tests joining through a real peer listener, and that a failed join leaves no files behind.

use std::path::PathBuf;

use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::watch;

use bascule_api::peer::v1::{
    AppendAnswer, AppendRequest, GreetAnswer, GreetRequest, HandOverAnswer, HandOverRequest, ReadIndexAnswer,
    ReadIndexRequest, SnapshotAnswer, SnapshotPart, TransferAnswer, TransferRequest, VoteAnswer, VoteRequest,
};
use bascule_keyring::provider::local::LocalProvider;
use bascule_model::ambient::PortFuture;
use bascule_pki::authority::{Authority, Validity};
use bascule_replication::peers::{AskResult, ControlResult, PeerError, PeerStream, Peers, ShardProposal, ShardResult};
use bascule_replication::transport::admission::{self, Admission};
use bascule_replication::transport::service::{Options, Service};
use bascule_statemachine::ports::propose;
use bascule_statemachine::ports::query::forwarded::ForwardedQuery;

use super::*;
use crate::config::{self, ConfigSources};
use crate::process::error::{EXIT_CONFIG, EXIT_FAILURE};

/// The node id that the member assigns.
const ASSIGNED_ID: NodeId = NodeId(3);

/// The file system of one simulated machine.
struct TestHost(TempDir);

impl TestHost {
    fn new() -> Self {
        Self(tempfile::tempdir().unwrap())
    }

    fn at(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn settings(&self, flags: &[&str]) -> Settings {
        let path = |name: &str| self.at(name).display().to_string();
        let defaults = vec![
            ("node.data", path("data")),
            ("node.region", "us-east-1".to_owned()),
            ("node.account", "000000000000".to_owned()),
            ("tls.folder", path("pki")),
            ("keys.root", path("keys/root.key")),
        ];
        let flags = flags.iter().map(|flag| (*flag).to_owned()).collect();
        config::read(&ConfigSources { defaults, flags, ..ConfigSources::default() }).unwrap()
    }

    fn files(&self) -> Vec<String> {
        fn walk(folder: &Path, found: &mut Vec<PathBuf>) {
            for entry in fs::read_dir(folder).unwrap().flatten() {
                if entry.path().is_dir() { walk(&entry.path(), found) } else { found.push(entry.path()) }
            }
        }
        let mut found = Vec::new();
        walk(self.0.path(), &mut found);
        let shorter = |path: &PathBuf| path.strip_prefix(self.0.path()).unwrap().display().to_string();
        let mut names: Vec<_> = found.iter().map(shorter).collect();
        names.sort();
        names
    }
}

/// A peer stub that rejects every request.
struct RejectingPeer;

fn silent<T: Send + 'static>(peer: NodeId) -> PortFuture<'static, Result<T, PeerError>> {
    Box::pin(async move { Err(PeerError::Refused { peer, why: "silent".to_owned() }) })
}

impl Peers for RejectingPeer {
    fn append(
        &self,
        peer: NodeId,
        _: PeerStream<AppendRequest>,
    ) -> PortFuture<'_, Result<PeerStream<Result<AppendAnswer, PeerError>>, PeerError>> {
        silent(peer)
    }
    fn vote(&self, peer: NodeId, _: VoteRequest) -> PortFuture<'_, Result<VoteAnswer, PeerError>> {
        silent(peer)
    }
    fn snapshot(
        &self,
        peer: NodeId,
        _: PeerStream<Result<SnapshotPart, PeerError>>,
    ) -> PortFuture<'_, Result<SnapshotAnswer, PeerError>> {
        silent(peer)
    }
    fn transfer(&self, peer: NodeId, _: TransferRequest) -> PortFuture<'_, Result<TransferAnswer, PeerError>> {
        silent(peer)
    }
    fn heartbeat(&self, peer: NodeId, _: GreetRequest) -> PortFuture<'_, Result<GreetAnswer, PeerError>> {
        silent(peer)
    }
    fn propose_control(
        &self,
        peer: NodeId,
        _: propose::ControlChange,
    ) -> PortFuture<'_, Result<ControlResult, PeerError>> {
        silent(peer)
    }

    fn propose_shard(&self, peer: NodeId, _: ShardProposal) -> PortFuture<'_, Result<ShardResult, PeerError>> {
        silent(peer)
    }
    fn read_index(&self, peer: NodeId, _: ReadIndexRequest) -> PortFuture<'_, Result<ReadIndexAnswer, PeerError>> {
        silent(peer)
    }
    fn ask(&self, peer: NodeId, _: ForwardedQuery) -> PortFuture<'_, Result<AskResult, PeerError>> {
        silent(peer)
    }
    fn hand_over(&self, peer: NodeId, _: HandOverRequest) -> PortFuture<'_, Result<HandOverAnswer, PeerError>> {
        silent(peer)
    }
}

/// A test's modification of the join response.
type ResponseEdit = Box<dyn Fn(&mut JoinAnswer) + Send + Sync>;

/// Builds a valid join response and applies the test's modification.
struct FakeAdmission {
    settings: Settings,
    identity: NodeIdentity,
    change: ResponseEdit,
}

impl FakeAdmission {
    fn answer(&self, request: &JoinRequest) -> JoinAnswer {
        let read = |name: &str| fs::read_to_string(self.settings.tls.folder.join(name)).unwrap();
        let now = (System.wall().0 / 1_000) as i64;
        let key = PrivateKey::from_pem(read(AUTHORITY_KEY)).unwrap();
        let authority = Authority::from_pem(&read(AUTHORITY), key, now).unwrap();
        let validity = Validity { not_before_unix_s: now - 60, not_after_unix_s: now + 3_600 };
        let leaf = node::leaf(self.identity.cluster, ASSIGNED_ID, &[]).unwrap();
        let scope = &self.identity.scope;
        let data = &self.settings.node.data;
        let root = LocalProvider::load(&self.settings.root_key, data, Arc::new(System)).unwrap();
        let mut answer = JoinAnswer {
            node: ASSIGNED_ID.0,
            groups: self.identity.groups,
            partition: scope.partition().to_owned(),
            region: scope.region().to_owned(),
            account: scope.account().to_string(),
            certificate: authority.sign(&request.certificate_request, &leaf, validity, [4; 16]).unwrap(),
            authority: read(AUTHORITY),
            authority_key: read(AUTHORITY_KEY),
            revocations: authority.revocation_list(&[vec![0x41]], 1, validity).unwrap(),
            root_key: root.secret().expose().to_vec().into(),
            wrapped_keys: fs::read(data.join(FILE_NAME)).unwrap().into(),
            members: Vec::new(),
            root_key_file: Default::default(),
            peer_authority: String::new(),
            level: 0,
        };
        (self.change)(&mut answer);
        answer
    }
}

impl Admission for FakeAdmission {
    fn admit(
        &self,
        request: JoinRequest,
        _: std::net::IpAddr,
    ) -> PortFuture<'_, Result<JoinAnswer, admission::JoinRefusal>> {
        Box::pin(async move {
            if request.token_secret.as_ref() != [5; 32] {
                return Err(admission::JoinRefusal::Denied);
            }
            Ok(self.answer(&request))
        })
    }
}

/// A member that listens until it is dropped.
struct TestMember {
    machine: TestHost,
    address: String,
    identity: NodeIdentity,
    _stop: watch::Sender<bool>,
    _runtime: Runtime,
}

impl TestMember {
    fn new(change: impl Fn(&mut JoinAnswer) + Send + Sync + 'static) -> Self {
        let machine = TestHost::new();
        let settings = machine.settings(&["node.groups=7"]);
        let entropy: Arc<dyn Entropy> = Arc::new(System);
        let identity = init::initialize(&settings, &System, &entropy).unwrap().identity;
        let folder = settings.tls.folder.clone();
        let source = TlsSource::Files {
            chain: folder.join(NODE),
            key: folder.join(NODE_KEY),
            seal: Default::default(),
            authorities: folder.join(AUTHORITY),
            crls: Vec::new(),
            own_crl: Some(certificates::own_crl(&folder)),
        };
        let tls = Arc::new(PeerTls::load(identity.cluster, source, Arc::new(System)).unwrap());
        let runtime = system::runtime("member", Some(1)).unwrap();
        let socket = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
        let address = socket.local_addr().unwrap().to_string();
        let tasks: Arc<TaskSpawner> =
            Arc::new(TaskSpawner::on(runtime.handle(), &TaskMonitor::default(), LeaderTaskLifetime::Terms));
        let service = Service::new(Options {
            socket,
            tls,
            peers: Arc::new(RejectingPeer),
            key_files: None,
            admission: Arc::new(FakeAdmission { settings, identity: identity.clone(), change: Box::new(change) }),
            is_member: Arc::new(|_| true),
            spawn: tasks,
            clock: Arc::new(System),
        });
        let (stop, stopped) = watch::channel(false);
        runtime.spawn(service.run(stopped));
        Self { machine, address, identity, _stop: stop, _runtime: runtime }
    }

    fn token(&self, secret: u8, members: &[&str]) -> String {
        let pem = fs::read_to_string(self.machine.at("pki").join(AUTHORITY)).unwrap();
        let authority = inventory::fingerprint_sha256(&pem).unwrap();
        let expires = System.wall().0 / 1_000 + 600;
        let members = members.iter().map(|member| (*member).to_owned()).collect();
        let token = Token::new(self.identity.cluster, "t1".to_owned(), [secret; 32], authority, expires, members);
        token.unwrap().render().unwrap()
    }

    fn good_token(&self) -> String {
        self.token(5, &[&self.address])
    }
}

fn try_join(machine: &TestHost, flags: &[&str], number: Option<u64>, token: &str) -> Result<String, Error> {
    let entropy: Arc<dyn Entropy> = Arc::new(System);
    join(&machine.settings(flags), number.map(NodeId), token, &entropy)
}

#[test]
fn joined_node_gets_all_files_except_an_operator_certificate() {
    let (member, machine) = (TestMember::new(|_| {}), TestHost::new());
    // The first of two members is unreachable.
    let gone = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let token = member.token(5, &[&gone, &member.address]);
    let told = try_join(&machine, &[], None, &token).unwrap();
    assert!(told.contains("this is node 3 of cluster"), "{told}");
    let files = [
        "data/identity",
        "data/keys",
        "data/lock",
        "data/peers",
        "keys/root.key",
        "pki/authority.key",
        "pki/authority.pem",
        "pki/node.key",
        "pki/node.pem",
        "pki/revoked.pem",
        "pki/server.key",
        "pki/server.pem",
    ];
    assert_eq!(machine.files(), files);
    let identity = data_dir::identity(&machine.at("data")).unwrap();
    assert_eq!(identity, NodeIdentity { node: ASSIGNED_ID, begun: InitState::Joined, ..member.identity.clone() });
    for same in ["data/keys", "keys/root.key", "pki/authority.pem", "pki/authority.key"] {
        assert_eq!(fs::read(machine.at(same)).unwrap(), fs::read(member.machine.at(same)).unwrap(), "{same}");
    }
    for renewed in [NODE, "server.pem"] {
        let shown = || fs::read(machine.at("pki").join(renewed)).unwrap();
        let before = shown();
        init::renew(&machine.settings(&[]), (identity.cluster, identity.node), &System, &System).unwrap();
        assert_ne!(shown(), before, "{renewed}");
    }
    assert!(!machine.at("pki").join(certificates::OPERATOR).exists());
    // A second join fails.
    let error = try_join(&machine, &[], None, &token).unwrap_err();
    assert!(
        matches!(&error, Error::PathsExist { present } if !present.is_empty()) && error.exit_code() == EXIT_CONFIG,
        "{error}"
    );
}

#[test]
fn join_issues_no_api_certificate_if_it_is_external() {
    let (member, machine) = (TestMember::new(|answer| answer.revocations.clear()), TestHost::new());
    let external =
        ["tls.certificate=/x/a.pem", "tls.key=/x/a.key", "tls.authorities=/x/b.pem", "tls.operators=spiffe://a/b"];
    try_join(&machine, &external, Some(ASSIGNED_ID.0), &member.good_token()).unwrap();
    let pki: Vec<_> = machine.files().into_iter().filter(|name| name.starts_with("pki")).collect();
    assert_eq!(pki, ["pki/authority.key", "pki/authority.pem", "pki/node.key", "pki/node.pem"]);
}

#[test]
fn invalid_join_response_is_rejected_and_leaves_no_files() {
    fn check(member: &TestMember, flags: &[&str], number: Option<u64>, token: &str, part: &str, exit: u8) {
        let machine = TestHost::new();
        let error = try_join(&machine, flags, number, token).expect_err(part);
        assert!(error.chain().contains(part), "{}, not {part}", error.chain());
        assert_eq!(error.exit_code(), exit, "{}", error.chain());
        assert!(machine.files().is_empty(), "{part}: {:?}", machine.files());
        assert!(!error.chain().contains(&member.good_token()[20..40]));
    }
    let member = TestMember::new(|_| {});
    let good = member.good_token();
    check(&member, &[], None, "bascule1.AAAA", "is incomplete", EXIT_CONFIG);
    check(&member, &[], None, &member.token(6, &[&member.address]), "the join token is invalid", EXIT_CONFIG);
    check(&member, &[], Some(9), &good, "`node.id` is `9`, but the cluster requires `3`", EXIT_CONFIG);
    check(&member, &["node.region=eu-west-1"], None, &good, "`node.region` is `eu-west-1`", EXIT_CONFIG);
    check(&member, &["listen.peer=127.0.0.1:0"], None, &good, "`peers.address` must be set", EXIT_CONFIG);
    let gone = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    check(&member, &[], None, &member.token(5, &[&gone]), "nothing was created", EXIT_FAILURE);
    let over = Token::new(member.identity.cluster, "t".to_owned(), [5; 32], [0; 32], 1, vec![gone]).unwrap();
    check(&member, &[], None, &over.render().unwrap(), "the token has expired", EXIT_CONFIG);

    let other = TestMember::new(|_| {});
    let strange = |name: &'static str| {
        let folder = other.machine.at("pki");
        fs::read_to_string(folder.join(name)).unwrap()
    };
    let (authority, authority_key) = (strange(AUTHORITY), strange(AUTHORITY_KEY));
    let changes: Vec<(ResponseEdit, &str)> = vec![
        (Box::new(|answer| answer.node = 0), "out of bounds"),
        (Box::new(|answer| answer.groups = 10_000), "out of bounds"),
        (Box::new(|answer| answer.node = 4), "was not issued for this node"),
        (Box::new(move |answer| answer.authority = authority.clone()), "the CA does not match the token"),
        (Box::new(move |answer| answer.authority_key = authority_key.clone()), "does not belong"),
        (Box::new(|answer| answer.certificate = answer.authority.clone()), "was not issued for this node"),
        (Box::new(|answer| answer.root_key = vec![1; 31].into()), "root key has the wrong length"),
        (Box::new(|answer| answer.root_key = vec![1; 32].into()), "cannot load or create the encryption keys"),
        (Box::new(|answer| answer.wrapped_keys = b"x"[..].into()), "not a valid key file"),
        (Box::new(|answer| answer.revocations = "x".to_owned()), "revocation list"),
    ];
    for (change, part) in changes {
        let member = TestMember::new(change);
        let machine = TestHost::new();
        let error = try_join(&machine, &[], None, &member.good_token()).expect_err(part);
        assert!(error.chain().contains(part), "{}, not {part}", error.chain());
        assert!(machine.files().is_empty(), "{part}: {:?}", machine.files());
    }
}

#[test]
fn failed_write_reports_the_files_already_created() {
    let machine = TestHost::new();
    // Put a file where the key directory should be, after the preflight check has passed.
    let keys = machine.at("keys");
    let member = TestMember::new(move |_| fs::write(&keys, b"").unwrap());
    let error = try_join(&machine, &[], None, &member.good_token()).unwrap_err();
    let Error::HalfJoined { made, .. } = &error else { panic!("{error}") };
    assert_eq!(made, &[machine.at("data")]);
    assert!(error.to_string().contains("join again with the same token") && error.exit_code() == EXIT_FAILURE);
    assert!(data_dir::identity(&machine.at("data")).is_err());
}
