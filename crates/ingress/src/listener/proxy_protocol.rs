//! Learns a client's address from the PROXY protocol header, version 1 or 2, that a load balancer sends first.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use ppp::{v1, v2};
use tokio::io::{AsyncRead, AsyncReadExt};

use bascule_policy::CidrBlock;

use crate::limits::PROXY_HEADER_LIMIT_BYTES;

/// The longest header of version 1.
const TEXT_LIMIT_BYTES: usize = 107;

/// The load balancers whose headers are believed.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TrustedProxies(Arc<[CidrBlock]>);

impl TrustedProxies {
    /// Parses addresses and ranges.
    ///
    /// # Errors
    /// Says which one is malformed, or would let every client name its own address.
    pub fn parse(ranges: &[String]) -> Result<Self, String> {
        let parse = |text: &String| match CidrBlock::read(text) {
            None => Err(format!("`{text}` is not an address or a range such as `10.0.0.0/24`")),
            Some(CidrBlock::V4(_, 0) | CidrBlock::V6(_, 0)) => {
                Err(format!("`{text}` would let every client choose its own address; list only the load balancers"))
            }
            Some(range) => Ok(range),
        };
        ranges.iter().map(parse).collect::<Result<_, _>>().map(Self)
    }

    pub(super) fn contains(&self, address: IpAddr) -> bool {
        self.0.iter().any(|range| range.contains(address))
    }
}

