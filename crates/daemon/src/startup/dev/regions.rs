//! Runs the nodes of the emulator's further regions as threads, each with a folder of its own below `regions/`.

use std::cell::Cell;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::{Arc, mpsc};
use std::thread::JoinHandle;

use parking_lot::Mutex;
use tokio::sync::oneshot;

use bascule_aws::{DevAccess, Emulator, EmulatorHost, EmulatorNode, EmulatorRegion};
use bascule_model::connection::Secret;

use super::apply::Apply;
use super::{ADMINISTRATOR, APPLY_CONTEXT, AUTHORITY, CONTEXT, DevOptions, PKI, REGION_FILE};
use crate::config::keys::PREFIX;
use crate::config::{self, ConfigSources};
use crate::disk::databases::LossPolicy;
use crate::disk::{data_dir, file_copies};
use crate::process::error::Error;
use crate::process::fault_injection::InjectedFault;
use crate::process::{signals, system};
use crate::startup::run::{self, RunOptions};

const FOLDER: &str = "regions";
/// The starts of the settings that two nodes cannot share: ports, files, and what reports to the outside.
const ONLY_OF_FIRST: [&str; 11] = [
    "audit.dir",
    "backup.",
    "console.",
    "delivery.log_",
    "delivery.token_issuer",
    "keys.folder",
    "listen.",
    "node.groups",
    "otlp.",
    "peers.",
    "tls.",
];

/// The process of the emulator.
pub(super) struct Host {
    /// The first node's folder.
    home: PathBuf,
    flags: Vec<String>,
    variables: Vec<(String, String)>,
    secret: Secret,
    apply: Option<Apply>,
    nodes: Mutex<Vec<Node>>,
}

struct Node {
    stop: oneshot::Sender<()>,
    thread: JoinHandle<Result<(), Error>>,
}

impl Host {
    /// `first` is what the first node's settings were read from.
    pub(super) fn new(home: &Path, first: &ConfigSources, secret: Secret, apply: Option<Apply>) -> Self {
        let is_shared = |key: &str| !ONLY_OF_FIRST.iter().any(|start| key.trim_start().starts_with(start));
        let key_of = |name: &str| Some(name.strip_prefix(PREFIX)?.to_ascii_lowercase().replace("__", "."));
        let flags = first.flags.iter().filter(|flag| is_shared(flag)).cloned().collect();
        let variables = first.variables.iter().filter(|(name, _)| key_of(name).is_some_and(|key| is_shared(&key)));
        let variables = variables.cloned().collect();
        Self { home: home.to_owned(), flags, variables, secret, apply, nodes: Mutex::default() }
    }

    /// Starts the nodes that an earlier run has left.
    pub(super) fn resume(&self, emulator: &Arc<Emulator>) -> Result<(), Error> {
        (1..).take_while(|number| self.folder(*number).exists()).try_for_each(|number| self.start(emulator, number))
    }

    /// Stops all nodes, and returns the first error.
    pub(super) fn stop(&self) -> Result<(), Error> {
        let nodes = std::mem::take(&mut *self.nodes.lock());
        let (stops, threads): (Vec<_>, Vec<_>) = nodes.into_iter().map(|node| (node.stop, node.thread)).unzip();
        drop(stops);
        let results = (1..).zip(threads).map(|(number, thread)| self.join(number, thread));
        results.fold(Ok(()), Result::and)
    }

    fn folder(&self, number: usize) -> PathBuf {
        self.home.join(FOLDER).join(number.to_string())
    }

    fn start(&self, emulator: &Arc<Emulator>, number: usize) -> Result<(), Error> {
        let mut nodes = self.nodes.lock();
        if number <= nodes.len() {
            return Ok(());
        }
        let (home, (ready, is_ready), (stop, stopped)) = (self.folder(number), mpsc::channel(), oneshot::channel());
        let options = self.options(emulator, number).map_err(|error| self.failed(number, error.with_advice()))?;
        let work = move || {
            let has_started = Rc::new(Cell::new(false));
            let started = Rc::clone(&has_started);
            let bound: run::OnBound = Box::new(move |addresses, _| {
                super::write_context(&home.join(CONTEXT), addresses)?;
                started.set(ready.send(()).is_ok());
                Ok(())
            });
            let result = run::run_further(options(bound), stopped);
            // Without the node, its region would look empty.
            if result.is_err() && has_started.get() {
                signals::stop_self();
            }
            result
        };
        let thread =
            system::thread("bascule-region", work).map_err(|source| Error::System { what: "a thread", source })?;
        if is_ready.recv().is_err() {
            return self.join(number, thread);
        }
        nodes.push(Node { stop, thread });
        Ok(())
    }

    /// Opens the node's folder. The callback is given later, because it stays on the node's thread.
    fn options(
        &self,
        emulator: &Arc<Emulator>,
        number: usize,
    ) -> Result<impl FnOnce(run::OnBound) -> RunOptions + Send + use<>, Error> {
        let home = self.folder(number);
        data_dir::create_dir(&home)?;
        let options = DevOptions { emulator: true, set: self.flags.clone(), ..DevOptions::default() };
        let mut sources = super::sources(&home, &options, self.variables.clone());
        let any_port = ["listen.grpc", "listen.admin", "listen.aws"].map(|key| (key, "127.0.0.1:0".to_owned()));
        sources.defaults.extend(any_port.into_iter().chain([("node.groups", "1".to_owned())]));
        // Receivers have a certificate of the first node.
        for (_, roots) in sources.forced.iter_mut().filter(|(key, _)| *key == "delivery.roots") {
            *roots = self.home.join(PKI).join(AUTHORITY).display().to_string();
        }
        let mut settings = config::read(&sources)?;
        let restored = file_copies::restore(&settings.node.data);
        let folder = super::open(&settings)?;
        let first = settings.node.scope.region().to_owned();
        let region = EmulatorRegion { first, file: Some(home.join(REGION_FILE)) };
        let emulator = Some(EmulatorNode { number, region, is_pinned: false, emulator: Arc::clone(emulator) });
        settings.dev_access = Some(DevAccess { administrator: ADMINISTRATOR, secret: self.secret.clone(), emulator });
        settings.dev_folder = Some(home);
        let (loss, injected_fault) = (LossPolicy::Refuse, InjectedFault::Nothing);
        Ok(move |bound| RunOptions { settings, sources, folder, restored, loss, injected_fault, bound: Some(bound) })
    }

    fn join(&self, number: usize, thread: JoinHandle<Result<(), Error>>) -> Result<(), Error> {
        let result = thread.join().map_err(|_| "it panicked".to_owned());
        result.and_then(|ended| ended.map_err(|error| error.with_advice())).map_err(|why| self.failed(number, why))
    }

    fn failed(&self, number: usize, why: String) -> Error {
        Error::EmulatorNode { folder: self.folder(number), why }
    }
}

impl EmulatorHost for Host {
    fn start_node(&self, emulator: &Arc<Emulator>, number: usize) -> Result<(), String> {
        self.start(emulator, number).map_err(|error| error.with_advice())
    }

    fn after_reset(&self) -> Result<(), String> {
        self.apply
            .iter()
            .try_for_each(|apply| apply.run(&self.home.join(APPLY_CONTEXT)))
            .map_err(|error| error.with_advice())
    }
}
