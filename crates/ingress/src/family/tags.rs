//! Manages the tags of buses, rules and API destinations.

use std::collections::BTreeMap;

use bascule_api::status::Refusal;
use bascule_api::v1::{
    ListTagsForResourceRequest, ListTagsForResourceResponse, TagResourceRequest, TagResourceResponse,
    UntagResourceRequest, UntagResourceResponse,
};
use bascule_model::arn::Arn;
use bascule_model::fault::{Fault, Kind as Noun};
use bascule_model::limits::TAGS_LIMIT_COUNT;
use bascule_model::name::{BusName, RuleName};
use bascule_model::tag;
use bascule_statemachine::codec::control::{self, Kind, Pair, ResourceKey};

use crate::family::{Front, Handle, given, resources};
use crate::rooms::{Rooms, Writing};
use crate::stack::{Checked, Incoming, Permitted};
use crate::wire;

/// A taggable resource, parsed from its ARN.
struct Resource {
    arn: Arn,
    which: Which,
}

enum Which {
    /// A bus, or a rule on it.
    Bus { bus: String, rule: Option<String> },
    /// A generic resource, such as an API destination.
    Other(ResourceKey),
}

struct Change {
    resource: Resource,
    set: Vec<Pair>,
    remove: Vec<String>,
    writing: Writing,
}

impl Resource {
    fn parse(text: &str) -> Result<Self, Refusal> {
        let arn = Arn::parse("ResourceArn", text).map_err(wire::fault)?;
        if let Some(key) = resources::tagged(&arn) {
            return Ok(Self { arn, which: Which::Other(key) });
        }
        let other = || wire::field("ResourceArn", "only buses, rules and API destinations can be tagged", text);
        let (kind, rest) = arn.resource().split_once('/').filter(|_| arn.service() == "events").ok_or_else(other)?;
        let bus = |name: &str| BusName::parse(name).map(|name| name.as_str().to_owned()).map_err(wire::fault);
        let rule = |name: &str| RuleName::parse(name).map(|name| Some(name.as_str().to_owned())).map_err(wire::fault);
        let (bus, rule) = match (kind, rest.rsplit_once('/')) {
            ("event-bus", _) => (bus(rest)?, None),
            ("rule", Some((of, name))) => (bus(of)?, rule(name)?),
            ("rule", None) => (BusName::DEFAULT.to_owned(), rule(rest)?),
            _ => return Err(other()),
        };
        Ok(Self { arn, which: Which::Bus { bus, rule } })
    }

    /// Fails with not-found if the ARN refers to another account, region or partition.
    fn unless_elsewhere(&self, rooms: &Rooms, permit: &Permitted) -> Result<(), Refusal> {
        let view = rooms.viewer.now();
        let scope = Rooms::cluster(&view)?.scope.of_account(permit.account());
        let noun = match &self.which {
            Which::Bus { rule: None, .. } => Noun::Bus,
            Which::Bus { .. } => Noun::Rule,
            Which::Other(_) => Noun::Resource,
        };
        let here = self.arn.scope().as_ref() == Some(&scope);
        if here { Ok(()) } else { Err(wire::fault(Fault::not_found(noun, self.arn.to_string()))) }
    }
}

/// Validates tags and converts them for a command.
pub(super) fn pairs(tags: BTreeMap<String, String>) -> Result<Vec<Pair>, Refusal> {
    tag::check(tags.iter().map(|(key, value)| (key.as_str(), value.as_str()))).map_err(wire::fault)?;
    Ok(tags.into_iter().map(|(name, value)| Pair { name, value }).collect())
}

fn check_tag(_: &Permitted, request: TagResourceRequest) -> Result<Change, Refusal> {
    let resource = Resource::parse(&request.resource_arn)?;
    if request.tags.is_empty() {
        return Err(wire::field("Tags", format!("the number of tags must be between 1 and {TAGS_LIMIT_COUNT}"), "0"));
    }
    let writing = given::writing(request.request_id, request.validate_only)?;
    Ok(Change { resource, set: pairs(request.tags)?, remove: Vec::new(), writing })
}

