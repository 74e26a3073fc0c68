//! A server with one S3 bucket. It stores the objects itself, or passes the requests to SeaweedFS.

use std::collections::BTreeMap;
use std::fs;
use std::io::Write as _;
use std::net::{SocketAddr, TcpListener as StdListener};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper::{Method, Request, Response};
use hyper_util::rt::TokioIo;
use serde_json::json;
use tempfile::TempDir;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::Outcome;
use crate::process::Server;

/// A location in the bucket.
pub const LOCATION: &str = "s3://backups/prod";
const KEY_ID: &str = "TESTKEY";
/// The secret of its access key.
pub const SECRET: &str = "test/secret+key";
/// Small, so that listings have several pages.
const PAGE_OBJECTS: usize = 5;

#[derive(Default)]
struct State {
    objects: BTreeMap<String, Bytes>,
    /// How many more objects are written before writes wait.
    writes_left: Option<usize>,
    is_down: bool,
    /// How many more requests are answered with `SlowDown`.
    slow_downs_left: usize,
    /// Deletions are refused for the keys that end with this.
    locked: Option<&'static str>,
}

/// The running server.
pub struct S3 {
    /// Where it listens.
    pub address: SocketAddr,
    state: Arc<watch::Sender<State>>,
    real: Option<SeaweedFs>,
    home: TempDir,
}

impl S3 {
    /// Starts SeaweedFS if its folder is given, and otherwise the fake, which checks no signatures.
    ///
    /// # Errors
    /// Fails if the server does not start.
    pub async fn start(real: Option<&Path>) -> Outcome<Self> {
        let (home, listener) = (tempfile::tempdir()?, TcpListener::bind("127.0.0.1:0").await?);
        let real = real.map(|installed| SeaweedFs::start(installed, home.path())).transpose()?;
        let (address, state) = (listener.local_addr()?, Arc::new(watch::Sender::new(State::default())));
        let (shared, upstream) = (Arc::clone(&state), real.as_ref().map(|it| it.address));
        tokio::spawn(async move {
            while let Ok((tcp, _)) = listener.accept().await {
                let state = Arc::clone(&shared);
                let service = service_fn(move |request| answer(request, Arc::clone(&state), upstream));
                tokio::spawn(hyper::server::conn::http1::Builder::new().serve_connection(TokioIo::new(tcp), service));
            }
        });
        let mut file = fs::File::options().create_new(true).write(true).mode(0o600).open(home.path().join("key"))?;
        write!(file, "\u{feff}[default]\r\naws_access_key_id = {KEY_ID}\r\naws_secret_access_key = {SECRET}\r\n")?;
        Ok(Self { address, state, real, home })
    }

    /// The settings with which the bucket is reached.
    #[must_use]
    pub fn settings(&self) -> [String; 2] {
        let key = self.home.path().join("key");
        [format!("backup.endpoint=http://{}", self.address), format!("backup.credentials_file={}", key.display())]
    }

    /// Lets `count` more objects be written. Later writes wait for [`Self::resume`].
    pub fn hold_after(&self, count: usize) {
        self.state.send_modify(|state| state.writes_left = Some(count));
    }

    /// Whether that many have been written.
    #[must_use]
    pub fn is_holding(&self) -> bool {
        self.state.borrow().writes_left == Some(0)
    }

    /// Answers this many requests with `SlowDown`, beginning with those that wait.
    pub fn slow_down(&self, count: usize) {
        self.state.send_modify(|state| (state.slow_downs_left, state.writes_left) = (count, None));
    }

    /// Refuses to delete the objects whose keys end with this, as some servers do while a retention lasts.
    pub fn lock(&self, end: Option<&'static str>) {
        self.state.send_modify(|state| state.locked = end);
    }

    /// Makes all requests fail, also those that wait. SeaweedFS gets SIGKILL.
    pub fn kill(&mut self) {
        self.real.iter_mut().for_each(|real| real.process = None);
        self.state.send_modify(|state| (state.is_down, state.writes_left) = (true, None));
    }

    /// Serves all requests again.
    ///
    /// # Errors
    /// Fails if SeaweedFS does not start.
    pub fn resume(&mut self) -> Outcome {
        self.real.iter_mut().filter(|real| real.process.is_none()).try_for_each(SeaweedFs::run)?;
        self.state.send_modify(|state| (state.is_down, state.writes_left) = (false, None));
        Ok(())
    }
}

