//! `bascule account`: create, list, show, move, close, reopen.

use bascule_api::iam::v1::{
    CloseAccountRequest, CreateAccountRequest, DescribeAccountRequest, ListAccountsRequest, MoveAccountRequest,
    ReopenAccountRequest,
};
use clap::{Args, Subcommand};

use crate::error::Error;
use crate::link::{Link, ask, change, listed};
use crate::output::record::Record;
use crate::output::{View, organization};
use crate::verbs::{Desk, Outcome, Reading, Writing, held, said, shown};

/// The subcommands for accounts.
#[derive(Debug, Subcommand)]
pub enum Verb {
    /// Create an account with its default bus, and a role that administers it
    Create(Create),
    /// List accounts, including closed ones
    List(List),
    /// Show an account's details
    Show(Show),
    /// Move an account to the root or to a unit
    Move(Move),
    /// Close an account: its users and roles lose all access, but its resources are kept
    Close(Change),
    /// Reopen a closed account
    Reopen(Change),
}

/// The account to create.
#[derive(Debug, Args)]
pub struct Create {
    /// Account id: 12 digits
    id: String,
    /// Name, 1 to 50 characters
    #[arg(long)]
    name: String,
    /// Id of the parent root or unit [default: the root]
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    parent: String,
    /// Name of the administrator role to create in the account; the management account can assume it [default:
    /// OrganizationAccountAccessRole]
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    role_name: String,
    #[command(flatten)]
    writing: Writing,
}

/// Which accounts to list.
#[derive(Debug, Args)]
pub struct List {
    /// List only the direct children of this root or unit
    #[arg(long, value_name = "ID", default_value = "", hide_default_value = true)]
    parent: String,
    #[command(flatten)]
    reading: Reading,
}

/// The account to show.
#[derive(Debug, Args)]
pub struct Show {
    /// Account id: 12 digits
    id: String,
    #[command(flatten)]
    reading: Reading,
}

/// The account to move and its new parent.
#[derive(Debug, Args)]
pub struct Move {
    /// Account id: 12 digits
    id: String,
    /// Id of the new parent root or unit
    #[arg(long, value_name = "ID")]
    parent: String,
    #[command(flatten)]
    writing: Writing,
}

/// The account to close or open.
#[derive(Debug, Args)]
pub struct Change {
    /// Account id: 12 digits
    id: String,
    #[command(flatten)]
    writing: Writing,
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if the input is invalid or an API call fails.
pub async fn run(verb: Verb, desk: &mut Desk) -> Result<Outcome, Error> {
    let link = desk.dial.link().await?;
    match verb {
        Verb::Create(it) => {
            let answer = change!(
                link,
                it.writing,
                organizations.create_account(CreateAccountRequest {
                    account_id: it.id.clone(),
                    account_name: it.name,
                    parent_id: it.parent,
                    role_name: it.role_name,
                })
            );
            let json = answer.account.as_ref().map(Record::of);
            let json = shown(&it.writing, json, "CreateAccount", "account")?;
            Ok(Outcome::changed(said(&it.writing, "account", &it.id, "created"), json, answer.control_index))
        }
        Verb::List(it) => {
            let all = listed!(
                link,
                organizations
                    .list_accounts(ListAccountsRequest {
                        parent_id: it.parent.clone(),
                        allow_stale: it.reading.allow_stale,
                    })
                    .accounts
            );
            Ok(Outcome::done(organization::accounts(&all)))
        }
        Verb::Show(it) => {
            let request = DescribeAccountRequest { account_id: it.id, allow_stale: it.reading.allow_stale };
            let answer = ask!(link, organizations.describe_account, request).await?;
            let found = held(answer.account, "DescribeAccount", "account")?;
            Ok(Outcome::done(View::one(Record::of(&found))))
        }
        Verb::Move(it) => relocate(it, &link).await,
        Verb::Close(it) => close(it, &link).await,
        Verb::Reopen(it) => reopen(it, &link).await,
    }
}

async fn relocate(it: Move, link: &Link) -> Result<Outcome, Error> {
    let answer = change!(
        *link,
        it.writing,
        organizations.move_account(MoveAccountRequest { account_id: it.id.clone(), parent_id: it.parent.clone() })
    );
    let json = answer.account.as_ref().map(Record::of);
    let json = shown(&it.writing, json, "MoveAccount", "account")?;
    let text = said(&it.writing, "account", &it.id, &format!("moved to `{}`", it.parent));
    Ok(Outcome::changed(text, json, answer.control_index))
}

async fn close(it: Change, link: &Link) -> Result<Outcome, Error> {
    let answer =
        change!(*link, it.writing, organizations.close_account(CloseAccountRequest { account_id: it.id.clone() }));
    let json = answer.account.as_ref().map(Record::of);
    let json = shown(&it.writing, json, "CloseAccount", "account")?;
    let undo = format!("bascule account reopen {}", it.id);
    let text = said(&it.writing, "account", &it.id, "closed");
    Ok(Outcome::changed(text, json, answer.control_index).undone_by(&it.writing, undo))
}

async fn reopen(it: Change, link: &Link) -> Result<Outcome, Error> {
    let answer =
        change!(*link, it.writing, organizations.reopen_account(ReopenAccountRequest { account_id: it.id.clone() }));
    let json = answer.account.as_ref().map(Record::of);
    let json = shown(&it.writing, json, "ReopenAccount", "account")?;
    let undo = format!("bascule account close {}", it.id);
    let text = said(&it.writing, "account", &it.id, "reopened");
    Ok(Outcome::changed(text, json, answer.control_index).undone_by(&it.writing, undo))
}
