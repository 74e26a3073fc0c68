//! Finds ARNs that cannot match any resource, and identifies the wrong part.

use crate::arn;
use crate::catalog::{RESOURCES, Resource};
use crate::kind::Version;
use crate::lint::action::service_meant;
use crate::lint::shape::Shape;
use crate::lint::{Code, Linting, Sound, trimmed};
use crate::path::{Path, cut};
use crate::piece::Piece;
use crate::template::{Template, Wildcards};

/// ARNs of rules on the default bus omit the bus name, so this form never matches.
const DEFAULT_BUS: &str = ":rule/default/";

impl Linting<'_> {
    /// Checks a `Resource` entry and returns the resource types that it can match, if any.
    pub(super) fn resource(&mut self, text: &str, path: &Path<'_>, in_vain: &str) -> Option<Sound> {
        let pattern = arn::read_resource(text, self.version).ok()?;
        let sound =
            |is_on_everything, on| Sound { place: path.to_string(), text: text.to_owned(), is_on_everything, on };
        if pattern.is_everything() {
            return Some(sound(true, Vec::new()));
        }
        let region = self.scope.map_or("REGION", |scope| scope.region());
        let is_default = text.contains(DEFAULT_BUS);
        let on = met(pattern.pieces(), "REGION");
        if !on.is_empty() && !is_default {
            if region != "REGION" && met(pattern.pieces(), region).is_empty() {
                let message = format!("resources of this cluster are in the region `{region}`, so {in_vain} here");
                self.find(Code::ResourceElsewhere, path, text, message);
            }
            return Some(sound(false, on));
        }
        let (code, why) = self.fault(text, &pattern);
        let message = match code {
            Code::ServiceUnknown => why,
            _ => format!("no resource can have the ARN `{}`, so {in_vain}: {why}", cut(text)),
        };
        self.find(code, path, text, message);
        None
    }

    /// Explains why the pattern matches nothing.
    fn fault(&self, text: &str, pattern: &Template) -> (Code, String) {
        if trimmed(text).is_some() {
            return (Code::Blank, "it has trailing whitespace; remove it".to_owned());
        }
        let at_fault = |why: String| (Code::ResourceImpossible, why);
        if text.contains(DEFAULT_BUS) {
            return at_fault("rules on the default bus omit the bus name; use `rule/NAME`".to_owned());
        }
        if self.version == Version::V2008 && text.contains("${") {
            return at_fault("variables require `\"Version\": \"2012-10-17\"`".to_owned());
        }
        if lowered(text, self.version).is_some_and(|lower| !met(lower.pieces(), "REGION").is_empty()) {
            return at_fault(
                "ARNs are case-sensitive; use lower case for everything before the resource name".to_owned(),
            );
        }
        let service = text.split(':').nth(2).unwrap_or_default();
        let of_service: Vec<_> = RESOURCES.iter().copied().filter(|one| is_of(one, service)).collect();
        let Some(first) = of_service.first() else {
            let whole = |meant: &str| text.replacen(&format!(":{service}:"), &format!(":{meant}:"), 1);
            let is_there = |meant: &&str| {
                let template = Template::read(&whole(meant), self.version, Wildcards::Count);
                template.is_ok_and(|template| !met(template.pieces(), "REGION").is_empty())
            };
            if let Some(meant) = service_meant(service).filter(is_there) {
                return at_fault(format!("there is no service `{}`; did you mean `{meant}`?", cut(service)));
            }
            let why = format!("Bascule has no resources of `{}`: `{}` has no effect here", cut(service), cut(text));
            return (Code::ServiceUnknown, why);
        };
        let fits = |form: &dyn Fn(&Resource, &str) -> String| {
            let forms = of_service.iter().flat_map(|one| one.forms.iter().map(move |rest| form(one, rest)));
            forms.flat_map(|form| owners(&form)).any(|form| Shape::read(&form).meets(pattern.pieces()))
        };
        let form = format!("arn:aws:{}:{}", first.head, first.forms.first().copied().unwrap_or_default());
        if fits(&|one, _| format!("arn:PARTITION:{}:ANY", one.head)) {
            return at_fault(format!("resources of `{service}` have the form {}", forms(&of_service)));
        }
        if fits(&|one, rest| format!("arn:ANY:{}:{rest}", one.head)) {
            return at_fault("its partition must begin with `aws`".to_owned());
        }
        let region_at_fault = |one: &Resource, rest: &str| {
            let (service, others) = one.head.split_once(':').unwrap_or_default();
            let account = others.split(':').next_back().unwrap_or_default();
            format!("arn:PARTITION:{service}:ANY:{account}:{rest}")
        };
        if fits(&region_at_fault) {
            return at_fault(match first.head.contains("::") {
                true => format!("resources of `{service}` have no region; write it as `{form}`"),
                false => format!("resources of `{service}` have a region such as `us-east-1`; write it as `{form}`"),
            });
        }
        at_fault(format!("expected the form `{form}`"))
    }
}

/// Lists the simplest format of each resource type.
fn forms(resources: &[&'static Resource]) -> String {
    let forms = resources.iter().filter_map(|resource| Some(format!("`{}`", resource.forms.first()?)));
    forms.collect::<Vec<_>>().join(", ")
}

fn is_of(resource: &Resource, service: &str) -> bool {
    resource.head.split(':').next() == Some(service)
}

/// Expands `OWNER` to an account id and to `aws`, which owns the built-in policies.
fn owners(form: &str) -> impl Iterator<Item = String> + use<> {
    let forms = if form.contains("OWNER") { vec!["ACCOUNT", "aws"] } else { vec![""] };
    let form = form.to_owned();
    forms.into_iter().map(move |owner| form.replacen("OWNER", owner, 1))
}

/// The kinds of resources that a pattern can match in a region.
fn met(pattern: &[Piece], region: &str) -> Vec<&'static Resource> {
    let can_be = |resource: &&'static Resource| {
        resource.forms.iter().any(|rest| {
            let form = format!("arn:PARTITION:{}:{rest}", resource.head.replacen("REGION", region, 1));
            owners(&form).any(|form| Shape::read(&form).meets(pattern))
        })
    };
    RESOURCES.iter().copied().filter(can_be).collect()
}

/// Returns the ARN in lower case, or `None` if it has no upper-case letters.
fn lowered(text: &str, version: Version) -> Option<Template> {
    let lower = text.to_ascii_lowercase();
    if lower == text {
        return None;
    }
    Template::read(&lower, version, Wildcards::Count).ok()
}
