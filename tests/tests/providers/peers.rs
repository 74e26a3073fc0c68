//! Runs external key providers on loopback.
//!
//! `BASCULE_VAULT` and `BASCULE_MOTO` name the programs `vault` and `moto_server`. `BASCULE_SOFTHSM` names the prefix
//! under which SoftHSM is installed, by default `/usr`.

use std::env;
use std::fs::{self, File, Permissions};
use std::io::Write;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::sync::Arc;

use anyhow::{Context as _, anyhow, ensure};
use bascule_egress::aws::credentials::source::Variables;
use bascule_egress::{Egress, Outbound};
use bascule_model::id::ClusterId;
use bascule_model::uid::NodeId;
use bascule_pki::client::{Roots, outbound};
use bascule_providers::config;
use bascule_providers::env::ProviderEnv;
use bascule_providers::folder::KeyFolder;
use bascule_providers::registry::Registry;
use bascule_providers::transfer::KeyTransfer;
use bascule_tests::chance::SystemAmbient;
use bascule_tests::repository::in_repository;
use bascule_tests::tasks::Tasks;
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use bascule_tests::{Outcome, skip};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};

/// The provider's name in the provider file.
pub const NAME: &str = "external";
pub const SOFTHSM_CONF: &str = "SOFTHSM2_CONF";
const ROOT_TOKEN: &str = "test-root-token";
const PIN: &str = "test-pin";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Vault,
    Kms,
    Hsm,
}

/// A running provider. Its folder has the files `providers.toml` and `credentials`.
pub struct Peer {
    pub home: tempfile::TempDir,
    port: u16,
    process: Option<Child>,
}

impl Peer {
    /// Returns `None`, and records `test` as skipped, if the program is not installed.
    pub async fn start(kind: Kind, test: &str) -> Outcome<Option<Self>> {
        let variable = match kind {
            Kind::Vault => "BASCULE_VAULT",
            Kind::Kms => "BASCULE_MOTO",
            Kind::Hsm => "BASCULE_SOFTHSM",
        };
        let packaged = (kind == Kind::Hsm && Path::new("/usr/bin/softhsm2-util").exists()).then(|| "/usr".into());
        let Some(program) = env::var_os(variable).or(packaged).map(PathBuf::from) else {
            skip(&format!("providers::{test} ({kind:?})"), &format!("{variable} is not set"))?;
            return Ok(None);
        };
        // Vault also listens on the next port.
        let bind = |port: u16| Some(TcpListener::bind(("127.0.0.1", port)).ok()?.local_addr().ok()?.port());
        let port = (0..100).filter_map(|_| bind(0)).find(|port| port.checked_add(1).and_then(bind).is_some());
        let port = port.context("no free port")?;
        let mut peer = Self { home: tempfile::tempdir()?, port, process: None };
        let started = match kind {
            Kind::Vault => peer.start_vault(&program).await,
            Kind::Kms => peer.start_moto(&program).await,
            Kind::Hsm => peer.create_token(&program),
        };
        let (settings, credentials) =
            started.with_context(|| fs::read_to_string(peer.path("log")).unwrap_or_default())?;
        fs::write(peer.path("providers.toml"), format!("[{NAME}]\naccounts = ['*']\n{settings}\n"))?;
        fs::write(peer.path("credentials"), credentials)?;
        fs::set_permissions(peer.path("credentials"), Permissions::from_mode(0o600))?;
        Ok(Some(peer))
    }

    pub fn path(&self, name: &str) -> String {
        self.home.path().join(name).display().to_string()
    }

    /// The setting with which a daemon uses this provider.
    pub fn setting(&self) -> String {
        format!("keys.providers={}", self.path("providers.toml"))
    }

    pub fn pause(&self) -> Outcome {
        bascule_tests::process::pause(self.process.as_ref().context("no process")?)
    }

    pub fn signal(&self, signal: Signal) -> Outcome {
        Ok(kill_process(Pid::from_child(self.process.as_ref().context("no process")?), signal)?)
    }

    fn command(&self, program: &Path) -> Outcome<Command> {
        let (mut command, log) = (Command::new(program), File::create(self.path("log"))?);
        command.env_clear().env("HOME", self.home.path()).current_dir(&self.home).stdout(log.try_clone()?).stderr(log);
        // Libraries in these programs must not look for a cloud's metadata service.
        command.env("AWS_EC2_METADATA_DISABLED", "true").env("SNOWFLAKE_DISABLE_PLATFORM_DETECTION", "true");
        // Long runs are often started in the background. When their shell exits, a process group with a stopped member
        // gets SIGHUP, which would end the provider.
        if env::var_os("BASCULE_LONG").is_some() {
            command.process_group(0);
        }
        Ok(command)
    }

    fn endpoint(&self) -> String {
        format!("endpoint = 'https://127.0.0.1:{}'\nca_file = 'ca.pem'", self.port)
    }

