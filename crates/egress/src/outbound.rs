//! Opens connections: resolves the host once, checks every address, and dials only those, directly or through a proxy.

use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use std::{future, io};

use http::Uri;
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::client::legacy::connect::dns::Name;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tower::{Service, service_fn};

use bascule_model::ambient::{Clock, PortFuture, Spawn};
use bascule_model::name::AccountId;
use bascule_pki::client::OutboundConfig;
use bascule_pki::external::{Tls, TlsSettings};

use crate::address::Address;
use crate::failure::Failure;
use crate::http::{Http, Protocol};
use crate::kept_connections::KeptConnections;
use crate::limits::{CONNECT_LIMIT_MS, HTTP_KEPT_LIMIT_CONNECTIONS, PROXY_LIMIT_ADDRESSES};
use crate::proxy::{self, Proxy};
use crate::resolver::{Resolve, SystemResolver};
use crate::rules::{Dialer, Egress};
use crate::stream::{Stream, Transport};

const CONNECT_LIMIT: Duration = Duration::from_millis(CONNECT_LIMIT_MS);

/// How a connection is protected.
#[derive(Debug, Clone)]
pub enum Security {
    /// Not at all. Only for private addresses that the operator allows.
    Plaintext,
    /// By TLS.
    Tls(Tls),
}

/// Tells whether an account gets only the ranges that name it.
pub type IsIsolated = Box<dyn Fn(AccountId) -> bool + Send + Sync>;

/// Opens connections to the addresses that its rules allow.
#[derive(Clone)]
pub struct Outbound {
    roots: OutboundConfig,
    rules: Arc<Egress>,
    /// Where webhooks may be called without TLS.
    http_rules: Arc<Egress>,
    proxy: Option<Arc<Proxy>>,
    /// The account that the connections are for.
    pub(crate) account: Option<AccountId>,
    /// Shared by all copies, and set once the node has a view.
    is_isolated: Arc<OnceLock<IsIsolated>>,
    resolver: Arc<dyn Resolve>,
    pub(crate) clock: Arc<dyn Clock>,
    spawn: Arc<dyn Spawn>,
    pub(crate) kept: Arc<KeptConnections>,
}

impl Outbound {
    /// Uses the system's resolver. `roots` verifies servers, unless a connection has its own CAs.
    #[must_use]
    pub fn new(roots: OutboundConfig, rules: Egress, clock: Arc<dyn Clock>, spawn: Arc<dyn Spawn>) -> Self {
        let resolver = Arc::new(SystemResolver::new(Arc::clone(&spawn)));
        let kept = KeptConnections::new(HTTP_KEPT_LIMIT_CONNECTIONS);
        let (rules, http_rules) = (Arc::new(rules), Arc::default());
        Self {
            roots,
            rules,
            http_rules,
            proxy: None,
            account: None,
            is_isolated: Arc::default(),
            resolver,
            clock,
            spawn,
            kept,
        }
    }

    /// Replaces the limit on the HTTP connections that stay open between calls.
    #[must_use]
    pub fn with_kept_connections(self, limit: usize) -> Self {
        Self { kept: KeptConnections::new(limit), ..self }
    }

    /// Replaces the CAs that verify servers.
    #[must_use]
    pub fn with_roots(self, roots: OutboundConfig) -> Self {
        Self { roots, ..self }
    }

    /// Replaces the proxy.
    #[must_use]
    pub fn with_proxy(self, proxy: Option<Arc<Proxy>>) -> Self {
        Self { proxy, ..self }
    }

    /// Replaces the resolver.
    #[must_use]
    pub fn with_resolver(self, resolver: Arc<dyn Resolve>) -> Self {
        Self { resolver, ..self }
    }

    /// Replaces the rules.
    #[must_use]
    pub fn with_rules(self, rules: Egress) -> Self {
        Self { rules: Arc::new(rules), ..self }
    }

    /// Sets the rules of [`Self::plain_http`]. Without any, it reaches nothing.
    #[must_use]
    pub fn with_http_rules(self, rules: Egress) -> Self {
        Self { http_rules: Arc::new(rules.within(&self.rules)), ..self }
    }

    /// Lets the cluster's settings decide which accounts are isolated, in this instance and all its copies.
    pub fn connect_settings(&self, is_isolated: IsIsolated) {
        self.is_isolated.get_or_init(|| is_isolated);
    }

    fn dialer(&self) -> Dialer {
        let is_isolated = self.account.zip(self.is_isolated.get()).is_some_and(|(account, is)| is(account));
        Dialer { account: self.account, is_isolated }
    }

    /// The rules of [`Self::plain_http`].
    #[must_use]
    pub fn http_rules(&self) -> Arc<Egress> {
        Arc::clone(&self.http_rules)
    }

