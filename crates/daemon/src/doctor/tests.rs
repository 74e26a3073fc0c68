//! Table tests: each case breaks one reading and expects the matching check to report it.

mod claims;
mod files;

use std::path::{Path, PathBuf};

use bascule_audit_store::Inspection;
use bascule_model::time::Millis;
use bascule_pki::inventory::CertInfo;

use super::checks::evaluate;
use super::finding::{Check, CheckResult};
use super::readings::{
    BindResult, CertFile, DataDirReadings, DataDirState, DatabaseHealth, DiskReadings, DiskUse, FileAccess,
    HostReadings, KeyFile, ListFile, LockHolder, LogDirReadings, NodeReadings, Observation, PathAccess, PathUse,
    PeerProbe, PeerReadings, PortReadings, ProbeResponse, Readings, RootKeyMatch, TlsReadings,
};
use super::*;
use crate::config::forms::parse_duration;
use crate::config::space::{SpaceThreshold, SpaceThresholds};
use crate::doctor::readings::SealState;

const NOW_S: i64 = 1_795_426_200;
const DAY_S: i64 = 86_400;
const GIB: u64 = 1 << 30;

fn facts(from_days: i64, to_days: i64) -> CertInfo {
    CertInfo {
        subject: "CN=a".to_owned(),
        serial: vec![1],
        not_before_unix_s: NOW_S + from_days * DAY_S,
        not_after_unix_s: NOW_S + to_days * DAY_S,
        dns: Vec::new(),
        uris: Vec::new(),
    }
}

fn host() -> HostReadings {
    HostReadings {
        open_files_limit: Ok(Some(65_536)),
        core_limit_bytes: Ok(Some(0)),
        swaps: Ok(Vec::new()),
        swap_limit_bytes: Ok(None),
        memory_limit_bytes: Ok(None),
        memory_bytes: Ok(8 * GIB),
        wall: Millis(NOW_S as u64 * 1_000),
        synchronised: Ok(true),
    }
}

fn port(key: &'static str, address: &str) -> PortReadings {
    PortReadings { key, address: address.parse().unwrap(), tried: BindResult::InUse, answer: None }
}

fn node() -> NodeReadings {
    let access = FileAccess { mode: 0o600, owner: 990, group: 1 };
    let key = |path: &str, needed| KeyFile { path: path.into(), needed, access: Ok(Some(access)) };
    let chain = |purpose, path: &str, days| CertFile {
        purpose,
        path: path.into(),
        bundle: purpose != "server's certificate",
        facts: Ok(vec![facts(-1, days)]),
    };
    NodeReadings {
        sandbox: Default::default(),
        folder: DataDirReadings {
            path: "/var/lib/bascule".into(),
            state: DataDirState::Initialized { cluster: "0707".to_owned() },
            access: Ok(FileAccess { mode: 0o700, owner: 990, group: 1 }),
            holder: LockHolder::Process(4_242),
            closed_to_owner: None,
        },
        log_folder: None,
        audit_disk: None,
        other_disks: Vec::new(),
        audit_files: Ok(Inspection { segments: 2, is_complete: true, ..Inspection::default() }),
        audit_losses: Ok(Vec::new()),
        access: vec![Ok(path(PathUse::Private, 0o600))],
        scrubs: true,
        disk: DiskReadings {
            at: "/var/lib/bascule".into(),
            kind: Ok(0xEF53),
            read_only: false,
            bytes: Ok((60 * GIB, 100 * GIB)),
            limits: SpaceThresholds {
                warn: SpaceThreshold::parse("15%,20GiB").unwrap(),
                refuse: SpaceThreshold::parse("10%,5GiB").unwrap(),
                pause: SpaceThreshold::parse("5%,1GiB").unwrap(),
            },
            inodes: Ok((900_000, 1_000_000)),
            syncs_us: Ok(vec![900, 1_100, 4_000, 1_000]),
        },
        keys: vec![key("/etc/bascule/keys/root.key", true), key("/etc/bascule/pki/operator.key", false)],
        seal: SealState::Sealed { by: "key `k` of provider `p`".to_owned(), on_same_disk: Vec::new() },
        recovery_key_id: Some("0808".to_owned()),
        backup_location: Some(Ok(None)),
        root_key: Ok(RootKeyMatch::Yes),
        stored: Err("a basculed runs on it".to_owned()),
        archive_gaps: Ok(None),
        cluster_settings: Ok(Vec::new()),
        trust: TlsReadings {
            external: false,
            has_provided_keys: false,
            listener: Ok(Ok(())),
            files: vec![
                chain("server's certificate", "/etc/bascule/pki/server.pem", 364),
                chain("client CA", "/etc/bascule/pki/authority.pem", 3_649),
            ],
            lists: Vec::new(),
            renewal: Ok(Ok(())),
            targets: Ok(()),
            handshakes: Ok(vec![("localhost".to_owned(), Ok(())), ("127.0.0.1".to_owned(), Ok(()))]),
        },
        ports: [
            port("listen.grpc", "127.0.0.1:6470"),
            PortReadings { answer: Some(Ok(())), ..port("listen.admin", "127.0.0.1:6472") },
        ],
        region_port: None,
        aws_port: None,
        console_port: None,
        local_keys: Ok(None),
        peers: PeerReadings {
            port: Some(port("listen.peer", "127.0.0.1:6473")),
            certificate: Ok(Ok(1)),
            seeds: Ok(vec![seed(2, 3), seed(3, -20)]),
        },
        connections: 4_096,
        election_min_ms: 500,
    }
}

