//! Tests access key generation, and that an encrypted secret can be decrypted only for its own row.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use bascule_keyring::context::RecordKind;
use bascule_keyring::encryptor::FrameEncryptor;
use bascule_keyring::error::DecryptError;
use bascule_keyring::provider::local::LocalProvider;
use bascule_keyring::secret::Secret as Root;
use bascule_model::ambient::{Clock, Entropy, NoEntropy, PortFuture, Spawn, TaskKind};
use bascule_model::id::{self, ClusterId};
use bascule_model::name::BusName;
use bascule_model::time::{BootMillis, Millis};
use bascule_model::uid::ControlIndex;
use bascule_model::uid::Uid;
use bascule_statemachine::codec::control::rows::{AccessKey, BusRow, DataKeyRow, MetaRow, UserRow};
use bascule_statemachine::control::state::State;

use super::*;

pub(crate) const ACCOUNT: u64 = 111_122_223_333;

/// A counter-based entropy source that can be made to fail.
#[derive(Default)]
pub(crate) struct CountingEntropy {
    next: AtomicU64,
    dry: AtomicBool,
}

impl Entropy for CountingEntropy {
    fn fill(&self, buffer: &mut [u8]) -> Result<(), NoEntropy> {
        if self.dry.load(Ordering::Relaxed) {
            return Err(NoEntropy);
        }
        for chunk in buffer.chunks_mut(16) {
            let nth = self.next.fetch_add(1, Ordering::Relaxed);
            chunk.copy_from_slice(&id::hash("chance", &[&nth.to_be_bytes()])[..chunk.len()]);
        }
        Ok(())
    }
}

pub(crate) struct FixedClock;

impl Clock for FixedClock {
    fn wall(&self) -> Millis {
        Millis(0)
    }

    fn boot(&self) -> BootMillis {
        BootMillis(0)
    }
}

/// Runs work on the calling thread.
struct InlineSpawn;

impl Spawn for InlineSpawn {
    fn spawn(&self, kind: TaskKind, _: PortFuture<'static, ()>) {
        panic!("nothing is spawned here: {kind:?}");
    }

    fn block(&self, _: TaskKind, work: Box<dyn FnOnce() + Send>) {
        work();
    }
}

/// A fixture with a `PayloadCrypto`, its entropy source, and a cluster with a default bus and no users.
pub(crate) struct KeyFixture {
    pub(crate) crypto: Arc<PayloadCrypto>,
    pub(crate) entropy: Arc<CountingEntropy>,
    pub(crate) state: State,
}

impl KeyFixture {
    pub(crate) async fn begun() -> Self {
        let chance = Arc::new(CountingEntropy::default());
        let entropy = || -> Arc<dyn Entropy> { Arc::clone(&chance) as _ };
        let root = Arc::new(LocalProvider::new(Root::new([7; 32]), entropy()));
        let sealer = FrameEncryptor::start(entropy()).unwrap();
        let crypto = PayloadCrypto::new(sealer, root, Arc::new(FixedClock), entropy(), Arc::new(InlineSpawn));
        let key = crypto.generate_data_key(ClusterId([1; 16])).await.unwrap();
        let mut state = State {
            cluster: Some(MetaRow {
                cluster_id: Bytes::from_static(&[1; 16]),
                partition: "aws".to_owned(),
                region: "us-east-1".to_owned(),
                account: ACCOUNT,
                ..MetaRow::default()
            }),
            ..State::default()
        };
        let (uid, name) = (1, BusName::DEFAULT.to_owned());
        let bus = BusRow { uid, account: ACCOUNT, name, key_id: key.key_id.clone(), ..BusRow::default() };
        state.buses.insert(Uid(1), bus);
        let row = DataKeyRow { key_id: key.key_id.clone(), wrapped: key.wrapped, ..DataKeyRow::default() };
        state.data_keys.insert(key.key_id, row);
        Self { crypto, entropy: chance, state }
    }

    /// Returns a view with these users.
    fn with(&self, users: &[UserRow]) -> View {
        let mut state = self.state.clone();
        state.users.extend(users.iter().map(|user| (Uid(user.uid), user.clone())));
        View::of(ControlIndex(1), state)
    }
}

fn user(uid: u64, account: u64, keys: Vec<AccessKey>) -> UserRow {
    let (name, path) = (format!("u{uid}"), "/".to_owned());
    UserRow { uid, account, name, path, access_keys: keys, ..UserRow::default() }
}

fn held(id: &str, sealed: &Bytes, active: bool) -> AccessKey {
    AccessKey { uid: 9, id: id.to_owned(), sealed: sealed.clone(), active, ..AccessKey::default() }
}

fn account() -> AccountId {
    AccountId::from_number(ACCOUNT).unwrap()
}

async fn drawn(world: &KeyFixture, uid: u64) -> GeneratedAccessKey {
    let view = world.with(&[user(uid, ACCOUNT, Vec::new())]);
    let user = view.iam.user(account(), &format!("u{uid}")).unwrap();
    generate(&world.crypto, &view, user).await.unwrap()
}

