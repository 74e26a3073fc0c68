//! Makes each part of each responsibility false, and expects that its row is no longer `ok`.

use std::collections::BTreeSet;

use super::*;
use crate::config::sandbox::SandboxMode;
use crate::doctor::responsibilities::assess;

const TMPFS: u64 = 0x0102_1994;

type Change = fn(&mut NodeReadings, &mut HostReadings);

/// The row, the part of its claim that becomes false, and how.
const PARTS: &[(&str, &str, Change)] = &[
    ("encrypted_data", "the root key fits", |node, _| node.root_key = Ok(RootKeyMatch::No("other".into()))),
    ("intact_data", "nothing is damaged", |node, _| node.stored = Ok(DatabaseHealth::Damaged("a".into()))),
    ("intact_data", "all was read", |node, _| {
        node.stored = Ok(DatabaseHealth::Intact { cuts: Vec::new(), is_read_through: false });
    }),
    ("intact_data", "damage is looked for", |node, _| node.scrubs = false),
    ("intact_data", "archives are whole", |node, _| node.archive_gaps = Ok(Some("a".into()))),
    ("client_tls", "the listener has certificates", |node, _| node.trust.listener = Ok(Err("a".into()))),
    ("client_tls", "a client passes", |node, _| node.trust.handshakes = Ok(vec![("a".into(), Err("b".into()))])),
    ("peer_tls", "peers accept this node", |node, _| node.peers.certificate = Ok(Err("a".into()))),
    ("peer_tls", "it accepts every peer", |node, _| node.peers.seeds = Ok(vec![seed(2, 0), silent(3)])),
    ("renewal", "the node can issue", |node, _| node.trust.renewal = Ok(Err("a".into()))),
    ("audit_log", "the logs exist", |node, _| {
        node.audit_files = Ok(Inspection { damage: vec!["a".into()], ..Inspection::default() });
    }),
    ("audit_log", "no segment is damaged", |node, _| node.audit_files.as_mut().unwrap().damage.push("a".into())),
    ("audit_log", "all was read", |node, _| node.audit_files.as_mut().unwrap().is_complete = false),
    ("audit_log", "nothing was lost", |node, _| node.audit_losses = Ok(vec!["node-1/data:4".into()])),
    ("process", "the sandbox is on", |node, _| node.sandbox.mode = SandboxMode::Off),
    ("process", "the kernel has it", |node, _| node.sandbox.missing = Some("a".into())),
    ("process", "the daemon runs in it", |node, _| node.sandbox.runs_unfiltered = true),
    ("process", "it protects the system", |node, _| node.sandbox.writable_system = Some("/".into())),
    ("process", "there are no dumps", |_, host| host.core_limit_bytes = Ok(None)),
    ("key_files", "keys cannot be read", |node, _| {
        node.keys[0].access = Ok(Some(FileAccess { mode: 0o644, owner: 990, group: 1 }));
    }),
    ("key_files", "files cannot be changed", |node, _| node.access.push(Ok(path(PathUse::Trusted, 0o666)))),
    ("key_files", "records cannot be read", |node, _| node.access.push(Ok(path(PathUse::Private, 0o644)))),
    ("key_files", "no group lets others in", |node, _| {
        node.access[0].as_mut().unwrap().shared_with.push(("group 4".into(), 4));
    }),
    ("key_files", "no other user owns one", |node, _| node.access[0].as_mut().unwrap().other_owner = Some(7)),
    ("key_files", "data cannot be read", |node, _| node.folder.access.as_mut().unwrap().mode = 0o755),
    ("seal", "all files are sealed", |node, _| node.seal = SealState::Plain(vec!["a".into()])),
    ("seal", "the seal opens", |node, _| node.seal = SealState::Unusable("a".into())),
    ("seal", "its secret is elsewhere", |node, _| {
        node.seal = SealState::Sealed { by: "a".into(), on_same_disk: vec!["b".into()] };
    }),
    ("seal", "there is a recovery key", |node, _| node.recovery_key_id = None),
    ("settings", "all are on", |node, _| node.cluster_settings = Ok(vec![("--a", "b")])),
    ("swap", "there is none", |_, host| host.swaps = Ok(vec!["/dev/dm-1".into()])),
    ("disks", "the data is durable", |node, _| node.disk.kind = Ok(TMPFS)),
    ("disks", "syncs are not ignored", |node, _| node.disk.syncs_us = Ok(vec![1; 9])),
    ("disks", "the data has room", |node, _| node.disk.bytes = Ok((0, GIB))),
    ("disks", "the data has inodes", |node, _| node.disk.inodes = Ok((9, 1_000))),
    ("disks", "audit logs are durable", |node, _| node.audit_disk = Some(volatile())),
    ("disks", "audit logs have room", |node, _| node.audit_disk = Some(full())),
    ("disks", "keys are durable", |node, _| node.other_disks = vec![(DiskUse::Keys, volatile())]),
    ("disks", "keys have room", |node, _| node.other_disks = vec![(DiskUse::Keys, full())]),
    ("disks", "moved data is durable", |node, _| node.other_disks = vec![(DiskUse::Data, volatile())]),
    ("disks", "backups are durable", |node, _| node.other_disks = vec![(DiskUse::Backups, volatile())]),
    ("time", "the clock is plausible", |_, host| host.wall = Millis(0)),
    ("time", "it is synchronized", |_, host| host.synchronised = Ok(false)),
    ("time", "peers agree", |node, _| node.peers.seeds = Ok(vec![seed(2, 900)])),
    ("time", "all peers were asked", |node, _| node.peers.seeds = Ok(vec![seed(2, 0), silent(3)])),
    ("expiry", "no certificate ends soon", |node, _| node.trust.files[0].facts = Ok(vec![facts(-300, 29)])),
    ("expiry", "no CA ends soon", |node, _| node.trust.files[1].facts = Ok(vec![facts(-3_290, 360)])),
    ("expiry", "no list ends soon", |node, _| node.trust.lists = list(false, -120, 48)),
    ("expiry", "the cluster's list is renewed", |node, _| node.trust.lists = list(true, -600, 120)),
    ("expiry", "all were read", |node, _| node.trust.files[0].facts = Err("denied".into())),
];

