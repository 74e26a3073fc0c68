//! Runs servers on loopback that answer like Vault, KMS or a source of credentials, and fail on demand.

use std::collections::{BTreeSet, VecDeque};
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{io, mem};

use bascule_keyring::key_store::{KeyStore, KeyStores};
use bascule_tests::Outcome;
use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{HeaderMap, Response};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

use super::peers::{Kind, NAME, registry};

/// The token in a [`Site`]'s credentials file.
pub const TOKEN: &str = "fake-token";

#[derive(Debug, Clone)]
pub struct Request {
    /// Such as `GET /path`.
    pub line: String,
    pub body: String,
    headers: HeaderMap,
}

impl Request {
    pub fn header(&self, name: &str) -> &str {
        self.headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
    }
}

#[derive(Debug, Clone)]
pub enum Answer {
    Status(u16, String),
    Redirect(String),
    /// Closes the connection.
    HangUp,
    /// In a script: handles the request as usual.
    Usual,
    /// In a script: handles the request, and then closes the connection.
    Lost,
}

impl Answer {
    pub fn json(status: u16, body: &Value) -> Self {
        Self::Status(status, body.to_string())
    }

    pub fn kms_error(code: &str) -> Self {
        Self::json(400, &json!({ "__type": code }))
    }
}

/// A server. It runs until the test's runtime ends.
pub struct Fake {
    pub url: String,
    handler: Box<dyn Fn(&Request) -> Answer + Send + Sync>,
    script: Mutex<VecDeque<Answer>>,
    requests: Mutex<Vec<Request>>,
}

impl Fake {
    pub async fn start(
        tls: Option<TlsAcceptor>,
        handler: impl Fn(&Request) -> Answer + Send + Sync + 'static,
    ) -> Outcome<Arc<Self>> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let url = format!("{}://{}", if tls.is_some() { "https" } else { "http" }, listener.local_addr()?);
        let fake =
            Arc::new(Self { url, handler: Box::new(handler), script: Mutex::default(), requests: Mutex::default() });
        tokio::spawn(Arc::clone(&fake).accept(listener, tls));
        Ok(fake)
    }

    /// Sets the answers to the next requests.
    pub fn script(&self, answers: Vec<Answer>) {
        *self.script.lock() = answers.into();
    }

    /// Returns the requests since the last call.
    pub fn take_requests(&self) -> Vec<Request> {
        mem::take(&mut *self.requests.lock())
    }

    async fn accept(self: Arc<Self>, listener: TcpListener, tls: Option<TlsAcceptor>) {
        while let Ok((tcp, _)) = listener.accept().await {
            let _ = tcp.set_nodelay(true);
            let (fake, tls) = (Arc::clone(&self), tls.clone());
            tokio::spawn(async move {
                let Some(tls) = tls else { return fake.serve(tcp).await };
                if let Ok(stream) = tls.accept(tcp).await {
                    fake.serve(stream).await;
                }
            });
        }
    }

    async fn serve(self: Arc<Self>, stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static) {
        let service = service_fn(move |request| Arc::clone(&self).respond(request));
        let _ = http1::Builder::new().serve_connection(TokioIo::new(stream), service).await;
    }

    async fn respond(self: Arc<Self>, request: hyper::Request<Incoming>) -> io::Result<Response<Full<Bytes>>> {
        let (head, body) = request.into_parts();
        let body = String::from_utf8_lossy(&body.collect().await.map_err(io::Error::other)?.to_bytes()).into_owned();
        let request = Request { line: format!("{} {}", head.method, head.uri), body, headers: head.headers };
        self.requests.lock().push(request.clone());
        let scripted = self.script.lock().pop_front();
        let answer = match scripted {
            None | Some(Answer::Usual) => (self.handler)(&request),
            Some(Answer::Lost) => {
                (self.handler)(&request);
                Answer::HangUp
            }
            Some(answer) => answer,
        };
        let response = match answer {
            Answer::Status(status, body) => Response::builder().status(status).body(Full::from(body)),
            Answer::Redirect(to) => Response::builder().status(307).header("location", to).body(Full::default()),
            _ => return Err(io::Error::other("hanging up")),
        };
        response.map_err(io::Error::other)
    }
}

/// The keys of a fake provider. Its "ciphertext" is the plaintext.
#[derive(Clone, Default)]
pub struct Keys(Arc<Mutex<BTreeSet<String>>>);

impl Keys {
    pub fn names(&self) -> Vec<String> {
        self.0.lock().iter().cloned().collect()
    }

    pub fn answer(&self, kind: Kind, request: &Request) -> Answer {
        let input: Value = serde_json::from_str(&request.body).unwrap_or_default();
        if kind == Kind::Vault { self.vault(request, &input) } else { self.kms(request, &input) }
    }

