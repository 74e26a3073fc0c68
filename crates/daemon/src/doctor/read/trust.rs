//! Loads the certificates as the listener does, and tests them in an in-process handshake with the operator
//! certificate.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use rustix::fs::{StatVfsMountFlags, statvfs};
use tokio::net::{TcpListener, TcpStream};

use bascule_pki::TlsSource;
use bascule_pki::client::ClientTls;
use bascule_pki::inventory;
use bascule_pki::server::ServerTls;

use crate::config::Settings;
use crate::disk::data_dir;
use crate::doctor::read::error_chain;
use crate::doctor::read::paths::{self, Content};
use crate::doctor::readings::{CLIENTS, CertFile, ListFile, OWN_AUTHORITY, Observation, TlsReadings};
use crate::limits::{HANDSHAKE_LIMIT_MS, HANDSHAKE_LIMIT_NAMES};
use crate::process::error::Error;
use crate::process::system::{self, Env};
use crate::services::admin_access::AdminAccess;
use crate::services::bootstrap;
use crate::trust::certificates::{
    self, AUTHORITY, AUTHORITY_KEY, CertIssuer, NODE, OPERATOR, OPERATOR_KEY, PEER_AUTHORITY,
};
use crate::trust::listener_certificates;

/// The owner's write permission bit.
const OWNER_WRITES: u32 = 0o200;

/// Inspects all configured certificates.
pub fn read(settings: &Settings, env: &Env) -> TlsReadings {
    let tls = &settings.tls;
    let (listener, handshakes) = match listener(settings, env) {
        Ok(Ok(server)) => (Ok(Ok(())), handshakes(settings, &server, env)),
        Ok(Err(why)) => (Ok(Err(why)), Err("the listener cannot load its certificates".to_owned())),
        Err(why) => (Err(why.clone()), Err(why)),
    };
    let targets = bootstrap::outbound_tls(settings, &env.clock).map(drop).map_err(error_chain);
    let renewal = renewal(settings, env);
    TlsReadings {
        external: tls.external,
        has_provided_keys: tls.provided_keys().next().is_some(),
        listener,
        files: certificate_files(settings),
        lists: list_files(settings),
        renewal,
        targets,
        handshakes,
    }
}

/// Reads every file of certificates that the node uses, each once.
fn certificate_files(settings: &Settings) -> Vec<CertFile> {
    let tls = &settings.tls;
    let mut files =
        vec![("server's certificate", tls.certificate.clone(), false), (CLIENTS, tls.authorities.clone(), true)];
    let own = [
        ("operator's certificate", OPERATOR, false, tls.keeps_operator_key()),
        ("node's certificate", NODE, false, settings.listen.peer.is_some()),
        (OWN_AUTHORITY, AUTHORITY, true, true),
        (OWN_AUTHORITY, PEER_AUTHORITY, true, true),
    ];
    for (purpose, name, bundle, is_used) in own {
        let path = tls.folder.join(name);
        files.extend((is_used && path.exists()).then_some((purpose, path, bundle)));
    }
    files.extend(paths::all(settings).into_iter().filter_map(|(path, content)| match content {
        Content::Chain => Some(("certificate", path, false)),
        Content::Authorities => Some(("CA", path, true)),
        Content::Secret | Content::Data | Content::Other => None,
    }));
    let mut seen = BTreeSet::new();
    files.retain(|(_, path, _)| seen.insert(path.clone()));
    let read = |(purpose, path, bundle): (&'static str, PathBuf, bool)| CertFile {
        facts: parse(&path, inventory::parse_pem),
        purpose,
        path,
        bundle,
    };
    files.into_iter().map(read).collect()
}

fn list_files(settings: &Settings) -> Vec<ListFile> {
    let own = Some(certificates::own_crl(&settings.tls.folder)).filter(|path| path.exists());
    let files = settings.tls.crls.iter().map(|path| (path.clone(), false)).chain(own.map(|path| (path, true)));
    files.map(|(path, is_own)| ListFile { periods: parse(&path, inventory::crl_periods), path, is_own }).collect()
}

/// Checks whether the daemon's user, assumed to be the data folder's owner, can issue and write certificates.
fn renewal(settings: &Settings, env: &Env) -> Observation<Result<(), String>> {
    let folder = &settings.tls.folder;
    let owner = |path: &Path| fs::metadata(path).map(|facts| (facts.uid(), facts.mode()));
    if !folder.join(AUTHORITY).exists() {
        return Err("the cluster CA does not exist yet".to_owned());
    }
    let (daemon, _) = owner(&settings.node.data).map_err(|_| "the data folder does not exist yet".to_owned())?;
    let (key, shown) = (folder.join(AUTHORITY_KEY), folder.display());
    let (of_key, _) = match owner(&key) {
        Ok(facts) => facts,
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return Ok(Err(format!("`{}` is missing, so the node cannot renew its certificates", key.display())));
        }
        Err(error) => return Err(format!("cannot inspect `{}`: {error}", key.display())),
    };
    let (of_folder, mode) = owner(folder).map_err(|error| format!("cannot inspect `{shown}`: {error}"))?;
    let is_read_only = statvfs(folder).is_ok_and(|seen| seen.f_flag.contains(StatVfsMountFlags::RDONLY));
    Ok(if is_read_only {
        Err(format!("`{shown}` is read-only, so the node cannot renew its certificates"))
    } else if daemon != 0 && (of_key != daemon || of_folder != daemon || mode & OWNER_WRITES == 0) {
        Err(format!(
            "the daemon's user ({daemon}) must own `{shown}` and its authority.key, and have write access to the \
             directory"
        ))
    } else {
        super::seal::require_open(settings)?;
        File::open(&key).map_err(|error| format!("cannot read `{}`: {error}", key.display()))?;
        CertIssuer::open(&settings.tls, &*env.clock, &*env.entropy)
            .and_then(|issuer| issuer.check_signer())
            .map_err(error_chain)
    })
}

