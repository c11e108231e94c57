//! The pane of a kind whose rows are the response of one endpoint.

use std::marker::PhantomData;

use ratatui::buffer::Buffer;
use ratatui::layout::Rect;
use shared_i18n::t;

use super::{list, placeholder};
use crate::messages::connection::Listing;
use crate::messages::list_response::ListResponse;
use crate::messages::lookup::Lookup;
use crate::messages::{KindId, Screen, Source};
use crate::model::kind::ObjectKind;
use crate::model::kind::pane::PaneSpec;
use crate::model::kind::resource::{ListRequest, Resource, ResourceRows, selected};
use crate::model::scene::Scene;
use crate::widget::panel::Panel;
use crate::widget::piece;
use crate::widget::theme::Part;
use serde::Deserialize;

pub(crate) fn draw(
    scene: Scene<'_>,
    kind: &'static ObjectKind,
    (name, hint): (&str, &str),
    area: Rect,
    buf: &mut Buffer,
) {
    let Scene { model, theme, .. } = scene;
    let count = kind.list.map_or(0, |list| list.total(model));
    let focused = scene.focused(kind);
    let mut title = vec![piece(name, theme.part(Part::Strong))];
    if count > 0 {
        title.push(piece(format!(" {count}"), theme.part(Part::Text)));
        title.extend(list::order(scene, kind));
    }
    let hint = if focused && count > 0 { list::hint(scene, kind, hint) } else { "" };
    let inner = Panel { title, note: Vec::new(), hint, focused }.draw(theme, area, buf);
    if count > 0 {
        return list::draw(scene, kind, inner, buf);
    }
    let text = if model.playhead.is_some() {
        t!("not in the history: \\ returns to the present").to_owned()
    } else if kind.lacks_mesh(model) {
        t!("none: Quorate has no service mesh").to_owned()
    } else if model.cluster.has_data() && !kind.can_be_requested(model) {
        t!("ACLs are off").to_owned()
    } else {
        placeholder::reason(scene, Source::List(kind.id), model.cluster.resources.is_known(kind.id), false, t!("none"))
    };
    placeholder::draw(scene, inner, &text, buf);
}

impl ObjectKind {
    /// The definition that follows from a [`Resource`]. The kind is confidential unless its definition overrides that.
    pub(crate) const fn of_resource<R: Resource>(id: KindId, screen: Screen, words: fn() -> &'static str) -> Self {
        Self {
            request: Some(ListRequest {
                path: R::PATH,
                more_paths: R::MORE_PATHS,
                is_key_scan: R::IS_KEY_SCAN,
                permission: R::PERMISSION,
                needs_acls: R::NEEDS_ACLS,
                decode: |body| R::decode(body).map(|rows| ListResponse::new(R::kind().id, rows)),
                from_rows: |rows| Vec::<R>::deserialize(rows).map(|rows| ListResponse::new(R::kind().id, rows)),
            }),
            is_confidential: true,
            depends_on: |_, listing| *listing == Listing::Kind(R::kind().id),
            list: Some(&ResourceRows::<R>(PhantomData)),
            detail: |model| {
                let mut detail = selected::<R>(model)?.detail();
                detail.sections.iter_mut().for_each(|fields| fields.retain(|field| !field.value.is_empty()));
                Some(detail)
            },
            lookup: |model| {
                let id = selected::<R>(model)?.id().to_owned();
                R::kind().detail_request.map(|_| Lookup::Object { kind: R::kind().id, id })
            },
            json: |model| selected::<R>(model).map(R::json),
            row: |model| selected::<R>(model).map(R::copied),
            pane: PaneSpec {
                draw: |scene, area, buf| draw(scene, R::kind(), R::title_and_hint(), area, buf),
                // The lines that hold no rows: two borders and the header.
                overhead: |_, _| 3,
                keeps_selection: false,
                ..PaneSpec::DEFAULT
            },
            ..Self::new(id, screen, words)
        }
    }
}
