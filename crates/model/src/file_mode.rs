//! Recognizes systemd credentials. They are the only exception to the rule that a secret file must be readable only by
//! its owner.

/// Whether a file has the mode and ownership that systemd's `LoadCredential=` gives it.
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
    fn only_a_read_only_file_of_root_is_a_systemd_credential() {
        assert!(is_systemd_credential(0o440, 0, 0));
        for (mode, uid, gid) in [(0o440, 0, 100), (0o440, 100, 0), (0o444, 0, 0), (0o640, 0, 0), (0o460, 0, 0)] {
            assert!(!is_systemd_credential(mode, uid, gid), "{mode:o} {uid}:{gid}");
        }
    }
}
