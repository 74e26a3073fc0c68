//! Tests what a removed node's files are still good for, and the deadline of the keys in them.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_api::client::Context;
use bascule_api::iam::v1::{AssumeRoleRequest, GetCallerIdentityRequest};
use bascule_keyring::node_keys::NodeKeys;
use bascule_keyring::root_keys::RootKeys;
use bascule_keyring::session::SessionKeys;
use bascule_model::id::ClusterId;
use bascule_model::uid::NodeId;
use bascule_pki::authority::{Authority, IssuedCert, Leaf, Validity};
use bascule_pki::peering::PeerTls;
use bascule_pki::secret::PrivateKey;
use bascule_pki::spiffe::SpiffeId;
use bascule_pki::{TlsSource, inventory, node};
use bascule_tests::chance::{SystemAmbient, now_s};
use bascule_tests::client::Client;
use bascule_tests::daemon::Daemon;
use bascule_tests::https::Caller;
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan, Ways};
use bascule_tests::principals::{allow, trust};
use bascule_tests::wait::{self, WAIT_TIMEOUT};
use bascule_tests::{Outcome, another_day, audit, command};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::Value;
use tokio::net::TcpStream;

use super::commands::{ensure_refused, read, rotation, status_when, words};

const DAY_S: i64 = 86_400;

fn plan(nodes: u32) -> Plan {
    let plan = Plan { ways: Ways::Straight, groups: 2, ..Plan::zones(nodes) }.set("listen.aws=127.0.0.1:0");
    plan.set("raft.heartbeat_ms=500").set("raft.election_min_ms=2000").set("raft.election_max_ms=3000")
}

/// Runs `basculed issue --operator` on a node, and returns the context for that node and its file.
fn issue_operator(nodes: &Nodes, number: u64, folder: &str) -> Outcome<(Context, PathBuf)> {
    let (config, out) = (nodes.node(number)?.home().join("node.toml"), nodes.home().join(folder));
    let words = ["issue", "--operator", "--config", &config.to_string_lossy(), "--out", &out.to_string_lossy()];
    let said = nodes.basculed(number, &words)?;
    ensure!(said.code == Some(0), "{said:?}");
    let [ca, cert, key] = ["authority.pem", "client.pem", "client.key"].map(|name| fs::read(out.join(name)));
    let context = Context { ca: ca?, cert: cert?, key: key?, ..nodes.context(number)? };
    Ok((context, out.join("context.toml")))
}

async fn whoami(client: &Client) -> Outcome<String> {
    Ok(client.session().sessions().get_caller_identity(GetCallerIdentityRequest {}).await?.into_inner().identity)
}

async fn connects(context: &Context) -> bool {
    async { whoami(&Client::connect(context).await?).await }.await.is_ok()
}

/// Waits until the certificate is listed, and returns its row.
async fn listed(asking: &Path, certificate: &Context) -> Outcome<Value> {
    let fingerprint = bascule_pki::revoked::hex(&inventory::fingerprint_sha256(str::from_utf8(&certificate.cert)?)?);
    wait::until("the certificate is on record", WAIT_TIMEOUT, async || {
        let said = command::run_with_context(asking, &["certificate", "issued"])?;
        let all: Value = serde_json::from_str(&said.output).with_context(|| format!("{said:?}"))?;
        let mut rows = all["IssuedCertificates"].as_array().into_iter().flatten();
        Ok(rows.find(|row| row["Fingerprint"] == fingerprint.as_str()).cloned())
    })
    .await
}

/// Whether node 2 accepts the certificate from another node.
async fn is_peer(nodes: &Nodes, cluster: ClusterId, certificate: IssuedCert) -> Outcome<bool> {
    let IssuedCert { certificate_pem: chain, key } = certificate;
    let authorities = read(nodes.node(1)?, "pki/authority.pem")?;
    let source = TlsSource::Pem { chain, key, authorities, crls: Vec::new() };
    let tls = PeerTls::load(cluster, source, Arc::new(SystemAmbient))?;
    let tcp = TcpStream::connect(nodes.peer_address(2)?).await?;
    Ok(tls.connect(tcp, NodeId(2), WAIT_TIMEOUT).await.is_ok())
}

/// Credentials that were made from one node's files, and that no node has issued.
struct Forgeries {
    /// Operator certificates: one with the serial number of a recorded one, and one from an intermediate CA.
    clients: [Context; 2],
    /// A certificate of node 3.
    peer: IssuedCert,
    token: String,
}

