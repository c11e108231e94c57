//! Sparklines and progress bars as text.

use super::theme::Lines;

/// The last `columns` values as vertical bars, relative to the highest value.
pub fn sparkline(values: &[f64], columns: usize, lines: &Lines) -> String {
    let last = &values[values.len().saturating_sub(columns)..];
    sparkline_relative_to(last, last.iter().copied().fold(0.0, f64::max), columns, lines)
}

/// As [`sparkline`], but relative to `full`. Higher values are drawn as full bars.
pub fn sparkline_relative_to(values: &[f64], full: f64, columns: usize, lines: &Lines) -> String {
    let values = &values[values.len().saturating_sub(columns)..];
    values
        .iter()
        .map(|value| {
            let level = if full > 0.0 { (value / full * 7.0).round() } else { 0.0 };
            lines.levels[(level as usize).min(7)]
        })
        .collect()
}

/// A horizontal bar, relative to `full`. A value of 0 still draws a thin line, so that the bar is visible.
pub fn bar(value: u64, full: u64, columns: usize, lines: &Lines) -> String {
    let eighths = u128::from(value.min(full)) * (columns as u128 * 8) / u128::from(full.max(1));
    let eighths = usize::try_from(eighths).unwrap_or(0).clamp(1, (columns * 8).max(1));
    let mut text = lines.eighths[7].repeat((eighths - 1) / 8);
    text.push_str(lines.eighths[(eighths - 1) % 8]);
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::widget::capabilities::TerminalCapabilities;
    use crate::widget::theme::Theme;

    #[test]
    fn sparkline_keeps_the_newest_values_and_scales_to_the_highest() {
        let lines = Theme::new(TerminalCapabilities::default()).lines();
        assert_eq!(sparkline(&[0.0, 3.5, 7.0], 8, lines), "▁▅█");
        assert_eq!(sparkline(&[0.0, 0.0], 8, lines), "▁▁");
        assert_eq!(sparkline(&[9.0, 1.0, 1.0], 2, lines), "██");
        assert_eq!(sparkline(&[], 8, lines), "");
        assert_eq!(sparkline_relative_to(&[0.0, 20.0, 900.0], 200.0, 8, lines), "▁▂█");
    }

    #[test]
    fn bar_never_exceeds_its_columns() {
        let lines = Theme::new(TerminalCapabilities::default()).lines();
        for (value, expected) in [(0, "▏"), (125, "████"), (250, "████████"), (9_999, "████████")]
        {
            assert_eq!(bar(value, 250, 8, lines), expected, "{value}");
        }
    }
}
