//! Tests that backup files read back, and that every kind of damage is detected.

use std::sync::Arc;

use bascule_statemachine::key::Part;

use super::*;
use crate::process::system::System;

fn root(byte: u8) -> RootKeys {
    RootKeys::new(Secret::new([byte; 32]), Arc::new(System))
}

fn sample() -> Vec<GroupRows> {
    let named = Key::new(Table::Buses, [Part::Number(1), Part::from("orders"), Part::Bytes([3; 16])]);
    let every_table = Table::ALL.map(|table| (Key::new(table, []), Bytes::new()));
    vec![(GroupId(0), vec![(named, Bytes::from("row"))]), (GroupId(1), Vec::new()), (GroupId(2), every_table.to_vec())]
}

/// Returns the header and each record.
fn parts(feature_level: u32) -> Vec<Vec<u8>> {
    let backup = Backup { feature_level, build: "9.9".to_owned(), ..Backup::default() };
    let (mut writer, header) = BackupWriter::start(backup, ClusterId([7; 16]), &root(1), None, &System).unwrap();
    let mut parts = vec![header];
    parts.extend(sample().into_iter().map(|rows| writer.write(&Content::Rows(rows)).unwrap()));
    parts.push(writer.finish().unwrap().0);
    parts
}

fn read(file: &[u8], key: u8) -> Result<Vec<GroupRows>, FileError> {
    let mut reader = BackupReader::open(file, &root(key))?;
    std::iter::from_fn(|| reader.read().transpose()).collect()
}

#[test]
fn rows_read_back_only_with_the_right_key_and_build() {
    assert_eq!(read(&parts(1).concat(), 1).unwrap(), sample());
    assert!(matches!(read(&parts(1).concat(), 2), Err(FileError::WrongKey { wanted, .. }) if wanted == root(1).id()));
    assert!(matches!(read(&parts(level::HIGHEST + 1).concat(), 1), Err(FileError::Newer(build)) if build == "9.9"));
}

#[test]
fn every_flipped_bit_and_every_truncation_is_reported_as_damage() {
    let file = parts(1).concat();
    let check = |damaged: &[u8]| {
        let message = read(damaged, 1).unwrap_err().to_string();
        assert!(message.contains("damaged") || message.contains("truncated"), "{message}");
    };
    for bit in 0..file.len() * 8 {
        let mut flipped = file.clone();
        flipped[bit / 8] ^= 1 << (bit % 8);
        check(&flipped);
    }
    (0..file.len()).for_each(|length| check(&file[..length]));
}

#[test]
fn records_cannot_be_moved_repeated_dropped_or_replaced() {
    let (ours, theirs) = (parts(1), parts(1));
    for at in 0..ours.len() {
        let mut changed = vec![ours.clone(); 4];
        changed[0].swap(at, (at + 1) % ours.len());
        changed[1].insert(at, ours[at].clone());
        changed[2].remove(at);
        changed[3][at].clone_from(&theirs[at]);
        for (change, parts) in changed.iter().enumerate() {
            assert!(read(&parts.concat(), 1).is_err(), "change {change} of part {at}");
        }
    }
}

#[test]
fn a_changed_header_with_a_correct_checksum_is_refused() {
    let mut parts = parts(1);
    let (mut header, _) = BackupHeader::read(&mut &parts[0][..]).unwrap();
    header.backup.shard_groups += 1;
    parts[0] = header.encode().unwrap();
    assert!(matches!(BackupReader::open(&parts.concat()[..], &root(1)), Err(FileError::DamagedStart(_))));
}

#[test]
fn only_its_recovery_key_gives_back_all_root_keys() {
    let entropy: Arc<dyn Entropy> = Arc::new(System);
    let most: Vec<u8> =
        (0..bascule_keyring::limits::ROOT_KEYS_LIMIT_KEYS as u64).flat_map(|it| it.to_be_bytes().repeat(4)).collect();
    let roots = RootKeys::from_bytes(&most, &entropy).unwrap();
    let [key, other] = [(); 2].map(|()| RecoveryKey::generate(&System).unwrap());
    let started = BackupWriter::start(Backup::default(), ClusterId([7; 16]), &roots, Some(&key.public()), &System);
    let header = started.unwrap().1;
    let recover = |mut file: &[u8], key| recover_root_keys(&mut file, key, &entropy);
    assert_eq!(*recover(&header, &key).unwrap().to_bytes(), most);
    assert!(matches!(recover(&header, &other), Err(FileError::WrongRecoveryKey { .. })));
    assert!(matches!(recover(&parts(1).concat(), &key), Err(FileError::NoRecoveryKey)));
    let mut forged = BackupHeader::read(&mut &header[..]).unwrap().0;
    forged.backup.root_key_id = root(1).id();
    assert!(matches!(recover(&forged.encode().unwrap(), &key), Err(FileError::Header(HeaderError::Damaged))));
}
