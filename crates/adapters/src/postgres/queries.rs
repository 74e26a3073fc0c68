//! The SQL with which a pipe reads an outbox. Only the table's checked name is part of the text; values are parameters.

use std::fmt::Write as _;
use std::time::Duration;

use bascule_model::outbox::{NOTIFY_CHANNEL, OutboxTable};
use bascule_targets::source::{FETCH_LIMIT_BYTES, RECORD_LIMIT_BYTES};

use super::row::{DETAIL_TYPE_LIMIT_CHARS, KEY_LIMIT_CHARS, SOURCE_LIMIT_CHARS};

/// Counting more would hold up confirmations, which use the same connection.
const BACKLOG_LIMIT_ROWS: u32 = 1_000_000;

/// With a stricter default, the pipe's reads could make the application's transactions fail.
pub(super) const BEGIN: &str = "BEGIN ISOLATION LEVEL READ COMMITTED";
pub(super) const COMMIT: &str = "COMMIT";

/// The rows with the positions `$1`, in ascending order, and the ids `$2`. `width_bucket` is a binary search. A join
/// would take quadratic time whenever the statistics say that the table is empty.
const NAMED_ROWS: &str = "position = ANY ($1::bigint[]) AND id = ($2::uuid[])[width_bucket(position, $1::bigint[])]";
/// `created_at` in milliseconds since 1970.
const CREATED: &str = "CASE WHEN isfinite(created_at) THEN floor(extract(epoch FROM created_at) * 1000)::bigint END";

/// Returns whether the server is a standby, and whether row-level security has no policy that lets the user read the
/// table `$1`, or none that lets it delete. None of these makes a statement fail.
pub(super) const OBSTACLES: &str = "
SELECT pg_is_in_recovery(), row_security_active($1::regclass) AND EXISTS (
    SELECT FROM unnest(ARRAY['r', 'd']) AS needed (command) WHERE NOT EXISTS (
        SELECT FROM pg_policy, unnest(polroles) AS granted (role)
        WHERE polrelid = $1::regclass AND polpermissive AND polcmd::text IN (command, '*')
            AND CASE WHEN role = 0 THEN true ELSE pg_has_role(role, 'USAGE') END))";

/// The statements for one table.
pub(super) struct Queries {
    /// Begins each transaction, because a pooler keeps no settings between them. An outbox fills and empties faster
    /// than its statistics change, so the planner is told to use the indexes.
    pub(super) settings: String,
    pub(super) listen: String,
    /// Returns the first `$3` rows whose position is not in `$1` and whose key is not in `$2`.
    pub(super) fetch: String,
    /// The same, but up to the position `$4` it looks only for the keys that it finds after it.
    pub(super) fetch_after: String,
    pub(super) last_position: String,
    /// Deletes [`NAMED_ROWS`].
    pub(super) delete: String,
    /// Returns one of [`NAMED_ROWS`].
    pub(super) remaining: String,
    /// Returns the number of rows, and when the first was created.
    pub(super) backlog: String,
}

impl Queries {
    /// The server ends a statement shortly before `timeout`, so that none stays behind when the pipe connects again.
    pub(super) fn new(table: &OutboxTable, timeout: Duration) -> Self {
        // One more than the limit shows that a value is too long.
        let key = format!("left(ordering_key, {})", KEY_LIMIT_CHARS + 1);
        let not_open = "position NOT IN (SELECT unnest($1::bigint[]))";
        let first = |condition: &str| {
            format!(
                "SELECT position, ordering_key FROM {table} WHERE {condition} AND {not_open}
                    AND (ordering_key IS NULL OR {key} NOT IN (SELECT unnest($2::text[])))
                ORDER BY position LIMIT $3::integer"
            )
        };
        let with_earlier_rows = format!(
            "WITH later AS ({}) SELECT position FROM later UNION ALL (
                SELECT position FROM {table} WHERE position <= $4::bigint AND {not_open} AND ordering_key IS NOT NULL
                    AND ordering_key = ANY (ARRAY(SELECT ordering_key FROM later))
                ORDER BY ordering_key, position LIMIT $3::integer)",
            first("position > $4::bigint")
        );
        Self {
            settings: format!(
                "SELECT set_config('statement_timeout', '{}', true), set_config('jit', 'off', true),
                    set_config('enable_seqscan', 'off', true), set_config('enable_sort', 'off', true)",
                (timeout * 9 / 10).as_millis()
            ),
            listen: format!("LISTEN {NOTIFY_CHANNEL}"),
            fetch: read(table, &key, &first("true")),
            fetch_after: read(table, &key, &with_earlier_rows),
            last_position: format!("SELECT position FROM {table} ORDER BY position DESC LIMIT 1"),
            delete: format!("DELETE FROM {table} WHERE {NAMED_ROWS}"),
            remaining: format!("SELECT FROM {table} WHERE {NAMED_ROWS} LIMIT 1"),
            backlog: format!(
                "SELECT count(*), (SELECT {CREATED} FROM {table} ORDER BY position LIMIT 1)
                FROM (SELECT FROM {table} ORDER BY position LIMIT {BACKLOG_LIMIT_ROWS}) AS counted"
            ),
        }
    }
}

