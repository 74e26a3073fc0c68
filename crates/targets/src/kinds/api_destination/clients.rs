//! Keeps an HTTP client for each connection with TLS settings, so that no other connection uses its sockets.

use std::collections::HashMap;

use parking_lot::Mutex;

use bascule_egress::Http;
use bascule_model::connection::Connection;
use bascule_model::name::AccountId;
use bascule_model::shares;
use bascule_model::time::BootMillis;
use bascule_model::uid::{ControlIndex, Uid};
use bascule_view::View;

use crate::kind::TargetPorts;
use crate::limits::SINKS_LIMIT_COUNT;
use crate::outcome::AttemptOutcome;
use crate::sinks;

/// The clients, by the uid and the last change of their connection.
#[derive(Default)]
pub(super) struct Clients(Mutex<HashMap<(Uid, ControlIndex), Client>>);

struct Client {
    http: Http,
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
    ) -> Result<Http, AttemptOutcome> {
        if connection.tls.is_empty() {
            return Ok(ports.http.for_account(stored.account));
        }
        let (key, mut clients) = ((stored.uid, stored.changed_at), self.0.lock());
        let now = ports.clock.boot();
        if let Some(client) = clients.get_mut(&key) {
            client.used = now;
            return Ok(client.http.clone());
        }
        let http = ports.outbound.for_account(stored.account).http(&sinks::tls(&ports.outbound, connection)?);
        if clients.len() >= SINKS_LIMIT_COUNT
            && let Some(oldest) = shares::to_evict(clients.iter().map(|(key, it)| (it.account, it.used, *key)))
        {
            clients.remove(&oldest);
        }
        clients.insert(key, Client { http: http.clone(), account: stored.account, used: now });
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
