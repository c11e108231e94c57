//! Key handling of the Compare screen, which scrolls.

use super::PaneHandler;
use crate::msg::Motion;

pub(super) static COMPARE: PaneHandler = PaneHandler {
    select: |model, motion| {
        let page = usize::from(model.body_height()) / 2;
        let most = model.members.counts.total() + 9;
        let top = &mut model.compare.top;
        *top = match motion {
            Motion::Stay => *top,
            Motion::Up => top.saturating_sub(1),
            Motion::Down => *top + 1,
            Motion::PageUp | Motion::HalfUp => top.saturating_sub(page),
            Motion::PageDown | Motion::HalfDown => *top + page,
            Motion::Top => 0,
            Motion::End => most,
        }
        .min(most);
    },
    ..PaneHandler::EMPTY
};
