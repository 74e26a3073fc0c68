//! Tests automatic renewal over years of simulated time.

use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use tempfile::TempDir;

use bascule_model::time::BootMillis;
use bascule_pki::authority::{Authority, Leaf, Validity};
use bascule_pki::client::ClientTls;
use bascule_pki::peering::PeerTls;
use bascule_pki::revoked::hex;
use bascule_pki::secret::write_private;
use bascule_pki::server::ServerTls;
use bascule_pki::{TlsSource, node};

use super::*;
use crate::config::{self, ConfigSources, Settings};
use crate::disk::data_dir::{self, DataDir};
use crate::maintenance::init;
use crate::process::fault_injection::InjectedFault;
use crate::process::system::{self, Env, LeaderTaskLifetime, System, TaskMonitor, TaskSpawner};
use crate::services::bootstrap;
use crate::trust::certificates::own_crl;
use crate::trust::certificates::revoke::CertSelector;
use crate::trust::peer_setup;

const DAY: i64 = 86_400;
const BEGAN: i64 = 1_900_000_000;

struct ManualClock(AtomicU64);

impl Clock for ManualClock {
    fn wall(&self) -> Millis {
        Millis(self.0.load(Ordering::SeqCst) * 1_000)
    }
    fn boot(&self) -> BootMillis {
        BootMillis(0)
    }
}

struct Fixture {
    outer: TempDir,
    clock: Arc<ManualClock>,
    settings: Settings,
}

impl Fixture {
    /// Initializes a cluster on the first simulated day.
    fn initialized() -> Self {
        let outer = tempfile::tempdir().unwrap();
        let path = |name: &str| outer.path().join(name).display().to_string();
        let defaults = vec![
            ("node.data", path("data")),
            ("node.region", "us-east-1".to_owned()),
            ("node.account", "000000000000".to_owned()),
            ("tls.folder", path("pki")),
            ("keys.root", path("keys/root.key")),
            ("delivery.roots", path("pki/authority.pem")),
        ];
        let settings = config::read(&ConfigSources { defaults, ..ConfigSources::default() }).unwrap();
        let clock = Arc::new(ManualClock(AtomicU64::new(BEGAN as u64)));
        let entropy: Arc<dyn Entropy> = Arc::new(System);
        init::initialize(&settings, &*clock, &entropy).unwrap();
        Self { outer, clock, settings }
    }

    fn at(&self, name: &str) -> PathBuf {
        self.outer.path().join("pki").join(name)
    }

    fn day(&self, day: i64) {
        self.clock.0.store((BEGAN + day * DAY) as u64, Ordering::SeqCst);
    }

    fn look(&self) -> RenewalReport {
        let identity = data_dir::identity(&self.settings.node.data).unwrap();
        let (cluster, node) = (identity.cluster, identity.node);
        let renewer = CertRenewer { tls: &self.settings.tls, cluster, node, clock: &*self.clock, entropy: &System };
        let list = revoke::read(&self.settings.tls.folder).unwrap().map(|list| list.revoked).unwrap_or_default();
        renewer.renew_due(|serial| list.iter().any(|one| one == serial))
    }

    /// Asserts that the server, node and operator certificates are usable now.
    fn assert_certificates_usable(&self, said: &str) {
        let clock: Arc<dyn Clock> = Arc::clone(&self.clock) as _;
        let cluster = data_dir::identity(&self.settings.node.data).unwrap().cluster;
        ServerTls::load(bootstrap::source(&self.settings.tls), Arc::clone(&clock)).expect(said);
        PeerTls::load(cluster, peer_setup::source(&self.settings.tls), Arc::clone(&clock)).expect(said);
        let operator = TlsSource::Files {
            chain: self.at(OPERATOR),
            key: self.at(OPERATOR_KEY),
            seal: Default::default(),
            authorities: self.at(AUTHORITY),
            crls: Vec::new(),
            own_crl: None,
        };
        ClientTls::load(operator, clock).expect(said);
    }

    /// Runs the startup sequence up to the point where the databases would be opened.
    fn start(&self) -> Result<(), Error> {
        let runtime = system::runtime("test", Some(1)).unwrap();
        let env = Env { clock: Arc::clone(&self.clock) as _, entropy: Arc::new(System) };
        let tasks = Arc::new(TaskSpawner::on(runtime.handle(), &TaskMonitor::default(), LeaderTaskLifetime::Terms));
        let data = DataDir::open(&self.settings.node.data)?;
        bootstrap::load(&self.settings, &data, None, &env, InjectedFault::Nothing, tasks).map(drop)
    }

    fn serial(&self, name: &str) -> Vec<u8> {
        inventory::issuance(&fs::read_to_string(self.at(name)).unwrap()).unwrap().serial
    }
}

