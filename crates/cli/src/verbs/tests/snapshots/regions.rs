//! Snapshot cases for the commands that link regions.

use bascule_model::id::ClusterId;
use bascule_model::time::Millis;
use bascule_pki::link_token::LinkToken;

/// For each command, a successful invocation and its most likely mistake.
pub const LINES: &[(&str, &str)] = &[
    ("region link create eu-west-1 --endpoint eu1.example", "region link create eu-west-1 --endpoint a --max-age 2w"),
    ("region link accept --token-file DIR/link.token --bus orders", "region link accept bascule-link1.cut"),
    ("region link list --allow-stale", "region link list eu-west-1"),
    ("region link describe eu-west-1", "region link describe gone"),
    ("region link update eu-west-1 --max-age 36h", "region link update eu-west-1 --rate 5"),
    ("region link pause eu-west-1", "region link pause gone"),
    ("region link resume eu-west-1 --incoming", "region link resume eu-west-1"),
    ("region link revoke eu-west-1", "region link revoke ap-south-1 --outgoing"),
    ("region link token eu-west-1", "region link token ap-south-1"),
];

/// A link token that this region issued.
pub fn token(from_region: &str) -> String {
    let token = LinkToken {
        from_region: from_region.to_owned(),
        to_region: "us-east-1".to_owned(),
        cluster: ClusterId([1; 16]),
        ca: vec![2; 8],
        secret: [3; 32],
        accounts: vec!["444455556666".to_owned()],
        expires: Millis(0),
    };
    token.encode().unwrap()
}