/// Reads the rows whose positions `chosen` returns, in order. The recursion ends at the limit on bytes; a window
/// function would first turn the details of all rows into text. `OFFSET 0` keeps each from being converted twice.
/// Without `stored.`, a column that the table lacks would be read from `walk`.
fn read(table: &OutboxTable, key: &str, chosen: &str) -> String {
    let (source_chars, detail_type_chars) = (SOURCE_LIMIT_CHARS + 1, DETAIL_TYPE_LIMIT_CHARS + 1);
    format!(
        "WITH RECURSIVE chosen AS (SELECT array_agg(position ORDER BY position) AS positions FROM ({chosen}) AS found),
        walk (number, total, position, id, ordering_key, source, detail_type, created, size, detail) AS (
            SELECT 0, 0::bigint, NULL::bigint, NULL, NULL, NULL, NULL, NULL::bigint, 0, NULL
            UNION ALL
            SELECT number + 1, total + coalesce(octet_length(next.detail), 0), next.position::bigint, next.id,
                next.ordering_key, next.source, next.detail_type, next.created, octet_length(next.detail),
                CASE WHEN octet_length(next.detail) <= {RECORD_LIMIT_BYTES} THEN next.detail END
            FROM walk, LATERAL (
                SELECT position, stored.id::text, {key} COLLATE \"default\" AS ordering_key,
                    left(stored.source, {source_chars}) COLLATE \"default\" AS source,
                    left(stored.detail_type, {detail_type_chars}) COLLATE \"default\" AS detail_type,
                    {CREATED} AS created, stored.detail::text COLLATE \"default\" AS detail
                FROM {table} AS stored WHERE position = (SELECT positions FROM chosen)[number + 1] OFFSET 0
            ) AS next
            WHERE number < $3::integer AND total < {FETCH_LIMIT_BYTES}
        )
        SELECT position, id, ordering_key, source, detail_type, created, size, detail FROM walk WHERE number > 0"
    )
}

/// Writes an array of numbers as a parameter.
pub(super) fn numbers(items: impl Iterator<Item = i64>) -> String {
    // Writing to a `String` cannot fail.
    array(items, |text, item| write!(text, "{item}").unwrap_or_default())
}

/// Writes an array of strings as a parameter.
pub(super) fn strings<'a>(items: impl Iterator<Item = &'a str>) -> String {
    array(items, |text, item| {
        text.push('"');
        for letter in item.chars() {
            text.extend(matches!(letter, '"' | '\\').then_some('\\'));
            text.push(letter);
        }
        text.push('"');
    })
}

fn array<T>(items: impl Iterator<Item = T>, write: impl Fn(&mut String, T)) -> String {
    let mut text = "{".to_owned();
    for (at, item) in items.enumerate() {
        text.extend((at > 0).then_some(','));
        write(&mut text, item);
    }
    text + "}"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn any_key_is_one_item_of_an_array() {
        assert_eq!(strings(["NULL", r#"a","b"#, r"\", "{,}"].into_iter()), r#"{"NULL","a\",\"b","\\","{,}"}"#);
        assert_eq!(numbers([-1, 2].into_iter()), "{-1,2}");
        assert_eq!(numbers([].into_iter()), "{}");
    }
}