impl Forgeries {
    fn of(node: &Daemon, cluster: ClusterId, honest: &Context, (bearer, token): (&str, &str)) -> Outcome<Self> {
        let (ca, key) = (read(node, "pki/authority.pem")?, read(node, "pki/authority.key")?);
        let span = Validity { not_before_unix_s: now_s() - DAY_S, not_after_unix_s: now_s() + DAY_S };
        let authority = Authority::from_pem(&ca, PrivateKey::from_pem(key.clone())?, now_s())?;
        let serial = inventory::issuance(str::from_utf8(&honest.cert)?)?.serial.try_into().ok().context("no serial")?;
        let operator = Leaf::Client(SpiffeId::parse(&format!("spiffe://{cluster}/operator"))?);

        let (mut params, pair) = (rcgen::CertificateParams::default(), rcgen::KeyPair::generate()?);
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        let above =
            params.signed_by(&pair, &rcgen::Issuer::from_ca_cert_pem(&ca, rcgen::KeyPair::from_pem(&key)?)?)?.pem();
        let intermediate = Authority::from_pem(&above, PrivateKey::from_pem(pair.serialize_pem())?, now_s())?;
        let context = |issued: IssuedCert, above: &str| Context {
            cert: (issued.certificate_pem + above).into_bytes(),
            key: issued.key.expose_pem().into(),
            ..honest.clone()
        };

        let root =
            RootKeys::load(&node.home().join("root.key"), &node.data(), &Default::default(), Arc::new(SystemAmbient))?;
        let sessions =
            SessionKeys::new(cluster, &NodeKeys::load(&node.data(), cluster, &root)?.index, Arc::new(SystemAmbient));
        let claims = sessions.decrypt(bearer, &URL_SAFE_NO_PAD.decode(token)?)?;
        Ok(Self {
            clients: [
                context(authority.issue(&operator, span, serial)?, ""),
                context(intermediate.issue(&operator, span, [7; 16])?, &above),
            ],
            peer: authority.issue(&node::leaf(cluster, NodeId(3), &[])?, span, [8; 16])?,
            token: URL_SAFE_NO_PAD.encode(sessions.encrypt(bearer, &claims)?),
        })
    }

    /// Whether node 2 accepts each: the clients over gRPC, the token, and the peer.
    async fn accepted(&self, nodes: &Nodes, cluster: ClusterId, honest: &Client) -> Outcome<[bool; 4]> {
        Ok([
            connects(&self.clients[0]).await,
            connects(&self.clients[1]).await,
            whoami(&honest.with_token(&self.token)?).await.is_ok(),
            is_peer(nodes, cluster, self.peer.clone()).await?,
        ])
    }

    async fn ensure_refused(&self, nodes: &Nodes, cluster: ClusterId, honest: &Client) -> Outcome {
        let accepted = self.accepted(nodes, cluster, honest).await?;
        ensure!(accepted == [false; 4], "{accepted:?}");
        for forged in self.clients.iter().chain([&nodes.context(1)?]) {
            for number in [2, 3] {
                let node = nodes.node(number)?;
                for (protocol, address) in [("h2", node.grpc()?), ("http/1.1", node.aws()?)] {
                    let is_rejected = Caller::new(Some(forged), protocol).is_rejected(address, WAIT_TIMEOUT).await?;
                    ensure!(is_rejected, "node {number} accepts it for {protocol}");
                }
            }
        }
        Ok(())
    }
}

/// Until told to stop, calls both nodes on new connections, and uses on one node the sessions that the other issues.
async fn call_honestly(contexts: [Context; 2], role: String, token: String, stop: Arc<AtomicBool>) -> Outcome<u32> {
    let mut rounds = 0;
    while !stop.load(Ordering::Relaxed) {
        let (issuing, other) = (Client::connect(&contexts[0]).await?, Client::connect(&contexts[1]).await?);
        whoami(&other.with_token(&token)?).await.context("the session from the removed node")?;
        whoami(&other.with_token(&session_token(&issuing, &role).await?)?).await.context("a new session")?;
        rounds += 1;
        wait::let_pass(Duration::from_millis(200), "the calls must leave the nodes time to rotate").await;
    }
    Ok(rounds)
}

