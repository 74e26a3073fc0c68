//! The login to RabbitMQ, up to the opening of a virtual host.

use tokio::io::{AsyncRead, AsyncWrite};

use bascule_egress::Security;
use bascule_model::connection::{Auth, Secret};
use bascule_targets::adapter::SinkSetup;
use bascule_targets::code::DeadLetterCode;
use bascule_targets::outcome::AttemptOutcome;

use super::reply::{self, ACCESS_REFUSED, FRAME_LIMIT_BYTES, OUT_OF_ORDER, Reason, Reply};
use super::request;
use crate::failures::{denied, unusable_login};
use crate::wire::{Malformed, Wire};

/// The smallest `frame_max` that the protocol allows.
const FRAME_MIN_BYTES: usize = 4_096;
/// Maximum channels of a connection. Further targets share them.
pub const CHANNELS_LIMIT_COUNT: u16 = 128;
/// The reply code for a virtual host that is missing or closed to the user.
const NOT_ALLOWED: u16 = 530;

/// What a connection offers for a login.
pub struct Credentials {
    auth: Auth,
    has_certificate: bool,
}

impl Credentials {
    pub fn of(setup: &SinkSetup) -> Self {
        let has_certificate = setup.connection.tls.client.is_some() && matches!(setup.security, Security::Tls(_));
        Self { auth: setup.connection.auth.clone(), has_certificate }
    }

    /// Returns the SASL mechanism and its response.
    pub fn sasl(&self, bearer: Option<&Secret>) -> Result<(&'static str, Secret), AttemptOutcome> {
        let plain = |user: &str, password: &Secret| ("PLAIN", Secret::new(format!("\0{user}\0{}", password.reveal())));
        match (&self.auth, bearer) {
            // RabbitMQ takes the user's name from the token.
            (_, Some(token)) => Ok(plain("bascule", token)),
            (Auth::Basic { user, password }, _) => Ok(plain(user, password)),
            (Auth::None, _) if self.has_certificate => Ok(("EXTERNAL", Secret::default())),
            (Auth::None, _) => Ok(("ANONYMOUS", Secret::default())),
            (other, _) => Err(unusable_login("RabbitMQ", other)),
        }
    }
}

/// What the client and the server have agreed on.
pub struct Tuning {
    pub channel_max: u16,
    pub frame_max: usize,
    /// 0 turns heartbeats off.
    pub heartbeat_seconds: u16,
}

/// Logs in on a new connection, and opens the virtual host.
pub async fn log_in<S: AsyncRead + AsyncWrite + Unpin>(
    wire: &mut Wire<S>,
    mechanism: &str,
    response: &Secret,
    virtual_host: &str,
    heartbeat_seconds: u16,
) -> Result<Tuning, AttemptOutcome> {
    wire.output.extend_from_slice(request::GREETING);
    let Reply::Start { mechanisms } = next(wire).await? else { return Err(OUT_OF_ORDER.into()) };
    if !mechanisms.split(' ').any(|offered| offered == mechanism) {
        return Err(denied(format!("the connection logs in with {mechanism}, but RabbitMQ offers only: {mechanisms}")));
    }
    request::start_ok(&mut wire.output, mechanism, response.reveal());
    let Reply::Tune { channel_max, frame_max } = next(wire).await? else { return Err(OUT_OF_ORDER.into()) };
    let frame_max = match frame_max {
        0 => FRAME_LIMIT_BYTES,
        1..FRAME_MIN_BYTES => return Err(Malformed("`frame_max` is below 4096").into()),
        _ => frame_max.min(FRAME_LIMIT_BYTES),
    };
    let channel_max = if channel_max == 0 { u16::MAX } else { channel_max }.min(CHANNELS_LIMIT_COUNT);
    let tuning = Tuning { channel_max, frame_max, heartbeat_seconds };
    request::open(&mut wire.output, &tuning, virtual_host);
    if next(wire).await? == Reply::Opened { Ok(tuning) } else { Err(OUT_OF_ORDER.into()) }
}

async fn next<S: AsyncRead + AsyncWrite + Unpin>(wire: &mut Wire<S>) -> Result<Reply, AttemptOutcome> {
    loop {
        match wire.next(reply::decode).await?.1 {
            Reply::Ignored | Reply::Blocked(_) => {}
            Reply::Closed(Reason { code: ACCESS_REFUSED | NOT_ALLOWED, text }) => {
                return Err(denied(format!("RabbitMQ refused the login: {text}")));
            }
            Reply::Closed(Reason { text, .. }) => {
                let message = format!("RabbitMQ closed the connection: {text}");
                return Err(AttemptOutcome::failed(DeadLetterCode::ConnectionFailure, message));
            }
            other => return Ok(other),
        }
    }
}