fn path(used: PathUse, mode: u32) -> PathAccess {
    let (path, shared_with) = ("/etc/bascule/a".into(), Vec::new());
    PathAccess {
        path,
        used,
        mode,
        is_folder: false,
        is_read_only: false,
        is_pod_volume: false,
        other_owner: None,
        shared_with,
    }
}

fn list(is_own: bool, from_hours: i64, to_hours: i64) -> Vec<ListFile> {
    let period = (NOW_S + from_hours * 3_600, NOW_S + to_hours * 3_600);
    vec![ListFile { path: "list.pem".into(), is_own, periods: Ok(vec![period]) }]
}

fn seed(node: u64, clock_ahead_ms: i64) -> PeerProbe {
    let answer = Ok(ProbeResponse { clock_ahead_ms, build: "0.0.0".to_owned() });
    PeerProbe { node, address: format!("n{node}:6473"), answer }
}

fn readings() -> Readings {
    let file = Some(PathBuf::from("/etc/bascule/basculed.toml"));
    Readings { configuration: ConfigReadings { file, problems: Vec::new() }, host: host(), node: Some(node()) }
}

fn report(change: impl FnOnce(&mut Readings)) -> DoctorReport {
    let mut readings = readings();
    change(&mut readings);
    evaluate(&readings, CheckOptions::default())
}

fn found(report: &DoctorReport, check: Check) -> &CheckResult {
    report.findings.iter().find(|finding| finding.check == check).unwrap()
}

/// Applies `change`, then asserts the check's status, that its text contains `words`, and that any problem comes with
/// advice.
#[track_caller]
fn check(check: Check, status: CheckStatus, words: &str, change: impl FnOnce(&mut Readings)) {
    let report = report(change);
    let finding = found(&report, check);
    assert_eq!(finding.status, status, "{finding:?}");
    assert!(finding.seen.contains(words), "`{words}` in {finding:?}");
    let silent = finding.advice.is_empty();
    assert_eq!(silent, matches!(status, CheckStatus::Ok | CheckStatus::Skipped), "{finding:?}");
    assert_eq!(report.findings.len(), Check::ALL.len());
}

fn of_node(change: impl FnOnce(&mut NodeReadings)) -> impl FnOnce(&mut Readings) {
    |readings| change(readings.node.as_mut().unwrap())
}

#[test]
fn audit_files_are_ok_only_if_all_were_read() {
    for (segments, damaged, is_complete, status, seen) in [
        (2, 0, true, CheckStatus::Ok, "all 2 segments"),
        (2, 0, false, CheckStatus::Skipped, "time limit"),
        (0, 0, true, CheckStatus::Skipped, "no audit files"),
        (0, 2, true, CheckStatus::Fail, "has run before"),
        (9, 4, false, CheckStatus::Fail, "4 of 9"),
    ] {
        let files = Inspection { segments, damage: vec!["a".to_owned(); damaged], is_complete, logs: Vec::new() };
        check(Check::AuditFiles, status, seen, of_node(move |node| node.audit_files = Ok(files)));
    }
}

