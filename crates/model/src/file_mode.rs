//! Decides which modes a file with a secret may have.

/// What to do about a file for which [`is_open_to_all`] holds.
pub const CLOSE_ADVICE: &str =
    "run `chmod 0600` on it, or let the program that writes it use mode 0640 (in Kubernetes, `defaultMode: 0440`)";

/// Whether every user of the host has some access to a file. The daemon refuses such a secret.
///
/// The file's group is trusted, because that is how a secret reaches a service that does not own it: Vault Agent writes
/// mode 0640, and Kubernetes' `fsGroup` adds 0440 on read-only volumes and 0660 on all others.
#[must_use]
pub const fn is_open_to_all(mode: u32) -> bool {
    mode & 0o007 != 0
}

/// Whether a file has the mode and ownership that systemd's `LoadCredential=` gives it. The CLI accepts no other secret
/// with group bits, because people often share a group.
///
/// systemd keeps the file owned by `root:root` and grants the service's user read access through an ACL. The ACL's mask shows
/// up in the group bits, so the mode reads as 0440.
#[must_use]
pub const fn is_systemd_credential(mode: u32, uid: u32, gid: u32) -> bool {
    mode == 0o440 && uid == 0 && gid == 0
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_bits_of_other_users_open_a_file_to_all() {
        assert!(![0o600, 0o400, 0o640, 0o440, 0o660, 0o2770, 0o100_640].into_iter().any(is_open_to_all));
        assert!([0o644, 0o444, 0o604, 0o602, 0o601].into_iter().all(is_open_to_all));
    }

    #[test]
    fn only_a_read_only_file_of_root_is_a_systemd_credential() {
        assert!(is_systemd_credential(0o440, 0, 0));
        for (mode, uid, gid) in [(0o440, 0, 100), (0o440, 100, 0), (0o444, 0, 0), (0o640, 0, 0), (0o460, 0, 0)] {
            assert!(!is_systemd_credential(mode, uid, gid), "{mode:o} {uid}:{gid}");
        }
    }
}