#[tokio::test]
async fn generated_key_has_iam_format_and_hides_its_secret() {
    let world = KeyFixture::begun().await;
    let mut seen = BTreeSet::new();
    for _ in 0..50 {
        let key = drawn(&world, 5).await;
        let letters = key.id.as_str().strip_prefix("AKIA").unwrap();
        assert!(letters.len() == 16 && letters.bytes().all(|byte| ID_ALPHABET.contains(&byte)), "{}", key.id);
        let secret = key.secret.reveal();
        assert!(secret.len() == 40 && secret.bytes().all(|byte| SECRET_ALPHABET.contains(&byte)), "{secret}");
        assert!(!key.sealed.windows(8).any(|window| window == &secret.as_bytes()[..8]), "it is not sealed");
        assert!(!format!("{key:?}").contains(secret));
        assert!(seen.insert(key.id.to_string()) && seen.insert(secret.to_owned()), "drawn twice");
    }
}

#[test]
fn encoding_matches_base32_and_base64() {
    // The unpadded test vectors from RFC 4648, section 10.
    assert_eq!(encode(b"fooba", ID_ALPHABET), "MZXW6YTB");
    assert_eq!(encode(b"foobar", SECRET_ALPHABET), "Zm9vYmFy");
    assert_eq!(encode(&[0xff; 10], ID_ALPHABET), "7".repeat(16));
    assert_eq!(encode(&[0xff; 30], SECRET_ALPHABET), "/".repeat(40));
}

#[tokio::test]
async fn key_lookup_returns_user_secret_and_status() {
    let world = KeyFixture::begun().await;
    let key = drawn(&world, 5).await;
    let id = key.id.as_str();
    for active in [true, false] {
        let view = world.with(&[user(5, ACCOUNT, vec![held(id, &key.sealed, active)]), user(6, ACCOUNT, Vec::new())]);
        let opened = decrypt(&world.crypto, &view, id).await.unwrap().unwrap();
        assert_eq!((opened.account, opened.user.uid.0, opened.active), (account(), 5, active));
        assert_eq!(opened.secret, key.secret);
        assert!(!format!("{opened:?}").contains(key.secret.reveal()));
        for other in ["", "AKIA", &id[1..], &id.to_ascii_lowercase()] {
            assert!(decrypt(&world.crypto, &view, other).await.unwrap().is_none(), "{other}");
        }
    }
    let gone = world.with(&[user(5, ACCOUNT, Vec::new())]);
    assert!(decrypt(&world.crypto, &gone, id).await.unwrap().is_none());
}

#[tokio::test]
async fn secret_decrypts_only_for_its_own_row() {
    let world = KeyFixture::begun().await;
    let (key, other) = (drawn(&world, 5).await, drawn(&world, 5).await);
    let id = key.id.as_str();
    let mut altered = key.sealed.to_vec();
    *altered.last_mut().unwrap() ^= 1;
    for (what, moved, of) in [
        ("another user", user(6, ACCOUNT, vec![held(id, &key.sealed, true)]), id),
        ("another account", user(5, ACCOUNT + 1, vec![held(id, &key.sealed, true)]), id),
        ("another id", user(5, ACCOUNT, vec![held(other.id.as_str(), &key.sealed, true)]), other.id.as_str()),
        ("other bytes", user(5, ACCOUNT, vec![held(id, &altered.into(), true)]), id),
    ] {
        let view = world.with(&[moved]);
        let why = decrypt(&world.crypto, &view, of).await.unwrap_err();
        assert_eq!(why, PayloadCryptoError::Decrypt(DecryptError::Unauthentic), "{what}");
    }
    // The frame cannot be decrypted as another record kind.
    let view = world.with(&[user(5, ACCOUNT, vec![held(id, &key.sealed, true)])]);
    let binding = FrameBinding::of_access_key(account(), Uid(5), id);
    let event = FrameBinding { kind: RecordKind::Event, ..binding };
    assert!(world.crypto.decrypt_bytes(&view, event, &key.sealed).await.is_err());
    assert!(world.crypto.decrypt_bytes(&view, binding, &key.sealed).await.is_ok());
}

#[tokio::test]
async fn key_generation_fails_without_a_data_key_or_randomness() {
    let world = KeyFixture::begun().await;
    let view = world.with(&[user(5, ACCOUNT, Vec::new()), user(6, ACCOUNT + 1, Vec::new())]);
    let other = view.iam.user(AccountId::from_number(ACCOUNT + 1).unwrap(), "u6").unwrap();
    // An account without a default bus has no data key, and another account's key must not be used.
    assert_eq!(generate(&world.crypto, &view, other).await.unwrap_err(), PayloadCryptoError::NoKey);
    let own = view.iam.user(account(), "u5").unwrap();
    world.entropy.dry.store(true, Ordering::Relaxed);
    assert!(matches!(generate(&world.crypto, &view, own).await, Err(PayloadCryptoError::Encrypt(_))));
    world.entropy.dry.store(false, Ordering::Relaxed);
    assert!(generate(&world.crypto, &view, own).await.is_ok());
}
