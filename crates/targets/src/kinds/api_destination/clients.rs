//! Keeps an HTTP client for each connection with TLS settings, so that no other connection uses its sockets.

use std::collections::HashMap;

use parking_lot::Mutex;

use bascule_egress::Http;
use bascule_model::connection::Connection;
use bascule_model::destination::PLAIN_HTTP;
use bascule_model::name::AccountId;
use bascule_model::shares;
use bascule_model::time::BootMillis;
use bascule_model::uid::{ControlIndex, Uid};
use bascule_view::View;

use crate::code::DeadLetterCode;
use crate::kind::TargetPorts;
use crate::limits::SINKS_LIMIT_COUNT;
use crate::outcome::AttemptOutcome;
use crate::sinks;

/// The clients, by the uid and the last change of their connection.
#[derive(Default)]
pub(super) struct Clients(Mutex<HashMap<Key, Client<Http>>>);

type Key = (Uid, ControlIndex);

struct Client<H> {
    http: H,
    account: AccountId,
    used: BootMillis,
}

impl Clients {
    /// Returns the connection's own client, or the node's if it has no TLS settings.
    pub(super) fn get(
        &self,
        ports: &TargetPorts,
        stored: &bascule_view::Connection,
        connection: &Connection,
        endpoint: &str,
    ) -> Result<Http, AttemptOutcome> {
        if connection.tls.is_empty() {
            return Ok(ports.http_for(endpoint, stored.account));
        }
        if endpoint.starts_with(PLAIN_HTTP) {
            let name = &connection.name;
            let message = format!("connection `{name}` has TLS settings, so the endpoint must begin with `https://`");
            return Err(AttemptOutcome::failed(DeadLetterCode::ConnectionFailure, message));
        }
        let (key, mut clients) = ((stored.uid, stored.changed_at), self.0.lock());
        let now = ports.clock.boot();
        if let Some(client) = clients.get_mut(&key) {
            client.used = now;
            return Ok(client.http.clone());
        }
        let http = ports.outbound.for_account(stored.account).http(&sinks::tls(&ports.outbound, connection)?);
        keep(&mut clients, key, Client { http: http.clone(), account: stored.account, used: now });
        Ok(http)
    }

    /// Drops the clients, and with them the private keys, of connections that changed or whose key is not enabled.
    pub(super) fn forget_changed(&self, view: &View) {
        self.0.lock().retain(|(uid, changed_at), _| {
            let is_readable = view.keys.key_of(*uid).is_none_or(|key| key.check_enabled().is_ok());
            is_readable && view.connection_by_uid(*uid).is_some_and(|stored| stored.changed_at == *changed_at)
        });
    }
}

fn keep<H>(clients: &mut HashMap<Key, Client<H>>, key: Key, client: Client<H>) {
    if clients.len() >= SINKS_LIMIT_COUNT
        && let Some(oldest) = shares::to_evict(clients.iter().map(|(key, it)| (it.account, it.used, *key)))
    {
        clients.remove(&oldest);
    }
    clients.insert(key, client);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_clients_of_one_account_do_not_evict_the_older_one_of_another() {
        let (mut clients, key) = (HashMap::new(), |number| (Uid(number), ControlIndex(1)));
        for number in 0..=SINKS_LIMIT_COUNT as u64 {
            let account = AccountId::from_number(number.min(1)).unwrap();
            keep(&mut clients, key(number), Client { http: (), account, used: BootMillis(number) });
        }
        assert_eq!([0, 1, 2].map(|number| clients.contains_key(&key(number))), [true, false, true]);
    }
}
