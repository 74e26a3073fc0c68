//! A browser without scripts for the console on loopback: it keeps a cookie, follows links and sends forms.

use std::net::SocketAddr;

use anyhow::{Context as _, ensure};
use bascule_api::admin::v1::CreateConsoleLinkRequest;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::http1;
use hyper::{HeaderMap, Request};
use hyper_util::rt::TokioIo;
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::Outcome;
use crate::client::Client;
use crate::wait::WAIT_TIMEOUT;

/// A response of the console.
#[derive(Debug)]
pub struct Page {
    /// The path and query that it was asked for.
    pub url: String,
    /// The HTTP status.
    pub status: u16,
    /// The headers.
    pub headers: HeaderMap,
    /// The body.
    pub html: String,
}

fn unescape(html: &str) -> String {
    html.replace("&lt;", "<").replace("&gt;", ">").replace("&quot;", "\"").replace("&amp;", "&")
}

fn without_tags(html: &str) -> String {
    unescape(&html.split('<').map(|part| part.split_once('>').map_or(part, |(_, text)| text)).collect::<String>())
}

fn between<'a>(text: &'a str, start: &str, end: &str) -> Option<&'a str> {
    Some(text.split_once(start)?.1.split_once(end)?.0)
}

impl Page {
    /// The text that a person sees, without the menu.
    #[must_use]
    pub fn text(&self) -> String {
        without_tags(self.html.find("<main").map_or(&self.html, |start| &self.html[start..]))
    }

    /// Fails unless the page shows `text`.
    ///
    /// # Errors
    /// Quotes the page.
    pub fn ensure_shows(&self, text: &str) -> Outcome {
        ensure!(self.text().contains(text), "{} does not show `{text}`:\n{}", self.url, self.text());
        Ok(())
    }

    /// The label and URL of each link.
    pub fn links(&self) -> impl Iterator<Item = (String, String)> {
        let link =
            |rest: &str| Some((without_tags(between(rest, ">", "</a>")?), unescape(between(rest, "href=\"", "\"")?)));
        self.html.split("<a ").skip(1).filter_map(link)
    }

    /// The URL of the first link with this label.
    ///
    /// # Errors
    /// Fails if there is none.
    pub fn link(&self, label: &str) -> Outcome<String> {
        let found = self.links().find_map(|(text, url)| (text == label).then_some(url));
        found.with_context(|| format!("{} has no link `{label}`:\n{}", self.url, self.text()))
    }

    /// The first CLI command on the page.
    ///
    /// # Errors
    /// Fails if there is none.
    pub fn command(&self) -> Outcome<String> {
        between(&self.html, "<pre class=\"command\">", "</pre>").map(unescape).context("the page shows no command")
    }

    /// The value of a hidden field; empty if there is none.
    #[must_use]
    pub fn hidden(&self, name: &str) -> &str {
        between(&self.html, &format!("name=\"{name}\" value=\""), "\"").unwrap_or_default()
    }
}

/// Returns a new link with which a browser acts as this client.
///
/// # Errors
/// Fails if the call is rejected.
pub async fn link_for(client: &Client) -> Outcome<String> {
    let response = client.session().console().create_console_link(CreateConsoleLinkRequest {}).await?;
    Ok(response.into_inner().url.context("a response without a link")?.value)
}

/// A browser with its cookie.
#[derive(Debug, Clone)]
pub struct Browser {
    address: SocketAddr,
    /// The name and the value of its cookie.
    pub cookie: String,
    /// The start of its session's URLs. Requests get it, and links and redirects are shown without it.
    pub session_path: String,
}

impl Browser {
    /// Logs in with a new link of this client.
    ///
    /// # Errors
    /// Fails if there is no link, or it does not lead to a session.
    pub async fn of(client: &Client) -> Outcome<Self> {
        let (browser, page) = Self::open(&link_for(client).await?).await?;
        ensure!(page.status == 303, "the login failed: {}", page.text());
        Ok(browser)
    }

    /// Opens a link, presses its button, and returns the response to that.
    ///
    /// # Errors
    /// Fails if the link is malformed or the console does not answer.
    pub async fn open(link: &str) -> Outcome<(Self, Page)> {
        let (address, token) = link.trim_start_matches("http://").split_once("/login?token=").context("no link")?;
        let mut browser = Self { address: address.parse()?, cookie: String::new(), session_path: String::new() };
        browser.get(&format!("/login?token={token}")).await?;
        let page = browser.send("/login", Some(&[("token", token)]), &[]).await?;
        let cookie = page.headers.get("set-cookie").map(|value| value.to_str()).transpose()?.unwrap_or_default();
        cookie.split(';').next().unwrap_or_default().clone_into(&mut browser.cookie);
        let first_page = page.headers.get("location").map(|value| value.to_str()).transpose()?.unwrap_or_default();
        first_page.trim_end_matches('/').clone_into(&mut browser.session_path);
        Ok((browser, page))
    }

