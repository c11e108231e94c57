//! The history of keys and a backup: a list, and below it the diff of the selected row.

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_api::kv_history::View;
use shared_cluster::change_request::key_argument;
use shared_cluster::mark::Mark;
use shared_i18n::t;
use shared_lists::shown;
use shared_text::format;
use shared_time::WallTime;

use super::kind::{BACKUP_DIFF, DIFF};
use crate::cluster::keys::diff::LineKind;
use crate::messages::Screen;
use crate::messages::backup::Section;
use crate::model::Model;
use crate::model::kind::ObjectKind;
use crate::model::scene::Scene;
use crate::panes::{list, placeholder};
use crate::subjects::keys::backup::kind::BACKUP;
use crate::subjects::keys::layout;
use crate::subjects::keys::versions::kind::VERSIONS;
use crate::text::text_width;
use crate::widget::panel::Panel;
use crate::widget::theme::Part;
use crate::widget::{line, piece, row};

pub(crate) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let height = layout::keys_height(area.height).min(area.height);
    let draw_list = if scene.model.place.screen == Screen::Backup { backup } else { versions };
    draw_list(scene, Rect { height, ..area }, buf);
    diff(scene, Rect { y: area.y + height, height: area.height - height, ..area }, buf);
}

pub(crate) fn versions(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let history = &model.cluster.private.keys.history;
    let (name, hint) = match history.view {
        _ if !history.keys.is_prefix => (t!("Versions"), t!("H its folder")),
        View::Writes => (t!("Latest writes"), t!("enter versions  t deleted keys")),
        View::Deleted => (t!("Deleted keys"), t!("enter versions  t all versions")),
        View::Versions => (t!("Versions"), t!("enter versions  t latest writes")),
    };
    let mut title = format!("{name}   /{}", shown::name(&history.keys.name));
    if history.is_truncated()
        && let Some(status) = &history.status
    {
        let shown = format::count(history.rows.len() as u64);
        title += &format!("   {}", t!("{shown} of {count}", shown, count = format::count(status.total as u64)));
    }
    let inner = list_panel(scene, &VERSIONS, title, hint, area, buf);
    let text = match (&history.status, model.cluster.private.keys.read_failure()) {
        _ if !history.rows.is_empty() => return list::draw(scene, &VERSIONS, inner, buf),
        (_, Some(why)) => why.to_owned(),
        (None, _) if model.playhead.is_some() => t!("not in the history: \\ returns to the present").to_owned(),
        (None, _) => placeholder::waiting(scene),
        (Some(status), _) if let Some(folder) = history.folder_without_history() => {
            let prefix = key_argument(&folder);
            let remedy = if model.setup.read_only {
                format!("`agent kv history -enable {prefix}`")
            } else {
                "ctrl-t".to_owned()
            };
            let advice = t!(
                "The history is off for these keys: {remedy} turns it on. For earlier values, open a backup with `console --snapshot FILE`.",
                remedy
            );
            let trash = match status.trash.map(|trash| trash.contents) {
                None => "",
                Some(None) => t!("The trash keeps recursive deletes for a day, but only for tokens with acl:write."),
                Some(Some(_)) => t!("The trash, which keeps recursive deletes for a day, has none for this list."),
            };
            format!("{advice} {trash}")
        }
        _ if model.cluster.has_access_control() => t!("{none}, or none that your token may read", none = t!("none")),
        _ => t!("none").to_owned(),
    };
    for (at, part) in (1..inner.height).zip(text_width::wrap(&text, usize::from(inner.width.saturating_sub(2)))) {
        placeholder::draw(scene, row(inner, at), &part, buf);
    }
}

pub(crate) fn backup(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let browser = &scene.model.cluster.private.keys.browser;
    let Some(backup) = &browser.backup else {
        return placeholder::draw(scene, area, t!("not in the history: \\ returns to the present"), buf);
    };
    let (name, next) = match browser.section {
        Section::Keys => (t!("keys"), t!("services")),
        Section::Services => (t!("services"), t!("tokens")),
        Section::Tokens => (t!("tokens"), t!("keys")),
    };
    let title = format!("{}   {name} /{}   {}", t!("Backup"), browser.folder, backup.file_name);
    let hint = format!("{}  t {next}", t!("enter opens  esc up"));
    let inner = list_panel(scene, &BACKUP, title, &hint, area, buf);
    if browser.rows.is_empty() {
        return placeholder::draw(scene, inner, t!("none"), buf);
    }
    list::draw(scene, &BACKUP, inner, buf);
}