/// Why a connection has no usable header.
#[derive(Debug, thiserror::Error)]
pub(super) enum HeaderError {
    #[error("the connection does not start with a PROXY protocol header")]
    Missing,
    #[error("the PROXY protocol header is malformed")]
    Malformed,
    #[error("the PROXY protocol header has {0} bytes, but the limit is {PROXY_HEADER_LIMIT_BYTES}")]
    TooLong(usize),
    #[error("cannot read the PROXY protocol header: {0}")]
    Read(#[from] io::Error),
}

/// Reads the header and nothing after it. Returns `None` if it names no client, as in a health check.
pub(super) async fn read_client(stream: &mut (impl AsyncRead + Unpin)) -> Result<Option<SocketAddr>, HeaderError> {
    // No header is shorter than the signature of version 2.
    let mut header = vec![0; v2::PROTOCOL_PREFIX.len()];
    stream.read_exact(&mut header).await?;
    if header == v2::PROTOCOL_PREFIX {
        let mut fixed = [0; 4];
        stream.read_exact(&mut fixed).await?;
        header.extend(fixed);
        let (read, rest) = (header.len(), usize::from(u16::from_be_bytes([fixed[2], fixed[3]])));
        if read + rest > PROXY_HEADER_LIMIT_BYTES {
            return Err(HeaderError::TooLong(read + rest));
        }
        header.resize(read + rest, 0);
        stream.read_exact(&mut header[read..]).await?;
        return binary_client(&header);
    }
    if !header.starts_with(b"PROXY ") {
        return Err(HeaderError::Missing);
    }
    while !header.ends_with(b"\n") && header.len() < TEXT_LIMIT_BYTES {
        header.push(stream.read_u8().await?);
    }
    text_client(&header)
}

fn binary_client(header: &[u8]) -> Result<Option<SocketAddr>, HeaderError> {
    let header = v2::Header::try_from(header).map_err(|_| HeaderError::Malformed)?;
    match (header.command, header.addresses) {
        (v2::Command::Local, _) | (_, v2::Addresses::Unspecified | v2::Addresses::Unix(_)) => Ok(None),
        (_, v2::Addresses::IPv4(it)) => Ok(Some((it.source_address, it.source_port).into())),
        (_, v2::Addresses::IPv6(it)) => Ok(Some((it.source_address, it.source_port).into())),
    }
}

fn text_client(header: &[u8]) -> Result<Option<SocketAddr>, HeaderError> {
    if !header.is_ascii() || !header.ends_with(b"\r\n") {
        return Err(HeaderError::Malformed);
    }
    match v1::Header::try_from(header).map_err(|_| HeaderError::Malformed)?.addresses {
        v1::Addresses::Unknown => Ok(None),
        v1::Addresses::Tcp4(it) => Ok(Some((it.source_address, it.source_port).into())),
        v1::Addresses::Tcp6(it) => Ok(Some((it.source_address, it.source_port).into())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TEXT: &[u8] = b"PROXY TCP4 192.0.2.7 192.0.2.1 4000 6470\r\n";
    const FOUR: [u8; 12] = [192, 0, 2, 7, 192, 0, 2, 1, 0x0f, 0xa0, 0x19, 0x46];

    fn binary(command: u8, family: u8, body: &[u8]) -> Vec<u8> {
        [v2::PROTOCOL_PREFIX, &[command, family], &u16::try_from(body.len()).unwrap().to_be_bytes(), body].concat()
    }

    #[tokio::test]
    async fn a_header_names_the_client_and_leaves_the_rest_unread() {
        let six = [&[0x20, 1, 0x0d, 0xb8][..], &[0; 11], &[7], &[0; 16], &[0x0f, 0xa0, 0x19, 0x46]].concat();
        for (header, client) in [
            (TEXT.to_vec(), Some("192.0.2.7:4000")),
            (b"PROXY TCP6 2001:db8::7 2001:db8::1 4000 6470\r\n".to_vec(), Some("[2001:db8::7]:4000")),
            (b"PROXY UNKNOWN\r\n".to_vec(), None),
            (binary(0x21, 0x11, &FOUR), Some("192.0.2.7:4000")),
            (binary(0x21, 0x11, &[&FOUR[..], &[0xea, 0, 2, 1, 2]].concat()), Some("192.0.2.7:4000")),
            (binary(0x21, 0x21, &six), Some("[2001:db8::7]:4000")),
            (binary(0x20, 0x11, &FOUR), None),
            (binary(0x20, 0, &[]), None),
        ] {
            let bytes = [&header[..], b"rest"].concat();
            let mut stream = &bytes[..];
            assert_eq!(read_client(&mut stream).await.unwrap(), client.map(|it| it.parse().unwrap()), "{header:?}");
            assert_eq!(stream, b"rest");
        }
    }

    #[tokio::test]
    async fn anything_else_is_refused_with_its_cause() {
        for (bytes, cause) in [
            (vec![0x16; 200], "does not start with"),
            (b"PROXY TCP4 192.0.2.7 192.0.2.1 4000 6470\n".to_vec(), "malformed"),
            (b"PROXY TCP4 2001:db8::7 192.0.2.1 4000 6470\r\n".to_vec(), "malformed"),
            (b"PROXY TCP4 192.0.2.7 192.0.2.1 70000 6470\r\n".to_vec(), "malformed"),
            ([b"PROXY UNKNOWN ", &[b'x'; 200][..]].concat(), "malformed"),
            (binary(0x31, 0x11, &FOUR), "malformed"),
            (binary(0x21, 0x11, &FOUR[..8]), "malformed"),
            (binary(0x21, 0x11, &[0; 5_000]), "has 5016 bytes, but the limit is 4096"),
            (TEXT[..20].to_vec(), "cannot read"),
        ] {
            let error = read_client(&mut &bytes[..]).await.unwrap_err().to_string();
            assert!(error.contains(cause), "{bytes:?}: {error}");
        }
    }

    #[tokio::test]
    async fn no_changed_byte_makes_the_reader_panic_or_read_past_its_limit() {
        for header in [TEXT.to_vec(), binary(0x21, 0x11, &FOUR)] {
            for (at, byte) in (0..header.len()).flat_map(|at| (0..=u8::MAX).map(move |byte| (at, byte))) {
                let mut bytes = [&header[..], &[0; 2 * PROXY_HEADER_LIMIT_BYTES]].concat();
                bytes[at] = byte;
                let mut stream = &bytes[..];
                let _ = read_client(&mut stream).await;
                assert!(bytes.len() - stream.len() <= PROXY_HEADER_LIMIT_BYTES, "byte {at} as {byte}");
            }
        }
    }

    #[test]
    fn only_listed_ranges_are_trusted() {
        let proxies = TrustedProxies::parse(&["192.0.2.0/28".to_owned(), "2001:db8::1".to_owned()]).unwrap();
        for (address, is_trusted) in
            [("192.0.2.15", true), ("::ffff:192.0.2.1", true), ("2001:db8::1", true), ("192.0.2.16", false)]
        {
            assert_eq!(proxies.contains(address.parse().unwrap()), is_trusted, "{address}");
        }
        for wrong in ["0.0.0.0/0", "::/0", "192.0.2.0/33", "balancer.example"] {
            assert!(TrustedProxies::parse(&[wrong.to_owned()]).unwrap_err().contains(wrong));
        }
    }
}