#[test]
fn the_seal_is_ok_only_if_the_disk_holds_no_secret() {
    for (state, status, seen) in [
        (node().seal, CheckStatus::Ok, "provider `p`"),
        (SealState::Sealed { by: "it".to_owned(), on_same_disk: vec!["token".into()] }, CheckStatus::Warn, "`token`"),
        (SealState::Plain(vec!["key".into(); 6]), CheckStatus::Warn, "`key` and 2 more"),
        (SealState::Unusable("down".to_owned()), CheckStatus::Fail, "down"),
        (SealState::Unknown("denied".to_owned()), CheckStatus::Skipped, "denied"),
    ] {
        check(Check::Seal, status, seen, of_node(move |node| node.seal = state));
    }
    check(Check::RecoveryKey, CheckStatus::Warn, "not set", of_node(|node| node.recovery_key_id = None));
}

#[test]
fn separate_audit_disk_is_checked() {
    let on = |disk: DiskReadings| of_node(move |node| node.audit_disk = Some(disk));
    let good = || node().disk;
    check(Check::AuditDisk, CheckStatus::Ok, "60.0 GiB", on(good()));
    check(Check::AuditDisk, CheckStatus::Warn, "tmpfs", on(DiskReadings { kind: Ok(0x0102_1994), ..good() }));
    check(Check::AuditDisk, CheckStatus::Fail, "paused", on(DiskReadings { bytes: Ok((0, GIB)), ..good() }));
    check(Check::AuditDisk, CheckStatus::Fail, "denied", on(DiskReadings { syncs_us: Err("denied".into()), ..good() }));
}

#[test]
fn other_disks_are_judged_by_what_they_hold() {
    use CheckStatus::{Ok as Well, Skipped, Warn};
    use DiskUse::{Backups, Data, Keys};
    type Change = fn(&mut DiskReadings);
    let rows: [(DiskUse, CheckStatus, &str, Change); 12] = [
        (Keys, Well, "durable", |_| {}),
        (Keys, Warn, "tmpfs", |disk| disk.kind = Ok(0x0102_1994)),
        (Keys, Well, "durable", |disk| (disk.kind, disk.read_only) = (Ok(0x0102_1994), true)),
        (Keys, Warn, "read-only", |disk| disk.read_only = true),
        (Keys, Well, "durable", |disk| disk.bytes = Ok((GIB, 100 * GIB))),
        (Keys, Warn, "are free", |disk| disk.bytes = Ok((0, GIB))),
        (Keys, Warn, "inodes", |disk| disk.inodes = Ok((9, 1_000))),
        (Data, Warn, "nfs", |disk| disk.kind = Ok(0x6969)),
        (Data, Skipped, "denied", |disk| disk.kind = Err("denied".to_owned())),
        (Backups, Well, "durable", |disk| disk.kind = Ok(0x6969)),
        (Backups, Warn, "overlay", |disk| disk.kind = Ok(0x794C_7630)),
        (Backups, Warn, "are free", |disk| disk.bytes = Ok((GIB, 100 * GIB))),
    ];
    for (used, status, words, change) in rows {
        let mut disk = node().disk;
        change(&mut disk);
        check(Check::OtherDisks, status, words, of_node(|node| node.other_disks = vec![(used, disk)]));
    }
}

#[test]
fn every_check_is_reported_once_in_order() {
    let told: Vec<Check> = report(|_| {}).findings.iter().map(|finding| finding.check).collect();
    assert_eq!(told, Check::ALL);
    let report = report(|readings| {
        readings.configuration.problems.push("b.toml:1: bad".to_owned());
        readings.node = None;
    });
    let told: Vec<Check> = report.findings.iter().map(|finding| finding.check).collect();
    assert_eq!(told, Check::ALL);
    assert_eq!(report.verdict(), CheckStatus::Fail);
    assert_eq!(found(&report, Check::DiskSpace).status, CheckStatus::Skipped);
}

