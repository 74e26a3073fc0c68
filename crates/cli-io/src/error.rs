//! The CLI's errors, each with the data needed to explain it.

use std::io;
use std::path::PathBuf;

use bascule_api::client::retry::Repeat;
use bascule_api::error::Error as Failure;
use bascule_api::reasons::Reason;
use bascule_model::ambient::NoEntropy;
use bascule_model::cause::Cause;

use crate::session::TokenLocation;

/// Whether a call changes something.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Intent {
    /// A read: losing the response is harmless.
    Read,
    /// A write: losing the response leaves the outcome unknown.
    Write,
}

/// A failed API call.
#[derive(Debug, thiserror::Error)]
#[error("{operation} failed")]
pub struct FailedCall {
    /// The operation, for instance `PutRule`.
    pub operation: String,
    /// Whether the call reads or writes.
    pub intent: Intent,
    /// Whether the call is safe to retry.
    pub repeat: Repeat,
    /// The request id that makes a retry idempotent.
    pub request_id: Option<String>,
    /// The transport error, if the connection failed.
    pub broken: Option<String>,
    /// The client's error.
    pub source: bascule_api::error::Error,
}

/// Why a command failed.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// No context file was found.
    #[error("no context file found, so the cluster's address is unknown")]
    NoContext {
        /// The paths searched, in order.
        looked: Vec<PathBuf>,
    },
    /// The environment defines no configuration folder.
    #[error("cannot determine your configuration folder")]
    NoSettingsFolder,
    /// There is no context of that name.
    #[error("context `{name}` does not exist")]
    ContextUnknown {
        /// The name.
        name: String,
        /// The closest existing name.
        nearest: Option<String>,
        /// All existing names.
        known: Vec<String>,
    },
    /// A file cannot be written.
    #[error("cannot write the {what} `{}`", .path.display())]
    Unwritable {
        /// The kind of file.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// A file cannot be read.
    #[error("cannot read the {what} `{}`", .path.display())]
    Unreadable {
        /// The kind of file, such as `context file`.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// A file exceeds its size limit.
    #[error("the {what} `{}` is larger than `{max_bytes}` bytes", .path.display())]
    TooLarge {
        /// The kind of file.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// The limit, in bytes.
        max_bytes: u64,
    },
    /// A file is not valid text.
    #[error("the {what} `{}` is not valid UTF-8", .path.display())]
    NotText {
        /// The kind of file.
        what: &'static str,
        /// The file.
        path: PathBuf,
    },
    /// A key or token file is accessible to users other than its owner.
    #[error("the {what} `{}` must be readable only by its owner (its mode is {mode:04o})", .path.display())]
    InsecureFileMode {
        /// The kind of file.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// The file's permission bits.
        mode: u32,
    },
    /// A file that holds a secret is empty.
    #[error("the secret file `{}` is empty", .path.display())]
    SecretEmpty {
        /// The file.
        path: PathBuf,
    },
    /// Two arguments both read stdin.
    #[error("`{flag}` cannot read stdin, because another argument has already read it")]
    StdinTwice {
        /// The second argument.
        flag: &'static str,
    },
    /// The context file is not valid TOML.
    #[error("`{}` line {line}: {problem}", .path.display())]
    ContextSyntax {
        /// The file.
        path: PathBuf,
        /// The line, counted from 1.
        line: usize,
        /// The parser's message.
        problem: String,
    },
    /// The context file has an unknown key.
    #[error("`{}` line {line}: unknown key `{key}`", .path.display())]
    ContextKey {
        /// The file.
        path: PathBuf,
        /// The line, counted from 1.
        line: usize,
        /// The key.
        key: String,
        /// The closest valid key.
        nearest: Option<&'static str>,
        /// All valid keys.
        keys: Vec<&'static str>,
    },
    /// A value in the context file is not a string.
    #[error("`{}` line {line}: `{key}` must be a string", .path.display())]
    ContextValue {
        /// The file.
        path: PathBuf,
        /// The line, counted from 1.
        line: usize,
        /// The key.
        key: String,
    },
    /// The context file lacks a key.
    #[error("`{}` is missing the key `{key}`", .path.display())]
    ContextKeyMissing {
        /// The file.
        path: PathBuf,
        /// The key.
        key: &'static str,
    },
    /// The event pattern is invalid.
    #[error("the pattern is invalid: {reason}")]
    Pattern {
        /// The reason, in EventBridge's wording.
        reason: String,
        /// The limit that was exceeded; empty for other errors.
        excess: String,
    },
    /// A file in a resource folder is invalid.
    #[error("`{}` line {line}: {problem}", .path.display())]
    Folder {
        /// The file.
        path: PathBuf,
        /// The line, counted from 1.
        line: u64,
        /// What is wrong.
        problem: String,
        /// How to fix the problem.
        hint: String,
    },
    /// A file of events or targets has a mistake.
    #[error("`{}` line {line}: {problem}", .path.display())]
    Input {
        /// The file.
        path: PathBuf,
        /// The line, counted from 1.
        line: u64,
        /// What is wrong.
        problem: String,
        /// How to fix the problem.
        hint: String,
    },
    /// A file is in an unsupported encoding.
    #[error("cannot decode the {what} `{}`", .path.display())]
    Encoding {
        /// The kind of file.
        what: &'static str,
        /// The file.
        path: PathBuf,
        /// The line.
        source: bascule_model::text::BadEncoding,
    },
    /// Another error, with the position in the input that caused it.
    #[error("{source}")]
    Located {
        /// The line, column and file.
        location: String,
        /// The error.
        source: Box<Error>,
    },
    /// A credential contains a character that cannot be sent.
    #[error("the secret in `{origin}` contains a line break or another control character")]
    SecretMultiline {
        /// The file or environment variable.
        origin: String,
    },
    /// `--prune` would delete resources that an ignored file may define.
    #[error("`--prune` was refused because ignored files may define what it would delete; nothing was changed")]
    PruneUnsafe {
        /// The ignored files.
        paths: Vec<PathBuf>,
    },
    /// All endpoints of a context failed.
    #[error("cannot connect to any of the context's {} endpoints", .failures.len())]
    NoEndpoint {
        /// Each endpoint and its error.
        failures: Vec<(String, Failure)>,
    },
    /// Secrets that a folder refers to are missing.
    #[error("required secrets are missing")]
    SecretsMissing {
        /// Resources, each with its type, and the variables that they need.
        missing: Vec<(String, String)>,
    },
    /// An environment variable's value is not a usable secret.
    #[error("cannot use the variable `{name}` as a secret: {problem}")]
    SecretVariable {
        /// The variable's name.
        name: String,
        /// The problem; never includes the value.
        problem: String,
    },
    /// An entry of a call failed.
    #[error("the change was refused ({code})")]
    EntryFailed {
        /// The error code.
        code: String,
        /// The exact cause.
        cause: Option<Cause>,
        /// The cluster's error message.
        message: String,
    },
    /// An existing resource differs in fields that cannot be updated.
    #[error("the {kind} `{name}` cannot be changed: {fields}")]
    Unchangeable {
        /// The resource type.
        kind: &'static str,
        /// The resource name.
        name: String,
        /// The fields that differ.
        fields: String,
    },
    /// The folder defines resources that the caller is not allowed to read from the cluster.
    #[error("the folder defines {what}, which you do not have permission to read")]
    SectionDenied {
        /// The affected section of the folder.
        what: String,
        /// The underlying error.
        source: Box<Error>,
    },
    /// A plan would remove the caller's own user, role or identity.
    #[error("you are acting as {kind} `{name}`, so this change would remove your own access")]
    OwnAccess {
        /// The resource type.
        kind: &'static str,
        /// The resource name.
        name: String,
    },
    /// An id placeholder refers to a resource that does not exist or that the caller cannot read.
    #[error("cannot resolve the placeholder `{word}` to an id")]
    IdUnknown {
        /// The placeholder.
        word: String,
    },
    /// A resource was created, but attaching a policy to it failed.
    #[error("{created} was created, but not all policies were attached to it")]
    NotAttached {
        /// The resource that was created.
        created: String,
        /// The command that completes the remaining work.
        command: String,
        /// Why attaching failed.
        source: Box<Error>,
    },
    /// An argument has an invalid value.
    #[error("`{flag}`: {problem}")]
    Argument {
        /// The argument.
        flag: &'static str,
        /// What is wrong with its value.
        problem: String,
    },
    /// A name that stands for an ARN or id fits nothing, or several things.
    #[error("`{flag}`: {problem}")]
    Name {
        /// The argument.
        flag: String,
        /// What is wrong with the name.
        problem: String,
        /// What to write instead.
        hint: String,
    },
    /// The caller may not read a list in which a name must be looked up.
    #[error("`{flag}`: cannot look up the name `{name}`")]
    NameNotLookedUp {
        /// The argument.
        flag: String,
        /// The name.
        name: String,
        /// The refusal.
        source: Box<Error>,
    },
    /// Connecting to the cluster failed.
    #[error("cannot connect to the cluster")]
    Connect {
        /// The client's error.
        source: bascule_api::error::Error,
    },
    /// A call failed.
    #[error(transparent)]
    Call(Box<FailedCall>),
    /// The cluster rejected the client certificate before reading the request.
    #[error("{operation} was not sent: the cluster rejected your certificate")]
    CertificateRejected {
        /// The operation.
        operation: String,
        /// The TLS alert that the cluster sent, such as `CertificateExpired`.
        alert: String,
    },
    /// The cluster rejected the caller's session token.
    #[error("{source}")]
    SessionRejected {
        /// Where the token was read from.
        place: TokenLocation,
        /// The underlying error.
        source: Box<Error>,
    },
    /// A name cannot be expanded to an ARN, because the caller is not allowed to look up its own account.
    #[error("cannot determine the account of `{name}`")]
    AccountUnknown {
        /// The name.
        name: String,
        /// The probable ARN, if the error identifies the caller.
        likely: Option<String>,
        /// The underlying error.
        source: Box<Error>,
    },
    /// The command needs `basculed`, which was not found on this machine.
    #[error("this command needs `basculed`, which was not found next to `bascule` or on the `PATH`")]
    NoDaemon {
        /// The command to run on the node's machine.
        command: String,
    },
    /// `basculed` could not be started.
    #[error("cannot run `{}`", .path.display())]
    DaemonNotRun {
        /// The program.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// A rolling restart was requested on a single-node cluster.
    #[error("a rolling restart needs more than one node, but this cluster has only one")]
    SingleNode,
    /// The cluster refused to exchange a token for a certificate.
    #[error("the login was refused ({code})")]
    LoginRefused {
        /// The error code of the AWS endpoint.
        code: String,
        /// Its message.
        message: String,
    },
    /// A login failed for a reason that may pass.
    #[error("cannot log in at `{url}`")]
    LoginUnavailable {
        /// The address of the AWS endpoint.
        url: String,
        /// The cause.
        why: String,
    },
    /// A backup command failed on this machine.
    #[error("the backup could not be {verb}")]
    Backup {
        /// `created`, `verified` or `restored`.
        verb: &'static str,
        /// The reason.
        why: String,
    },
    /// `basculed recover` refused or failed.
    #[error("the cluster was not recovered")]
    Recovery {
        /// The reason.
        why: String,
    },
    /// A rolling restart stopped early.
    #[error("the rolling restart stopped")]
    RestartHalted {
        /// The node at which the restart stopped, and the reason.
        why: String,
        /// The nodes not yet confirmed as restarted, in order.
        left: Vec<u64>,
    },
    /// The user interrupted the command.
    #[error("interrupted before completion")]
    Stopped,
    /// A response is missing a required field.
    #[error("the response to {operation} is missing `{field}`")]
    MissingResponseField {
        /// The operation.
        operation: &'static str,
        /// The missing field.
        field: &'static str,
    },
    /// Pagination does not terminate.
    #[error("the listing does not end: the cluster repeated a page token or returned more than {pages} pages")]
    EndlessList {
        /// The maximum number of pages fetched.
        pages: usize,
    },
    /// The system gave no random bytes.
    #[error(transparent)]
    Entropy(#[from] NoEntropy),
    /// Writing the output failed.
    #[error("cannot write the output")]
    Output(#[from] io::Error),
}

impl Error {
    /// The cluster's error reason, if it rejected a request.
    pub fn reason(&self) -> Option<Reason> {
        match self {
            Self::Call(failed) => match &failed.source {
                Failure::Refused(refusal) => Some(refusal.reason),
                _ => None,
            },
            Self::EntryFailed { code, .. } => Reason::from_name(code),
            _ => None,
        }
    }

    /// The exact cause of the cluster's refusal, if it has one.
    pub fn cause(&self) -> Option<Cause> {
        if let Self::EntryFailed { cause, .. } = self { *cause } else { self.refusal()?.cause }
    }

    /// The cluster's refusal of a call, if this is one.
    pub fn refusal(&self) -> Option<&bascule_api::status::Refusal> {
        let Self::Call(failed) = self else { return None };
        if let Failure::Refused(refusal) = &failed.source { Some(refusal) } else { None }
    }
}
