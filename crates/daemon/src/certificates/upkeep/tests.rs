//! Tests automatic renewal over years of simulated time.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bascule_model::time::BootMillis;
use bascule_pki::authority::{Authority, Leaf, Validity};
use bascule_pki::client::ClientTls;
use bascule_pki::peering::PeerTls;
use bascule_pki::revoked::hex;
use bascule_pki::secret::write_private;
use bascule_pki::server::ServerTls;
use bascule_pki::{Source, node};
use tempfile::TempDir;

use super::*;
use crate::ambient::Air;
use crate::ambient::{self, Ends, Leads, System, Tasks};
use crate::certificates::own_crl;
use crate::certificates::revoke::Which;
use crate::config::{self, Settings, Sources};
use crate::folder::{self, Folder};
use crate::ground;
use crate::planted::Plant;
use crate::{found, neighbours};

const DAY: i64 = 86_400;
const BEGAN: i64 = 1_900_000_000;

struct Hand(AtomicU64);

impl Clock for Hand {
    fn wall(&self) -> Millis {
        Millis(self.0.load(Ordering::SeqCst) * 1_000)
    }
    fn boot(&self) -> BootMillis {
        BootMillis(0)
    }
}

struct Place {
    outer: TempDir,
    clock: Arc<Hand>,
    settings: Settings,
}

impl Place {
    /// Initializes a cluster on the first simulated day.
    fn founded() -> Self {
        let outer = tempfile::tempdir().unwrap();
        let path = |name: &str| outer.path().join(name).display().to_string();
        let presumed = vec![
            ("node.data", path("data")),
            ("node.region", "us-east-1".to_owned()),
            ("node.account", "000000000000".to_owned()),
            ("tls.folder", path("pki")),
            ("keys.root", path("keys/root.key")),
            ("delivery.roots", path("pki/authority.pem")),
        ];
        let settings = config::read(&Sources { presumed, ..Sources::default() }).unwrap();
        let clock = Arc::new(Hand(AtomicU64::new(BEGAN as u64)));
        let entropy: Arc<dyn Entropy> = Arc::new(System);
        found::found(&settings, &*clock, &entropy).unwrap();
        Self { outer, clock, settings }
    }

    fn at(&self, name: &str) -> PathBuf {
        self.outer.path().join("pki").join(name)
    }

    fn day(&self, day: i64) {
        self.clock.0.store((BEGAN + day * DAY) as u64, Ordering::SeqCst);
    }

    fn look(&self) -> Report {
        let identity = folder::identity(&self.settings.node.data).unwrap();
        let (cluster, node) = (identity.cluster, identity.node);
        let keeper = Keeper { tls: &self.settings.tls, cluster, node, clock: &*self.clock, entropy: &System };
        let list = revoke::read(&self.settings.tls.folder).unwrap().map(|list| list.revoked).unwrap_or_default();
        keeper.look(|serial| list.iter().any(|one| one == serial))
    }

    /// Asserts that the server, node and operator certificates are usable now.
    fn demand_open(&self, said: &str) {
        let clock: Arc<dyn Clock> = Arc::clone(&self.clock) as _;
        let cluster = folder::identity(&self.settings.node.data).unwrap().cluster;
        ServerTls::load(ground::source(&self.settings.tls), Arc::clone(&clock)).expect(said);
        PeerTls::load(cluster, neighbours::source(&self.settings), Arc::clone(&clock)).expect(said);
        let operator = Source::Files {
            chain: self.at(OPERATOR),
            key: self.at(OPERATOR_KEY),
            authorities: self.at(AUTHORITY),
            crls: Vec::new(),
            own_crl: None,
        };
        ClientTls::load(operator, clock).expect(said);
    }

    /// Runs the startup sequence up to the point where the databases would be opened.
    fn start(&self) -> Result<(), Error> {
        let runtime = ambient::runtime("test", Some(1)).unwrap();
        let air = Air { clock: Arc::clone(&self.clock) as _, entropy: Arc::new(System) };
        let tasks = Arc::new(Tasks::on(runtime.handle(), &Ends::default(), Leads::Terms));
        let data = Folder::open(&self.settings.node.data)?;
        ground::lay(&self.settings, &data, &air, Plant::Nothing, tasks).map(drop)
    }

    fn serial(&self, name: &str) -> Vec<u8> {
        inventory::issuance(&fs::read_to_string(self.at(name)).unwrap()).unwrap().serial
    }
}

#[test]
fn a_certificate_is_due_in_the_last_third_of_its_life_and_before_it_has_begun() {
    let facts = |from: i64, until: i64| Facts {
        subject: String::new(),
        serial: Vec::new(),
        not_before_unix_s: from,
        not_after_unix_s: until,
        dns: Vec::new(),
        uris: Vec::new(),
    };
    for (from, until, now, expected) in [
        (0, 300, 0, false),
        (0, 300, 200, false),
        (0, 300, 201, true),
        (0, 300, 301, true),
        (0, 300, i64::MAX, true),
        (10, 300, 9, true),
        (i64::MIN, i64::MAX, 0, false),
    ] {
        assert_eq!(is_due(&facts(from, until), now), expected, "{from} {until} {now}");
    }
}

