//! Fits the tables and sentences of a screen into the size of a terminal.

use crate::output::{OutputBlock, escape_controls};

/// The space for a screen.
#[derive(Debug, Clone, Copy)]
pub struct Room {
    /// No line is longer.
    pub width_chars: usize,
    /// The height of the terminal, if the screen must not scroll.
    pub height_lines: Option<usize>,
    /// Whether `q` ends the command.
    pub has_keyboard: bool,
}

/// A figure in at most five characters, such as `2.5`, `1234` or `12k`.
pub fn short(value: f64) -> String {
    if value < 100.0 {
        return value.to_string();
    }
    let scaled = ["", "k", "M", "G", "T", "P"].into_iter().zip(0..).map(|(unit, at)| (unit, value / 1e3_f64.powi(at)));
    let mut fitting = scaled.filter(|(_, value)| value.round() < 10_000.0);
    fitting.next().map_or_else(|| "many".to_owned(), |(unit, value)| format!("{value:.0}{unit}"))
}

/// A duration in at most five characters, such as `1.3ms`, `250ms`, `45s` or `3h`.
pub fn short_duration(ms: f64) -> String {
    match ms {
        0.0 => "0".to_owned(),
        ..9.95 => format!("{ms:.1}ms"),
        ..999.5 => format!("{ms:.0}ms"),
        ..120_000.0 => format!("{:.0}s", ms / 1e3),
        ..7_200_000.0 => format!("{:.0}m", ms / 6e4),
        ..172_800_000.0 => format!("{:.0}h", ms / 3.6e6),
        _ => format!("{:.0}d", ms / 8.64e7),
    }
}

/// The lines of a screen. The first ones are kept, because they name the cluster's problems.
pub fn fit(parts: &[OutputBlock], room: Room) -> Vec<String> {
    let (mut lines, mut follows_table) = (Vec::new(), false);
    for part in parts {
        let is_table = matches!(part, OutputBlock::Rows { .. });
        if is_table || follows_table {
            lines.push(String::new());
        }
        follows_table = is_table;
        match part {
            OutputBlock::Rows { head, rows } => lines.extend(table(head, rows, room.width_chars)),
            OutputBlock::Line(text) => lines.extend(wrapped(&escape_controls(text), room.width_chars)),
            _ => {}
        }
    }
    // The cursor needs a line too.
    if let Some(height) = room.height_lines.filter(|height| lines.len() >= *height && *height > 2) {
        let hidden = lines.split_off(height - 2).len();
        let note = format!("{hidden} more lines: use --prefix, or --count 1 to see all");
        lines.push(note.chars().take(room.width_chars).collect());
    }
    lines
}

/// Names are never shortened, since they often differ only at the end. One that is too long gets a line of its own.
fn table(head: &[&str], rows: &[Vec<String>], width: usize) -> Vec<String> {
    let head: Vec<String> = head.iter().map(|it| (*it).to_owned()).collect();
    let escaped = |row: &Vec<String>| row.iter().map(|cell| escape_controls(cell)).collect::<Vec<_>>();
    let rows: Vec<Vec<String>> = std::iter::once(&head).chain(rows).map(escaped).collect();
    let widest = |at: usize| rows.iter().filter_map(|row| Some(row.get(at)?.chars().count())).max().unwrap_or_default();
    let widths: Vec<usize> = (1..head.len()).map(widest).collect();
    let left = |gap: usize| width.saturating_sub(widths.iter().map(|it| it + gap).sum());
    let gap = if widest(0) <= left(2) { 2 } else { 1 };
    let name_width = widest(0).min(left(gap));
    let mut lines = Vec::new();
    for (name, cells) in rows.iter().filter_map(|row| row.split_first()) {
        let fits = name.chars().count() <= name_width;
        if !fits {
            lines.extend(wrapped(name, width));
        }
        let figures = cells.iter().zip(&widths).map(|(cell, width)| format!("{cell:>0$}", width + gap));
        let line = format!("{:name_width$}{}", if fits { name.as_str() } else { "" }, figures.collect::<String>());
        lines.push(line.chars().take(width).collect());
    }
    lines
}

/// Breaks a line at spaces, and within a word that is longer than a line.
fn wrapped(text: &str, width: usize) -> Vec<String> {
    let (mut lines, mut rest) = (Vec::new(), text);
    while let Some((end, next)) = rest.char_indices().nth(width.max(1)) {
        let at = rest[..end + next.len_utf8()].rfind(' ').filter(|at| *at > 0).unwrap_or(end);
        lines.push(rest[..at].to_owned());
        rest = rest[at..].trim_start();
    }
    lines.push(rest.to_owned());
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn figures_have_at_most_five_characters() {
        for (value, figure, duration) in [
            (0.0, "0", "0"),
            (1.3, "1.3", "1.3ms"),
            (99.9, "99.9", "100ms"),
            (9_999.4, "9999", "10s"),
            (9_999.6, "10k", "10s"),
            (4e6, "4000k", "67m"),
            (1.2e9, "1200M", "14d"),
        ] {
            assert_eq!([short(value), short_duration(value)], [figure, duration]);
        }
    }

    #[test]
    fn long_names_and_sentences_stay_whole() {
        let rows = [["a", "1"], ["a-name-longer-than-a-line", "22"]].map(|row| row.map(str::to_owned).to_vec());
        let note = OutputBlock::Line("ünïcödé is not split by bytes".to_owned());
        let parts = [note, OutputBlock::Rows { head: vec!["BUS", "PUT"], rows: rows.to_vec() }];
        let room = Room { width_chars: 16, height_lines: None, has_keyboard: false };
        let expected = "ünïcödé is not|split by bytes||BUS          PUT|a              1|a-name-longer-th|an-a-line|";
        assert_eq!(fit(&parts, room).join("|"), format!("{expected}{:>16}", 22));
        assert_eq!(fit(&parts, Room { height_lines: Some(5), ..room })[2..], ["", "5 more lines: us"]);
        for width_chars in 1..40 {
            assert!(fit(&parts, Room { width_chars, ..room }).iter().all(|line| line.chars().count() <= width_chars));
        }
    }
}
