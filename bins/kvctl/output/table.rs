//! A table as nodetool prints it: aligned columns, no borders.

use crate::output::terminal::{Terminal, width};

/// The alignment of a column.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Side {
    /// Aligned to the left, as words are.
    Left,
    /// Aligned to the right, as numbers are.
    Right,
}

/// Rows under a header.
#[derive(Clone, Debug, Default)]
pub struct Table {
    columns: Vec<(String, Side)>,
    rows: Vec<Vec<String>>,
}

impl Table {
    /// Appends columns with these titles, whose cells are aligned to the left.
    pub fn left(mut self, titles: &[&str]) -> Table {
        self.columns.extend(titles.iter().map(|&title| (title.to_owned(), Side::Left)));
        self
    }

    /// Appends columns with these titles, whose cells are aligned to the right.
    pub fn right(mut self, titles: &[&str]) -> Table {
        self.columns.extend(titles.iter().map(|&title| (title.to_owned(), Side::Right)));
        self
    }

    /// Adds a row, a cell for each column.
    pub fn row(&mut self, cells: impl IntoIterator<Item = String>) {
        let cells: Vec<String> = cells.into_iter().collect();
        assert_eq!(cells.len(), self.columns.len(), "a row has a cell for each column: {cells:?}");
        self.rows.push(cells);
    }

    /// Inserts a column before the one at `place`, unless no row has a cell for it.
    pub fn insert_column<'a>(
        &mut self,
        place: usize,
        title: &str,
        cells: impl Iterator<Item = Option<&'a str>> + Clone,
    ) {
        if cells.clone().any(|cell| cell.is_some()) {
            self.columns.insert(place, (title.to_owned(), Side::Left));
            for (row, cell) in self.rows.iter_mut().zip(cells) {
                row.insert(place, cell.unwrap_or("-").to_owned());
            }
        }
    }

    /// Whether it has no rows.
    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// The text, a line for the head and each row, each with its end of line and without blanks before it.
    pub fn render(&self) -> String {
        let head: Vec<String> = self.columns.iter().map(|(name, _)| name.clone()).collect();
        let lines = std::iter::once(&head).chain(&self.rows);
        let widest = |column: usize| lines.clone().map(|row| width(&row[column])).max().unwrap_or(0);
        let widths: Vec<usize> = (0..self.columns.len()).map(widest).collect();
        lines.clone().map(|row| self.line(row, &widths)).collect()
    }

    /// The text for `terminal`: as many of the `spare` columns are left out, from the first, as it is too narrow for.
    pub fn fitted(&self, terminal: Option<Terminal>, spare: &[&str]) -> String {
        let Some(Terminal { columns, .. }) = terminal else { return self.render() };
        let is_too_wide = |text: &str| text.lines().any(|line| width(line) > columns);
        let without = |left_out: &[&str]| {
            let stays = |place: &usize| !left_out.contains(&self.columns[*place].0.as_str());
            let places: Vec<usize> = (0..self.columns.len()).filter(stays).collect();
            let row = |row: &Vec<String>| places.iter().map(|place| row[*place].clone()).collect();
            let columns = places.iter().map(|place| self.columns[*place].clone()).collect();
            Table { columns, rows: self.rows.iter().map(row).collect() }.render()
        };
        let mut text = self.render();
        let mut count = 0;
        while is_too_wide(&text) && count < spare.len() {
            count += 1;
            text = without(&spare[..count]);
        }
        if count > 0 {
            let left_out = spare[..count].join(", ");
            text.extend(["(too narrow for ", &left_out, "; -o json has all)\n"]);
        }
        text
    }

    fn line(&self, row: &[String], widths: &[usize]) -> String {
        let cells = row.iter().zip(widths).zip(&self.columns).map(|((cell, widest), (_, side))| {
            let blanks = " ".repeat(widest - width(cell));
            if *side == Side::Left { format!("{cell}{blanks}") } else { format!("{blanks}{cell}") }
        });
        let cells: Vec<String> = cells.collect();
        format!("{}\n", cells.join("  ").trim_end())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn on_a_narrow_terminal_spare_columns_are_left_out_and_named() {
        let mut table = Table::default().left(&["NODE", "ZONE"]).right(&["KEYS"]);
        table.row(["n1", "a", "1,204"].map(str::to_owned));
        let fitted = |columns| {
            table.fitted(Some(Terminal { columns, colours: false, moves: true }), &["ZONE", "KEYS"])
        };
        assert_eq!(fitted(17), table.render());
        assert_eq!(fitted(16), "NODE   KEYS\nn1    1,204\n(too narrow for ZONE; -o json has all)\n");
        assert_eq!(fitted(3), "NODE\nn1\n(too narrow for ZONE, KEYS; -o json has all)\n");
        assert_eq!(table.fitted(None, &["ZONE"]), table.render());
    }

    #[test]
    fn words_keep_left_numbers_keep_right_and_lines_have_no_trailing_blanks() {
        let mut table = Table::default().left(&["NODE"]).right(&["KEYS"]).left(&["WHY"]);
        table.row(["n1", "1,204", ""].map(str::to_owned));
        table.row(["node-ä", "7", "refused"].map(str::to_owned));
        assert_eq!(table.render(), "NODE     KEYS  WHY\nn1      1,204\nnode-ä      7  refused\n");
    }
}