#[test]
fn nine_years_without_a_command_lock_nobody_out() {
    let place = Place::founded();
    let which = Which::Serial("4a01".to_owned());
    revoke::revoke(&place.settings, &which, &*place.clock, &System).unwrap();
    let mut renewals = 0;
    for day in 0..9 * 365 {
        place.day(day);
        renewals += place.look().renewed.iter().filter(|purpose| **purpose == Purpose::Server).count();
        if day % 20 == 0 {
            place.demand_open(&format!("day {day}"));
            let list = revoke::read(&place.settings.tls.folder).unwrap().unwrap();
            assert!(list.until_unix_s > BEGAN + (day + 10) * DAY && list.revoked == [[0x4a, 1]], "day {day}");
        }
    }
    // Each renewal happens after two thirds of the one-year lifetime.
    assert_eq!(renewals, 13);
}

#[test]
fn a_node_that_was_off_for_years_starts() {
    let place = Place::founded();
    let which = Which::Serial("4a01".to_owned());
    revoke::revoke(&place.settings, &which, &*place.clock, &System).unwrap();
    place.day(3 * 365);
    assert!(ServerTls::load(ground::source(&place.settings.tls), Arc::clone(&place.clock) as _).is_err());
    place.start().unwrap();
    place.demand_open("after three years");
    // The clock was years ahead at the last start and has now been corrected.
    place.day(7);
    place.start().unwrap();
    place.demand_open("after the clock was set");
}

#[test]
fn what_cannot_be_renewed_is_told_of_months_before_it_ends() {
    let place = Place::founded();
    fs::remove_file(place.at("authority.key")).unwrap();
    let troubles = |day| {
        place.day(day);
        let kept = place.look().kept;
        kept.into_iter().filter_map(|kept| Some((kept.purpose, kept.trouble?))).collect::<Vec<_>>()
    };
    assert_eq!(troubles(240), []);
    let told = troubles(245);
    let purposes: Vec<Purpose> = told.iter().map(|(purpose, _)| *purpose).collect();
    assert_eq!(purposes, [Purpose::Node, Purpose::Server, Purpose::Operator]);
    assert!(told.iter().all(|(_, why)| why.contains("authority.key")), "{told:?}");
    place.demand_open("it still holds");
}

#[test]
fn what_is_revoked_taken_elsewhere_or_of_another_authority_is_not_renewed() {
    let place = Place::founded();
    // The operator key has been moved away, and the node certificate is revoked.
    fs::remove_file(place.at(OPERATOR_KEY)).unwrap();
    let which = Which::Serial(hex(&place.serial(NODE)));
    revoke::revoke(&place.settings, &which, &*place.clock, &System).unwrap();
    // The server certificate has been replaced by one from another CA.
    let span = Validity { not_before_unix_s: BEGAN, not_after_unix_s: BEGAN + 300 * DAY };
    let other = Authority::create("other", span, [9; 16]).unwrap();
    let issued = other.issue(&Leaf::Server(vec!["localhost".to_owned()]), span, [8; 16]).unwrap();
    fs::write(place.at(SERVER), &issued.certificate_pem).unwrap();
    fs::remove_file(place.at(SERVER_KEY)).unwrap();
    write_private(&place.at(SERVER_KEY), &issued.key).unwrap();
    let before = [NODE, SERVER, OPERATOR].map(|name| place.serial(name));
    place.day(299);
    let report = place.look();
    assert_eq!(report.renewed, [Purpose::List]);
    assert_eq!([NODE, SERVER, OPERATOR].map(|name| place.serial(name)), before);
    let of_node = report.kept.iter().find(|kept| kept.purpose == Purpose::Node).unwrap();
    assert!(of_node.trouble.as_ref().unwrap().contains("is revoked"), "{of_node:?}");
}

#[test]
fn a_renewal_that_was_cut_short_is_done_again() {
    let place = Place::founded();
    let identity = folder::identity(&place.settings.node.data).unwrap();
    let office = Office::open(&place.settings.tls.folder, &*place.clock, &System).unwrap();
    // The new key was installed, but the new certificate was not.
    let old = fs::read(place.at(NODE)).unwrap();
    office.node(identity.cluster, identity.node, Manner::Anew).unwrap();
    fs::write(place.at(NODE), old).unwrap();
    assert_eq!(place.look().renewed, [Purpose::Node]);
    place.demand_open("after the second renewal");
    assert_eq!(place.look().renewed, []);
    let facts = &inventory::of_pem(&fs::read_to_string(place.at(NODE)).unwrap()).unwrap()[0];
    assert_eq!(facts.uris, [node::spiffe_id(identity.cluster, identity.node).unwrap().as_str()]);
}

#[test]
fn serial_numbers_that_two_write_at_once_are_both_on_the_list() {
    const EACH: u8 = 20;
    let place = Place::founded();
    std::thread::scope(|scope| {
        for writer in 1..=4_u8 {
            let place = &place;
            scope.spawn(move || {
                for number in 1..=EACH {
                    let office = Office::open(&place.settings.tls.folder, &*place.clock, &System).unwrap();
                    office.list([vec![writer, number]], Sign::Always).unwrap();
                }
            });
        }
    });
    let list = revoke::read(&place.settings.tls.folder).unwrap().unwrap();
    assert_eq!((list.revoked.len(), list.number), (4 * usize::from(EACH), 4 * u64::from(EACH)));
    assert!(own_crl(&place.settings.tls.folder).exists());
}
