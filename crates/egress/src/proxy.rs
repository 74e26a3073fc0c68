//! An HTTP proxy: which connections use it, and how a tunnel through it is opened.
//!
//! The first rule that fits a host applies:
//!
//! - A host in a domain of `proxy.bypass` is called directly.
//! - For a host in a domain of `proxy.names`, the proxy gets the name, even if the address is private.
//! - A host with an address in `proxy.bypass` is called directly. So is a link-local address, and loopback unless the
//!   proxy is on loopback too.
//! - For any other host, the proxy gets an address that the node has looked up and checked.
//!
//! A destination without TLS always needs a checked address. The metadata services of EC2 and ECS are never called
//! through the proxy. `HTTPS_PROXY` is not read, because a variable that is set for the whole machine must not redirect
//! deliveries.

use std::net::IpAddr;
use std::sync::Arc;

use base64::prelude::{BASE64_STANDARD, Engine};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use bascule_model::connection::Secret;

use crate::address::Address;
use crate::failure::Failure;
use crate::host_list::HostList;
use crate::limits::PROXY_RESPONSE_LIMIT_BYTES;

/// The proxy for outbound connections.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Proxy {
    pub(crate) address: Address,
    /// The hosts that are called directly.
    pub(crate) bypass: HostList,
    /// The domains whose names the proxy looks up. For all others it gets an address that the node has checked.
    pub(crate) names: HostList,
    /// The value of `Proxy-Authorization`.
    authorization: Option<Secret>,
    newest_login: Option<NewestLogin>,
}

/// Reads the login as it is now.
#[derive(Clone)]
struct NewestLogin(Arc<dyn Fn() -> Option<Secret> + Send + Sync>);

impl std::fmt::Debug for NewestLogin {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        out.write_str("NewestLogin")
    }
}

impl PartialEq for NewestLogin {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
    }
}

impl Eq for NewestLogin {}

fn authorization(login: &str) -> Result<Secret, &'static str> {
    if !login.contains(':') || login.contains(char::is_control) {
        return Err("it must be one line of the form `USER:PASSWORD`");
    }
    Ok(Secret::new(format!("Basic {}", BASE64_STANDARD.encode(login))))
}

impl Proxy {
    /// A proxy without a login.
    ///
    /// # Errors
    /// Says what is wrong with `url`, without quoting it, because it may contain a password.
    pub fn new(url: &str, bypass: HostList, names: HostList) -> Result<Self, &'static str> {
        if url.contains('@') {
            return Err("must not contain a login. Put `USER:PASSWORD` in the file `proxy.login_file`");
        }
        let rest = match url.split_once("://") {
            Some((scheme, rest)) if scheme.eq_ignore_ascii_case("http") => rest,
            Some(_) => return Err("must start with `http://`. Proxies with TLS or SOCKS are not supported"),
            None => url,
        };
        let address = rest.strip_suffix('/').unwrap_or(rest).parse();
        Ok(Self {
            address: address.map_err(|_| "must be `http://HOST:PORT`")?,
            bypass,
            names,
            authorization: None,
            newest_login: None,
        })
    }

    /// Adds a login for HTTP Basic authentication.
    ///
    /// # Errors
    /// Fails unless `login` is one line of the form `USER:PASSWORD`.
    pub fn with_login(self, login: &str) -> Result<Self, &'static str> {
        Ok(Self { authorization: Some(authorization(login)?), ..self })
    }

    /// Calls `read` for each new tunnel, so that a changed password needs no restart. If that gives no valid login, the
    /// one of [`Self::with_login`] is used.
    #[must_use]
    pub fn with_newest_login(self, read: impl Fn() -> Option<Secret> + Send + Sync + 'static) -> Self {
        Self { newest_login: Some(NewestLogin(Arc::new(read))), ..self }
    }

    /// Whether `address` is called directly. On another machine, a loopback or link-local address would mean another
    /// service than the one that the rules allow.
    pub(crate) fn bypasses(&self, address: IpAddr) -> bool {
        let is_on_this_machine = || {
            let host = &self.address.host;
            host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|own: IpAddr| own.is_loopback())
        };
        self.bypass.has_address(address)
            || match address.to_canonical() {
                local if local.is_loopback() || local.is_unspecified() => !is_on_this_machine(),
                IpAddr::V4(address) => address.is_link_local(),
                IpAddr::V6(address) => address.is_unicast_link_local(),
            }
    }

    /// Asks for a tunnel to `to` on a new connection to the proxy, and returns the response's status.
    pub(crate) async fn ask(
        &self,
        stream: &mut (impl AsyncRead + AsyncWrite + Unpin),
        to: &Address,
    ) -> Result<u16, Failure> {
        let newest = self.newest_login.as_ref().and_then(|read| authorization(read.0()?.reveal()).ok());
        let login = newest
            .as_ref()
            .or(self.authorization.as_ref())
            .map(|value| format!("Proxy-Authorization: {}\r\n", value.reveal()));
        let request = format!("CONNECT {to} HTTP/1.1\r\nHost: {to}\r\n{}\r\n", login.unwrap_or_default());
        let closed = |_| failure("closed the connection without a response");
        stream.write_all(request.as_bytes()).await.map_err(closed)?;
        // Byte by byte, because what follows belongs to the service, which may speak first.
        let mut head = Vec::new();
        while !head.ends_with(b"\n\r\n") && !head.ends_with(b"\n\n") {
            if head.len() == PROXY_RESPONSE_LIMIT_BYTES {
                return Err(failure(&format!("sent more than {PROXY_RESPONSE_LIMIT_BYTES} bytes of headers")));
            }
            head.push(stream.read_u8().await.map_err(closed)?);
        }
        status_of(&head).ok_or_else(|| failure("did not respond with HTTP. Check `proxy.url`"))
    }
}

