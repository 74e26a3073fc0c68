//! Tests, on every listener and for every operation, that a link gives the other region nothing but transfers.
//! `permissions::other_region` tries its ARNs, and `regions::acceptance` what transfers may do.

use std::fs;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use bascule_api::client::Context;
use bascule_api::iam::v1::{AssumeRoleRequest, CreateAccessKeyRequest, CreateUserRequest};
use bascule_api::region::v1::TransferRequest;
use bascule_egress::aws::credentials::Credentials;
use bascule_egress::aws::sigv4;
use bascule_model::connection::Secret;
use bascule_model::time::Millis;
use bascule_policy::catalog::Operation;
use bascule_tests::Outcome;
use bascule_tests::chance::now_ms;
use bascule_tests::https::Caller;
use bascule_tests::principals::{ACCOUNT, allow, trust};
use bascule_tests::regions::{FROM, Pair, Region, TO};
use bascule_tests::wait::WAIT_TIMEOUT;
use bytes::Bytes;
use hyper::Request;
use tonic::Code;

use super::operations;

/// How long a listener gets to reject a certificate that it should accept.
const CONTROL_LIMIT: Duration = Duration::from_millis(200);
const LINK_PATHS: [&str; 2] = ["v1/hello", "v1/transfer"];

/// The credentials of a region, all with every right there. Both regions use the same names.
struct Secrets {
    operator: Context,
    node: Context,
    link: Caller,
    session: String,
    access_key: Credentials,
}