    /// An HTTP/1.1 client for webhooks without TLS. A range that is allowed for other connections is not enough for it.
    #[must_use]
    pub fn plain_http(&self) -> Http {
        Self { rules: self.http_rules(), ..self.clone() }.http(&Security::Plaintext)
    }

    /// Also allows the ranges that the rules reserve for `account`, and counts lookups of names for it.
    #[must_use]
    pub fn for_account(&self, account: AccountId) -> Self {
        Self { account: Some(account), ..self.clone() }
    }

    pub(crate) fn named(&self, account: AccountId) -> Option<AccountId> {
        self.rules.names(account).then_some(account)
    }

    /// Spawns the tasks that serve connections.
    #[must_use]
    pub fn spawn(&self) -> &Arc<dyn Spawn> {
        &self.spawn
    }

    /// A TLS client with these settings. It trusts the node's roots unless they name CAs.
    ///
    /// # Errors
    /// Fails if a certificate, the key or the server name is invalid.
    pub fn tls(&self, settings: &TlsSettings<'_>) -> Result<Tls, bascule_pki::error::Error> {
        Tls::new(&self.roots, settings, &self.clock)
    }

    /// An HTTP/1.1 client with the node's roots and no client certificate.
    #[must_use]
    pub fn https(&self) -> Http {
        self.http(&Security::Tls(Tls::from(Arc::clone(&self.roots))))
    }

    /// An HTTP/1.1 client with its own pool. URLs must be `http://` for plain text, and `https://` for TLS.
    #[must_use]
    pub fn http(&self, security: &Security) -> Http {
        Http::new(self, security.clone(), Protocol::Http1)
    }

    /// An HTTP/2 client, which keeps one connection to each host.
    #[must_use]
    pub fn http2(&self, security: &Security) -> Http {
        let security = match security {
            Security::Plaintext => Security::Plaintext,
            Security::Tls(tls) => Security::Tls(tls.for_http2()),
        };
        Http::new(self, security, Protocol::Http2)
    }