async fn session_token(client: &Client, role: &str) -> Outcome<String> {
    let request =
        AssumeRoleRequest { role_arn: role.to_owned(), role_session_name: "night".to_owned(), ..Default::default() };
    Ok(client.session().sessions().assume_role(request).await?.into_inner().session_token)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_nodes_files_make_no_credential_and_honest_clients_see_no_error() -> Outcome {
    let nodes = Nodes::form(&plan(3)).await?;
    let cluster = ClusterId::parse(&nodes.status(1).await?.cluster_id).context("no cluster id")?;
    let ((honest, honest_file), first) = (issue_operator(&nodes, 2, "honest")?, nodes.client(1).await?);
    let (idle, _) = issue_operator(&nodes, 1, "idle")?;
    let role = first.role("night", &trust(r#"{"AWS":"000000000000"}"#), &allow("events:*", "*")).await?;
    let token = session_token(&first, &role).await?;
    let forgeries = Forgeries::of(nodes.node(1)?, cluster, &honest, (&whoami(&first).await?, &token))?;
    ensure!(listed(&honest_file, &idle).await?["Kind"] == "CLIENT");
    let (client, held_open) = (Client::connect(&honest).await?, Client::connect(&forgeries.clients[0]).await?);
    let accepted = forgeries.accepted(&nodes, cluster, &client).await?;
    ensure!(accepted == [true; 4] && whoami(&held_open).await.is_ok(), "the test's forgeries are faulty: {accepted:?}");

    let stop = Arc::new(AtomicBool::new(false));
    let calls = tokio::spawn(call_honestly([honest.clone(), nodes.at(3, &honest)?], role, token, Arc::clone(&stop)));
    // This holds the rotation in its first step, so that only the record can refuse anything.
    let obstacle = nodes.node(3)?.pki().join("authority.key.next");
    fs::create_dir(&obstacle)?;
    let remove = ["cluster", "remove", "1", "--yes", "--without-redundancy", "--wait", "120"];
    let removed = command::run_with_context(&honest_file, &remove)?;
    ensure!(removed.code == Some(0) && format!("{removed:?}").contains("The removal ends it"), "{removed:?}");
    // A read that is not stale shows that node 3 has applied the removal too.
    let third = Client::connect(&nodes.at(3, &honest)?).await?;
    ensure!(status_when(&third, "it answers", |_| true).await?.exposed_keys.is_some());
    forgeries.ensure_refused(&nodes, cluster, &client).await?;
    ensure!(whoami(&held_open).await.is_err() && connects(&nodes.at(3, &idle)?).await);
    ensure!(listed(&honest_file, &nodes.context(1)?).await?["State"] == "WITHDRAWN");
    let (late, _) = issue_operator(&nodes, 3, "late")?;
    ensure!(connects(&late).await, "the node that issued a certificate refuses it");
    listed(&honest_file, &late).await?;
    ensure!(connects(&nodes.at(2, &late)?).await);

    fs::remove_dir(&obstacle)?;
    status_when(&client, "the rotation ends", |status| !status.in_progress).await?;
    forgeries.ensure_refused(&nodes, cluster, &client).await?;
    stop.store(true, Ordering::Relaxed);
    ensure!(calls.await?? > 0 && connects(&nodes.at(2, &idle)?).await);
    client.queue("after-the-removal").await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn exposed_keys_are_retired_at_a_deadline_that_is_postponed_on_the_record() -> Outcome {
    let mut nodes = Nodes::form(&plan(2)).await?;
    let postpone = |days| format!("postpone --days {days} --reason audit");
    ensure_refused(&command::run(nodes.node(2)?, &words(&postpone(40)))?, "no retirement to postpone")?;
    wait::until("node 2 is active, so that node 1 may leave", FORM_LIMIT, async || {
        Ok(command::run_json(nodes.node(2)?, &["cluster", "remove", "1"]).ok())
    })
    .await?;
    command::run_json(nodes.node(2)?, &["cluster", "remove", "1", "--yes", "--wait", "120"])?;
    let status = rotation(nodes.node(2)?, "status --wait 120")?;
    let own = listed(&nodes.node(2)?.context_path(), &nodes.context(2)?).await?;
    ensure!(
        own["State"] == "EXPOSED" && status["ExposedKeys"]["ExposedCertificates"][0] == own["SerialNumber"],
        "{status}"
    );
    ensure!(nodes.status(2).await?.exposed_certificates.len() == 1);
    ensure_refused(&command::run(nodes.node(2)?, &words(&postpone(5)))?, "30 to 90")?;
    let postponed = rotation(nodes.node(2)?, &postpone(40))?;
    let exposed = &rotation(nodes.node(2)?, "status")?["ExposedKeys"];
    ensure!(
        exposed["RetirementTime"] == postponed["RetirementTime"] && exposed["PostponementReason"] == "audit",
        "{exposed}"
    );

    nodes.node_mut(2)?.terminate()?;
    let (offline, offline_file) = issue_operator(&nodes, 2, "offline")?;
    nodes.node_mut(2)?.start_again()?;
    let serial = listed(&offline_file, &offline).await?["SerialNumber"].as_str().context("no serial")?.to_owned();
    let client = Client::connect(&offline).await?;
    for (name, text) in [("RecordCertificates", serial.as_str()), ("PostponeRetirement", "audit")] {
        let records = audit::lookup(client.session(), &[("EventName", name)]).await?;
        ensure!(records.iter().any(|record| record["requestParameters"].to_string().contains(text)), "{records:#?}");
    }

    let home = nodes.home().to_owned();
    let node = nodes.node_mut(2)?;
    node.terminate()?;
    *node.options_mut() = another_day::shifted(node.options_mut().clone(), &home, 41 * DAY_S)?;
    node.start_again()?;
    wait::until("the keys are retired", FORM_LIMIT, async || {
        let metrics = node.metrics()?;
        let gauges: Vec<f64> =
            metrics.iter().filter(|(name, _)| name.starts_with("bascule_rotation_")).map(|it| *it.1).collect();
        Ok((gauges == [0.0; 3]).then_some(()))
    })
    .await?;
    ensure!(read(node, "pki/authority.pem")?.matches("BEGIN").count() == 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_starting_node_accepts_only_peers_that_are_on_record_or_have_a_note() -> Outcome {
    let mut nodes = Nodes::form(&plan(3)).await?;
    let cluster = ClusterId::parse(&nodes.status(1).await?.cluster_id).context("no cluster id")?;
    let ((honest, honest_file), first) = (issue_operator(&nodes, 2, "honest")?, nodes.node(1)?);
    let key = PrivateKey::from_pem(read(first, "pki/authority.key")?)?;
    let span = Validity { not_before_unix_s: now_s() - DAY_S, not_after_unix_s: now_s() + DAY_S };
    let authority = Authority::from_pem(&read(first, "pki/authority.pem")?, key, now_s())?;
    let unrecorded = authority.issue(&node::leaf(cluster, NodeId(3), &[])?, span, [8; 16])?;
    // This holds the rotation in its first step, in which peers still trust the exposed CA.
    let obstacle = nodes.node(3)?.pki().join("authority.key.next");
    fs::create_dir(&obstacle)?;
    command::run_with_context(
        &honest_file,
        &["cluster", "remove", "1", "--yes", "--without-redundancy", "--wait", "120"],
    )?;
    status_when(&Client::connect(&honest).await?, "the keys are exposed", |it| it.exposed_keys.is_some()).await?;
    for number in [2, 3] {
        nodes.node_mut(number)?.terminate()?;
    }

    let starting = nodes.node_mut(2)?.launch(&[])?;
    let third = nodes.node(3)?;
    let key = PrivateKey::from_pem(read(third, "pki/node.key")?)?;
    let recorded = IssuedCert { certificate_pem: read(third, "pki/node.pem")?, key };
    wait::until("node 2 serves its peers", FORM_LIMIT, async || {
        ensure!(!is_peer(&nodes, cluster, unrecorded.clone()).await.unwrap_or(false), "it needs no record");
        Ok(is_peer(&nodes, cluster, recorded.clone()).await.unwrap_or(false).then_some(()))
    })
    .await?;
    ensure!(!is_peer(&nodes, cluster, unrecorded.clone()).await?);
    fs::write(nodes.node(2)?.pki().join("issued-three.pem"), &unrecorded.certificate_pem)?;
    ensure!(is_peer(&nodes, cluster, unrecorded).await?);

    fs::remove_dir(&obstacle)?;
    nodes.node_mut(3)?.start_again()?;
    nodes.node_mut(2)?.wait_ready(&starting)?;
    status_when(&Client::connect(&honest).await?, "the rotation ends", |it| !it.in_progress).await.map(drop)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_in_tls_authorities_does_not_keep_a_retired_ca_valid() -> Outcome {
    let mut nodes = Nodes::first(&plan(1))?;
    let (cluster, old) = (nodes.status(1).await?.cluster_id, nodes.context(1)?);
    rotation(nodes.node(1)?, "start ca")?;
    let (bundle, copy) = (read(nodes.node(1)?, "pki/authority.pem")?, nodes.home().join("copy.pem"));
    fs::write(&copy, &bundle)?;
    let node = nodes.node_mut(1)?;
    let options = node.options_mut().clone().set(&format!("tls.authorities={}", copy.display()));
    *node.options_mut() = options.set(&format!("tls.operators=spiffe://{cluster}/operator"));
    node.restart()?;
    let (old, new) = (Context { ca: bundle.clone().into_bytes(), ..old }, nodes.context(1)?);
    ensure!(connects(&old).await);
    rotation(nodes.node(1)?, "retire --yes --force")?;
    let with_all_roots = Context { cert: [&new.cert[..], bundle.as_bytes()].concat(), ..new };
    ensure!(!connects(&old).await && connects(&with_all_roots).await);
    Ok(())
}
