//! Reads the fields of an action's form, and builds their markup and the CLI command from the same calls.

use maud::{Html, html};

use bascule_api::status::Refusal;
use bascule_api::v1::Secret;

use crate::actions::Change;
use crate::actions::choices::Choices;
use crate::html::{format, forms, parts};
use crate::params::invalid;
use crate::visit::Visit;

/// Each field is named after its flag.
pub(super) struct Form<'a> {
    visit: &'a Visit<'a>,
    inputs: Vec<Html>,
    flags: Vec<(&'static str, String)>,
    /// The flags that remove a stored value.
    cleared: Vec<&'static str>,
    /// What the command reads from its standard input, as a word of the shell.
    stdin: Option<String>,
    problem: Option<Refusal>,
}

impl<'a> Form<'a> {
    pub(super) const fn new(visit: &'a Visit<'a>) -> Self {
        Self { visit, inputs: Vec::new(), flags: Vec::new(), cleared: Vec::new(), stdin: None, problem: None }
    }

    /// Adds a flag that has no field.
    pub(super) fn flag(&mut self, flag: &'static str, value: &str) {
        self.flags.push((flag, value.to_owned()));
    }

    fn changed(&mut self, flag: &'static str, stored: &str, value: &str) {
        self.cleared.extend((value.is_empty() && !stored.is_empty()).then_some(flag));
        self.flag(flag, value);
    }

    /// Keeps the first problem, so that the form asks for its fields from the top.
    pub(super) fn require(&mut self, is_met: bool, message: &str) {
        if !is_met && self.problem.is_none() {
            self.problem = Some(invalid(message));
        }
    }

    pub(super) fn hint(&mut self, text: &str) {
        self.inputs.push(html! { p.muted.hint { (parts::prose(text)) } });
    }

    /// The name of the resource: `stored`, or a field if that is empty.
    pub(super) fn name(&mut self, stored: &str) -> String {
        if !stored.is_empty() {
            return stored.to_owned();
        }
        let name = self.visit.field("name", "").trim().to_owned();
        self.inputs.push(forms::line("Name", "name", &name, ""));
        self.require(!name.is_empty(), "Enter a name.");
        name
    }

    pub(super) fn line(&mut self, label: &str, flag: &'static str, stored: &str, example: &str) -> String {
        let value = self.visit.field(flag, stored).trim().to_owned();
        self.inputs.push(forms::line(label, flag, &value, example));
        self.changed(flag, stored, &value);
        value
    }

    /// Several lines, for a flag that takes a document.
    pub(super) fn document(&mut self, label: &str, flag: &'static str, stored: &str) -> String {
        let value = self.visit.field(flag, stored);
        self.inputs.push(forms::lines(label, flag, &value));
        // The CLI would take these for the name of a file.
        if value == "-" || value.starts_with('@') || value.starts_with("file://") {
            self.stdin = Some(bascule_model::quote::word(&value).to_string());
            self.flag(flag, "-");
        } else {
            self.changed(flag, stored, &value);
        }
        value
    }

    /// A whole number. An empty field means the default, or no change.
    pub(super) fn number(
        &mut self,
        label: &str,
        flag: &'static str,
        stored: Option<u32>,
        example: &str,
    ) -> Option<u32> {
        let text = self.visit.field(flag, &stored.map(|it| it.to_string()).unwrap_or_default()).trim().to_owned();
        self.inputs.push(forms::line(label, flag, &text, example));
        self.flag(flag, &text);
        let number = text.parse().ok();
        self.require(text.is_empty() || number.is_some(), &format!("{label}: `{text:.20}` is not a whole number."));
        number
    }

