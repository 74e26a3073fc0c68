//! Finds the backup that a command names: a file, a pipe, or a scheduled backup in a folder or a bucket.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Cursor, Read};
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};

use bytes::Bytes;
use tokio::runtime::Runtime;

use bascule_api::admin::v1::Backup;
use bascule_api::backup::BackupHeader;
use bascule_backups::Cause;
use bascule_backups::location::Location;
use bascule_backups::names::{INDEX_END, Series};
use bascule_backups::store::Store;
use bascule_model::ambient::{Clock, PortFuture, Spawn, TaskKind};

use crate::config::Settings;
use crate::maintenance::backup::file::{FileError, ReadPart};
use crate::process::error::{Error, file};
use crate::process::system::{self, LeaderTaskLifetime, System, TaskMonitor, TaskSpawner};
use crate::services::backup_location;

/// How far the clock of the node that made a backup may have been ahead.
const CLOCK_DIFFERENCE_LIMIT_MS: u64 = 600_000;

/// A backup that was found.
pub(super) struct Input {
    /// What messages call it.
    pub(super) name: PathBuf,
    bytes: Source,
    /// Where its parts are, if it is an index.
    place: Option<Arc<Place>>,
}

enum Source {
    File(PathBuf),
    Stdin,
    /// Like stdin, it can be read only once.
    Pipe(PathBuf),
    Index(Bytes),
}

/// A location, for code that blocks.
struct Place {
    location: Location,
    store: Arc<Store>,
    spawn: Arc<dyn Spawn>,
    runtime: Option<Runtime>,
}

fn unusable(path: &Path) -> impl Fn(String) -> Error {
    move |why| Error::Backup { path: path.to_owned(), why }
}

/// Returns the location in a bucket that `given` names, and the index in it, if it names one.
fn in_bucket(given: &Path) -> Result<Option<(Location, Option<String>)>, Error> {
    let Some(url) = given.to_str().filter(|text| text.starts_with("s3://")) else { return Ok(None) };
    let (folder, index) = match url.rsplit_once('/').filter(|(_, last)| last.ends_with(INDEX_END)) {
        Some((folder, index)) if Series::of_index(index).is_some() => (folder, Some(index.to_owned())),
        Some(_) => {
            let why = "only scheduled backups are read from a bucket. Download this file, or pipe it to `-`";
            return Err(unusable(given)(why.to_owned()));
        }
        None => (url, None),
    };
    Ok(Some((Location::parse(folder).map_err(|why| unusable(given)(format!("it {why}")))?, index)))
}

impl Input {
    /// `settings` say how a bucket is reached. A location stands for its newest backup.
    pub(super) fn find(given: &Path, settings: &Settings) -> Result<Self, Error> {
        let name = given.to_owned();
        let (location, index) = match in_bucket(given)? {
            Some(found) => found,
            None if given == Path::new("-") => return Ok(Self { name, bytes: Source::Stdin, place: None }),
            None if given.is_dir() => (Location::Folder(name), None),
            None if given.is_file() => {
                let place = Place::open(Location::Folder(given.with_file_name("")), settings)?;
                return Ok(Self { bytes: Source::File(name.clone()), name, place: Some(place) });
            }
            None => return Ok(Self { bytes: Source::Pipe(name.clone()), name, place: None }),
        };
        let place = Place::open(location, settings)?;
        let index = index.map_or_else(|| place.newest(), Ok).map_err(unusable(given))?;
        let bytes = Source::Index(place.get(&index).map_err(unusable(given))?);
        Ok(Self { name: place.location.join(&index).into(), bytes, place: Some(place) })
    }

    /// Starts to read at the first byte.
    pub(super) fn open(&self) -> io::Result<Box<dyn Read>> {
        Ok(match &self.bytes {
            Source::File(path) | Source::Pipe(path) => Box::new(File::open(path)?),
            Source::Stdin => Box::new(io::stdin()),
            Source::Index(bytes) => Box::new(Cursor::new(bytes.clone())),
        })
    }

    /// Copies a pipe to the new file `copy`, so that the backup can be read twice.
    pub(super) fn make_repeatable(&mut self, copy: PathBuf) -> Result<(), Error> {
        if matches!(self.bytes, Source::Stdin | Source::Pipe(_)) {
            let mut from = self.open().map_err(|error| unusable(&self.name)(format!("it cannot be read: {error}")))?;
            File::create_new(&copy).and_then(|mut to| io::copy(&mut from, &mut to)).map_err(file("write", &copy))?;
            self.bytes = Source::File(copy);
        }
        Ok(())
    }