async fn answer(
    request: Request<Incoming>,
    state: Arc<watch::Sender<State>>,
    upstream: Option<SocketAddr>,
) -> Outcome<Response<Full<Bytes>>> {
    let (head, body) = request.into_parts();
    let body = body.collect().await?.to_bytes();
    if head.method == Method::PUT {
        state.subscribe().wait_for(|state| state.writes_left != Some(0)).await.map(drop)?;
        state.send_modify(|state| state.writes_left = state.writes_left.map(|left| left.saturating_sub(1)));
    }
    ensure!(!state.borrow().is_down, "the server is down");
    if state.borrow().slow_downs_left > 0 {
        state.send_modify(|state| state.slow_downs_left = state.slow_downs_left.saturating_sub(1));
        return Ok(Response::builder().status(503).body("<Error><Code>SlowDown</Code></Error>".into())?);
    }
    let is_locked = state.borrow().locked.is_some_and(|end| head.uri.path().ends_with(end));
    // Amazon S3 asks for the checksum if the bucket has Object Lock.
    let lacks_checksum = head.method == Method::PUT && !head.headers.contains_key("content-md5");
    if lacks_checksum || (is_locked && head.method == Method::DELETE) {
        return Ok(Response::builder().status(if lacks_checksum { 400 } else { 403 }).body(Full::default())?);
    }
    if let Some(upstream) = upstream {
        let tcp = TokioIo::new(TcpStream::connect(upstream).await?);
        let (mut sender, connection) = hyper::client::conn::http1::handshake(tcp).await?;
        tokio::spawn(connection);
        let (head, body) = sender.send_request(Request::from_parts(head, Full::new(body))).await?.into_parts();
        return Ok(Response::from_parts(head, Full::new(body.collect().await?.to_bytes())));
    }
    let (mut found, key) = (Some(Bytes::new()), head.uri.path().strip_prefix("/backups/").context("no such bucket")?);
    state.send_modify(|State { objects, .. }| match (head.method, head.uri.query()) {
        (Method::PUT, _) => drop(objects.insert(key.to_owned(), body)),
        (Method::DELETE, _) => drop(objects.remove(key)),
        (_, Some(query)) => found = Some(page(objects, &query.replace("%2F", "/")).into()),
        (_, None) => found = objects.get(key).cloned(),
    });
    Ok(Response::builder().status(if found.is_some() { 200 } else { 404 }).body(found.unwrap_or_default().into())?)
}

fn page(objects: &BTreeMap<String, Bytes>, query: &str) -> String {
    let value = |name: &str| query.split('&').find_map(|pair| pair.strip_prefix(name)).unwrap_or_default();
    let (prefix, after) = (value("prefix="), value("continuation-token="));
    let is_listed = |key: &str| key > after && key.strip_prefix(prefix).is_some_and(|name| !name.contains('/'));
    let (mut xml, mut end) = (String::new(), "<IsTruncated>false</IsTruncated>".to_owned());
    for (nth, (key, bytes)) in objects.iter().filter(|(key, _)| is_listed(key)).take(PAGE_OBJECTS).enumerate() {
        xml.push_str(&format!("<Contents><Key>{key}</Key><Size>{}</Size></Contents>", bytes.len()));
        if nth + 1 == PAGE_OBJECTS {
            end = format!("<IsTruncated>true</IsTruncated><NextContinuationToken>{key}</NextContinuationToken>");
        }
    }
    format!("<ListBucketResult>{end}{xml}</ListBucketResult>")
}

struct SeaweedFs {
    address: SocketAddr,
    command: Command,
    log: PathBuf,
    process: Option<Server>,
}

impl SeaweedFs {
    fn start(installed: &Path, home: &Path) -> Outcome<Self> {
        let credentials = [json!({"accessKey": KEY_ID, "secretKey": SECRET})];
        let identity = json!({"name": "nodes", "credentials": credentials, "actions": ["Admin", "Read", "Write"]});
        fs::write(home.join("s3.json"), json!({"identities": [identity]}).to_string())?;
        let mut command = Command::new(installed.join("bin/weed"));
        command.env_clear().env("HOME", home).env("AWS_EC2_METADATA_DISABLED", "true").current_dir(home);
        command.args(["server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1", "-master.telemetry=false"]);
        command.args(["-s3", "-s3.config=s3.json", "-s3.port.iceberg=0", "-master.volumeSizeLimitMB=512"]);
        command.args(["-volume.max=100", "-filer.localSocket=filer.sock", "-s3.localSocket=s3.sock"]);
        let mut reserved = Vec::new();
        for server in ["s3", "master", "volume", "filer"] {
            for port in ["port", "port.grpc"] {
                let listener = StdListener::bind("127.0.0.1:0")?;
                command.arg(format!("-{server}.{port}={}", listener.local_addr()?.port()));
                reserved.push(listener);
            }
        }
        let address = reserved[0].local_addr()?;
        drop(reserved);
        let mut real = Self { address, command, log: home.join("log"), process: None };
        real.run()?;
        let mut curl = Command::new("curl");
        curl.args(["--silent", "--fail", "--noproxy", "*", "--aws-sigv4", "aws:amz:us-east-1:s3", "--request", "PUT"]);
        let created = curl.args(["--user", &format!("{KEY_ID}:{SECRET}"), &format!("http://{address}/backups")]);
        ensure!(created.status()?.success(), "the bucket was not created");
        Ok(real)
    }

    fn run(&mut self) -> Outcome {
        self.process = Some(Server::start(&mut self.command, self.address, &self.log)?);
        Ok(())
    }
}
