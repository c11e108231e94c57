//! The Access screen: sessions with their locks, tokens, policies and auth methods.

use std::time::Duration;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_text::t;

use crate::job::Details;
use crate::kind::lists;
use crate::model::panes::{self, Pane};
use crate::msg::Source;
use crate::theme::Part;
use crate::view::{Scene, list, placeholder};
use crate::widget::panel::Panel;
use crate::widget::piece;

pub(crate) fn draw(scene: Scene<'_>, area: Rect, buf: &mut Buffer) {
    let mut y = area.y;
    for pane in [Pane::Sessions, Pane::Tokens, Pane::Policies] {
        let height = panes::access(scene.model, pane).min(area.bottom() - y);
        let mut row = Rect { y, height, ..area };
        if pane == Pane::Policies {
            row.width = area.width * 3 / 5;
            single_pane(scene, Pane::AuthMethods, Rect { x: row.right(), width: area.width - row.width, ..row }, buf);
        }
        single_pane(scene, pane, row, buf);
        y += height;
    }
}

pub(crate) fn single_pane(scene: Scene<'_>, pane: Pane, area: Rect, buf: &mut Buffer) {
    let model = scene.model;
    let theme = scene.theme;
    let access = &scene.model.access;
    let (name, source, is_known, hint) = match pane {
        Pane::Sessions => (t!("Sessions"), Source::Sessions, access.sessions.known, t!("enter shows its locks")),
        Pane::Tokens => (t!("Tokens"), Source::Tokens, access.tokens.known, t!("W why is it refused")),
        Pane::AuthMethods => {
            (t!("Auth methods"), Source::AuthMethods, access.methods.known, t!("enter shows its rules"))
        }
        _ => (t!("Policies"), Source::Policies, access.policies.known, t!("enter shows its rules")),
    };
    let count = lists::of(pane).map_or(0, |list| list.total(model));
    let focused = scene.focused(pane);
    let mut title = vec![piece(name, theme.part(Part::Strong))];
    if count > 0 {
        title.push(piece(format!(" {count}"), theme.part(Part::Text)));
        title.extend(list::order(scene, pane));
    }
    let inner = Panel { title, note: Vec::new(), hint: if focused && count > 0 { hint } else { "" }, focused }
        .draw(theme, area, buf);
    let text = match () {
        () if count > 0 => return list::draw(scene, pane, inner, buf),
        () if model.moment.is_some() => t!("not in the history: \\ returns to the present").to_owned(),
        () if pane != Pane::Sessions && model.has_data() && !model.has_access_control() => {
            t!("ACLs are off").to_owned()
        }
        () => placeholder::reason(scene, source, is_known, false, t!("none")),
    };
    placeholder::draw(scene, inner, &text, buf);
}

/// The details of the selected row. A lookup adds locks and rules.
pub(crate) fn details(scene: Scene<'_>) -> Option<(String, Details)> {
    let access = &scene.model.access;
    let pane = scene.model.pane();
    let (title, rows) = if let Some(session) = access.selected_session(pane) {
        let delay = shared_go::duration::format(Duration::from_nanos(session.lock_delay.try_into().unwrap_or(0)));
        let checks = session.node_checks.as_ref().unwrap_or(&session.checks).join(" ");
        let rows = [
            ("ID", &session.id),
            (t!("node"), &session.node),
            ("TTL", &session.ttl),
            ("behavior", &session.behavior),
            ("lock delay", &delay),
            (t!("checks"), &checks),
        ];
        (&session.name, rows.map(|(label, value)| (label, value.clone())).to_vec())
    } else if let Some(token) = access.selected_token(pane) {
        let expiry = token.expiration_time.iter().map(|time| (t!("expires"), time.clone()));
        let origin = std::iter::once((t!("login by"), token.auth_method.clone()));
        let grants = token.grants().into_iter().map(|grant| (t!("grants"), grant));
        (
            &token.description,
            std::iter::once(("accessor", token.accessor.clone())).chain(origin).chain(expiry).chain(grants).collect(),
        )
    } else if let Some(method) = access.selected_method().filter(|_| pane == Pane::AuthMethods) {
        let ttl = Some(method.max_token_ttl)
            .filter(|ttl| *ttl > 0)
            .map(|ttl| shared_go::duration::format(shared_go::duration::from_nanos(ttl)));
        (
            &method.name,
            vec![
                ("type", method.kind.clone()),
                (t!("description"), method.description.clone()),
                ("TTL", ttl.unwrap_or_default()),
            ],
        )
    } else {
        let policy = access.selected_policy().filter(|_| pane == Pane::Policies)?;
        (&policy.name, vec![("ID", policy.id.clone()), (t!("description"), policy.description.clone())])
    };
    let rows = rows.into_iter().filter(|(_, value)| !value.is_empty());
    Some((title.clone(), rows.map(|(label, value)| (label.to_owned(), value)).collect()))
}
