//! Runs the same tests on both link implementations.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use super::*;

/// Returns `bytes` if that many bytes arrive in time, and otherwise 0.
fn hear(from: &mut TcpStream, bytes: usize, within: Duration) -> usize {
    from.set_read_timeout(Some(within)).unwrap();
    let mut all = vec![0; bytes];
    from.read_exact(&mut all).map_or(0, |()| bytes)
}

/// Connects node 1 to node 2 and returns both ends of the connection.
fn connected(links: &Links, called: SocketAddr) -> (TcpStream, TcpStream) {
    let here = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
    let (listener, near) = match &links.means {
        LinkBackend::Relays(_) => {
            let listener = std::net::TcpListener::bind(called).unwrap();
            (listener, TcpStream::connect(links.address_of(1, 2).unwrap()).unwrap())
        }
        LinkBackend::Hosts(hosts) => {
            let way = hosts.outside.listen(here).unwrap();
            let near = TcpStream::connect(way.local_addr().unwrap()).unwrap();
            let listener = hosts.hosts[1].relay.listen(called).unwrap();
            hosts.hosts[0].relay.carry((1, 2), way, links.address_of(1, 2).unwrap(), hosts.uncut.subscribe());
            (listener, near)
        }
    };
    listener.set_nonblocking(false).unwrap();
    let (far, _) = listener.accept().unwrap();
    (near, far)
}

#[test]
fn cut_blocks_one_direction_until_healed() {
    let (long, short) = (Duration::from_secs(20), Duration::from_millis(200));
    for kind in [LinkKind::Relays, LinkKind::possible()] {
        let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().port();
        let nodes = [1, 2].map(|number| (number, kind.address(number, 7, free)));
        let links = Links::between(kind, &nodes).unwrap();
        let (mut near, mut far) = connected(&links, nodes[1].1);
        near.write_all(b"abc").unwrap();
        assert_eq!(hear(&mut far, 3, long), 3);
        links.cut(1, 2).unwrap();
        near.write_all(b"de").unwrap();
        assert_eq!(hear(&mut far, 2, short), 0, "the way there is cut, {kind:?}");
        far.write_all(b"f").unwrap();
        assert_eq!(hear(&mut near, 1, long), 1, "the way back is not, {kind:?}");
        links.heal().unwrap();
        assert_eq!(hear(&mut far, 2, long), 2, "what was held comes, {kind:?}");
        links.cut_off(2).unwrap();
        near.write_all(b"g").unwrap();
        far.write_all(b"h").unwrap();
        assert_eq!((hear(&mut far, 1, short), hear(&mut near, 1, short)), (0, 0), "both ways are cut, {kind:?}");
        links.heal().unwrap();
        assert_eq!((hear(&mut far, 1, long), hear(&mut near, 1, long)), (1, 1), "and healed, {kind:?}");
        links.cut_outward(2).unwrap();
        near.write_all(b"i").unwrap();
        far.write_all(b"j").unwrap();
        assert_eq!(hear(&mut near, 1, short), 0, "it is not heard, {kind:?}");
        if kind == LinkKind::Relays {
            // With namespaces, TCP may delay the other end's data because it gets no acknowledgements.
            assert_eq!(hear(&mut far, 1, long), 1, "it hears");
        }
    }
}