    fn vault(&self, request: &Request, input: &Value) -> Answer {
        let error = |status, text: &str| Answer::json(status, &json!({ "errors": [text] }));
        let data = |data: Value| Answer::json(200, &json!({ "data": data }));
        let parts: Vec<&str> = request.line.split('/').collect();
        let [method, "v1", "transit", operation, name, ref rest @ ..] = parts[..] else {
            return error(404, "no route");
        };
        let mut keys = self.0.lock();
        match (method.trim(), operation, keys.contains(name)) {
            ("POST", "keys", _) if rest.is_empty() => data(keys.insert(name.to_owned()).into()),
            ("GET" | "POST", "keys", true) => data(Value::Null),
            ("GET", "keys", false) => Answer::json(404, &json!({ "errors": [] })),
            ("DELETE", "keys", true) => data(keys.remove(name).into()),
            ("DELETE", "keys", false) => error(400, "error deleting policy: could not delete key; not found"),
            ("POST", "encrypt", true) => data(json!({ "ciphertext": input["plaintext"] })),
            ("POST", "encrypt", false) => error(403, "permission denied"),
            ("POST", "decrypt", true) => data(json!({ "plaintext": input["ciphertext"] })),
            _ => error(400, "encryption key not found"),
        }
    }

    fn kms(&self, request: &Request, input: &Value) -> Answer {
        let (mut keys, key) = (self.0.lock(), input["KeyId"].as_str().unwrap_or_default());
        let output = match (request.header("x-amz-target").trim_start_matches("TrentService."), keys.contains(key)) {
            ("CreateKey", _) => {
                let arn = format!("arn:aws:kms:us-east-1:1:key/{}", input["Description"].as_str().unwrap_or_default());
                keys.insert(arn.clone());
                json!({ "KeyMetadata": { "Arn": arn } })
            }
            ("DescribeKey", is_enabled) => {
                let state = if is_enabled { "Enabled" } else { "PendingDeletion" };
                json!({ "KeyMetadata": { "KeyId": key, "KeyState": state } })
            }
            ("ScheduleKeyDeletion", true) => json!({ "Removed": keys.remove(key) }),
            ("Encrypt", true) => json!({ "CiphertextBlob": input["Plaintext"] }),
            ("Decrypt", true) => json!({ "KeyId": key, "Plaintext": input["CiphertextBlob"] }),
            _ => return Answer::kms_error("KMSInvalidStateException"),
        };
        Answer::json(200, &output)
    }
}

/// A folder for a provider's files, and a certificate that the provider trusts.
pub struct Site {
    home: tempfile::TempDir,
    pub tls: TlsAcceptor,
}

impl Site {
    pub fn new() -> Outcome<Self> {
        let (home, issued) = (tempfile::tempdir()?, rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?);
        fs::write(home.path().join("ca.pem"), issued.cert.pem())?;
        write_secret(&home.path().join("token"), TOKEN)?;
        write_secret(&home.path().join("aws"), "[default]\naws_access_key_id = A\naws_secret_access_key = B")?;
        let key = PrivateKeyDer::Pkcs8(issued.signing_key.serialize_der().into());
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let builder = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions()?;
        let config = builder.with_no_client_auth().with_single_cert(vec![issued.cert.der().clone()], key)?;
        Ok(Self { home, tls: TlsAcceptor::from(Arc::new(config)) })
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    /// Starts a fake Vault or KMS.
    pub async fn provider(&self, kind: Kind) -> Outcome<(Arc<Fake>, Keys)> {
        let keys = Keys::default();
        let served = keys.clone();
        Ok((Fake::start(Some(self.tls.clone()), move |request| served.answer(kind, request)).await?, keys))
    }

    /// Writes the provider file. `more` must say where the credentials are.
    pub fn configure(&self, kind: Kind, server: &Fake, more: &str) -> Outcome<PathBuf> {
        let kind = if kind == Kind::Vault { "type = 'vault'" } else { "type = 'aws-kms'\nregion = 'us-east-1'" };
        let text =
            format!("[{NAME}]\naccounts = ['*']\nendpoint = '{}'\nca_file = 'ca.pem'\n{kind}\n{more}", server.url);
        fs::write(self.path("providers.toml"), text)?;
        Ok(self.path("providers.toml"))
    }

    /// The provider of account 1, with this site's credentials.
    pub fn store(&self, kind: Kind, server: &Fake, more: &str) -> Outcome<Arc<dyn KeyStore>> {
        let credentials = if kind == Kind::Vault { "token_file = 'token'" } else { "credentials_file = 'aws'" };
        Ok(registry(&self.configure(kind, server, &format!("{credentials}\n{more}"))?)?.get(NAME, 1)?)
    }
}

/// Writes a file with the mode that Vault Agent uses.
pub fn write_secret(path: &Path, text: &str) -> Outcome {
    fs::write(path, text)?;
    Ok(fs::set_permissions(path, Permissions::from_mode(0o640))?)
}