    /// The token gets only the policies that the manual gives: `bascule`, and `destroy` for every cluster and account.
    async fn start_vault(&mut self, program: &Path) -> Outcome<(String, String)> {
        let mut command = self.command(program)?;
        command.args(["server", "-dev-tls", "-dev-no-store-token", "-dev-root-token-id", ROOT_TOKEN]);
        command.args(["-dev-tls-cert-dir", &self.path(""), "-dev-listen-address", &format!("127.0.0.1:{}", self.port)]);
        self.process = Some(command.spawn()?);
        std::os::unix::fs::symlink("vault-ca.pem", self.path("ca.pem"))?;
        let mount = async || Ok(self.vault("sys/mounts/transit", json!({ "type": "transit" })).await.ok());
        until("Vault starts", 4 * WAIT_TIMEOUT, mount).await?;
        let manual = fs::read_to_string(in_repository("docs/security/key-providers.md"))?;
        self.vault("sys/policies/acl/bascule", json!({ "policy": between(&manual, "```hcl", "```")? })).await?;
        let rule = manual.lines().find(|line| line.starts_with("path") && line.contains("CLUSTER-ACCOUNT-"));
        let rule = rule.context("no rule for destroying keys")?;
        let rules: Vec<_> = (0..16).map(|digit| rule.replace("CLUSTER-ACCOUNT-", &format!("{digit:x}"))).collect();
        self.vault("sys/policies/acl/destroy", json!({ "policy": rules.join("\n") })).await?;
        let token = self.vault_token(&["bascule", "destroy"]).await?;
        Ok((format!("type = 'vault'\ntoken_file = 'credentials'\n{}", self.endpoint()), token))
    }

    /// Calls Vault as its administrator.
    pub async fn vault(&self, path: &str, input: Value) -> Outcome<String> {
        self.vault_as(ROOT_TOKEN, path, input).await
    }

    pub async fn vault_as(&self, token: &str, path: &str, input: Value) -> Outcome<String> {
        self.post(&format!("v1/{path}"), &[("x-vault-token", token)], input.to_string()).await
    }

    pub async fn vault_token(&self, policies: &[&str]) -> Outcome<String> {
        let input = json!({ "policies": policies, "no_default_policy": true });
        Ok(between(&self.vault("auth/token/create", input).await?, "\"client_token\":\"", "\"")?.to_owned())
    }

    /// Makes the provider log in with AppRole and the policy `bascule`. Returns the secret id in `credentials`.
    pub async fn use_approle(&self) -> Outcome<String> {
        let secret = "test-secret-id";
        for (path, input) in [
            ("sys/auth/approle", json!({ "type": "approle" })),
            ("auth/approle/role/node", json!({ "token_policies": ["bascule"], "token_no_default_policy": true })),
            ("auth/approle/role/node/role-id", json!({ "role_id": "node" })),
            ("auth/approle/role/node/custom-secret-id", json!({ "secret_id": secret })),
        ] {
            self.vault(path, input).await?;
        }
        self.replace_token_file("auth = 'approle'\nrole_id = 'node'\nsecret_id_file")?;
        fs::write(self.path("credentials"), secret)?;
        Ok(secret.to_owned())
    }

    /// Replaces the name `token_file` in the provider file.
    pub fn replace_token_file(&self, settings: &str) -> Outcome {
        let file = self.path("providers.toml");
        Ok(fs::write(&file, fs::read_to_string(&file)?.replace("token_file", settings))?)
    }

    /// From then on, moto verifies signatures, and allows only the actions that the manual lists.
    async fn start_moto(&mut self, program: &Path) -> Outcome<(String, String)> {
        let tls = rcgen::generate_simple_self_signed(["127.0.0.1".to_owned()])?;
        fs::write(self.path("ca.pem"), tls.cert.pem())?;
        fs::write(self.path("tls.key"), tls.signing_key.serialize_pem())?;
        let arguments = ["-H", "127.0.0.1", "-p", &self.port.to_string(), "-c", "ca.pem", "-k", "tls.key"];
        self.process = Some(self.command(program)?.args(arguments).spawn()?);
        let form = ("content-type", "application/x-www-form-urlencoded");
        let iam = async |action: &str| {
            self.unsigned("iam", form, format!("Version=2010-05-08&UserName=u&Action={action}")).await
        };
        // The first request to each service loads it, which can take longer than the client waits.
        let ready = async || Ok(iam("ListUsers").await.ok().and(self.kms("ListKeys", json!({})).await.ok()));
        until("moto starts", 4 * WAIT_TIMEOUT, ready).await?;
        iam("CreateUser").await?;
        let actions = ["CreateKey", "TagResource", "Encrypt", "Decrypt", "DescribeKey", "ScheduleKeyDeletion"]
            .into_iter()
            .chain(["GetPublicKey", "Sign"])
            .map(|name| format!("kms:{name}"))
            .collect::<Vec<_>>();
        let policy = json!({ "Version": "2012-10-17", "Statement": [{ "Effect": "Allow", "Action": actions, "Resource": "*" }] });
        iam(&format!("PutUserPolicy&PolicyName=p&PolicyDocument={policy}")).await?;
        let key = iam("CreateAccessKey").await?;
        let (id, secret) = (between(&key, "<AccessKeyId>", "<")?, between(&key, "<SecretAccessKey>", "<")?);
        let settings =
            format!("type = 'aws-kms'\nregion = 'us-east-1'\ncredentials_file = 'credentials'\n{}", self.endpoint());
        Ok((settings, format!("[default]\naws_access_key_id = {id}\naws_secret_access_key = {secret}")))
    }

