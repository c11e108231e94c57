//! The note that a dialog withholds the token. It is in the footer, which does not scroll.

use shared_api::address;
use shared_i18n::t;

use crate::model::Model;
use crate::model::dialog::Form;
use crate::text_width;
use crate::view::popup::{self, WIDTH_MAX};

/// The most lines of a footer without the note: a repeated field, a blank line, typed words, and the buttons.
const FOOTER_LINES_MAX: usize = 5;
/// The columns that hold no text of the note: the borders, their margins and the mark.
const INDENT: u16 = 6;
/// The most addresses that the note lists, so that the dialog's effect stays in sight too.
const ADDRESSES_MAX: usize = 8;

/// The first withheld addresses, as many as the note shows completely. One key press accepts only these.
pub(crate) fn in_sight<'a>(model: &Model, form: &'a Form) -> &'a [String] {
    let columns = usize::from(model.width.min(WIDTH_MAX).saturating_sub(INDENT));
    let room = popup::lines_max(model.height).saturating_sub(FOOTER_LINES_MAX);
    let fits = |count: &usize| text_width::wrap(&text(&form.withheld, *count), columns).len() <= room;
    let count = (1..=form.withheld.len().min(ADDRESSES_MAX)).rfind(fits);
    &form.withheld[..count.unwrap_or(0)]
}

pub(super) fn note(model: &Model, form: &Form) -> Option<String> {
    (!form.withheld.is_empty()).then(|| text(&form.withheld, in_sight(model, form).len()))
}

fn text(all: &[String], shown: usize) -> String {
    let (shown, later) = all.split_at(shown);
    let addresses = shown.join(", ");
    let offer = if shown.is_empty() {
        return t!("Your token is withheld: enlarge the terminal").to_owned();
    } else if shown.iter().any(|it| address::is_ssh(it)) {
        t!("Your token is withheld. ctrl-t logs in by ssh, and sends it to {addresses}", addresses)
    } else {
        t!("Your token is withheld. ctrl-t sends it to {addresses}", addresses)
    };
    if later.is_empty() { offer } else { t!("{offer}; {count} more will follow", offer, count = later.len()) }
}
