//! The details of a key: its lock, and who may use it.

use shared_cluster::inquiry::Question;
use shared_i18n::t;
use shared_lists::shown;

use crate::messages::field::Field;
use crate::model::Model;
use crate::model::kind::detail::Detail;
use crate::subjects::access::sessions::SESSIONS;
use crate::subjects::answer::kind::question_field;

pub(super) fn of_selected(model: &Model) -> Option<Detail> {
    let keys = &model.cluster.private.keys;
    let value = keys.value.as_ref()?;
    let lock = match keys.lock(model.cluster.now, model.setup.utc_offset_s) {
        Some((mark, text)) => Field::new(t!("lock"), text).marked(mark),
        None => Field::new(t!("lock"), t!("none")),
    };
    let mut fields = vec![lock.linked(value.session.as_ref().map(|id| SESSIONS.object(id)))];
    if model.cluster.has_access_control() {
        fields.extend(
            ["write", "read"].map(|access| question_field(Question::WhoMay, &format!("key:{access} {}", value.key))),
        );
    }
    Some(Detail::new(format!("/{}", shown::name(&value.key)), fields))
}
