//! Formats tables like Consul's commands: two spaces between columns, none after the last. Pure.

/// Pads each column to its widest cell.
pub(super) fn columns<const N: usize>(rows: &[[String; N]]) -> String {
    shared_text::table::lines(rows, |cell| cell.chars().count()).map(|line| line + "\n").collect()
}

pub(super) fn row<const N: usize>(cells: [&str; N]) -> [String; N] {
    cells.map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let rows = [row(["Node", "ID", "DC"]), row(["é-long", "", "dc1"]), row(["b", "12", ""])];
        assert_eq!(columns(&rows), "Node    ID  DC\né-long      dc1\nb       12  \n");
        assert_eq!(columns::<2>(&[]), "");
    }
}