    pub(super) fn part_reader(&self) -> Option<ReadPart> {
        let place = Arc::clone(self.place.as_ref()?);
        Some(Box::new(move |part| {
            let part = part.clone();
            let read = place.wait(|store| Box::pin(async move { Ok(store.get_part(&part).await) }));
            read.map_err(FileError::Part)?.map_err(|error| match error.cause {
                Cause::Lost => FileError::LostPart(error.text),
                _ => FileError::Part(error.text),
            })
        }))
    }
}

/// A URL, with the description of its backup or a problem.
pub(super) type Listed = (String, Result<Backup, String>);

/// Returns the scheduled backups in a bucket, oldest first.
pub(super) fn list(given: &Path, settings: &Settings) -> Result<Vec<Listed>, Error> {
    let found = in_bucket(given)?.ok_or_else(|| unusable(given)("it does not start with `s3://`".to_owned()))?;
    let (place, only) = (Place::open(found.0, settings)?, found.1);
    let names = only.map_or_else(|| place.indexes(), |name| Ok(vec![name])).map_err(unusable(given))?;
    let describe = |name: &str| {
        BackupHeader::read(&mut &place.get(name)?[..]).map(|(header, _)| header.backup).map_err(|it| it.to_string())
    };
    Ok(names.iter().map(|name| (place.location.join(name), describe(name))).collect())
}

impl Place {
    fn open(location: Location, settings: &Settings) -> Result<Arc<Self>, Error> {
        let runtime = system::runtime("bascule-location", Some(1));
        let runtime = runtime.map_err(|source| Error::System { what: "a runtime", source })?;
        let spawn: Arc<dyn Spawn> =
            Arc::new(TaskSpawner::on(runtime.handle(), &TaskMonitor::default(), LeaderTaskLifetime::Terms));
        let store = Arc::new(backup_location::open(&location, settings, &(Arc::new(System) as _), Arc::clone(&spawn))?);
        Ok(Arc::new(Self { location, store, spawn, runtime: Some(runtime) }))
    }

    /// The caller may itself be inside `block_on`, so the work runs on the place's own runtime.
    fn wait<T: Send + 'static>(
        &self,
        work: impl FnOnce(Arc<Store>) -> PortFuture<'static, Result<T, bascule_backups::Error>>,
    ) -> Result<T, String> {
        let ((done, result), work) = (mpsc::channel(), work(Arc::clone(&self.store)));
        self.spawn.spawn(TaskKind::Call, Box::pin(async move { drop(done.send(work.await)) }));
        result.recv().map_err(|_| "the request was interrupted".to_owned())?.map_err(|error| error.text)
    }

    fn get(&self, name: &str) -> Result<Bytes, String> {
        let name = name.to_owned();
        self.wait(|store| Box::pin(async move { store.get(&name).await }))
    }

    fn indexes(&self) -> Result<Vec<String>, String> {
        let all = self.wait(|store| Box::pin(async move { store.list("").await }))?;
        Ok(all.into_keys().filter(|name| Series::of_index(name).is_some()).collect())
    }

    /// Refuses to choose between clusters, one of which may be a drill.
    fn newest(&self) -> Result<String, String> {
        let of_series: BTreeMap<_, _> = self.indexes()?.into_iter().map(|it| (Series::of_index(&it), it)).collect();
        let mut newest: Vec<String> = of_series.into_values().collect();
        if newest.len() > 1 {
            let names: Vec<String> = newest.iter().map(|name| format!("`{}`", self.location.join(name))).collect();
            let why = "it has backups of several clusters, or from before and after a restore";
            return Err(format!("{why}. Name one; the newest of each are {}", names.join(", ")));
        }
        let name = newest.pop().ok_or("it has no scheduled backup. For another backup, name its file")?;
        // The description is authenticated when the backup is opened, but the name never is.
        let header = BackupHeader::read(&mut &self.get(&name)?[..]).map_err(|error| format!("`{name}`: {error}"))?.0;
        let began = header.backup.creation_time.as_ref().and_then(bascule_api::time::millis);
        let began = began.filter(|began| began.since(System.wall()) < CLOCK_DIFFERENCE_LIMIT_MS);
        let is_dated = Series::of_index(&name).zip(began).is_some_and(|(series, began)| series.index(began) == name);
        let why = format!("`{name}` was renamed or is dated in the future, so it may not be the newest. Name a backup");
        is_dated.then_some(name).ok_or(why)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        // Dropping a runtime waits for its threads, which is not allowed inside another.
        self.runtime.take().into_iter().for_each(Runtime::shutdown_background);
    }
}
