//! Tests the tokens of roles: who gets one, and that they verify on every node and across rotations and restores.
//!
//! In: daemons, the CLI, and the tokens that a webhook receives. `tests/aws/test_role_tokens.py` covers web identity.
//! Out: whether PyJWT accepts a token with the keys that a node serves.
//! Never: verifies a token with the product's own code.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::TargetDelivery;
use bascule_api::iam::v1::PutRolePolicyRequest;
use bascule_api::v1::connection_authorization::Method;
use bascule_api::v1::{RoleTokenAuthorization, Target};
use bascule_tests::backup::TestBackup;
use bascule_tests::client::{Client, entry, target};
use bascule_tests::command::{self, run_json};
use bascule_tests::daemon::{Daemon, Options};
use bascule_tests::nodes::{FORM_LIMIT, Nodes, Plan, Ways};
use bascule_tests::peers::proxy::Proxy;
use bascule_tests::peers::{self, Peer, Setup, grpc, rabbitmq};
use bascule_tests::principals::{allow, document, trust};
use bascule_tests::receiver::Receiver;
use bascule_tests::wait::{WAIT_TIMEOUT, until};
use bascule_tests::{Outcome, skip};
use serde_json::Value;

pub const ISSUER: &str = "https://events.shop.test/bascule";
const KEYS: &str = "/.well-known/jwks.json";
pub const PYTHON_ENV: &str = "BASCULE_AWS_PYTHON";
/// Prints the `kid` of each token, after verifying it.
const VERIFY: &str = "import jwt, sys
issuer, keys, *tokens = sys.argv[1:]
for token in tokens:
    key = jwt.PyJWKSet.from_json(keys)[jwt.get_unverified_header(token)['kid']]
    jwt.decode(token, key.key, algorithms=[key.algorithm_name], issuer=issuer, audience='shop')
    print(key.key_id)";

/// Returns the response of the admin listener, and its body.
fn get(node: &Daemon, path: &str) -> Outcome<(String, String)> {
    let (mut tcp, mut answer) = (TcpStream::connect(node.admin()?)?, String::new());
    tcp.set_read_timeout(Some(WAIT_TIMEOUT))?;
    write!(tcp, "GET {path} HTTP/1.0\r\n\r\n")?;
    tcp.read_to_string(&mut answer)?;
    let (head, body) = answer.split_once("\r\n\r\n").context("no body")?;
    Ok((head.to_owned(), body.to_owned()))
}

/// Verifies the tokens with the keys that the node serves, and returns the ids of the keys that signed them.
pub fn verify(node: &Daemon, tokens: &[String]) -> Outcome<Vec<String>> {
    // This read makes the node's view current.
    run_json(node, &["role-token", "describe"])?;
    let mut python = Command::new(std::env::var(PYTHON_ENV)?);
    let done = python.args(["-c", VERIFY, ISSUER, &get(node, KEYS)?.1]).args(tokens).output()?;
    ensure!(done.status.success(), "{}", String::from_utf8_lossy(&done.stderr));
    let mut ids: Vec<String> = String::from_utf8(done.stdout)?.lines().map(str::to_owned).collect();
    ids.dedup();
    Ok(ids)
}