impl Secrets {
    async fn of(region: &Region) -> Outcome<Self> {
        let (client, daemon) = (&region.client, region.daemon()?);
        let (session, name) = (client.session(), || "administrator".to_owned());
        let role_arn = client.role(&name(), &trust(&format!(r#"{{"AWS":"{ACCOUNT}"}}"#)), &allow("*", "*")).await?;
        let assume = AssumeRoleRequest { role_arn, role_session_name: name(), ..Default::default() };
        session.users().create_user(CreateUserRequest { user_name: "signer".into(), ..Default::default() }).await?;
        client.allow("signer", &allow("*", "*")).await?;
        let create = CreateAccessKeyRequest { user_name: "signer".into(), ..Default::default() };
        let key = session.access_keys().create_access_key(create).await?.into_inner();
        let read = |file: &str| fs::read(daemon.pki().join(file)).with_context(|| file.to_owned());
        Ok(Self {
            operator: region.nodes.context(1)?,
            node: Context { cert: read("node.pem")?, key: read("node.key")?, ..region.nodes.context(1)? },
            link: region.link_caller()?,
            session: session.sessions().assume_role(assume).await?.into_inner().session_token,
            access_key: Credentials {
                key_id: key.access_key.context("no key")?.access_key_id,
                secret: Secret::new(key.secret_access_key.context("no secret")?.value),
                session_token: None,
            },
        })
    }

    fn certificates(&self) -> [(&'static str, Option<&Context>); 3] {
        [("operator", Some(&self.operator)), ("node", Some(&self.node)), ("link", self.link.identity.as_ref())]
    }
}

/// A gRPC call with an empty message.
fn grpc(path: &str, session: Option<&str>) -> Outcome<Request<Bytes>> {
    let mut request = Request::post(format!("https://localhost/{path}"));
    let bearer = session.map(|token| format!("Bearer {token}"));
    let headers = [("content-type", "application/grpc"), ("te", "trailers"), ("grpc-timeout", "20S")];
    for (name, value) in headers.into_iter().chain(bearer.as_deref().map(|bearer| ("authorization", bearer))) {
        request = request.header(name, value);
    }
    Ok(request.body(Bytes::from_static(&[0; 5]))?)
}

/// No operation is reached without a handshake, so one per certificate and port covers all of them.
async fn certificates_are_rejected(home: &Region, own: &Secrets, other: &Secrets) -> Outcome {
    let daemon = home.daemon()?;
    for (port, address, protocol, valid) in [
        ("gRPC", daemon.grpc()?, "h2", &own.operator),
        ("AWS", daemon.aws()?, "http/1.1", &own.operator),
        ("peer", home.nodes.peer_address(1)?, "bascule-peer", &own.node),
    ] {
        let is_rejected = Caller::new(Some(valid), protocol).is_rejected(address, CONTROL_LIMIT).await?;
        ensure!(!is_rejected, "the {port} port rejects its own region");
        for (whose, identity) in other.certificates() {
            let is_rejected = Caller::new(identity, protocol).is_rejected(address, WAIT_TIMEOUT).await?;
            ensure!(is_rejected, "the {port} port takes the other region's {whose} certificate");
        }
    }
    // Each claims to be the other cluster. Only the receiver has an acceptance.
    let rows =
        other.certificates().into_iter().map(|(whose, identity)| (whose, identity, whose == "link" && home.name == TO));
    let own_rows = own.certificates().into_iter().map(|(whose, identity)| (whose, identity, false));
    for (at, (whose, identity, is_accepted)) in rows.chain(own_rows).chain([("no", None, false)]).enumerate() {
        let caller = Caller { identity: identity.cloned(), ..other.link.clone() };
        let is_rejected = caller.is_rejected(home.nodes.region_address(1)?, WAIT_TIMEOUT).await;
        let is_rejected = is_rejected.unwrap_or(true);
        ensure!(
            is_rejected != is_accepted,
            "the region port, row {at}, {whose} certificate: rejected is {is_rejected}"
        );
    }
    Ok(())
}

async fn sessions_are_refused(home: &Region, own: &Secrets, other: &Secrets) -> Outcome {
    let (caller, address) = (Caller::new(Some(&own.operator), "h2"), home.daemon()?.grpc()?);
    let rows = operations::methods().into_iter().map(|method| (method, Some(&other.session), Code::Unauthenticated));
    let link_paths = LINK_PATHS.map(|path| (path.to_owned(), None, Code::Unimplemented));
    let control = (operations::FREE.to_owned(), Some(&own.session), Code::Ok);
    for (path, session, expected) in rows.chain(link_paths).chain([control]) {
        let response = caller.send(address, grpc(&path, session.map(String::as_str))?).await?;
        let code = response.headers().get("grpc-status").map(|code| Code::from_bytes(code.as_bytes()));
        ensure!(code == Some(expected), "{path}: expected {expected:?}, found {response:?}");
    }
    Ok(())
}

async fn access_keys_are_refused(home: &Region, own: &Secrets, other: &Secrets) -> Outcome {
    let address = home.daemon()?.aws()?;
    let call = async |key: &Credentials, service: &str, name: &str| {
        let request = Request::post("/").header("host", "localhost");
        let target = [("events", "AWSEvents"), ("sqs", "AmazonSQS"), ("kms", "TrentService")];
        let mut request = match target.iter().find(|(known, _)| *known == service) {
            Some((_, prefix)) => request
                .header("content-type", "application/x-amz-json-1.1")
                .header("x-amz-target", format!("{prefix}.{name}"))
                .body(Bytes::from_static(b"{}"))?,
            None => request
                .header("content-type", "application/x-www-form-urlencoded")
                .body(Bytes::from(format!("Action={name}")))?,
        };
        sigv4::sign(&mut request, key, &home.name, service, Millis(now_ms()))?;
        Caller::new(None, "http/1.1").send(address, request).await
    };
    let control = call(&own.access_key, "events", "ListEventBuses").await?;
    ensure!(control.status() == 200, "the region's own key: {control:?}");
    for operation in Operation::ALL {
        let service = operation.action().split(':').next().unwrap_or_default();
        if ["events", "sqs", "kms", "iam", "sts"].contains(&service) {
            let response = call(&other.access_key, service, operation.name()).await?;
            let text = String::from_utf8_lossy(response.body());
            let is_unknown = ["UnrecognizedClient", "InvalidClientTokenId"].iter().any(|code| text.contains(code));
            ensure!(is_unknown, "{operation:?}: {response:?}");
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn no_credential_of_a_linked_region_works_on_any_listener() -> Outcome {
    let plan = |name| Region::plan(name, 1).set("listen.aws=127.0.0.1:0");
    let pair = Pair::start_with(&plan(FROM), &plan(TO)).await?;
    pair.link().await?;
    pair.forward().await?;
    let (of_sender, of_receiver) = (Secrets::of(&pair.from).await?, Secrets::of(&pair.to).await?);
    for (home, own, other) in [(&pair.to, &of_receiver, &of_sender), (&pair.from, &of_sender, &of_receiver)] {
        Box::pin(certificates_are_rejected(home, own, other)).await.with_context(|| format!("in {}", home.name))?;
    }
    Box::pin(sessions_are_refused(&pair.to, &of_receiver, &of_sender)).await?;
    Box::pin(access_keys_are_refused(&pair.to, &of_receiver, &of_sender)).await?;
    // The one certificate that the region port takes reaches no operation, even with a session that is valid there.
    for method in operations::methods() {
        let request = grpc(&method, Some(&of_receiver.session))?;
        let response = Box::pin(of_sender.link.send(pair.to.nodes.region_address(1)?, request)).await?;
        ensure!(response.status() == 404, "{method} on the region port: {response:?}");
    }
    let health = pair.transfer(&TransferRequest { validate_only: true, ..pair.transfer_of(Vec::new()) }).await?;
    ensure!(health.refusal.is_none(), "{health:?}");
    Ok(())
}
