//! Restricts file access, listening ports and signals with Landlock.

use landlock::{
    ABI, Access, AccessFs, AccessNet, BitFlags, CompatLevel, Compatible, NetPort, Ruleset, RulesetAttr, RulesetCreated,
    RulesetCreatedAttr, RulesetError, RulesetStatus, Scope, path_beneath_rules,
};

use crate::Plan;

/// Checks that a plan can be enforced, without enforcing it.
///
/// # Errors
/// Fails with the reason why it cannot.
pub fn prepare(plan: &Plan) -> Result<RulesetCreated, String> {
    if plan.has_unknown_paths {
        return Err("Landlock is off until `sandbox.write_paths` lists what the PKCS#11 module writes".to_owned());
    }
    // Without the right `Refer`, Landlock forbids every move or link between folders.
    let ruleset = Ruleset::default().set_compatibility(CompatLevel::HardRequirement).handle_access(AccessFs::Refer);
    let ruleset = ruleset.map_err(|_| "Landlock is disabled or blocked, or Linux is older than 5.19".to_owned())?;
    add_rules(ruleset.set_compatibility(CompatLevel::BestEffort), plan).map_err(failed)
}

/// Enforces a plan on the calling thread and on all that it starts.
///
/// # Errors
/// Fails with the reason why nothing is enforced.
pub fn restrict(plan: &Plan) -> Result<(), String> {
    match prepare(plan)?.restrict_self().map_err(failed)?.ruleset {
        RulesetStatus::NotEnforced => Err("the kernel does not enforce Landlock".to_owned()),
        _ => Ok(()),
    }
}

fn add_rules(ruleset: Ruleset, plan: &Plan) -> Result<RulesetCreated, RulesetError> {
    // Later versions also restrict sending to Unix sockets, which the notifications for systemd need.
    let handled: BitFlags<AccessFs> =
        if plan.readable.is_some() { AccessFs::from_all(ABI::V3) } else { AccessFs::from_write(ABI::V3) };
    // A new link in the data folder would make its target writable at the next start.
    let write = handled & !(AccessFs::Execute | AccessFs::MakeChar | AccessFs::MakeBlock | AccessFs::MakeSym);
    // The node opens a parent folder to sync it.
    let parents = plan.created.iter().filter_map(|folder| folder.parent()).filter(|_| plan.readable.is_some());
    let ruleset = if plan.ports.is_some() { ruleset.handle_access(AccessNet::BindTcp)? } else { ruleset };
    // A client may bind port 0 before it connects.
    let ports = plan.ports.iter().flat_map(|ports| ports.iter().chain(&[0]));
    ruleset
        .handle_access(handled)?
        .scope(Scope::Signal)?
        .create()?
        .add_rules(ports.map(|port| Ok::<_, RulesetError>(NetPort::new(*port, AccessNet::BindTcp))))?
        .add_rules(path_beneath_rules(&plan.writable, write))?
        .add_rules(path_beneath_rules(plan.readable.iter().flatten(), AccessFs::ReadFile | AccessFs::ReadDir))?
        .add_rules(path_beneath_rules(parents, AccessFs::ReadDir))?
        .add_rules(path_beneath_rules(&plan.dev_parent, AccessFs::RemoveDir))
}

fn failed(error: RulesetError) -> String {
    format!("Landlock failed: {error}")
}