#[test]
fn host_problems_are_reported() {
    use CheckStatus::{Fail, Ok as Well, Skipped, Warn};
    type Change = fn(&mut HostReadings);
    let rows: [(Check, CheckStatus, &str, Change); 18] = [
        (Check::OpenFiles, Well, "65536", |_| {}),
        (Check::OpenFiles, Well, "no limit", |host| host.open_files_limit = Ok(None)),
        (Check::OpenFiles, Warn, "16384", |host| host.open_files_limit = Ok(Some(16_384))),
        (Check::OpenFiles, Fail, "fewer than the 5120", |host| host.open_files_limit = Ok(Some(1_024))),
        (Check::OpenFiles, Skipped, "no", |host| host.open_files_limit = Err("no".to_owned())),
        (Check::Clock, Well, "2026-11-23", |_| {}),
        (Check::Clock, Fail, "1970-01-01", |host| host.wall = Millis(0)),
        (Check::ClockSync, Warn, "not synchronized the clock", |host| host.synchronised = Ok(false)),
        (Check::ClockSync, Skipped, "no", |host| host.synchronised = Err("no".to_owned())),
        (Check::CoreDumps, Well, "disabled", |_| {}),
        (Check::CoreDumps, Warn, "no size limit", |host| host.core_limit_bytes = Ok(None)),
        (Check::CoreDumps, Warn, "1.0 GiB", |host| host.core_limit_bytes = Ok(Some(GIB))),
        (Check::Swap, Well, "no swap is configured", |_| {}),
        (Check::Swap, Warn, "/dev/dm-1", |host| host.swaps = Ok(vec!["/dev/dm-1".to_owned()])),
        (Check::Swap, Well, "disabled for the daemon's cgroup", |host| {
            host.swaps = Ok(vec!["/dev/dm-1".to_owned()]);
            host.swap_limit_bytes = Ok(Some(0));
        }),
        (Check::MemoryLimit, Well, "no limit; the machine has 8.0 GiB", |_| {}),
        (Check::MemoryLimit, Well, "512.0 MiB; the machine has 8.0 GiB", |host| {
            host.memory_limit_bytes = Ok(Some(GIB / 2))
        }),
        (Check::MemoryLimit, Well, "no limit", |host| host.memory_limit_bytes = Ok(Some(u64::MAX / 2))),
    ];
    for (what, status, words, change) in rows {
        check(what, status, words, |readings| change(&mut readings.host));
    }
}

#[test]
fn disk_problems_are_reported() {
    use CheckStatus::{Fail, Ok as Well, Skipped, Warn};
    type Change = fn(&mut DiskReadings);
    let rows: [(Check, CheckStatus, &str, Change); 20] = [
        (Check::FileSystem, Well, "ext4", |_| {}),
        (Check::FileSystem, Warn, "tmpfs", |disk| disk.kind = Ok(0x0102_1994)),
        (Check::FileSystem, Warn, "overlay", |disk| disk.kind = Ok(0x794C_7630)),
        (Check::FileSystem, Warn, "nfs", |disk| disk.kind = Ok(0x6969)),
        (Check::FileSystem, Warn, "0x1234", |disk| disk.kind = Ok(0x1234)),
        (Check::FileSystem, Fail, "read-only", |disk| disk.read_only = true),
        (Check::FileSystem, Skipped, "no", |disk| disk.kind = Err("no".to_owned())),
        (Check::SyncLatency, Well, "4 syncs of 4 KiB in `/var/lib/bascule`: median 1.10 ms, worst 4.00 ms", |_| {}),
        (Check::SyncLatency, Warn, "median 20.00 ms", |disk| disk.syncs_us = Ok(vec![20_000])),
        (Check::SyncLatency, Warn, "worst 400.00 ms", |disk| disk.syncs_us = Ok(vec![900, 900, 400_000])),
        (Check::SyncLatency, Fail, "median 200.00 ms", |disk| disk.syncs_us = Ok(vec![200_000])),
        (Check::SyncLatency, Warn, "median 0.00 ms", |disk| disk.syncs_us = Ok(vec![1; 9])),
        (Check::SyncLatency, Fail, "hangs", |disk| disk.syncs_us = Ok(Vec::new())),
        (Check::DiskSpace, Warn, "5.0 GiB of 100.0 GiB", |disk| disk.bytes = Ok((5 * GIB, 100 * GIB))),
        (Check::DiskSpace, Well, "30.0 GiB", |disk| disk.bytes = Ok((30 * GIB, 4_000 * GIB))),
        (Check::DiskSpace, Fail, "new events are refused", |disk| disk.bytes = Ok((100 << 20, GIB))),
        (Check::DiskSpace, Fail, "all writes are paused", |disk| disk.bytes = Ok((9 << 20, GIB))),
        (Check::Inodes, Warn, "900 of", |disk| disk.inodes = Ok((900, 1_000_000))),
        (Check::Inodes, Fail, "9 of", |disk| disk.inodes = Ok((9, 1_000_000))),
        (Check::Inodes, Well, "on demand", |disk| disk.inodes = Ok((0, 0))),
    ];
    for (what, status, words, change) in rows {
        check(what, status, words, of_node(|node| change(&mut node.disk)));
    }
}

