//! Decides which data the client must keep current for the open screen.

use crate::messages::connection::AgentKind;
use crate::messages::{CatalogWatch, Effect, Screen, ServerKind};
use crate::model::Model;
use crate::model::kind::ObjectKind;

/// Requests the data that the screen needs beyond the regular polling, if that has changed.
pub(crate) fn watch(model: &mut Model) -> Vec<Effect> {
    let is_pushed = model.cluster.agent().is_some_and(|agent| agent.kind == Some(AgentKind::Quorate));
    let has_foreign_servers =
        is_pushed && server_kind(model) == ServerKind::HashiCorp && !model.cluster.servers.is_empty();
    let registrations_at = shows_registrations(model.place.screen).then(|| server_kind(model));
    let CatalogWatch { purpose, is_consistent, .. } = model.cluster.catalog_watch;
    let mut watch =
        CatalogWatch { registrations_at, purpose, is_consistent, has_foreign_servers, ..CatalogWatch::default() };

    for kind in ObjectKind::on(model.place.screen) {
        kind.extend_watch(model, &mut watch);
    }
    crate::update::alerts::watch(model, &mut watch);
    if watch == model.cluster.catalog_watch {
        return Vec::new();
    }
    model.cluster.catalog_watch = watch.clone();
    vec![Effect::Watch(watch)]
}

/// Drops the list of unregistered clients when a screen begins to watch it again: they may have registered meanwhile.
pub(crate) fn expire_registrations(model: &mut Model) {
    let is_resumed = shows_registrations(model.place.screen) && model.cluster.catalog_watch.registrations_at.is_none();
    if is_resumed && model.cluster.members.forget_unregistered() {
        model.cluster.attention.gathered_in = None;
    }
}

fn shows_registrations(screen: Screen) -> bool {
    matches!(screen, Screen::Overview | Screen::Members)
}

fn server_kind(model: &Model) -> ServerKind {
    if model.cluster.members.has_quorate_servers { ServerKind::Quorate } else { ServerKind::HashiCorp }
}
