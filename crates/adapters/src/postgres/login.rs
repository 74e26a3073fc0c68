//! Connects to PostgreSQL, starts TLS, and logs in.

use tokio::io::{AsyncRead, AsyncWrite};

use bascule_egress::{Address, Outbound, Security, Stream};
use bascule_keyring::scram::Hash;
use bascule_model::ambient::{Entropy, Spawn, TaskKind};
use bascule_model::connection::{Auth, Secret};
use bascule_targets::outcome::AttemptOutcome;
use bascule_targets::source::{SourceError, SourceResult};

use super::codec::{self, Reply};
use super::connection::{Connection, malformed};
use crate::failures::unusable_login;
use crate::scram::Scram;
use crate::wire::Wire;

/// PostgreSQL needs a name even from a client that has only a certificate.
const USER_WITHOUT_LOGIN: &str = "bascule";
const MECHANISM: &str = "SCRAM-SHA-256";

// The steps of a login.
const ACCEPTED: u32 = 0;
const CLEARTEXT: u32 = 3;
const MD5: u32 = 5;
const SASL: u32 = 10;
const SASL_CHALLENGE: u32 = 11;
const SASL_FINAL: u32 = 12;

/// Opens a connection. If it should have TLS, nothing but the request for TLS is sent without.
pub(super) async fn connect(outbound: &Outbound, to: &Address, security: &Security) -> SourceResult<Stream> {
    let Security::Tls(tls) = security else { return Ok(outbound.connect(to, security).await?) };
    let mut wire = Wire::new(outbound.connect_before_tls(to).await?);
    wire.request(codec::tls_request);
    if !wire.next(codec::decode_tls_answer).await? {
        return Err(SourceError("PostgreSQL offers no TLS. Set `ssl = on` there, or `plaintext` in the pipe".into()));
    }
    Ok(outbound.start_tls(wire.into_stream(), to, tls).await?)
}

/// Who logs in, and to which database.
pub(super) struct Login<'a> {
    user: &'a str,
    password: Option<&'a Secret>,
    database: &'a str,
}

impl<'a> Login<'a> {
    pub(super) fn new(auth: &'a Auth, database: &'a str) -> SourceResult<Self> {
        let (user, password) = match auth {
            Auth::Basic { user, password } => (user.as_str(), Some(password)),
            Auth::None => (USER_WITHOUT_LOGIN, None),
            other => return Err(unusable_login("PostgreSQL", other).into()),
        };
        // It would end the name, and the rest would be read as settings.
        if user.contains('\0') || database.contains('\0') {
            return Err(SourceError("the name of the user or the database has a zero byte. Remove it".to_owned()));
        }
        Ok(Self { user, password, database })
    }

    pub(super) async fn log_in<S: AsyncRead + AsyncWrite + Unpin>(
        &self,
        connection: &mut Connection<S>,
        entropy: &dyn Entropy,
        spawn: &dyn Spawn,
    ) -> SourceResult<()> {
        codec::startup(&mut connection.wire.output, self.user, self.database);
        let Reply::Authentication { code, data } = connection.next().await? else { return Err(out_of_order()) };
        match code {
            ACCEPTED => {}
            // The server has shown its certificate, unless the pipe says `plaintext`.
            CLEARTEXT => codec::password(&mut connection.wire.output, self.password()?.reveal()),
            SASL if data.split(|byte| *byte == 0).any(|name| name == MECHANISM.as_bytes()) => {
                let mut random = [0; 24];
                entropy.fill(&mut random).map_err(AttemptOutcome::internal)?;
                // The server takes the user's name from the first message.
                prove(connection, Scram::new(Hash::Sha256, "", self.password()?.clone(), &random), spawn).await?;
            }
            MD5 => {
                return Err(refused(
                    "it asks for an MD5 password, which is not safe. Set `password_encryption = 'scram-sha-256'` \
                     there, and then set the user's password again",
                ));
            }
            _ => {
                return Err(refused("it asks for an unsupported method. Use `scram-sha-256` or `cert` in pg_hba.conf"));
            }
        }
        if code != ACCEPTED {
            step(connection, ACCEPTED).await?;
        }
        if connection.next().await? == Reply::Ready { Ok(()) } else { Err(out_of_order()) }
    }