fn silent(node: u64) -> PeerProbe {
    PeerProbe { answer: Err("gone".to_owned()), ..seed(node, 0) }
}

fn volatile() -> DiskReadings {
    DiskReadings { kind: Ok(TMPFS), ..node().disk }
}

fn full() -> DiskReadings {
    DiskReadings { bytes: Ok((0, GIB)), ..node().disk }
}

fn report_after(change: Change) -> DoctorReport {
    report(|readings| {
        let node = readings.node.as_mut().unwrap();
        node.stored = Ok(DatabaseHealth::Intact { cuts: Vec::new(), is_read_through: true });
        change(node, &mut readings.host);
    })
}

#[test]
fn a_row_is_not_ok_if_any_part_of_its_claim_is_false() {
    for row in assess(&report_after(|_, _| {})).iter().filter(|row| !row.checks.is_empty()) {
        assert_eq!(row.status, "ok", "{row:?}");
        let mut untested: BTreeSet<&str> = row.checks.iter().copied().collect();
        for (_, part, change) in PARTS.iter().filter(|(name, ..)| *name == row.name) {
            let report = report_after(*change);
            assert!(assess(&report).iter().any(|it| it.name == row.name && it.status != "ok"), "{}: {part}", row.name);
            for finding in report.findings.iter().filter(|finding| finding.status != CheckStatus::Ok) {
                untested.remove(finding.check.name());
            }
        }
        assert!(untested.is_empty(), "no part of `{}` fails {untested:?}", row.name);
    }
}