/// Creates the rule `hook`, whose webhook gets tokens for the audience `shop`.
pub async fn hook(client: &Client, receiver: &Receiver) -> Outcome {
    receiver.behave("/hook", "/ok")?;
    let login = Method::RoleToken(RoleTokenAuthorization { audience: "shop".to_owned() });
    let arn = client.destination("hook", &receiver.url("/hook"), login).await?;
    let trusted = trust(r#"{"Service":"events.amazonaws.com"}"#);
    let role_arn = client.role("hook", &trusted, &allow("events:InvokeApiDestination", &arn)).await?;
    client.rule("", "hook", r#"{"source":["shop"]}"#).await?;
    client.targets("", "hook", vec![Target { role_arn, ..target("hook", &arn) }]).await.map(drop)
}

/// Puts several events one by one, which spreads them over the shard groups, and returns the tokens that come with them.
pub async fn tokens(client: &Client, receiver: &Receiver) -> Outcome<Vec<String>> {
    let mut ids = Vec::new();
    for _ in 0..6 {
        ids.push(client.put_one(entry("shop", "order", "{}")).await?);
    }
    until("the deliveries", WAIT_TIMEOUT, async || {
        let records = receiver.records()?;
        let token = |id: &String| {
            let record = records.iter().find(|record| record.event_id == *id)?;
            Some(record.headers.get("authorization")?.strip_prefix("Bearer ")?.to_owned())
        };
        Ok(ids.iter().map(token).collect::<Option<Vec<String>>>())
    })
    .await
}

/// Rotates the key, and returns the id and state of each published key.
fn rotate(node: &Daemon, flags: &[&str]) -> Outcome<Vec<(String, String)>> {
    let answer = run_json(node, &[&["role-token", "rotate-key"][..], flags].concat())?;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    Ok(answer["Keys"]
        .as_array()
        .context("no keys")?
        .iter()
        .map(|key| (text(&key["KeyId"]), text(&key["State"])))
        .collect())
}

#[tokio::test(flavor = "multi_thread")]
async fn tokens_verify_with_the_keys_of_every_node_across_rotations() -> Outcome {
    if std::env::var_os(PYTHON_ENV).is_none() {
        return Ok(skip("role_tokens::tokens_verify_with_the_keys_of_every_node", "BASCULE_AWS_PYTHON is not set")?);
    }
    let plan = Plan { ways: Ways::Straight, groups: 3, ..Plan::zones(3) };
    let plan = plan.set("raft.heartbeat_ms=500").set("raft.election_min_ms=2000").set("raft.election_max_ms=3000");
    let nodes = Nodes::form(&plan.set(&format!("delivery.token_issuer={ISSUER}"))).await?;
    nodes.whole(FORM_LIMIT).await?;
    let (client, receiver) = (nodes.client(1).await?, nodes.receiver()?);
    // All nodes are asked for the first key at once.
    let daemons = [nodes.node(1)?, nodes.node(2)?, nodes.node(3)?];
    let served = std::thread::scope(|scope| {
        daemons.map(|node| scope.spawn(move || get(node, KEYS))).map(|thread| thread.join().ok()?.ok())
    });
    let served = served.map(|answer| answer.unwrap_or_default().1);
    ensure!(served.iter().all(|keys| keys.contains("P-256") && *keys == served[0]), "{served:?}");
    let signers = |tokens: &[String]| -> Outcome<Vec<String>> {
        let mut ids = daemons.iter().map(|node| verify(node, tokens)).collect::<Outcome<Vec<_>>>()?;
        ids.pop().context("no node")
    };
    // A rotation has reached every node before the next tokens are requested.
    let rotate_at = |node: usize, flags: &[&str]| -> Outcome<(Vec<String>, Vec<String>)> {
        let keys = rotate(daemons[node], flags)?;
        daemons.iter().try_for_each(|node| run_json(node, &["role-token", "describe"]).map(drop))?;
        Ok(keys.into_iter().unzip())
    };
    hook(&client, &receiver).await?;

    let (waiting, states) = rotate_at(1, &[])?;
    assert_eq!(states, ["SIGNING", "NEXT"]);
    ensure!(get(daemons[2], KEYS)?.1.contains(&waiting[1]), "the next key is not published");
    let first = tokens(&client, &receiver).await?;
    assert_eq!(signers(&first)?, waiting[..1]);

    let (rotated, states) = rotate_at(2, &["--delay", "0"])?;
    assert_eq!(states, ["PREVIOUS", "SIGNING"]);
    let second = tokens(&client, &receiver).await?;
    assert_eq!(signers(&[first, second.clone()].concat())?, rotated);

    let (revoked, states) = rotate_at(0, &["--revoke"])?;
    assert_eq!(states, ["SIGNING"]);
    assert_eq!(signers(&tokens(&client, &receiver).await?)?, revoked);
    let refusal = verify(daemons[2], &second).err().context("a revoked key is still published")?;
    ensure!(refusal.to_string().contains("KeyError"), "{refusal}");

    rotate_at(1, &["--algorithm", "rs256", "--revoke"])?;
    let third = tokens(&client, &receiver).await?;
    // The next key keeps the algorithm.
    let (rotated, _) = rotate_at(2, &["--delay", "0"])?;
    assert_eq!(signers(&[third, tokens(&client, &receiver).await?].concat())?, rotated);
    ensure!(get(daemons[0], KEYS)?.1.matches("RS256").count() == 2);
    ensure!(get(daemons[0], "/.well-known/openid-configuration")?.1.contains("RS256"));
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_key_outlasts_a_new_root_key_and_a_restore() -> Outcome {
    if std::env::var_os(PYTHON_ENV).is_none() {
        return Ok(skip(
            "role_tokens::the_key_outlasts_a_new_root_key_and_a_restore",
            "BASCULE_AWS_PYTHON is not set",
        )?);
    }
    let issuer = format!("delivery.token_issuer={ISSUER}");
    let mut original = Daemon::start(&Options::default().set("node.groups=2").set(&issuer))?;
    let (client, receiver) = (Client::operator(&original).await?, Receiver::start(&original)?);
    hook(&client, &receiver).await?;
    let before = tokens(&client, &receiver).await?;
    run_json(&original, &["cluster", "rotation", "start", "root-key"])?;
    let backup = TestBackup::create(&original, &original.home().join("a.backup"))?;
    original.terminate()?;

    let authority = original.pki().join("authority.pem").display().to_string();
    let options = backup.restore(&original.home().join("restored"))?.set(&issuer);
    let restored = Daemon::start(&options.environment("SSL_CERT_FILE", &authority))?;
    let after = tokens(&Client::operator(&restored).await?, &receiver).await?;
    assert_eq!(verify(&restored, &[before, after].concat())?.len(), 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn without_an_issuer_everything_names_the_setting() -> Outcome {
    const SETTING: &str = "`delivery.token_issuer`";
    let nodes = Nodes::first(&Plan { ways: Ways::Straight, groups: 2, ..Plan::zones(1) })?;
    let (node, client, receiver) = (nodes.node(1)?, nodes.client(1).await?, nodes.receiver()?);
    let (head, body) = get(node, KEYS)?;
    ensure!(head.contains(" 404 ") && body.contains(SETTING), "{head} {body}");
    for verb in ["describe", "rotate-key"] {
        let said = command::run(node, &["role-token", verb])?;
        ensure!(said.code != Some(0) && format!("{said:?}").contains(SETTING), "{said:?}");
    }
    hook(&client, &receiver).await?;
    client.put_one(entry("shop", "order", "{}")).await?;
    until("the failed attempt", WAIT_TIMEOUT, async || {
        let status = client.deliveries("", "hook").await?;
        Ok(status.iter().any(|status| status.last_error_message.contains(SETTING)).then_some(()))
    })
    .await?;
    ensure!(receiver.records()?.is_empty(), "the webhook was called without a token");
    Ok(())
}

/// Creates the rule `name`, whose service destination logs in with tokens for the audience `kind`. Returns the role.
async fn service(client: &Client, kind: &str, name: &str, mut setup: Setup) -> Outcome<String> {
    setup.connection.method = Some(Method::RoleToken(RoleTokenAuthorization { audience: kind.to_owned() }));
    let target = peers::create(client, kind, name, setup).await?;
    client.rule("", name, &format!(r#"{{"source":["{name}"]}}"#)).await?;
    client.targets("", name, vec![target.clone()]).await?;
    Ok(target.role_arn)
}

/// Puts an event for the rule, and waits for the status of its target.
async fn put_until(client: &Client, rule: &str, holds: impl Fn(&TargetDelivery) -> bool) -> Outcome {
    client.put_one(entry(rule, "order", "{}")).await?;
    match until(rule, WAIT_TIMEOUT, async || Ok(client.deliveries("", rule).await?.pop().filter(&holds))).await {
        Err(error) => Err(error.context(format!("{:?}", client.deliveries("", rule).await?))),
        Ok(_) => Ok(()),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_service_keeps_its_token_until_a_policy_changes() -> Outcome {
    let daemon = Daemon::start(&Options::small())?;
    let (client, peer) = (Client::operator(&daemon).await?, grpc::Fake::start(None)?);
    service(&client, "grpc", "orders", peer.setup()).await?;
    put_until(&client, "orders", |it| it.delivered == 1).await?;
    put_until(&client, "orders", |it| it.delivered == 2).await?;
    let calls = peer.calls();
    ensure!(calls[0]["authorization"].as_bytes().starts_with(b"Bearer eyJ"), "no token");
    ensure!(calls[0]["authorization"] == calls[1]["authorization"], "the token was not reused");
    let request = PutRolePolicyRequest {
        role_name: "orders".to_owned(),
        policy_name: "no-tokens".to_owned(),
        policy_document: document(&[("Deny", "sts:GetWebIdentityToken", "*")]),
        ..PutRolePolicyRequest::default()
    };
    client.session().roles().put_role_policy(request).await?;
    put_until(&client, "orders", |it| it.last_error_message.contains("may not sts:GetWebIdentityToken")).await?;
    assert_eq!(peer.calls().len(), calls.len());
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn real_rabbitmq_gives_a_role_the_scopes_of_its_alias() -> Outcome {
    let Some(installed) = peers::installed("rabbitmq") else {
        return Ok(skip("role_tokens::real_rabbitmq", "`./x test --long` installs the peer")?);
    };
    let (daemon, proxy) = (Daemon::start(&Options::small())?, Proxy::start()?);
    let keys: Value = serde_json::from_str(&get(&daemon, KEYS)?.1)?;
    let (key, role) = (&keys["keys"][0], "arn:aws:iam::000000000000:role/orders");
    let config = format!(
        r#"[{{rabbitmq_auth_backend_oauth2, [{{resource_server_id, <<"rabbitmq">>}}, {{extra_scopes_source, <<"sub">>}},
          {{scope_aliases, #{{<<"{role}">> => [<<"rabbitmq.write:*/*/*">>]}}}},
          {{key_config, [{{signing_keys, #{{<<{}>> => {{json, <<{:?}>>}}}}}}]}}]}}].
        "#,
        key["kid"],
        key.to_string()
    );
    let server = rabbitmq::Server::start(proxy.address(), &installed, &[("advanced.config", config.as_str())])?;
    proxy.forward_to(server.address());
    let client = Client::operator(&daemon).await?;
    assert_eq!(service(&client, "rabbitmq", "orders", server.setup()).await?, role);
    put_until(&client, "orders", |it| it.delivered == 1).await?;
    service(&client, "rabbitmq", "other", server.setup()).await?;
    put_until(&client, "other", |it| it.last_error_code == "NO_PERMISSIONS").await
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removal_replaces_the_key_and_retiring_withdraws_the_old_one() -> Outcome {
    let plan = Plan { ways: Ways::Straight, groups: 2, ..Plan::zones(4) };
    let nodes = Nodes::begin(&plan.set(&format!("delivery.token_issuer={ISSUER}")), 3).await?;
    let cli = |line: &str| run_json(nodes.node(1)?, &line.split(' ').collect::<Vec<_>>());
    let keys = || cli("role-token describe").map(|described| described["Keys"].clone());
    let old = keys()?[0].clone();
    // A node has all keys from the moment at which it joins.
    ensure!(nodes.join(4, &nodes.token("").await?)?.code == Some(0));
    cli("cluster remove 4 --yes --wait 0")?;
    cli("cluster rotation status --wait 240")?;
    let both = keys()?;
    ensure!(both[0] == old && both[1]["State"] == "NEXT" && both[2].is_null(), "{both}");
    ensure!(cli("cluster status")?["AcceptsOldKeys"] == true);

    cli("cluster rotation retire --yes --force --wait 240")?;
    let left = keys()?;
    ensure!(left[0]["KeyId"] == both[1]["KeyId"] && left[0]["State"] == "SIGNING" && left[1].is_null(), "{left}");
    ensure!(!get(nodes.node(1)?, KEYS)?.1.contains(old["KeyId"].as_str().context("no id")?));
    ensure!(cli("cluster status")?["AcceptsOldKeys"].is_null());
    Ok(())
}
