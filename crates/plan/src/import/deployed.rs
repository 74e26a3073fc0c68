//! Reads what CloudFormation has named the resources of a stack, from `describe-stack-resources` and similar commands.

use std::collections::BTreeMap;

use bascule_cli_io::error::Error;
use bascule_cli_io::inputs::yaml::Node;
use bascule_model::arn::Arn;

use crate::import::ImportOptions;
use crate::import::report::{DifferenceKind, ImportReport};
use crate::import::resource::SourceLine;
use crate::import::sources::SourceDocument;

/// The keys of the responses that hold a list, and that of `describe-stack-resource`.
const LISTS: [&str; 2] = ["StackResources", "StackResourceSummaries"];
const DETAIL: &str = "StackResourceDetail";
const LOGICAL_ID: &str = "LogicalResourceId";
/// `describe-stack-resources` stops at this number, and does not say so.
const DESCRIBED_MAX_COUNT: usize = 100;
/// The services whose physical IDs are always in the stack's own account and region.
const OWN_SERVICES: [&str; 5] = ["cloudformation", "events", "lambda", "sns", "states"];

/// A resource that exists in AWS.
#[derive(Debug)]
pub struct DeployedResource {
    /// Its stack. `list-stack-resources` does not say, so the start of the file's name stands in.
    pub stack: String,
    pub kind: String,
    /// What `Ref` gives: a name, an ARN, or the URL of a queue.
    pub physical_id: String,
}

/// The resources of all listed stacks.
#[derive(Debug, Default)]
pub struct Deployed {
    by_logical_id: BTreeMap<String, Vec<DeployedResource>>,
    /// The account and region of the stacks, if an ID shows them.
    place: Option<(String, String, SourceLine)>,
}

/// Whether a document lists the resources of a stack.
pub fn is_listing(node: &Node) -> bool {
    LISTS.iter().chain(&[DETAIL, LOGICAL_ID]).any(|key| node.get(key).is_some())
}

/// The account and region in an ARN or in the URL of a queue.
fn place_of(id: &str) -> Option<(String, String)> {
    if let Some(url) = id.strip_prefix("https://sqs.") {
        return Some((url.split('/').nth(1)?.to_owned(), url.split('.').next()?.to_owned()));
    }
    let scope = Arn::parse("Arn", id).ok().filter(|arn| OWN_SERVICES.contains(&arn.service()))?.scope()?;
    Some((scope.account().to_string(), scope.region().to_owned()))
}

impl Deployed {
    pub fn read(listings: &[&SourceDocument], report: &mut ImportReport) -> Result<Self, Error> {
        let mut all = Self::default();
        for listing in listings {
            let root = &listing.node;
            let mut note = |message| report.add(DifferenceKind::Note, &listing.origin(root), "file", message);
            if root.get("NextToken").is_some() {
                note("it is one page of a longer list; make sure that the other pages are included");
            }
            if root.items(LISTS[0]).len() == DESCRIBED_MAX_COUNT {
                note("`describe-stack-resources` shows only 100 resources; `list-stack-resources` shows all");
            }
            let single = root.get(DETAIL).or(root.get(LOGICAL_ID).map(|_| root));
            for node in LISTS.iter().flat_map(|key| root.items(key)).chain(single) {
                all.add(listing, node)?;
            }
        }
        Ok(all)
    }

    fn add(&mut self, listing: &SourceDocument, node: &Node) -> Result<(), Error> {
        let (origin, field) = (listing.origin(node), |key| node.get(key).and_then(Node::scalar).unwrap_or_default());
        if let Some(key) = [LOGICAL_ID, "ResourceType"].into_iter().find(|key| field(key).is_empty()) {
            return Err(origin.error(format!("`{key}` is missing; save the command's output without `--query`")));
        }
        let physical_id = field("PhysicalResourceId");
        if physical_id.is_empty() || matches!(field("ResourceStatus"), "CREATE_FAILED" | "DELETE_COMPLETE") {
            return Ok(());
        }
        // A custom resource chooses its ID freely, and may name something in another region.
        let kind = field("ResourceType");
        let own_id = (kind.starts_with("AWS::") && !kind.ends_with("CustomResource")).then_some(physical_id);
        match (place_of(field("StackId")).or_else(|| place_of(own_id?)), &self.place) {
            (Some((account, region)), None) => self.place = Some((account, region, origin.clone())),
            (Some((account, region)), Some(known)) if (&account, &region) != (&known.0, &known.1) => {
                return Err(origin.error(format!(
                    "this stack is in {account} and {region}, another in {} and {}; import one account and region at a time",
                    known.0, known.1
                )));
            }
            _ => {}
        }
        let from_file = listing.path.file_name().and_then(|name| name.to_str()?.split('.').next());
        let stack = Some(field("StackName")).filter(|it| !it.is_empty()).or(from_file).unwrap_or_default().to_owned();
        let same_id = self.by_logical_id.entry(field(LOGICAL_ID).to_owned()).or_default();
        if same_id.iter().all(|it| it.physical_id != physical_id) {
            same_id.push(DeployedResource { stack, kind: kind.to_owned(), physical_id: physical_id.to_owned() });
        }
        Ok(())
    }

    /// The resources with this logical ID, at most one of each stack.
    pub fn find(&self, logical_id: &str) -> &[DeployedResource] {
        self.by_logical_id.get(logical_id).map_or(&[], Vec::as_slice)
    }

    /// Adds the account and region of the stacks to the options.
    pub fn complete(&self, options: &ImportOptions) -> Result<ImportOptions, Error> {
        let mut options = options.clone();
        let Some((account, region, origin)) = &self.place else { return Ok(options) };
        for (what, given, found) in
            [("account", &mut options.source_account, account), ("region", &mut options.source_region, region)]
        {
            let given = given.get_or_insert_with(|| found.clone());
            if given != found {
                return Err(origin.error(format!("the stack is in {what} {found}, but --source-{what} is {given}")));
            }
        }
        Ok(options)
    }
}