fn log(inside: bool, access: Observation<Option<(u32, u32)>>) -> Option<LogDirReadings> {
    let access = access.map(|access| access.map(|(mode, owner)| FileAccess { mode, owner, group: 1 }));
    Some(LogDirReadings { path: "/var/log/bascule".into(), inside, access })
}

#[test]
fn folder_key_and_port_problems_are_reported() {
    use CheckStatus::{Fail, Ok as Well, Skipped, Warn};
    type Change = fn(&mut NodeReadings);
    let down: Change = |node| {
        node.folder.holder = LockHolder::Unlocked;
        node.ports.iter_mut().for_each(|port| port.tried = BindResult::Free);
    };
    let rows: [(Check, CheckStatus, &str, Change); 40] = [
        (Check::GrpcPort, Skipped, "lacks permission to check", |node| {
            node.folder.state = DataDirState::Inaccessible("no".to_owned())
        }),
        (Check::DataFolder, Well, "process 4242 is using it", |_| {}),
        (Check::DataFolder, Well, "no basculed is using it", down),
        (Check::DataFolder, Skipped, "run `basculed init`", |node| node.folder.state = DataDirState::Uninitialized),
        (Check::DataFolder, Skipped, "no", |node| node.folder.state = DataDirState::Inaccessible("no".to_owned())),
        (Check::DataFolder, Fail, "bad", |node| node.folder.state = DataDirState::Invalid("bad".to_owned())),
        (Check::DataFolder, Warn, "0755", |node| {
            node.folder.access = Ok(FileAccess { mode: 0o755, owner: 990, group: 1 })
        }),
        (Check::LogFolder, Well, "no folder is set", |_| {}),
        (Check::LogFolder, Well, "created at startup", |node| node.log_folder = log(false, Ok(None))),
        (Check::DataFolder, Well, "belongs to cluster", |node| {
            node.folder.access = Ok(FileAccess { mode: 0o2700, owner: 990, group: 1 })
        }),
        (Check::LogFolder, Well, "exists", |node| node.log_folder = log(false, Ok(Some((0o750, 990))))),
        (Check::LogFolder, Warn, "belongs to user 0", |node| node.log_folder = log(false, Ok(Some((0o755, 0))))),
        (Check::LogFolder, Fail, "inside the data folder", |node| node.log_folder = log(true, Ok(None))),
        (Check::LogFolder, Skipped, "no", |node| node.log_folder = log(false, Err("no".to_owned()))),
        (Check::KeyFiles, Well, "2 found", |_| {}),
        (Check::KeyFiles, Well, "group 990 can read", |node| {
            node.keys[0].access = Ok(Some(FileAccess { mode: 0o640, owner: 100, group: 990 }))
        }),
        (Check::KeyFiles, Fail, "mode 0604", |node| {
            node.keys[1].access = Ok(Some(FileAccess { mode: 0o604, owner: 0, group: 1 }))
        }),
        (Check::KeyFiles, Fail, "belongs to user 0", |node| {
            node.keys[0].access = Ok(Some(FileAccess { mode: 0o600, owner: 0, group: 1 }));
        }),
        (Check::KeyFiles, Well, "2 found", |node| {
            node.keys[1].access = Ok(Some(FileAccess { mode: 0o400, owner: 0, group: 1 }))
        }),
        (Check::KeyFiles, Fail, "root.key` is missing", |node| node.keys[0].access = Ok(None)),
        (Check::KeyFiles, Well, "1 found", |node| node.keys[1].access = Ok(None)),
        (Check::KeyFiles, Skipped, "no key files exist yet", |node| {
            node.folder.state = DataDirState::Uninitialized;
            node.keys.iter_mut().for_each(|key| key.access = Ok(None));
        }),
        (Check::KeyFiles, Skipped, "no", |node| node.keys[0].access = Err("no".to_owned())),
        (Check::RootKey, Fail, "other", |node| node.root_key = Ok(RootKeyMatch::No("other".to_owned()))),
        (Check::RootKey, Skipped, "no", |node| node.root_key = Err("no".to_owned())),
        (Check::GrpcPort, Well, "in use, and basculed is running", |_| {}),
        (Check::GrpcPort, Well, "is free", down),
        (Check::GrpcPort, Warn, "nothing is listening", |node| node.ports[0].tried = BindResult::Free),
        (Check::GrpcPort, Fail, "another process", |node| node.folder.holder = LockHolder::Unlocked),
        (Check::GrpcPort, Fail, "lacks permission to listen", |node| node.ports[0].tried = BindResult::Denied),
        (Check::GrpcPort, Fail, "not an address of this machine", |node| {
            node.ports[0].tried = BindResult::NoSuchAddress
        }),
        (Check::AdminPort, Well, "is ready", |_| {}),
        (Check::RegionPort, Fail, "lacks permission to listen", |node| {
            node.region_port =
                Some(PortReadings { key: "listen.region", tried: BindResult::Denied, ..node.ports[0].clone() })
        }),
        (Check::AwsPort, Fail, "lacks permission to listen", |node| {
            node.aws_port = Some(PortReadings { tried: BindResult::Denied, ..node.ports[0].clone() })
        }),
        (Check::ConsolePort, Fail, "another process", |node| {
            (node.folder.holder, node.console_port) = (LockHolder::Unlocked, Some(node.ports[0].clone()))
        }),
        (Check::LocalKeys, Fail, "this node lacks", |node| node.local_keys = Ok(Some("lacks".to_owned()))),
        (Check::DataFolder, Fail, "cannot read and write `lock`", |node| {
            node.folder.closed_to_owner = Some("lock".into())
        }),
        (Check::AdminPort, Warn, "starting", |node| {
            node.ports[1].answer = Some(Err("the node is starting".to_owned()))
        }),
        (Check::AdminPort, Fail, "not ready: frozen", |node| node.ports[1].answer = Some(Err("frozen".to_owned()))),
        (Check::AdminPort, Well, "picked at startup", |node| node.ports[1].tried = BindResult::Ephemeral),
    ];
    for (what, status, words, change) in rows {
        check(what, status, words, of_node(change));
    }
}