    /// Calls moto's KMS as its administrator.
    pub async fn kms(&self, operation: &str, input: Value) -> Outcome<String> {
        self.unsigned("kms", ("x-amz-target", &format!("TrentService.{operation}")), input.to_string()).await
    }

    /// Turns moto's signature check off for one request.
    async fn unsigned(&self, service: &str, header: (&str, &str), body: String) -> Outcome<String> {
        let scope = format!(
            "AWS4-HMAC-SHA256 Credential=x/20260101/us-east-1/{service}/aws4_request, SignedHeaders=host, Signature=0"
        );
        self.post("moto-api/reset-auth", &[], "inf".to_owned()).await?;
        let response = self.post("", &[("authorization", &scope), header], body).await;
        self.post("moto-api/reset-auth", &[], "0".to_owned()).await?;
        response
    }

    fn create_token(&self, prefix: &Path) -> Outcome<(String, String)> {
        fs::create_dir(self.path("tokens"))?;
        fs::write(self.path("softhsm.conf"), format!("directories.tokendir = {}\n", self.path("tokens")))?;
        let module = prefix.join("lib/softhsm/libsofthsm2.so");
        let mut command = self.command(&prefix.join("bin/softhsm2-util"))?;
        command.args(["--init-token", "--free", "--label", "test", "--pin", PIN, "--so-pin", PIN, "--module"]);
        ensure!(command.arg(&module).env(SOFTHSM_CONF, self.path("softhsm.conf")).status()?.success());
        Ok((
            format!("type = 'pkcs11'\nmodule = '{}'\ntoken_label = 'test'\npin_file = 'credentials'", module.display()),
            PIN.to_owned(),
        ))
    }

    async fn post(&self, path: &str, headers: &[(&str, &str)], body: String) -> Outcome<String> {
        let tls = outbound(Roots::Only(&fs::read_to_string(self.path("ca.pem"))?), &provider_env().clock)?;
        let client =
            Outbound::new(tls, Egress::new(vec!["127.0.0.1/32".to_owned()])?, provider_env().clock, Arc::new(Tasks))
                .https();
        let request = hyper::Request::post(format!("https://127.0.0.1:{}/{path}", self.port));
        let request = headers.iter().fold(request, |request, (name, value)| request.header(*name, *value));
        let response = client.call(request.body(body.into())?, 1 << 20).await.map_err(|error| anyhow!("{error:?}"))?;
        let text = String::from_utf8(response.body.to_vec())?;
        ensure!(response.status < 300, "{path}: {text}");
        Ok(text)
    }
}

impl Drop for Peer {
    fn drop(&mut self) {
        if let Some(process) = &mut self.process {
            if let Ok(Some(status)) = process.try_wait() {
                let log = fs::read_to_string(self.home.path().join("log")).unwrap_or_default();
                let _ = writeln!(std::io::stderr(), "the provider had already ended ({status}):\n{log}");
            }
            let _ = process.kill().and_then(|()| process.wait());
        }
    }
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> Outcome<&'a str> {
    text.split(start).nth(1).and_then(|rest| rest.split(end).next()).with_context(|| format!("no {start} in {text}"))
}

pub fn provider_env() -> ProviderEnv {
    ProviderEnv {
        clock: Arc::new(SystemAmbient),
        entropy: Arc::new(SystemAmbient),
        spawn: Arc::new(Tasks),
        aws_variables: Variables::default(),
        proxy: None,
    }
}

/// Loads a provider file without a daemon.
pub fn registry(file: &Path) -> Outcome<Registry> {
    registry_in(file, &provider_env())
}

pub fn registry_in(file: &Path, env: &ProviderEnv) -> Outcome<Registry> {
    let files = KeyTransfer::new(
        NodeId(1),
        KeyFolder::new(file.with_file_name("managed"), Default::default()),
        Arc::new(Tasks),
    );
    let registry = config::load(file).and_then(|all| Registry::new(ClusterId([1; 16]), all, Arc::new(files), env));
    registry.map_err(anyhow::Error::msg)
}