fn list_panel(
    scene: Scene<'_>,
    kind: &'static ObjectKind,
    title: String,
    hint: &str,
    area: Rect,
    buf: &mut Buffer,
) -> Rect {
    let theme = scene.theme;
    let mut title = vec![piece(title, theme.part(Part::Strong))];
    title.extend(list::order(scene, kind));
    let age = scene.model.cluster.private.keys.reading.as_ref().map(|reading| match reading.answered_at {
        Some(at) => t!("read at {time}", time = format::clock(at, scene.model.setup.utc_offset_s)),
        None => t!("reading ...").to_owned(),
    });
    let hint = list::hint(scene, kind, hint);
    let note = age.into_iter().map(|text| piece(text, theme.part(Part::Faint))).collect();
    Panel { title, note, hint, focused: scene.focused(kind) }.draw(theme, area, buf)
}

pub(crate) fn diff(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let theme = scene.theme;
    let diff = &model.cluster.private.keys.diff;
    let name = if diff.comparison.name.is_empty() { t!("Value") } else { &diff.comparison.name };
    let title = vec![piece(name, theme.part(Part::Strong))];
    let shows_history = model.place.screen == Screen::KeyHistory;
    let version = if shows_history { model.cluster.private.keys.history.selected() } else { None };
    let time = version.and_then(|version| version.time);
    let note = time.into_iter().map(|at| piece(date_and_time(model, at), theme.part(Part::Faint))).collect();
    let page = usize::from(area.height.saturating_sub(2));
    let count = diff.lines.len();
    let position = t!("{first}-{last} of {count}", first = diff.top + 1, last = count.min(diff.top + page), count);
    let hint = if count > page { &position } else { "" };
    let inner = Panel { title, note, hint, focused: scene.focused(&DIFF) || scene.focused(&BACKUP_DIFF) }
        .draw(theme, area, buf);
    for (at, (kind, text)) in (0..inner.height).zip(diff.lines.iter().skip(diff.top)) {
        let (sign, style) = match kind {
            LineKind::Note => (" ", theme.part(Part::Faint)),
            LineKind::Removed => (" - ", theme.mark(Mark::Failed)),
            LineKind::Added => (" + ", theme.mark(Mark::Good)),
            LineKind::Value => ("   ", theme.part(Part::Text)),
        };
        line(buf, row(inner, at), &[piece(sign, style), piece(text.as_str(), style)], "");
    }
}

/// The note for the status line that says which key prefixes have a history and since when, and whether the trash is
/// on.
pub(crate) fn history_note(model: &Model) -> String {
    let Some(status) = &model.cluster.private.keys.history.status else { return String::new() };
    let trash = status.trash.map(|_| t!("recursive deletes are kept for a day").to_owned());
    let reaches = status.prefixes.iter().map(|it| {
        t!("/{prefix} is recorded since {time}", prefix = it.prefix, time = date_and_time(model, it.since_time))
    });
    reaches.chain(trash).collect::<Vec<_>>().join("; ")
}

/// For the status line: the age of the backup, and the limits of the comparison.
pub(crate) fn backup_note(model: &Model) -> String {
    let Some(backup) = &model.cluster.private.keys.browser.backup else { return String::new() };
    if let Some(why) = model.cluster.private.keys.read_failure() {
        return t!("not compared: {why}", why);
    }
    let time = backup.time.map_or("?".to_owned(), |at| date_and_time(model, at));
    let mut parts = vec![t!("saved {time} at index {index}", time, index = backup.index)];
    if backup.keys_omitted > 0 {
        parts.push(t!("keys left out, since their names are not UTF-8: {count}", count = backup.keys_omitted));
    }
    if model.cluster.has_access_control() {
        parts.push(t!("keys that your token may not read count as missing").to_owned());
    }
    parts.join("; ")
}

/// Formats a time in the local time zone, such as `2026-01-31 14:00:00`.
fn date_and_time(model: &Model, at: WallTime) -> String {
    let local = WallTime::from_micros(at.micros().saturating_add(i64::from(model.setup.utc_offset_s) * 1_000_000));
    local.to_string().split('.').next().unwrap_or_default().replace('T', " ")
}