#[test]
fn stored_data_problems_are_reported() {
    use CheckStatus::{Fail, Ok as Well, Skipped};
    let whole = |cuts: &[&str], is_read_through| {
        let cuts = cuts.iter().map(|&cut| cut.to_owned()).collect();
        Ok(DatabaseHealth::Intact { cuts, is_read_through })
    };
    let rows = [
        (Skipped, "runs on it", Err("a basculed runs on it".to_owned())),
        (Well, "every row was read", whole(&[], true)),
        (Skipped, "before the time limit", whole(&[], false)),
        (Well, "unsynced data: `a.log` from byte 9 on, zeros;", whole(&["`a.log` from byte 9 on, zeros"], true)),
        (Fail, "byte 7 of `b.log`", Ok(DatabaseHealth::Damaged("missing at byte 7 of `b.log`".to_owned()))),
    ];
    for (status, words, stored) in rows {
        check(Check::StoredData, status, words, of_node(|node| node.stored = stored));
    }
}

#[test]
fn certificates_are_judged() {
    use CheckStatus::{Fail, Ok as Well, Skipped, Warn};
    type Change = fn(&mut TlsReadings);
    let rows: [(Check, CheckStatus, &str, Change); 26] = [
        (Check::Certificates, Well, "revocation lists are usable", |_| {}),
        (Check::TargetTrust, Well, "targets are usable", |_| {}),
        (Check::TargetTrust, Fail, "no authority", |trust| trust.targets = Err("no authority".to_owned())),
        (Check::Certificates, Fail, "mismatch", |trust| trust.listener = Ok(Err("mismatch".to_owned()))),
        (Check::Certificates, Skipped, "none are made yet", |trust| {
            trust.listener = Err("none are made yet".to_owned())
        }),
        (
            Check::CertificateExpiry,
            Well,
            "the first to expire is server's certificate in `/etc/bascule/pki/server.pem`, valid until 2027-11-22",
            |_| {},
        ),
        (Check::CertificateExpiry, Warn, "or is ignored as out of date: server's", |trust| {
            trust.files[0].facts = Ok(vec![facts(-300, 29)])
        }),
        (Check::CertificateExpiry, Well, "", |trust| trust.files[0].facts = Ok(vec![facts(-1, 3)])),
        (Check::CertificateExpiry, Warn, "expires soon", |trust| trust.files[0].facts = Ok(vec![facts(-8, 3)])),
        (Check::CertificateExpiry, Warn, "out of date: client CA", |trust| {
            trust.files[1].facts = Ok(vec![facts(-8, 9), facts(-8, -1)])
        }),
        (Check::CertificateExpiry, Fail, "expired or", |trust| trust.files[0].facts = Ok(vec![facts(-9, -1)])),
        (Check::CertificateExpiry, Fail, "not yet valid", |trust| trust.files[0].facts = Ok(vec![facts(1, 99)])),
        (Check::CertificateExpiry, Fail, "revocation list", |trust| trust.lists = list(false, -9, -1)),
        (Check::CertificateExpiry, Warn, "revocation list", |trust| trust.lists = list(true, -9, -1)),
        (Check::CertificateExpiry, Warn, "revocation list", |trust| trust.lists = list(false, 0, 23)),
        (Check::CertificateExpiry, Warn, "revocation list", |trust| trust.lists = list(false, -120, 48)),
        (Check::CertificateExpiry, Well, "revocation list", |trust| trust.lists = list(false, -24, 144)),
        (Check::CertificateExpiry, Skipped, "denied", |trust| trust.files[0].facts = Err("denied".to_owned())),
        (Check::CertificateExpiry, Skipped, "no certificates exist yet", |trust| trust.files.clear()),
        (Check::CertificateExpiry, Warn, "out of date: client CA", |trust| {
            trust.files[1].facts = Ok(vec![facts(-3_290, 360)])
        }),
        (Check::CertificateExpiry, Well, "", |trust| {
            (trust.external, trust.files[1].facts) = (true, Ok(vec![facts(-3_290, 360)]));
        }),
        (Check::CertificateRenewal, Well, "months before", |_| {}),
        (Check::CertificateRenewal, Warn, "no key", |trust| trust.renewal = Ok(Err("no key".to_owned()))),
        (Check::CertificateRenewal, Skipped, "not yet", |trust| trust.renewal = Err("not yet".to_owned())),
        (Check::Handshake, Well, "localhost, 127.0.0.1", |_| {}),
        (Check::Handshake, Fail, "for name `localhost`: wrong", |trust| {
            trust.handshakes = Ok(vec![("localhost".to_owned(), Err("wrong".to_owned()))]);
        }),
    ];
    for (what, status, words, change) in rows {
        check(what, status, words, of_node(|node| change(&mut node.trust)));
    }
    let options = CheckOptions { expiry_seconds: Some(400 * DAY_S) };
    let report = evaluate(&readings(), options);
    assert_eq!(found(&report, Check::CertificateExpiry).status, Warn);
    assert_eq!((exit(&report, FailOn::Warn), exit(&report, FailOn::Fail)), (EXIT_WARN, 0));
}

