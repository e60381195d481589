//! The terminal on which answers are read: how wide it is, and whether it shows colours.

use std::io::{self, IsTerminal};

use anstream::ColorChoice;
use anstyle::{AnsiColor, Style};
use unicode_width::{UnicodeWidthChar as _, UnicodeWidthStr as _};

/// Columns of a terminal that does not say how many it has.
const COLUMNS: usize = 80;

/// What needs no attention, what does, and what must be looked at now.
pub const GOOD: Style = AnsiColor::Green.on_default();
pub const WARNING: Style = AnsiColor::Yellow.on_default();
pub const BAD: Style = AnsiColor::Red.on_default().bold();

/// The properties of a terminal that decide how an answer is laid out.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Terminal {
    pub columns: usize,
    /// Whether it takes colours and the user wants them (`NO_COLOR`, `TERM=dumb`).
    pub colours: bool,
    /// Whether it has a cursor that can be moved.
    pub moves: bool,
}

impl Terminal {
    /// The terminal that standard output is, as it is now: windows are resized.
    pub fn of_output() -> Option<Terminal> {
        let out = io::stdout();
        let columns = || terminal_size::terminal_size_of(&out).map_or(COLUMNS, |(width, _)| width.0.into());
        let colours = || anstream::AutoStream::choice(&out) != ColorChoice::Never;
        out.is_terminal().then(|| Terminal { columns: columns(), colours: colours(), moves: !is_dumb() })
    }

    /// What clears it and goes to its first line.
    pub fn clear(self) -> &'static str {
        if self.moves { "\x1b[H\x1b[2J" } else { "" }
    }

    /// `text` in this style.
    pub fn paint(self, style: Style, text: &str) -> String {
        if self.colours { format!("{style}{text}{style:#}") } else { text.to_owned() }
    }

    /// `line` up to the end of the terminal's, with a sign if more follows.
    pub fn cut(self, line: &str) -> String {
        if width(line) <= self.columns {
            return line.to_owned();
        }
        format!("{} ...", begin(line, self.columns.saturating_sub(4)))
    }

    /// `text` with its longer lines broken at blanks; what follows is indented.
    pub fn wrap(self, text: &str, indent: usize) -> String {
        text.lines().map(|line| self.wrap_line(line, indent) + "\n").collect()
    }

    fn wrap_line(self, line: &str, indent: usize) -> String {
        let (mut wrapped, mut column) = (String::new(), 0);
        for piece in line.split_inclusive(' ') {
            let width = width(piece.trim_end());
            // A word that is longer than a line stays whole: it may be an address that someone copies.
            if width > 0 && column > indent && column + width > self.columns {
                wrapped.truncate(wrapped.trim_end().len());
                wrapped += "\n";
                wrapped += &" ".repeat(indent);
                column = indent;
            }
            wrapped += piece;
            column += self::width(piece);
        }
        wrapped
    }
}

/// Columns that `text` takes: some characters take two, some none.
pub fn width(text: &str) -> usize {
    text.width()
}

/// As much of `text`, from its begin, as `columns` have room for.
pub fn begin(text: &str, columns: usize) -> &str {
    let mut taken = 0;
    let mut ends = text.char_indices().filter_map(|(at, c)| {
        taken += c.width().unwrap_or(0);
        (taken > columns).then_some(at)
    });
    ends.next().map_or(text, |end| &text[..end])
}

/// Whether the terminal has no cursor that could be moved, by the names that `rustyline` knows.
pub fn is_dumb() -> bool {
    std::env::var("TERM").is_ok_and(|term| ["dumb", "cons25", "emacs"].contains(&term.as_str()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_lines_are_broken_at_blanks_and_words_stay_whole() {
        let terminal = Terminal { columns: 12, colours: false, moves: true };
        assert_eq!(
            terminal.wrap("OK    one two three\nshort\n", 6),
            "OK    one\n      two\n      three\nshort\n"
        );
        assert_eq!(
            terminal.wrap("see 127.0.0.1:7381,127.0.0.1:7391", 2),
            "see\n  127.0.0.1:7381,127.0.0.1:7391\n"
        );
    }

    #[test]
    fn a_line_is_cut_at_the_terminals_edge_and_shows_that_it_goes_on() {
        let terminal = Terminal { columns: 8, colours: false, moves: true };
        assert_eq!(["grün 123", "grün 1234"].map(|line| terminal.cut(line)), ["grün 123", "grün ..."]);
    }

    #[test]
    fn wide_characters_take_two_columns_and_combining_ones_none() {
        assert_eq!(["東京 1", "e\u{301}t", "👍"].map(width), [6, 2, 2]);
        assert_eq!((begin("東京 1", 3), begin("e\u{301}t", 1), begin("ab", 2)), ("東", "e\u{301}", "ab"));
    }

    #[test]
    fn without_colours_a_text_stays_as_it_is() {
        let terminal = |colours| Terminal { columns: 80, colours, moves: true };
        assert_eq!(terminal(false).paint(BAD, "down"), "down");
        assert_eq!(terminal(true).paint(GOOD, "up"), "\x1b[32mup\x1b[0m");
    }
}