    /// One value of an enum. Each option has its word in the CLI, its label and its value.
    pub(super) fn one_of(&mut self, label: &str, flag: &'static str, stored: i32, all: &[(&str, &str, i32)]) -> i32 {
        let initial = all.iter().find(|(.., value)| *value == stored).or(all.first()).map_or("", |(word, ..)| *word);
        let word = self.visit.field(flag, initial);
        let options: Vec<_> = all.iter().map(|(word, label, _)| (*word, *label)).collect();
        self.inputs.push(forms::choice(label, flag, &word, &options));
        self.flag(flag, &word);
        let found = all.iter().find(|(known, ..)| *known == word);
        self.require(found.is_some(), &format!("{label}: `{word:.20}` is not one of the choices."));
        found.map_or(stored, |(.., value)| *value)
    }

    /// A choice between words, which the caller turns into flags. The first is the default.
    pub(super) fn choice(&mut self, label: &str, name: &str, all: &[(&str, &str)]) -> String {
        let word = self.visit.field(name, all.first().map_or("", |(word, _)| word));
        self.inputs.push(forms::choice(label, name, &word, all));
        word
    }

    /// An ARN that is picked from a list, or typed.
    pub(super) fn pick(&mut self, label: &str, flag: &'static str, stored: &str, choices: &Choices) -> String {
        let (arn, input) = choices.pick(self.visit, label, flag, stored);
        self.inputs.push(input);
        self.changed(flag, stored, &arn);
        arn
    }

    /// No page and no command ever has the value.
    pub(super) fn secret(&mut self, label: &str, flag: &'static str) -> Option<Secret> {
        self.inputs.push(html! { label { (label) input type="password" name="secret" autocomplete="new-password"; } });
        let value = self.visit.field("secret", "");
        if value.is_empty() {
            return None;
        }
        self.stdin = Some("\"$SECRET\"".to_owned());
        self.flag(flag, "-");
        Some(Secret { value })
    }

    /// Fails if a field is missing or cannot be read.
    pub(super) fn check(&self) -> Result<(), Refusal> {
        self.problem.clone().map_or(Ok(()), Err)
    }

    /// `command` is the CLI's verb and its argument.
    pub(super) fn change(
        self,
        title: String,
        (verb, argument): (&str, &str),
        result: Result<String, Refusal>,
        back: String,
    ) -> Change {
        let verb = self.cleared.iter().fold(verb.to_owned(), |verb, flag| format!("{verb} --{flag} ''"));
        let flags: Vec<_> = self.flags.iter().map(|(flag, value)| (*flag, value.as_str())).collect();
        let command = format::command(&verb, &[argument], &flags);
        let command = self.stdin.map_or_else(|| command.clone(), |word| format!("printf %s {word} | {command}"));
        Change::new(title, command, result, back).with_inputs(html! { @for input in &self.inputs { (input) } })
    }
}

/// The words in which the creation of a resource differs from its change.
pub(super) struct Saving {
    noun: &'static str,
    stored_name: String,
    dry_run: bool,
}

impl Saving {
    /// The query's field `name` names the resource to change. Without it, one is created.
    pub(super) fn of(visit: &Visit<'_>, noun: &'static str, dry_run: bool) -> Self {
        Self { noun, stored_name: visit.param("name"), dry_run }
    }

    pub(super) const fn is_new(&self) -> bool {
        self.stored_name.is_empty()
    }

    pub(super) fn stored_name(&self) -> String {
        self.stored_name.clone()
    }

    /// `pages` are the list and the resource's own. `result` has what follows from the change.
    pub(super) fn change(
        &self,
        form: Form<'_>,
        (command, name): (&str, &str),
        result: Result<String, Refusal>,
        (list, own): (&str, String),
    ) -> Change {
        let Self { noun, dry_run, .. } = *self;
        let (title, verb, done) = match self.is_new() {
            true => (format!("New {noun}"), "create", "created"),
            false => (format!("Edit {noun} `{name}`"), "update", "saved"),
        };
        let back = if self.is_new() && (dry_run || result.is_err()) { list.to_owned() } else { own };
        let result = result.map(|more| super::outcome(dry_run, &format!("The {noun} `{name}`"), done, &more));
        form.change(title, (&format!("{command} {verb}"), name), result, back)
    }
}
