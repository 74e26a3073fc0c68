//! Tells root and the daemon's user from the other users of the machine.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::process::{getegid, geteuid};

use crate::doctor::read::text_of;

/// The tags of the entries in an access control list, as acl(5) names them.
const ACL_USER: u16 = 0x02;
const ACL_GROUP_OBJ: u16 = 0x04;
const ACL_GROUP: u16 = 0x08;

/// Someone to whom a file grants rights, apart from its owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Grantee {
    /// The user with this id.
    User(u32),
    /// The group with this id.
    Group(u32),
}

/// Returns the rights, as in a mode's last digit, that a file's group and its access control list have.
pub fn grants(mode: u32, group: u32, acl: &[u8]) -> Vec<(Grantee, u32)> {
    // With a list, the group's digit of the mode limits all its entries.
    let limit = (mode >> 3) & 0o7;
    let Some(entries) = acl.get(4..) else { return vec![(Grantee::Group(group), limit)] };
    let grant = |entry: &[u8; 8]| {
        let id = u32::from_le_bytes([entry[4], entry[5], entry[6], entry[7]]);
        let grantee = match u16::from_le_bytes([entry[0], entry[1]]) {
            ACL_USER => Grantee::User(id),
            ACL_GROUP_OBJ => Grantee::Group(group),
            ACL_GROUP => Grantee::Group(id),
            _ => return None,
        };
        Some((grantee, u32::from(entry[2]) & limit))
    };
    entries.as_chunks::<8>().0.iter().filter_map(grant).collect()
}

/// Root and the daemon's user, and the machine's lists of users and groups.
pub struct Insiders {
    user: u32,
    group: u32,
    passwd: String,
    groups: String,
}

impl Insiders {
    /// Takes the owner of the data folder for the daemon's user, or this process's user before there is one.
    pub fn read(data: &Path) -> Self {
        let own = (geteuid().as_raw(), getegid().as_raw());
        let (user, group) = data.metadata().map_or(own, |facts| (facts.uid(), facts.gid()));
        let [passwd, groups] = ["/etc/passwd", "/etc/group"].map(|path| text_of(Path::new(path)).unwrap_or_default());
        Self { user, group, passwd, groups }
    }

    /// Whether this is root or the daemon's user.
    pub const fn has_user(&self, user: u32) -> bool {
        user == 0 || user == self.user
    }

    /// Describes a grantee that is, or may include, another user.
    pub fn outsider(&self, grantee: Grantee) -> Option<String> {
        let group = match grantee {
            Grantee::User(user) => return (!self.has_user(user)).then(|| format!("user {user}")),
            Grantee::Group(group) => group,
        };
        let id = group.to_string();
        let members = rows(&self.groups).find(|row| row[2] == id).map(|row| row[3]);
        // Debian gives the group root to system accounts that cannot log in, such as `sync`.
        let is_member = |row: &Vec<&str>| {
            (row[3] == id && group != 0) || members.is_some_and(|names| names.split(',').any(|name| name == row[0]))
        };
        let is_insider = |row: &Vec<&str>| row[2].parse().is_ok_and(|user| self.has_user(user));
        let local = rows(&self.passwd).find(|row| is_member(row) && !is_insider(row)).map(|row| row[0]);
        let is_unknown = |name: &&str| !name.is_empty() && rows(&self.passwd).all(|row| row[0] != *name);
        match local.or_else(|| members?.split(',').find(is_unknown)) {
            Some(name) => Some(format!("group {group}, which includes `{name}`,")),
            // A container often has no entry for its own group.
            None if members.is_some() || group == 0 || group == self.group => None,
            None => Some(format!("group {group}, whose members are unknown,")),
        }
    }
}

/// Splits the lines of `/etc/passwd` or `/etc/group`. Each row has at least four fields.
fn rows(text: &str) -> impl Iterator<Item = Vec<&str>> {
    text.lines().map(|line| line.split(':').collect::<Vec<_>>()).filter(|row| row.len() >= 4)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_group_is_closed_only_if_it_has_no_other_member() {
        let insiders = Insiders {
            user: 990,
            group: 65_532,
            passwd: "root:x:0:0:\nbascule:x:990:990:\nann:x:1000:100:\nbroken\n".to_owned(),
            groups:
                "root:x:0:\nbascule:x:990:\nusers:x:100:\ncerts:x:7:bascule,root\nadm:x:4:bascule,ann\nnet:x:5:bo\n"
                    .to_owned(),
        };
        for (grantee, expected) in [
            (Grantee::User(0), None),
            (Grantee::User(990), None),
            (Grantee::User(1_000), Some("user 1000")),
            (Grantee::Group(0), None),
            (Grantee::Group(990), None),
            (Grantee::Group(7), None),
            (Grantee::Group(65_532), None),
            (Grantee::Group(100), Some("group 100, which includes `ann`,")),
            (Grantee::Group(4), Some("group 4, which includes `ann`,")),
            (Grantee::Group(5), Some("group 5, which includes `bo`,")),
            (Grantee::Group(9), Some("group 9, whose members are unknown,")),
        ] {
            assert_eq!(insiders.outsider(grantee).as_deref(), expected, "{grantee:?}");
        }
    }

    #[test]
    fn an_access_control_list_grants_no_more_than_the_mode_shows() {
        assert_eq!(grants(0o640, 7, &[]), [(Grantee::Group(7), 4)]);
        let entries: [[u8; 8]; 4] =
            [[1, 0, 6, 0, 0, 0, 0, 0], [2, 0, 6, 0, 232, 3, 0, 0], [4, 0, 0, 0, 0, 0, 0, 0], [8, 0, 4, 0, 9, 0, 0, 0]];
        let acl = [vec![2, 0, 0, 0], entries.concat()].concat();
        assert_eq!(grants(0o640, 7, &acl), [(Grantee::User(1_000), 4), (Grantee::Group(7), 0), (Grantee::Group(9), 4)]);
    }
}
