//! Tables as plain text, with two spaces between columns.

/// Returns one line for each row, in which each cell but the last is padded to the widest of its column. `width`
/// measures a cell: Consul's commands count characters, and the console counts the columns of a terminal.
pub fn lines<Row: AsRef<[String]>>(rows: &[Row], width: fn(&str) -> usize) -> impl Iterator<Item = String> {
    let mut widths = vec![0; rows.first().map_or(0, |row| row.as_ref().len())];
    for row in rows {
        for (widest, cell) in widths.iter_mut().zip(row.as_ref()) {
            *widest = width(cell).max(*widest);
        }
    }
    rows.iter().map(move |row| {
        let mut line = String::new();
        let mut padding = 0;
        for (cell, widest) in row.as_ref().iter().zip(&widths) {
            line.extend(std::iter::repeat_n(' ', padding));
            line.push_str(cell);
            padding = widest - width(cell) + 2;
        }
        line
    })
}