#[test]
fn peer_problems_are_reported() {
    use CheckStatus::{Fail, Ok as Well, Skipped, Warn};
    type Change = fn(&mut PeerReadings);
    let alone: Change = |peers| {
        let why = || "the node is alone".to_owned();
        *peers = PeerReadings { port: None, certificate: Err(why()), seeds: Err(why()) };
    };
    let rows: [(Check, CheckStatus, &str, Change); 17] = [
        (Check::PeerPort, Well, "127.0.0.1:6473 is in use, and basculed is running", |_| {}),
        (Check::PeerPort, Well, "no peer listener", alone),
        (Check::PeerPort, Fail, "not an address of this machine", |peers| {
            peers.port.as_mut().unwrap().tried = BindResult::NoSuchAddress;
        }),
        (Check::PeerCertificate, Well, "valid for node 1", |_| {}),
        (Check::PeerCertificate, Fail, "it is node 2's", |peers| {
            peers.certificate = Ok(Err("it is node 2's, and this is node 1".to_owned()));
        }),
        (Check::PeerCertificate, Skipped, "alone", alone),
        (Check::Peers, Well, "node 2 (0.0.0), node 3 (0.0.0)", |_| {}),
        (Check::Peers, Skipped, "no other nodes", |peers| peers.seeds = Ok(Vec::new())),
        (Check::Peers, Skipped, "alone", alone),
        (Check::Peers, Warn, "node 3 at `n3:6473`: gone", |peers| {
            let gone = PeerProbe { answer: Err("gone".to_owned()), ..seed(3, 0) };
            peers.seeds = Ok(vec![seed(2, 0), gone]);
        }),
        (Check::Peers, Warn, "node 2 at", |peers| {
            peers.seeds = Ok([2, 3].map(|node| PeerProbe { answer: Err("gone".to_owned()), ..seed(node, 0) }).into());
        }),
        (Check::PeerClocks, Well, "node 3 is ahead by -20 ms", |_| {}),
        (Check::PeerClocks, Warn, "ahead by 501 ms", |peers| peers.seeds = Ok(vec![seed(2, 501), seed(3, 9)])),
        (Check::PeerClocks, Well, "ahead by 500 ms", |peers| peers.seeds = Ok(vec![seed(2, 500)])),
        (Check::PeerClocks, Fail, "ahead by -2001 ms", |peers| peers.seeds = Ok(vec![seed(2, 0), seed(3, -2_001)])),
        (Check::PeerClocks, Skipped, "no peer", alone),
        (Check::PeerClocks, Skipped, "no peer", |peers| peers.seeds = Ok(Vec::new())),
    ];
    for (what, status, words, change) in rows {
        check(what, status, words, of_node(|node| change(&mut node.peers)));
    }
}