fn parse<T>(path: &Path, parser: fn(&str) -> Result<Vec<T>, bascule_pki::error::Error>) -> Observation<Vec<T>> {
    let pem = bascule_pki::pem::read(path).map_err(|error| error.to_string())?;
    let found = parser(&pem).map_err(error_chain)?;
    if found.is_empty() { Err("it has no PEM block of the right kind".to_owned()) } else { Ok(found) }
}

/// Loads the listener's TLS configuration, if the files exist and this user can read them.
fn listener(settings: &Settings, env: &Env) -> Observation<Result<ServerTls, String>> {
    let tls = &settings.tls;
    for path in [&tls.certificate, &tls.key] {
        match File::open(path) {
            Err(error) if error.kind() == ErrorKind::PermissionDenied => {
                return Err(format!(
                    "permission denied for `{}`: run this command as root or as the daemon's user",
                    path.display()
                ));
            }
            Err(error) if error.kind() == ErrorKind::NotFound && !tls.external && !tls.authorities.exists() => {
                return Err("no certificates exist yet".to_owned());
            }
            _ => {}
        }
    }
    super::seal::require_open(settings)?;
    let own = AdminAccess::load(settings).and_then(|_| listener_certificates::of_api(tls, &env.clock));
    Ok(own.and_then(|_| Ok(ServerTls::load(bootstrap::source(tls), Arc::clone(&env.clock))?)).map_err(error_chain))
}

fn handshakes(settings: &Settings, server: &ServerTls, env: &Env) -> Observation<Vec<(String, Result<(), String>)>> {
    let tls = &settings.tls;
    if tls.external {
        return Err(
            "the certificates are managed externally, so there is no client certificate to test with".to_owned()
        );
    }
    if tls.external_server {
        return Err("the server certificate is from another CA; test it with `bascule whoami`".to_owned());
    }
    if !tls.folder.join(OPERATOR).exists() {
        return Err(
            "there is no operator certificate to test with, which is normal on a joined or sealed node".to_owned()
        );
    }
    let source = TlsSource::Files {
        chain: tls.folder.join(OPERATOR),
        key: tls.folder.join(OPERATOR_KEY),
        seal: tls.seal.clone(),
        authorities: tls.authorities.clone(),
        crls: Vec::new(),
        own_crl: None,
    };
    // The operator key may legitimately have been moved to another machine.
    let client = ClientTls::load(source, Arc::clone(&env.clock)).map_err(|error| {
        let why = error_chain(error);
        format!("no operator certificate is available to test with: {why}")
    })?;
    let cluster =
        data_dir::identity(&settings.node.data).map_err(|_| "the node is not initialized".to_owned())?.cluster;
    let operator = certificates::operator(tls, cluster).map_err(error_chain)?;
    let runtime = system::runtime("bascule-doctor", Some(1)).map_err(|error| error.to_string())?;
    let names = tls.names.iter().take(HANDSHAKE_LIMIT_NAMES);
    let one = |name: &String| {
        let outcome = runtime.block_on(test_handshake(server, &client, name)).and_then(|shown| {
            let who = operator.as_str();
            if shown == who {
                Ok(())
            } else {
                Err(format!("the operator certificate is for `{shown}`; expected `{who}`"))
            }
        });
        (name.clone(), outcome)
    };
    Ok(names.map(one).collect())
}

/// Runs one handshake over loopback and returns the client identity that the server saw.
async fn test_handshake(server: &ServerTls, client: &ClientTls, name: &str) -> Result<String, String> {
    let (near, far) = pair().await.map_err(|error| format!("cannot open a loopback connection: {error}"))?;
    let limit = Duration::from_millis(HANDSHAKE_LIMIT_MS);
    let (called, accepted) = tokio::join!(client.connect(near, name, limit), server.accept(far, limit));
    // Prefer the client's error, because the server sees only a TLS alert.
    called.map_err(|error| error_chain(Error::from(error)))?;
    let (_, peer) = accepted.map_err(error_chain)?;
    peer.spiffe().map(|id| id.as_str().to_owned()).map_err(error_chain)
}

/// Both ends of a connection over loopback.
pub async fn pair() -> io::Result<(TcpStream, TcpStream)> {
    let socket = TcpListener::bind("127.0.0.1:0").await?;
    let near = TcpStream::connect(socket.local_addr()?).await?;
    let own = near.local_addr()?;
    let (far, from) = socket.accept().await?;
    if from == own { Ok((near, far)) } else { Err(ErrorKind::ConnectionRefused.into()) }
}