fn status_of(head: &[u8]) -> Option<u16> {
    let mut words = head.strip_prefix(b"HTTP/1.")?.split(u8::is_ascii_whitespace);
    std::str::from_utf8(words.nth(1)?).ok()?.parse().ok()
}

/// A target's owner may see the message, so it names no address.
pub(crate) fn failure(what: &str) -> Failure {
    Failure::Connection(format!("the node's outbound proxy {what}"))
}

/// Explains a status that is not a success.
pub(crate) fn refusal(status: u16) -> Failure {
    let why = match status {
        401 | 407 => "refused the node's login. Check `proxy.login_file`",
        400..=499 => "does not allow this host or port. If it allows only names, list the domain in `proxy.names`",
        _ => "cannot reach the endpoint",
    };
    failure(&format!("responded with HTTP status {status}: it {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proxy(url: &str) -> Result<Proxy, &'static str> {
        Proxy::new(url, HostList::parse(&["10.0.0.0/8".to_owned()]).unwrap(), HostList::default())
    }

    #[test]
    fn a_url_has_a_host_a_port_and_no_login() {
        for url in ["http://proxy.test:3128", "HTTP://proxy.test:3128/", "proxy.test:3128"] {
            assert_eq!(proxy(url).unwrap().address.to_string(), "proxy.test:3128");
        }
        for (url, expected) in [
            ("http://me:word@proxy.test:3128", "`proxy.login_file`"),
            ("https://proxy.test:3128", "TLS or SOCKS"),
            ("socks5://proxy.test:1080", "TLS or SOCKS"),
            ("http://proxy.test", "HOST:PORT"),
            ("http://proxy.test:3128/proxy.pac", "HOST:PORT"),
        ] {
            assert!(proxy(url).unwrap_err().contains(expected), "{url}");
        }
    }

    #[test]
    fn a_login_is_one_line_and_stays_out_of_debug_output() {
        let with = |login| proxy("proxy.test:1").unwrap().with_login(login);
        assert!(with("word").is_err() && with("me:word\nyou:word").is_err());
        assert!(!format!("{:?}", with("me:word").unwrap()).contains(&BASE64_STANDARD.encode("me:word")));
    }

    #[test]
    fn local_addresses_are_never_sent_to_another_machine() {
        for (address, of_remote, of_local) in [
            ("1.1.1.1", false, false),
            ("192.168.0.1", false, false),
            ("10.0.0.1", true, true),
            ("127.0.0.1", true, false),
            ("::ffff:127.0.0.1", true, false),
            ("::1", true, false),
            ("0.0.0.0", true, false),
            ("169.254.0.1", true, true),
            ("fe80::1", true, true),
        ] {
            let bypasses = |url| proxy(url).unwrap().bypasses(address.parse().unwrap());
            assert_eq!([bypasses("proxy.test:1"), bypasses("127.0.0.1:1")], [of_remote, of_local], "{address}");
        }
    }

    #[tokio::test]
    async fn a_tunnel_uses_the_newest_valid_login() {
        for (newest, expected) in [(Some("me:new"), "me:new"), (Some("half"), "me:old"), (None, "me:old")] {
            let proxy = proxy("proxy.test:1").unwrap().with_login("me:old").unwrap();
            let proxy = proxy.with_newest_login(move || newest.map(|it| Secret::new(it.to_owned())));
            let mut stream = tokio::io::join(&b"HTTP/1.1 200 OK\r\n\r\n"[..], Vec::new());
            proxy.ask(&mut stream, &"a.test:443".parse().unwrap()).await.unwrap();
            let sent = String::from_utf8(stream.into_inner().1).unwrap();
            assert!(sent.contains(&BASE64_STANDARD.encode(expected)), "{newest:?}");
        }
    }

    #[tokio::test]
    async fn only_the_head_of_the_response_is_read() {
        let endless = format!("HTTP/1.1 200 OK\r\n{}", "a: b\r\n".repeat(PROXY_RESPONSE_LIMIT_BYTES));
        let proxy = proxy("proxy.test:1").unwrap().with_login("me:word").unwrap();
        for (response, expected) in [
            ("HTTP/1.1 200 Connection established\r\nVia: a\r\n\r\nINFO", Ok(200)),
            ("HTTP/1.0 407\n\nINFO", Ok(407)),
            ("SSH-2.0 200\r\n\r\n", Err("did not respond with HTTP")),
            ("HTTP/1.1 200 OK\r\n", Err("closed the connection")),
            (&endless, Err("bytes of headers")),
        ] {
            let mut stream = tokio::io::join(response.as_bytes(), Vec::new());
            let status = proxy.ask(&mut stream, &"[fd00::1]:443".parse().unwrap()).await;
            let (rest, sent) = stream.into_inner();
            let head = "CONNECT [fd00::1]:443 HTTP/1.1\r\nHost: [fd00::1]:443\r\n";
            assert_eq!(sent, format!("{head}Proxy-Authorization: Basic bWU6d29yZA==\r\n\r\n").as_bytes());
            match expected {
                Ok(expected) => assert_eq!((status, rest), (Ok(expected), &b"INFO"[..])),
                Err(expected) => assert!(status.unwrap_err().to_string().contains(expected), "{expected}"),
            }
        }
    }
}
