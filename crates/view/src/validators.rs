//! The view's validators, by bus, source and detail type.
//!
//! In: the stored validators.
//! Out: the one that applies to an event, with its compiled schema.
//! Never: compiling a schema while the view is built.

pub mod spec;

use std::sync::{Arc, OnceLock};

use arc_swap::ArcSwapOption;

use bascule_model::shares::Lease;
use bascule_model::uid::Uid;
use bascule_schema::{Formats, Schema, SchemaError, Violation};
use bascule_statemachine::codec::control::schemas::SCHEMA_KIND;
use bascule_statemachine::control::archive::BUS_KIND;

use crate::persistent::Map;
use crate::{Resource, SchemaVersion, View};

use spec::{ANY, KIND, Mode, ValidatorSpec};

/// A validator's settings.
#[derive(Debug)]
pub struct Validator {
    /// Its name.
    pub name: String,
    /// What happens to an invalid event. Never `Unspecified`.
    pub mode: Mode,
    /// The name and uid of its schema, which may have been deleted if another account owns it.
    pub schema: Option<(String, Uid)>,
    /// The version of the schema; `None` for the newest.
    pub version: Option<u32>,
    /// Whether `format` is checked.
    pub formats: Formats,
    /// A cache of the version that it used last, which this keeps in memory.
    pub compiled: ArcSwapOption<CompiledVersion>,
}

/// The validators of one bus, by source and then by detail type.
#[derive(Debug, Clone, Default)]
pub struct BusValidators(Map<String, Map<String, Arc<Validator>>>);

impl BusValidators {
    /// Returns the most specific validator for an event.
    #[must_use]
    pub fn find(&self, source: &str, detail_type: &str) -> Option<&Validator> {
        let mut of_source = [source, ANY].into_iter().filter_map(|source| self.0.get(source));
        of_source.find_map(|types| types.get(detail_type).or_else(|| types.get(ANY))).map(Arc::as_ref)
    }

    /// Returns all of them.
    pub fn iter(&self) -> impl Iterator<Item = &Validator> {
        self.0.values().flat_map(Map::values).map(Arc::as_ref)
    }
}

/// All validators, by bus.
#[derive(Debug, Clone, Default)]
pub(super) struct Validators(Map<Uid, BusValidators>);

impl Validators {
    /// Adds a validator. Ignores resources of other kinds.
    pub(super) fn add(&mut self, resource: &Resource) {
        let Some((bus, spec)) = settings(resource) else { return };
        let validator = Validator {
            name: resource.name.clone(),
            mode: if spec.mode() == Mode::Unspecified { Mode::Reject } else { spec.mode() },
            schema: resource.referred(SCHEMA_KIND).map(|(name, uid)| (name.to_owned(), uid)),
            version: Some(spec.schema_version).filter(|version| *version > 0),
            formats: if spec.enforce_formats { Formats::Enforced } else { Formats::Ignored },
            compiled: ArcSwapOption::empty(),
        };
        let mut of_bus = self.0.remove(&bus).unwrap_or_default();
        let mut types = of_bus.0.remove(&spec.source).unwrap_or_default();
        types.insert(spec.detail_type, Arc::new(validator));
        of_bus.0.insert(spec.source, types);
        self.0.insert(bus, of_bus);
    }

    /// Removes a validator, given as it was added.
    pub(super) fn remove(&mut self, resource: &Resource) {
        let Some((bus, spec)) = settings(resource) else { return };
        let mut of_bus = self.0.remove(&bus).unwrap_or_default();
        let mut types = of_bus.0.remove(&spec.source).unwrap_or_default();
        types.remove(&spec.detail_type);
        if !types.is_empty() {
            of_bus.0.insert(spec.source, types);
        }
        if !of_bus.0.is_empty() {
            self.0.insert(bus, of_bus);
        }
    }
}

fn settings(resource: &Resource) -> Option<(Uid, ValidatorSpec)> {
    let bus = Some(resource).filter(|resource| resource.kind == KIND)?.reference(BUS_KIND)?;
    // Settings that cannot be read must not open the bus.
    let for_any = || ValidatorSpec { source: ANY.to_owned(), detail_type: ANY.to_owned(), ..ValidatorSpec::default() };
    Some((bus, ValidatorSpec::read(&resource.spec).unwrap_or_else(for_any)))
}

impl View {
    /// The validators of a bus, if it has any.
    #[must_use]
    pub fn validators_of(&self, bus: Uid) -> Option<&BusValidators> {
        self.resources.validators.0.get(&bus)
    }
}

/// A version of a schema, which is compiled for the first event that needs it. Compiling while the view is built would
/// let one account's schemas delay every change of the cluster.
#[derive(Debug)]
pub struct CompiledVersion {
    /// The version's uid.
    pub uid: Uid,
    /// Whether `format` is checked.
    pub formats: Formats,
    /// With its share of the account's memory. Without room there it stays empty, and each event compiles it.
    pub schema: OnceLock<(Result<Schema, SchemaError>, Lease)>,
}

impl CompiledVersion {
    /// Compiles the version if it is not in memory, and validates with the full budget.
    pub fn validate(&self, version: &SchemaVersion, take_kib: &dyn Fn(u64) -> Option<Lease>, text: &str) -> Verdict {
        let verdict = |schema: &Result<Schema, SchemaError>| {
            schema.as_ref().map(|schema| schema.validate(text)).map_err(Clone::clone)
        };
        if let Some((schema, _)) = self.schema.get() {
            return verdict(schema);
        }
        let schema = Schema::compile_for(self.formats, version.format, &version.content);
        let (result, kib) = (verdict(&schema), schema.as_ref().map_or(0, Schema::memory_bytes).div_ceil(1_024));
        if let Some(share) = take_kib(kib as u64) {
            // Another thread may have been faster.
            drop(self.schema.set((schema, share)));
        }
        result
    }
}

/// The result of validating, unless the schema cannot be compiled.
pub type Verdict = Result<Result<(), Violation>, SchemaError>;