#[test]
fn renewal_is_due_in_the_last_third_of_validity_or_before_it_starts() {
    let facts = |from: i64, until: i64| CertInfo {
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
fn certificates_stay_valid_for_nine_unattended_years() {
    let fixture = Fixture::initialized();
    let which = CertSelector::Serial("4a01".to_owned());
    revoke::revoke(&fixture.settings, &which, &*fixture.clock, &System).unwrap();
    let mut renewals = 0;
    for day in 0..9 * 365 {
        fixture.day(day);
        renewals += fixture.look().renewed.iter().filter(|purpose| **purpose == CertPurpose::Server).count();
        if day % 20 == 0 {
            fixture.assert_certificates_usable(&format!("day {day}"));
            let list = revoke::read(&fixture.settings.tls.folder).unwrap().unwrap();
            assert!(list.until_unix_s > BEGAN + (day + 10) * DAY && list.revoked == [[0x4a, 1]], "day {day}");
        }
    }
    // Each renewal happens after two thirds of the one-year lifetime.
    assert_eq!(renewals, 13);
}

#[test]
fn a_node_that_was_off_for_years_starts() {
    let fixture = Fixture::initialized();
    let which = CertSelector::Serial("4a01".to_owned());
    revoke::revoke(&fixture.settings, &which, &*fixture.clock, &System).unwrap();
    fixture.day(3 * 365);
    assert!(ServerTls::load(bootstrap::source(&fixture.settings.tls), Arc::clone(&fixture.clock) as _).is_err());
    fixture.start().unwrap();
    fixture.assert_certificates_usable("after three years");
    // The clock was years ahead at the last start and has now been corrected.
    fixture.day(7);
    fixture.start().unwrap();
    fixture.assert_certificates_usable("after the clock was set");
}

#[test]
fn failed_renewal_is_reported_months_before_expiry() {
    let fixture = Fixture::initialized();
    fs::remove_file(fixture.at("authority.key")).unwrap();
    let troubles = |day| {
        fixture.day(day);
        let kept = fixture.look().kept;
        kept.into_iter().filter_map(|kept| Some((kept.purpose, kept.failure?))).collect::<Vec<_>>()
    };
    assert_eq!(troubles(240), []);
    let told = troubles(245);
    let purposes: Vec<CertPurpose> = told.iter().map(|(purpose, _)| *purpose).collect();
    assert_eq!(purposes, [CertPurpose::Node, CertPurpose::Server, CertPurpose::Operator]);
    assert!(told.iter().all(|(_, why)| why.contains("authority.key")), "{told:?}");
    fixture.assert_certificates_usable("it still holds");
}

#[test]
fn revoked_moved_or_foreign_certificates_are_not_renewed() {
    let fixture = Fixture::initialized();
    // The operator key has been moved away, and the node certificate is revoked.
    fs::remove_file(fixture.at(OPERATOR_KEY)).unwrap();
    let which = CertSelector::Serial(hex(&fixture.serial(NODE)));
    revoke::revoke(&fixture.settings, &which, &*fixture.clock, &System).unwrap();
    // The server certificate has been replaced by one from another CA.
    let span = Validity { not_before_unix_s: BEGAN, not_after_unix_s: BEGAN + 300 * DAY };
    let other = Authority::create("other", span, [9; 16]).unwrap();
    let issued = other.issue(&Leaf::Server(vec!["localhost".to_owned()]), span, [8; 16]).unwrap();
    fs::write(fixture.at(SERVER), &issued.certificate_pem).unwrap();
    fs::remove_file(fixture.at(SERVER_KEY)).unwrap();
    write_private(&fixture.at(SERVER_KEY), &issued.key, &Default::default()).unwrap();
    let before = [NODE, SERVER, OPERATOR].map(|name| fixture.serial(name));
    fixture.day(299);
    let report = fixture.look();
    assert_eq!(report.renewed, [CertPurpose::List]);
    assert_eq!([NODE, SERVER, OPERATOR].map(|name| fixture.serial(name)), before);
    let of_node = report.kept.iter().find(|kept| kept.purpose == CertPurpose::Node).unwrap();
    assert!(of_node.failure.as_ref().unwrap().contains("is revoked"), "{of_node:?}");
}

#[test]
fn interrupted_renewal_is_repeated() {
    let fixture = Fixture::initialized();
    let identity = data_dir::identity(&fixture.settings.node.data).unwrap();
    let issuer = CertIssuer::open(&fixture.settings.tls, &*fixture.clock, &System).unwrap();
    // The new key was installed, but the new certificate was not.
    let old = fs::read(fixture.at(NODE)).unwrap();
    issuer.node(identity.cluster, identity.node, WriteMode::Replace).unwrap();
    fs::write(fixture.at(NODE), old).unwrap();
    assert_eq!(fixture.look().renewed, [CertPurpose::Node]);
    fixture.assert_certificates_usable("after the second renewal");
    assert_eq!(fixture.look().renewed, []);
    let facts = &inventory::parse_pem(&fs::read_to_string(fixture.at(NODE)).unwrap()).unwrap()[0];
    assert_eq!(facts.uris, [node::spiffe_id(identity.cluster, identity.node).unwrap().as_str()]);
}

#[test]
fn concurrent_revocations_are_both_recorded() {
    const EACH: u8 = 20;
    let fixture = Fixture::initialized();
    std::thread::scope(|scope| {
        for writer in 1..=4_u8 {
            let fixture = &fixture;
            scope.spawn(move || {
                for number in 1..=EACH {
                    let issuer = CertIssuer::open(&fixture.settings.tls, &*fixture.clock, &System).unwrap();
                    issuer.update_crl([vec![writer, number]], SignMode::Always).unwrap();
                }
            });
        }
    });
    let list = revoke::read(&fixture.settings.tls.folder).unwrap().unwrap();
    assert_eq!((list.revoked.len(), list.number), (4 * usize::from(EACH), 4 * u64::from(EACH)));
    assert!(own_crl(&fixture.settings.tls.folder).exists());
}
