//! Reads an outbox table in PostgreSQL as the source of a pipe.
//!
//! A transaction draws its positions before it commits, so a cursor would skip the rows of a slow one. Instead, each
//! fetch takes the lowest rows that are not open, and a confirmation deletes them.
//!
//! In: the pipe's table and login, and its fetches and confirmations.
//! Out: rows as records, and the size of the backlog.
//! Never: deleting a row that was not confirmed.

mod codec;
mod connection;
mod errors;
mod login;
mod outbox;
mod queries;
mod row;
mod shortcut;

use std::sync::Arc;
use std::time::Duration;

use bascule_egress::{Address, Stream};
use bascule_model::outbox::OutboxTable;
use bascule_targets::adapter::AdapterPorts;
use bascule_targets::outcome::AttemptOutcome;
use bascule_targets::source::{Source, SourceError, SourceKind, SourceResult, SourceSetup};

use self::connection::Connection;
use self::login::Login;
use self::outbox::{Outbox, Parts};

/// Opens the outbox at the first address that lets it delete rows, which is the primary's.
pub(crate) async fn open(ports: AdapterPorts, setup: SourceSetup) -> SourceResult<Box<dyn Source>> {
    let SourceKind::Postgres { database, table } = &setup.kind else {
        return Err(AttemptOutcome::internal("the source is of another kind").into());
    };
    let login = Login::new(&setup.login.connection.auth, database)?;
    let dialer = Dialer { ports: &ports, setup: &setup, login, table };
    // A server that does not answer must leave time for the others.
    let share = setup.login.limits.timeout / u32::try_from(setup.addresses.len().max(1)).unwrap_or(u32::MAX);
    let mut failures = Vec::new();
    for address in &setup.addresses {
        match within(share, Box::pin(dialer.open(address))).await {
            Ok(outbox) => return Ok(Box::new(outbox)),
            Err(error) if setup.addresses.len() == 1 => return Err(error),
            Err(error) => failures.push(format!("{address}: {error}")),
        }
    }
    Err(SourceError(format!("no server of the outbox can be used. {}", failures.join(". "))))
}

struct Dialer<'a> {
    ports: &'a AdapterPorts,
    setup: &'a SourceSetup,
    login: Login<'a>,
    table: &'a OutboxTable,
}

impl Dialer<'_> {
    async fn open(&self, to: &Address) -> SourceResult<Outbox> {
        let parts = Parts {
            reader: self.connect(to).await?,
            writer: self.connect(to).await?,
            table: self.table,
            origin: &self.setup.name,
            timeout: self.setup.login.limits.timeout,
            clock: Arc::clone(&self.ports.clock),
        };
        Outbox::start(parts).await
    }

    async fn connect(&self, to: &Address) -> SourceResult<Connection<Stream>> {
        let AdapterPorts { outbound, entropy, .. } = self.ports;
        let stream = login::connect(outbound, to, &self.setup.login.security).await?;
        let mut connection = Connection::new(stream, self.table.name());
        self.login.log_in(&mut connection, &**entropy, &**outbound.spawn()).await?;
        Ok(connection)
    }
}

async fn within<T>(limit: Duration, call: impl Future<Output = SourceResult<T>>) -> SourceResult<T> {
    let late =
        |_| SourceError(format!("PostgreSQL did not answer within {limit:.1?}. Check the server and the network"));
    tokio::time::timeout(limit, call).await.map_err(late)?
}
