//! Tests the restrictions. They cannot be lifted, so each test restricts a thread or a process of its own.

use std::fs::Permissions;
use std::io::{self, ErrorKind};
use std::net::{TcpListener, TcpStream, ToSocketAddrs, UdpSocket};
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, fchown, lchown};
use std::os::unix::net::{UnixDatagram, UnixListener, UnixStream};
use std::process::Command;
use std::{env, fs, thread};

use landlock::{AccessNet, CompatLevel, Compatible, Ruleset, RulesetAttr};
use rustix::fs::{Mode, XattrFlags};
use rustix::io::Errno;
use socket2::Socket;

use super::*;

fn is_denied<T>(result: io::Result<T>) -> bool {
    result.is_err_and(|error| error.kind() == ErrorKind::PermissionDenied)
}

fn in_new_thread(work: impl FnOnce() + Send) {
    thread::scope(|scope| scope.spawn(work).join().unwrap());
}

#[test]
fn files_outside_the_plan_are_protected_from_later_threads() {
    if let Err(why) = files::prepare(&Plan::default()) {
        let name = "tests::files_outside_the_plan_are_protected_from_later_threads";
        return bascule_skip::skip(name, &format!("the kernel has no Landlock: {why}")).unwrap();
    }
    for strict in [false, true] {
        let [own, listed, other] = [(); 3].map(|()| tempfile::tempdir().unwrap());
        let files = [&own, &listed, &other].map(|folder| folder.path().join("file"));
        files.iter().for_each(|file| fs::write(file, "old").unwrap());
        let readable = strict.then(|| vec![listed.path().to_owned()]);
        let plan = Plan { writable: vec![own.path().to_owned()], readable, ..Plan::default() };
        let check = || {
            fs::write(&files[0], "new").unwrap();
            fs::create_dir(own.path().join("below")).unwrap();
            fs::rename(&files[0], own.path().join("below/file")).unwrap();
            for file in &files[1..] {
                assert!(is_denied(fs::write(file, "new")) && is_denied(fs::remove_file(file)));
                assert!(is_denied(fs::write(file.with_extension("new"), "new")));
                assert!(is_denied(std::os::unix::fs::symlink(file, &files[0])));
            }
            assert_eq!(fs::read(&files[1]).unwrap(), b"old");
            assert_eq!(is_denied(fs::read(&files[2])), strict);
        };
        in_new_thread(|| {
            files::restrict(&plan).unwrap();
            in_new_thread(check);
        });
    }
}

#[test]
fn only_the_configured_ports_can_be_bound() {
    let held = [(); 2].map(|()| TcpListener::bind("127.0.0.1:0").unwrap());
    let [own, other] = held.each_ref().map(|socket| socket.local_addr().unwrap());
    let plan = Plan { ports: Some(vec![own.port()]), ..Plan::default() };
    let exact = Ruleset::default().set_compatibility(CompatLevel::HardRequirement);
    if let Err(why) = exact.handle_access(AccessNet::BindTcp) {
        let name = "tests::only_the_configured_ports_can_be_bound";
        return bascule_skip::skip(name, &format!("the kernel has no Landlock for ports: {why}")).unwrap();
    }
    in_new_thread(|| {
        files::restrict(&plan).unwrap();
        assert_eq!(TcpListener::bind(own).unwrap_err().kind(), ErrorKind::AddrInUse);
        assert!(is_denied(TcpListener::bind(other)));
        TcpStream::connect(other).unwrap();
    });
}

fn this_program() -> Command {
    Command::new(env::current_exe().unwrap())
}

/// Returns true in a process that runs only this test. Otherwise starts one, and checks that the test passes there.
fn is_in_own_process(test: &str) -> bool {
    const VARIABLE: &str = "BASCULE_TEST_SANDBOX_CHILD";
    if env::var_os(VARIABLE).is_some() {
        return true;
    }
    let child = this_program().arg(test).env(VARIABLE, "1").output().unwrap();
    assert!(String::from_utf8_lossy(&child.stdout).contains("ok. 1 passed"), "{child:?}");
    false
}

#[test]
fn programs_cannot_be_started_but_threads_and_name_resolution_work() {
    if !is_in_own_process("programs_cannot_be_started") {
        return;
    }
    system_calls::restrict(&Plan { allow_programs: true, ..Plan::default() }).unwrap();
    assert!(this_program().arg("--list").output().unwrap().status.success());
    in_new_thread(|| system_calls::restrict(&Plan::default()).unwrap());
    assert!(is_denied(this_program().arg("--list").output()));
    in_new_thread(|| assert!("localhost:1".to_socket_addrs().unwrap().next().is_some()));
}

#[test]
fn only_tcp_and_udp_sockets_can_be_opened() {
    if !is_in_own_process("only_tcp_and_udp_sockets") {
        return;
    }
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("service");
    let _service = UnixListener::bind(&path).unwrap();
    for allow_unix_sockets in [true, false] {
        system_calls::restrict(&Plan { allow_unix_sockets, ..Plan::default() }).unwrap();
        let unix = [UnixStream::connect(&path).err(), UnixDatagram::unbound().err(), UnixDatagram::pair().err()];
        let expected = (!allow_unix_sockets).then_some(ErrorKind::PermissionDenied);
        assert_eq!(unix.map(|error| error.map(|it| it.kind())), [expected; 3]);
        for (family, kind, protocol) in [
            (libc::AF_NETLINK, libc::SOCK_RAW, 0),
            (libc::AF_PACKET, libc::SOCK_DGRAM, 0),
            (libc::AF_VSOCK, libc::SOCK_STREAM, 0),
            (libc::AF_INET, libc::SOCK_RAW, libc::IPPROTO_TCP),
            (libc::AF_INET, libc::SOCK_SEQPACKET, 0),
            (libc::AF_INET, libc::SOCK_STREAM, libc::IPPROTO_SCTP),
            (libc::AF_INET6, libc::SOCK_DGRAM, libc::IPPROTO_ICMPV6),
        ] {
            let error = Socket::new(family.into(), kind.into(), Some(protocol.into())).unwrap_err();
            assert_eq!(error.raw_os_error(), Some(libc::EPERM), "{family} {kind} {protocol}");
        }
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        TcpStream::connect(listener.local_addr().unwrap()).unwrap();
        UdpSocket::bind("127.0.0.1:0").unwrap();
        UnixStream::pair().unwrap();
    }
}

#[test]
fn files_cannot_be_opened_to_others() {
    if !is_in_own_process("files_cannot_be_opened_to_others") {
        return;
    }
    let file = tempfile::NamedTempFile::new().unwrap();
    let owner = Some(file.as_file().metadata().unwrap().uid());
    for is_allowed in [true, false] {
        system_calls::restrict(&Plan { allow_modes: is_allowed, allow_owners: is_allowed, ..Plan::default() }).unwrap();
        let changes = [
            fs::set_permissions(&file, Permissions::from_mode(0o644)),
            fs::set_permissions(&file, Permissions::from_mode(0o4600)),
            file.as_file().set_permissions(Permissions::from_mode(0o660)),
            rustix::fs::chmod(file.path(), Mode::RWXO).map_err(Into::into),
            chown(&file, owner, None),
            lchown(&file, owner, None),
            fchown(&file, owner, None),
        ];
        assert_eq!(changes.map(is_denied), [!is_allowed; 7]);
        fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
    }
    assert_eq!(rustix::fs::setxattr(file.path(), "user.note", b"", XattrFlags::empty()), Err(Errno::PERM));
}
