//! The outbox table that a pipe reads in PostgreSQL: its name, and the SQL that creates it.

use std::fmt;

use crate::fault::Fault;

/// PostgreSQL cuts longer names without an error.
const IDENTIFIER_LIMIT_BYTES: usize = 63;
/// A short number such as `1e99999` is long as text, and a row whose text exceeds 1 GB would make every fetch fail.
const DETAIL_LIMIT_BYTES: usize = 16 * 1_024 * 1_024;

/// The channel on which the table's trigger announces a commit. The payload is the table's name, without its schema.
pub const NOTIFY_CHANNEL: &str = "bascule_outbox";

/// The name of an outbox table. It is displayed as quoted SQL.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OutboxTable {
    schema: Option<String>,
    name: String,
}

impl OutboxTable {
    /// The table of a pipe that names none.
    pub const DEFAULT: &'static str = "bascule_outbox";

    /// Parses `TABLE` or `SCHEMA.TABLE`. Capitals count, as in a quoted name.
    ///
    /// # Errors
    /// Fails if a part is not a valid name.
    pub fn parse(text: &str) -> Result<Self, Fault> {
        let (schema, name) = text.split_once('.').map_or((None, text), |(schema, name)| (Some(schema), name));
        let schema = schema.map(|schema| identifier("Table", schema).map(str::to_owned)).transpose()?;
        Ok(Self { schema, name: identifier("Table", name)?.to_owned() })
    }

    /// The name without its schema and without quotes.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the statements that create the table, and give the database role `reader` what a pipe needs.
    ///
    /// # Errors
    /// Fails if `reader` is not a valid name.
    pub fn definition(&self, reader: &str) -> Result<String, Fault> {
        let reader = identifier("Reader", reader)?;
        let prefix = self.schema.as_ref().map(|schema| format!("\"{schema}\".")).unwrap_or_default();
        let usage = self.schema.as_ref().map(|schema| format!("GRANT USAGE ON SCHEMA \"{schema}\" TO \"{reader}\";\n"));
        Ok(format!(
            r#"CREATE TABLE {self} (
    position     bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    id           uuid NOT NULL DEFAULT gen_random_uuid(),
    ordering_key text CHECK (ordering_key ~ '^[!-~]{{1,128}}$'),
    source       text NOT NULL CHECK (length(source) BETWEEN 1 AND 256),
    detail_type  text NOT NULL CHECK (length(detail_type) BETWEEN 1 AND 128),
    detail       jsonb NOT NULL
                 CHECK (jsonb_typeof(detail) = 'object' AND octet_length(detail::text) <= {DETAIL_LIMIT_BYTES}),
    created_at   timestamptz NOT NULL DEFAULT clock_timestamp()
);

-- Keeps the pipe fast while many rows wait behind one that fails.
CREATE INDEX ON {self} (ordering_key, position) WHERE ordering_key IS NOT NULL;

-- Wakes the pipe at each commit. Without the trigger, rows wait for up to a second.
CREATE OR REPLACE FUNCTION {prefix}bascule_outbox_notify() RETURNS trigger LANGUAGE plpgsql AS
$$ BEGIN PERFORM pg_notify('{NOTIFY_CHANNEL}', TG_TABLE_NAME); RETURN NULL; END $$;
CREATE TRIGGER bascule_outbox_notify AFTER INSERT ON {self}
    FOR EACH STATEMENT EXECUTE FUNCTION {prefix}bascule_outbox_notify();

{usage}GRANT SELECT, DELETE ON {self} TO "{reader}";
"#,
            usage = usage.unwrap_or_default()
        ))
    }
}

impl fmt::Display for OutboxTable {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.schema.iter().try_for_each(|schema| write!(out, "\"{schema}\"."))?;
        write!(out, "\"{}\"", self.name)
    }
}

/// Allows only characters that need no escape between double quotes.
fn identifier<'a>(field: &str, text: &'a str) -> Result<&'a str, Fault> {
    let is_plain = text.chars().all(|letter| letter.is_alphanumeric() || "_-$".contains(letter));
    if is_plain && (1..=IDENTIFIER_LIMIT_BYTES).contains(&text.len()) {
        return Ok(text);
    }
    let reason = format!("a name must have 1 to {IDENTIFIER_LIMIT_BYTES} bytes of letters, digits, `_`, `-` and `$`");
    Err(Fault::invalid(field, reason, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_name_is_quoted_and_never_becomes_sql() {
        let long = "a".repeat(64);
        for (text, expected) in [
            ("outbox", Some(r#""outbox""#)),
            ("Shop.Outbox-1", Some(r#""Shop"."Outbox-1""#)),
            ("ausgänge", Some(r#""ausgänge""#)),
            ("", None),
            ("a.b.c", None),
            (".a", None),
            (r#"a"; DROP TABLE b; --"#, None),
            ("a b", None),
            (&long, None),
        ] {
            assert_eq!(OutboxTable::parse(text).ok().map(|it| it.to_string()).as_deref(), expected, "{text}");
        }
        assert!(OutboxTable::parse("a").unwrap().definition(r#"b"; --"#).is_err());
    }
}