    /// The same browser at the console of the client's node, as after a load balancer has moved it.
    ///
    /// # Errors
    /// Fails if that node has no console.
    pub async fn at_node_of(&self, client: &Client) -> Outcome<Self> {
        let link = link_for(client).await?;
        let address = between(&link, "http://", "/login").context("no link")?.parse()?;
        Ok(Self { address, ..self.clone() })
    }

    /// Loads a page.
    ///
    /// # Errors
    /// Fails if the console does not answer.
    pub async fn get(&self, url: &str) -> Outcome<Page> {
        self.send(url, None, &[]).await
    }

    /// Follows a link of a page.
    ///
    /// # Errors
    /// Fails if there is no such link.
    pub async fn click(&self, page: &Page, label: &str) -> Outcome<Page> {
        self.get(&page.link(label)?).await
    }

    /// Sends the page's form with these fields.
    ///
    /// # Errors
    /// Fails if the console does not answer.
    pub async fn submit(&self, page: &Page, fields: &[(&str, &str)]) -> Outcome<Page> {
        let hidden = ["form_token", "form_id", "shown"].map(|name| (name, page.hidden(name)));
        self.send(&page.url, Some(&[fields, &hidden].concat()), &[]).await
    }

    /// Confirms the page's action, and returns the page that follows.
    ///
    /// # Errors
    /// Fails if the action does.
    pub async fn confirm(&self, page: &Page, fields: &[(&str, &str)]) -> Outcome<Page> {
        let sent = self.submit(page, &[fields, &[("confirm", "yes")]].concat()).await?;
        let next = sent.headers.get("location").with_context(|| format!("{} failed: {}", page.url, sent.text()))?;
        self.get(next.to_str()?.strip_prefix(&self.session_path).context("the redirect leaves the session")?).await
    }

    /// Opens a connection, and asks it for a page that does not exist. The connection stays open with the result.
    ///
    /// # Errors
    /// Fails if the console refuses the connection.
    pub async fn hold_connection(&self) -> Outcome<http1::SendRequest<Full<Bytes>>> {
        let request = Request::get(format!("{}/absent", self.session_path));
        let request = request.header("host", "localhost").header("cookie", &self.cookie).body(Full::default())?;
        let (mut sender, connection) = http1::handshake(TokioIo::new(self.connect().await?)).await?;
        tokio::spawn(connection);
        let (head, body) = timeout(WAIT_TIMEOUT, sender.send_request(request)).await??.into_parts();
        let html = String::from_utf8(body.collect().await?.to_bytes().into())?;
        ensure!(head.status == 404, "{}", without_tags(&html));
        Ok(sender)
    }

    /// Opens a connection, and sends nothing.
    ///
    /// # Errors
    /// Fails if the console does not listen.
    pub async fn connect(&self) -> Outcome<TcpStream> {
        Ok(TcpStream::connect(self.address).await?)
    }

    /// Sends one request on a new connection: a POST if there is a form.
    ///
    /// # Errors
    /// Fails if the console does not answer.
    pub async fn send(&self, url: &str, form: Option<&[(&str, &str)]>, headers: &[(&str, &str)]) -> Outcome<Page> {
        let whole = format!("{}{url}", self.session_path);
        let mut request = if form.is_some() { Request::post(whole) } else { Request::get(whole) };
        for (name, value) in [("host", "localhost"), ("cookie", &self.cookie)].iter().chain(headers) {
            request = request.header(*name, *value);
        }
        let escaped = |text: &str| text.bytes().map(|byte| format!("%{byte:02X}")).collect::<String>();
        let fields: Vec<_> =
            form.into_iter().flatten().map(|(name, value)| format!("{name}={}", escaped(value))).collect();
        let request = request.body(Full::new(Bytes::from(fields.join("&"))))?;
        let exchange = async {
            let (mut sender, connection) =
                http1::handshake(TokioIo::new(TcpStream::connect(self.address).await?)).await?;
            tokio::spawn(connection);
            let (head, body) = sender.send_request(request).await?.into_parts();
            let html = String::from_utf8(body.collect().await?.to_bytes().into())?;
            let own = format!("=\"{}/", self.session_path);
            let of_session = html.split_once("data-session=\"valid\"").unwrap_or_default().1.replace("value=\"", "");
            ensure!(!of_session.replace(&own, "").contains("=\"/"), "a link of {url} leaves the session");
            let html = html.replace(&own, "=\"/");
            Ok(Page { url: url.to_owned(), status: head.status.as_u16(), headers: head.headers, html })
        };
        timeout(WAIT_TIMEOUT, Box::pin(exchange)).await.context("the console did not answer in time")?
    }
}