#[test]
fn silent_peers_fail_a_node_that_is_not_ready() {
    let cut_off = of_node(|node| {
        node.ports[1].answer = Some(Err("the control group has no known leader".to_owned()));
        node.peers.seeds = Ok([2, 3].map(|id| PeerProbe { answer: Err("gone".to_owned()), ..seed(id, 0) }).into());
    });
    check(Check::Peers, CheckStatus::Fail, "no majority", cut_off);
}

#[test]
fn defaults_are_checked_without_a_config_file() {
    let report = report(|readings| readings.configuration.file = None);
    assert_eq!(found(&report, Check::Configuration).status, CheckStatus::Skipped);
    assert_eq!((report.verdict(), exit(&report, FailOn::Warn)), (CheckStatus::Ok, 0));
}

/// Builds a report with every status, for the golden files that pin the output format for scripts.
fn mixed() -> DoctorReport {
    report(|readings| {
        readings.host.swaps = Ok(vec!["/dev/dm-1".to_owned()]);
        readings.host.synchronised = Err("nobody says".to_owned());
        let node = readings.node.as_mut().unwrap();
        node.keys[0].access = Ok(Some(FileAccess { mode: 0o644, owner: 990, group: 1 }));
    })
}

fn golden(name: &str, text: &str) {
    let path = Path::new("golden").join(name);
    if std::env::var_os("BASCULE_BLESS").is_some() {
        std::fs::write(&path, text).unwrap();
    }
    let expected = std::fs::read_to_string(&path).unwrap_or_default();
    assert_eq!(text, expected, "`{}` is not what is said", path.display());
}

#[test]
fn report_format_is_stable() {
    let report = mixed();
    golden("doctor.json", &report.json("0.0.0").unwrap());
    golden("doctor.txt", &report.text());
    assert_eq!(exit(&report, FailOn::Fail), EXIT_FAIL);
}

#[test]
fn spans_are_read() {
    for (text, seconds) in [("30d", Some(2_592_000)), ("12h", Some(43_200)), ("1m", Some(60)), ("45s", Some(45))] {
        assert_eq!(parse_duration(text).ok(), seconds, "{text}");
    }
    for text in ["", "30", "d", "-1d", "1dd", "1.5h", "1w", "99999999999s"] {
        assert!(parse_duration(text).is_err(), "{text}");
    }
}