    /// Opens a connection.
    ///
    /// # Errors
    /// Fails if any address of the host is forbidden, none can be reached, or the TLS handshake fails.
    pub fn connect<'a>(&'a self, to: &'a Address, security: &'a Security) -> PortFuture<'a, Result<Stream, Failure>> {
        Box::pin(async move {
            if let Security::Tls(tls) = security {
                let stream = self.connect_before_tls(to).await?;
                return self.start_tls(stream, to, tls).await;
            }
            let addresses = self.plaintext_addresses(to).await.map_err(|failure| match failure {
                Failure::Forbidden(_) | Failure::PrivateAddress(_) | Failure::PlaintextForbidden
                    if Arc::ptr_eq(&self.rules, &self.http_rules) =>
                {
                    Failure::HttpForbidden
                }
                other => other,
            })?;
            Ok(Stream::new(Transport::Tcp(self.reach(to, addresses).await?)))
        })
    }

    async fn plaintext_addresses(&self, to: &Address) -> Result<Vec<SocketAddr>, Failure> {
        let addresses = self.checked_addresses(to).await?;
        let are_allowed = addresses.iter().all(|address| self.rules.allows_plaintext(*address, self.dialer()));
        if are_allowed { Ok(addresses) } else { Err(Failure::PlaintextForbidden) }
    }

    /// Opens a connection for a protocol that greets in plain text. Write nothing to it before [`Self::start_tls`].
    ///
    /// # Errors
    /// Fails if any address of the host is forbidden, or none can be reached.
    pub async fn connect_before_tls(&self, to: &Address) -> Result<Stream, Failure> {
        Ok(Stream::new(Transport::Tcp(self.connect_tcp(to).await?)))
    }

    /// Opens a connection for a caller that performs its own TLS handshake.
    ///
    /// # Errors
    /// Fails if any address of the host is forbidden, or none can be reached.
    pub async fn connect_tcp(&self, to: &Address) -> Result<TcpStream, Failure> {
        match self.proxy_for(to).filter(|proxy| proxy.names.has_name(&to.host)) {
            Some(proxy) => self.tunnel(proxy, vec![to.clone()]).await,
            None => self.reach(to, self.checked_addresses(to).await?).await,
        }
    }

    /// Performs the TLS handshake on a stream from [`Self::connect_before_tls`].
    ///
    /// # Errors
    /// Fails if the handshake fails or times out.
    pub async fn start_tls(&self, stream: Stream, to: &Address, tls: &Tls) -> Result<Stream, Failure> {
        let Transport::Tcp(tcp) = stream.transport else { return Err(Failure::because("it already uses TLS")) };
        let handshake = timeout(CONNECT_LIMIT, Box::pin(tls.connect(tcp, &to.host)));
        Ok(Stream::new(Transport::Tls(handshake.await.map_err(|_| Failure::Timeout)??)))
    }

    async fn checked_addresses(&self, to: &Address) -> Result<Vec<SocketAddr>, Failure> {
        if to.port == 0 {
            return Err(Failure::because("0 is not a valid port"));
        }
        let check = |address| self.rules.check(SocketAddr::new(address, to.port), self.dialer());
        if let Ok(literal) = to.host.parse::<IpAddr>() {
            check(literal).map_err(|_| Failure::PrivateAddress(literal))?;
            return Ok(vec![SocketAddr::new(literal, to.port)]);
        }
        // The system also reads `0x7f.1` as an address. Such spellings take this path, and their result is checked.
        let found = self.look_up(&to.host).await.map_err(|failure| match self.proxy_for(to) {
            Some(_) => Failure::Connection(format!(
                "{failure}. If only the node's proxy can look up this name, list its domain in `proxy.names`"
            )),
            None => failure,
        })?;
        for address in &found {
            check(*address).map_err(|forbidden| Failure::Forbidden(forbidden.to_string()))?;
        }
        Ok(found.into_iter().map(|address| SocketAddr::new(address, to.port)).collect())
    }

    async fn look_up(&self, name: &str) -> Result<Vec<IpAddr>, Failure> {
        let found = timeout(CONNECT_LIMIT, self.resolver.resolve(name, self.account)).await;
        found.map_err(|_| Failure::because("the DNS lookup timed out"))?.map_err(|error| {
            tracing::debug!(%error, name, "a DNS lookup failed");
            Failure::because(&format!("DNS has no address for `{name}`. Check its spelling, and the node's DNS server"))
        })
    }

    fn proxy_for(&self, to: &Address) -> Option<&Proxy> {
        self.proxy.as_deref().filter(|proxy| !proxy.bypass.has_name(&to.host))
    }

    /// Connects to one of the checked addresses of `to`. A proxy gets the address too, since its own lookup of the name
    /// could give another.
    async fn reach(&self, to: &Address, addresses: Vec<SocketAddr>) -> Result<TcpStream, Failure> {
        let Some(proxy) = self.proxy_for(to) else { return dial(addresses).await };
        let (direct, mut others): (Vec<_>, Vec<_>) = addresses.into_iter().partition(|it| proxy.bypasses(it.ip()));
        if !direct.is_empty() {
            return dial(direct).await;
        }
        // The resolver's order follows this machine's routes, and more proxies have IPv4 than IPv6.
        others.sort_by_key(SocketAddr::is_ipv6);
        let literal = |address: &SocketAddr| Address { host: address.ip().to_canonical().to_string(), port: to.port };
        self.tunnel(proxy, others.iter().take(PROXY_LIMIT_ADDRESSES).map(literal).collect()).await
    }

    /// Opens a tunnel to the first of `hosts` that the proxy can reach.
    async fn tunnel(&self, proxy: &Proxy, hosts: Vec<Address>) -> Result<TcpStream, Failure> {
        let mut failure = Failure::because("the host has no address");
        for host in hosts {
            let dialed = self.dial_proxy(&proxy.address).await;
            let mut tcp = dialed.map_err(|cause| proxy::failure(&format!("cannot be reached: {cause}")))?;
            failure = match timeout(CONNECT_LIMIT, proxy.ask(&mut tcp, &host)).await {
                Ok(Ok(200..=299)) => return Ok(tcp),
                Ok(Ok(status @ 500..)) => proxy::refusal(status),
                Ok(Ok(status)) => return Err(proxy::refusal(status)),
                Ok(Err(failure)) => return Err(failure),
                Err(_) => Failure::Timeout,
            };
        }
        Err(failure)
    }

    /// The operator has chosen this address, so the rules do not apply to it.
    async fn dial_proxy(&self, Address { host, port }: &Address) -> Result<TcpStream, Failure> {
        let addresses = match host.parse() {
            Ok(literal) => vec![literal],
            Err(_) => self.look_up(host).await?,
        };
        dial(addresses.into_iter().map(|address| SocketAddr::new(address, *port)).collect()).await
    }
}

/// Connects to the first address that answers. Hyper's connector races IPv6 and IPv4, and gives each address a share of
/// the time. It is given a fixed list, so it never sees the real host.
async fn dial(addresses: Vec<SocketAddr>) -> Result<TcpStream, Failure> {
    let fixed = service_fn(move |_: Name| future::ready(Ok::<_, io::Error>(addresses.clone().into_iter())));
    let mut connector = HttpConnector::new_with_resolver(fixed);
    connector.set_nodelay(true);
    connector.set_connect_timeout(Some(CONNECT_LIMIT));
    match connector.call(Uri::from_static("http://checked.invalid")).await {
        Ok(tcp) => Ok(tcp.into_inner()),
        Err(error) => Err(Failure::of(&error)),
    }
}
