//! Measures how fast a client with an idle stream is disconnected after its certificate is revoked or its CA removed.

use std::fmt;
use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use bascule_api::client::Context;
use bascule_api::reasons::Reason;
use bascule_api::status::Refusal;
use bascule_api::v1::TailEventsRequest;
use bascule_tests::Outcome;
use bascule_tests::certificates::TestCertificates;
use bascule_tests::client::Client;
use bascule_tests::daemon::Daemon;
use tokio::time::timeout;
use tonic::Status;

use crate::rotation::{QUIET, replace};

/// The time within which the client must be disconnected.
pub const LIMIT_MS: u64 = 5_000;
/// A longer timeout, so that a failure can report the actual time.
const DISCONNECT_TIMEOUT: Duration = Duration::from_secs(30);
/// The base lifetime of the victims' certificates and lists, long enough not to expire first.
const HOLDS_S: i64 = 3_600;

/// The reason for disconnecting a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DisconnectCause {
    /// The certificate is on the revocation list.
    Revoked,
    /// The CA was removed from the trust bundle.
    AuthorityRemoved,
}

/// The timing of a disconnect, measured from the file's replacement.
#[derive(Debug, Clone)]
pub struct DisconnectTiming {
    /// The reason for the disconnect.
    pub cause: DisconnectCause,
    /// Until the open stream ended, in milliseconds.
    pub stream_ms: u64,
    /// Until a new connection was refused, in milliseconds.
    pub refused_ms: u64,
    /// The disconnected client's context.
    whose: Context,
}

impl fmt::Display for DisconnectTiming {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let cause = match self.cause {
            DisconnectCause::Revoked => "a revoked certificate",
            DisconnectCause::AuthorityRemoved => "a removed authority",
        };
        write!(out, "{cause}: stream cut after {} ms, refused after {} ms", self.stream_ms, self.refused_ms)
    }
}

/// Connects a client and then withdraws its access. Earlier revocations stay in effect.
///
/// # Errors
/// Fails if the client cannot connect at first, or is not disconnected.
pub async fn cut_off(
    daemon: &Daemon,
    certificates: &TestCertificates,
    cause: DisconnectCause,
    number: u32,
    before: &[DisconnectTiming],
) -> Outcome<DisconnectTiming> {
    let pki = daemon.pki();
    let (bundle, list) = (pki.join("authority.pem"), pki.join("revoked.pem"));
    let mut revoked: Vec<&Context> =
        before.iter().filter(|cut| cut.cause == DisconnectCause::Revoked).map(|cut| &cut.whose).collect();
    let victim = match cause {
        DisconnectCause::Revoked => certificates.for_seconds("operator", HOLDS_S)?,
        DisconnectCause::AuthorityRemoved => certificates.foreign()?,
    };
    // Each CA needs a revocation list, or its clients would be rejected.
    let lists = |revoked: &[&Context], turn: u64| -> Outcome<String> {
        let number = u64::from(number) * 2 + turn;
        Ok(certificates.revoking(revoked, number, 48 * HOLDS_S)? + &certificates.another_list(number, 48 * HOLDS_S)?)
    };
    let own = own_authority(&fs::read_to_string(&bundle)?, &certificates.another_authority());
    if cause == DisconnectCause::AuthorityRemoved {
        replace(&list, &lists(&revoked, 1)?)?;
        replace(&bundle, &format!("{own}{}", certificates.another_authority()))?;
    }
    let client = await_accepted(&victim).await?;
    let request = TailEventsRequest { event_bus_name: QUIET.to_owned(), ..TailEventsRequest::default() };
    let mut tail = client.session().tail(request).await?;
    timeout(DISCONNECT_TIMEOUT, tail.next()).await.context("no first word")??;
    match cause {
        DisconnectCause::Revoked => {
            revoked.push(&victim);
            replace(&list, &lists(&revoked, 2)?)?;
        }
        DisconnectCause::AuthorityRemoved => replace(&bundle, &own)?,
    }
    let placed = Instant::now();
    let stream = async {
        while let Ok(Some(_)) = tail.next().await {}
        placed.elapsed()
    };
    let refused = async {
        while answered(&victim).await {
            if placed.elapsed() > DISCONNECT_TIMEOUT {
                break;
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        placed.elapsed()
    };
    let (stream, refused) = tokio::join!(timeout(DISCONNECT_TIMEOUT, stream), refused);
    let millis = |time: Duration| u64::try_from(time.as_millis()).unwrap_or(u64::MAX);
    let stream = stream.context("the stream of somebody who is cut off goes on")?;
    Ok(DisconnectTiming { cause, stream_ms: millis(stream), refused_ms: millis(refused), whose: victim })
}

/// Returns the bundle without the other CA.
fn own_authority(bundle: &str, other: &str) -> String {
    bundle.replace(other, "")
}

/// Connects as soon as the daemon has reloaded its files and accepts the client.
async fn await_accepted(context: &Context) -> Outcome<Client> {
    let began = Instant::now();
    while began.elapsed() < DISCONNECT_TIMEOUT {
        if answered(context).await {
            return Client::connect(context).await;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    bail!("somebody with a good certificate is not let in")
}

/// Whether the client is authenticated: a call on a missing queue returns a not-found error.
async fn answered(context: &Context) -> bool {
    let Ok(client) = Client::connect(context).await else { return false };
    let Err(error) = client.receive("absent", None).await else { return true };
    let refusal = error.downcast_ref::<Status>().and_then(|status| Refusal::from_status(status).ok());
    refusal.is_some_and(|refusal| refusal.reason != Reason::Unauthenticated)
}