    fn password(&self) -> SourceResult<&Secret> {
        self.password.ok_or_else(|| refused("it asks for a password. Give the connection a user and a password"))
    }
}

async fn prove<S: AsyncRead + AsyncWrite + Unpin>(
    connection: &mut Connection<S>,
    scram: Scram,
    spawn: &dyn Spawn,
) -> SourceResult<()> {
    codec::sasl_start(&mut connection.wire.output, MECHANISM, &scram.first_message());
    let challenge = step(connection, SASL_CHALLENGE).await?;
    // Hashing the password takes milliseconds, which would hold up other tasks.
    let (sender, receiver) = tokio::sync::oneshot::channel();
    spawn.block(TaskKind::Attempt, Box::new(move || drop(sender.send(scram.answer(&challenge)))));
    let answer = receiver.await.map_err(AttemptOutcome::internal)?.map_err(|why| refused(&why))?;
    codec::sasl_answer(&mut connection.wire.output, &answer.message);
    answer.verify(&step(connection, SASL_FINAL).await?).map_err(|why| refused(&why))
}

/// Reads the step that must come now, and returns its data.
async fn step<S: AsyncRead + AsyncWrite + Unpin>(connection: &mut Connection<S>, due: u32) -> SourceResult<Vec<u8>> {
    match connection.next().await? {
        Reply::Authentication { code, data } if code == due => Ok(data.into()),
        _ => Err(out_of_order()),
    }
}

fn out_of_order() -> SourceError {
    malformed("the steps of the login are out of order")
}

fn refused(why: &str) -> SourceError {
    SourceError(format!("cannot log in to PostgreSQL: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::postgres::connection::tests::receiving;
    use crate::tests::ambient;

    struct Zeros;

    impl Entropy for Zeros {
        fn fill(&self, bytes: &mut [u8]) -> Result<(), bascule_model::ambient::NoEntropy> {
            bytes.fill(0);
            Ok(())
        }
    }

    #[tokio::test]
    async fn weak_methods_and_servers_that_skip_their_proof_are_refused() {
        let basic = Auth::Basic { user: "app".to_owned(), password: Secret::new("pencil".to_owned()) };
        let challenge = |count: u32| format!("R\0\0\0\x0br={}x,s=AA==,i={count}", "A".repeat(32)).into_bytes();
        let (usual, endless) = (challenge(4_096), challenge(u32::MAX));
        let (accepted, sasl): (&[u8], &[u8]) = (b"R\0\0\0\0", b"R\0\0\0\x0aSCRAM-SHA-256-PLUS\0SCRAM-SHA-256\0\0");
        let rows: [(_, &[&[u8]], _); 11] = [
            (&Auth::None, &[accepted, b"Sa\0b\0", b"K12345678", b"ZI"], "logged in"),
            (&basic, &[b"R\0\0\0\x03", accepted, b"ZI"], "logged in"),
            (&Auth::None, &[sasl], "asks for a password"),
            (&basic, &[b"R\0\0\0\x05salt"], "MD5"),
            (&basic, &[b"R\0\0\0\x07"], "unsupported"),
            (&basic, &[b"R\0\0\0\x0aOAUTHBEARER\0\0"], "unsupported"),
            (&basic, &[b"ZI"], "out of order"),
            (&basic, &[sasl, b"R\0\0\0\x03"], "out of order"),
            (&basic, &[sasl, &usual, accepted, b"ZI"], "out of order"),
            (&basic, &[sasl, &usual, b"R\0\0\0\x0cv=AA==", accepted, b"ZI"], "did not prove"),
            (&basic, &[sasl, &endless], "SCRAM iterations"),
        ];
        for (auth, messages, expected) in rows {
            let login = Login::new(auth, "shop").unwrap();
            let outcome = login.log_in(&mut receiving(messages), &Zeros, &*ambient()).await;
            let found = outcome.map_or_else(|error| error.0, |()| "logged in".to_owned());
            assert!(found.contains(expected) && !found.contains("pencil"), "{expected}: {found}");
        }
        assert!(Login::new(&basic, "shop\0options\0-c").is_err());
    }
}