fn check_untag(_: &Permitted, request: UntagResourceRequest) -> Result<Change, Refusal> {
    let resource = Resource::parse(&request.resource_arn)?;
    let count = request.tag_keys.len();
    if count == 0 || count > TAGS_LIMIT_COUNT {
        return Err(wire::field(
            "TagKeys",
            format!("the number of keys must be between 1 and {TAGS_LIMIT_COUNT}"),
            &count.to_string(),
        ));
    }
    request.tag_keys.iter().try_for_each(|key| tag::check_key(key)).map_err(wire::fault)?;
    let writing = given::writing(request.request_id, request.validate_only)?;
    Ok(Change { resource, set: Vec::new(), remove: request.tag_keys, writing })
}

fn check_list(_: &Permitted, request: ListTagsForResourceRequest) -> Result<(Resource, bool), Refusal> {
    Ok((Resource::parse(&request.resource_arn)?, request.allow_stale))
}

impl Front {
    /// Applies a tag change and returns its control index.
    async fn change_tags(&self, checked: Checked<Change>) -> Result<u64, Refusal> {
        let (permit, Change { resource, set, remove, writing }) = checked.into_parts();
        resource.unless_elsewhere(&self.rooms, &permit)?;
        let (bus, rule) = match resource.which {
            Which::Bus { bus, rule } => (bus, rule),
            Which::Other(key) => return Ok(self.tag_a_resource(&permit, key, (set, remove), writing).await?.0),
        };
        let kind = Kind::Tag(control::Tag { bus, rule: rule.unwrap_or_default(), set, remove });
        Ok(self.rooms.change(&permit, writing, [0; 16], kind).await?.index.0)
    }

    async fn list_the_tags(&self, checked: Checked<(Resource, bool)>) -> Result<ListTagsForResourceResponse, Refusal> {
        let (permit, (resource, allow_stale)) = checked.into_parts();
        let view = self.rooms.view(allow_stale).await?;
        resource.unless_elsewhere(&self.rooms, &permit)?;
        let (name, rule) = match &resource.which {
            Which::Bus { bus, rule } => (bus, rule),
            Which::Other(key) => {
                let found = view.resource(&key.kind, permit.account(), &key.name);
                let missing = || wire::fault(Fault::not_found(Noun::Resource, format!("{}/{}", key.kind, key.name)));
                return Ok(ListTagsForResourceResponse { tags: found.ok_or_else(missing)?.tags.clone() });
            }
        };
        let bus = view.bus(permit.account(), name);
        let bus = bus.ok_or_else(|| wire::fault(Fault::not_found(Noun::Bus, name)))?;
        let tags = match rule {
            None => &bus.tags,
            Some(name) => {
                let missing = || wire::fault(Fault::not_found(Noun::Rule, name));
                &bus.rules.get(name.as_str()).ok_or_else(missing)?.tags
            }
        };
        Ok(ListTagsForResourceResponse { tags: tags.clone() })
    }
}

impl Handle<TagResourceRequest> for Front {
    type Answer = TagResourceResponse;

    async fn handle(&self, request: Incoming<TagResourceRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| Ok(TagResourceResponse { control_index: self.change_tags(checked).await? });
        self.stack.run(request, check_tag, work).await
    }
}

impl Handle<UntagResourceRequest> for Front {
    type Answer = UntagResourceResponse;

    async fn handle(&self, request: Incoming<UntagResourceRequest>) -> Result<Self::Answer, Refusal> {
        let work = async |checked| Ok(UntagResourceResponse { control_index: self.change_tags(checked).await? });
        self.stack.run(request, check_untag, work).await
    }
}

impl Handle<ListTagsForResourceRequest> for Front {
    type Answer = ListTagsForResourceResponse;

    async fn handle(&self, request: Incoming<ListTagsForResourceRequest>) -> Result<Self::Answer, Refusal> {
        self.stack.run(request, check_list, |checked| self.list_the_tags(checked)).await
    }
}
