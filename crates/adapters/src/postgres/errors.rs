//! Turns the server's errors into messages that say what to do.

use bascule_targets::source::SourceError;

use super::codec::ServerError;

/// The classes of SQLSTATE whose messages name objects and settings. Others, such as a trigger's, can quote a row.
const QUOTED_CLASSES: [&str; 14] = ["08", "0A", "25", "28", "3D", "3F", "40", "42", "53", "54", "55", "57", "58", "XX"];

impl From<ServerError> for SourceError {
    fn from(ServerError { code, message }: ServerError) -> Self {
        let advice = match code.as_str() {
            "28P01" => "Check the user and the password of the connection",
            "28000" => "Check the user and the client certificate of the connection, `plaintext`, and pg_hba.conf",
            "3D000" => "Check the database at the end of the pipe's source",
            "42P01" | "3F000" => "Check the pipe's table, or create it: `bascule pipe outbox-sql` prints the SQL",
            "42703" | "42804" | "42846" | "42883" | "42809" => {
                "The table needs the columns and types that `bascule pipe outbox-sql` prints"
            }
            "42501" => {
                "The user needs CONNECT on the database, USAGE on the schema, and SELECT and DELETE on the table: \
                 `bascule pipe outbox-sql` prints the SQL"
            }
            "23503" => "Remove the foreign key that refers to the outbox",
            "25006" => "The server or the user is read-only. Give the pipe the address of the primary",
            "53300" => "A pipe needs two connections. Raise the limit of the server or the user",
            "55P03" | "57014" => "Look for a transaction that locks the table or its rows, or has been open for long",
            "57P01" | "57P02" | "57P03" => "The pipe connects again when the server is back",
            _ => "The server's log has the details",
        };
        Self(if QUOTED_CLASSES.iter().any(|class| code.starts_with(class)) {
            format!("PostgreSQL answered: {} (SQLSTATE {code}). {advice}", message.trim_end_matches('.'))
        } else {
            format!("PostgreSQL refused a statement with SQLSTATE {code}. {advice}")
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_says_what_to_do_and_quotes_no_row() {
        for (code, is_quoted, advice) in [
            ("28P01", true, "the password"),
            ("42P01", true, "`bascule pipe outbox-sql`"),
            ("42703", true, "`bascule pipe outbox-sql`"),
            ("42501", true, "SELECT and DELETE"),
            ("23503", false, "foreign key"),
            ("22P02", false, "log"),
            ("P0001", false, "log"),
            ("", false, "log"),
        ] {
            let SourceError(text) = ServerError { code: code.to_owned(), message: "WORDS".to_owned() }.into();
            assert!(text.contains(code) && text.contains(advice) && text.contains("WORDS") == is_quoted, "{text}");
        }
    }
}
