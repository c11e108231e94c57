//! The two tables of all actions: their types, and their definitions.

use shared_cluster::operation::{OperationKind, Task};

use super::batch::Batch;
use super::datacenter::{datacenters, migrate, restart, restore_snapshot, rotate_key, snapshot};
use super::object;
use crate::model::actions::{Definition, DialogAction, Opening};
use crate::subjects::{access, answer, instances, keys, members, raft};

macro_rules! any_action {
    ($($variant:ident($action:ty),)*) => {
        #[derive(Clone, Debug, PartialEq)]
        pub enum AnyAction {
            $($variant($action),)*
        }

        impl AnyAction {
            pub(crate) fn get(&self) -> &dyn DialogAction {
                match self {
                    $(Self::$variant(action) => action,)*
                }
            }

            pub(crate) fn get_mut(&mut self) -> &mut dyn DialogAction {
                match self {
                    $(Self::$variant(action) => action,)*
                }
            }
        }

        $(impl From<$action> for AnyAction {
            fn from(action: $action) -> Self {
                Self::$variant(action)
            }
        })*

        $(impl From<$action> for Opening {
            fn from(action: $action) -> Self {
                Self::Dialog(Box::new(AnyAction::$variant(action)))
            }
        })*
    };
}

any_action! {
    Join(members::actions::join::Join),
    Leave(members::actions::leave::Leave),
    ForceLeave(members::actions::force_leave::ForceLeave),
    Prune(members::actions::prune::Prune),
    Maintain(members::actions::maintain::Maintain),
    LeaveBatch(Batch<members::actions::leave::Leave>),
    ForceLeaveBatch(Batch<members::actions::force_leave::ForceLeave>),
    PruneBatch(Batch<members::actions::prune::Prune>),
    MaintainBatch(Batch<members::actions::maintain::Maintain>),
    RemoveNode(members::actions::remove_node::RemoveNode),
    Transfer(raft::actions::transfer::Transfer),
    RemovePeer(raft::actions::remove_peer::RemovePeer),
    CreateKey(keys::actions::create::CreateKey),
    WriteKey(keys::actions::write::WriteKey),
    EnableHistory(keys::actions::enable_history::EnableHistory),
    ChangeKeys(keys::actions::change::ChangeKeys),
    ExportKeys(keys::actions::export::ExportKeys),
    Deregister(instances::actions::deregister::Deregister),
    ExplainToken(access::actions::explain_token::ExplainToken),
    WriteToken(access::actions::write_token::WriteToken),
    WriteObject(object::write::WriteObject),
    DeleteObjects(object::delete::DeleteObjects),
    Restart(restart::Restart),
    Migrate(migrate::Migrate),
    Snapshot(snapshot::Snapshot),
    RestoreSnapshot(restore_snapshot::RestoreSnapshot),
    RotateKey(rotate_key::RotateKey),
    Datacenters(datacenters::Datacenters),
}

impl AnyAction {
    pub(crate) fn is_batch(&self) -> bool {
        matches!(self, Self::LeaveBatch(_) | Self::ForceLeaveBatch(_) | Self::PruneBatch(_) | Self::MaintainBatch(_))
    }
}

pub(crate) fn definition(kind: OperationKind) -> Definition {
    match kind {
        OperationKind::Join => members::actions::join::DEFINITION,
        OperationKind::Leave => members::actions::leave::DEFINITION,
        OperationKind::ForceLeave => members::actions::force_leave::DEFINITION,
        OperationKind::Prune => members::actions::prune::DEFINITION,
        OperationKind::Maintain => members::actions::maintain::DEFINITION,
        OperationKind::Transfer => raft::actions::transfer::DEFINITION,
        OperationKind::RemovePeer => raft::actions::remove_peer::DEFINITION,
        OperationKind::CreateKey => keys::actions::create::DEFINITION,
        OperationKind::WriteKey => keys::actions::write::DEFINITION,
        OperationKind::EnableHistory => keys::actions::enable_history::DEFINITION,
        OperationKind::DeleteKey | OperationKind::Task(Task::DeleteKeys) => keys::actions::change::DELETE,
        OperationKind::Task(Task::DeleteFound) => answer::delete::DEFINITION,
        OperationKind::Task(Task::CopyKeys) => keys::actions::change::COPY,
        OperationKind::Task(Task::MoveKeys) => keys::actions::change::MOVE,
        OperationKind::Task(Task::Import) => keys::actions::change::IMPORT,
        OperationKind::Task(Task::ExportKeys) => keys::actions::export::DEFINITION,
        OperationKind::Task(Task::Undo) => keys::actions::change::UNDO,
        OperationKind::Task(Task::RestoreKeys) => keys::actions::change::RESTORE,
        OperationKind::Task(Task::RestoreBefore) => keys::actions::change::RESTORE_BEFORE,
        OperationKind::Task(Task::RestoreFolder) => keys::actions::change::RESTORE_FOLDER,
        OperationKind::Task(Task::Deregister) => instances::actions::deregister::DEFINITION,
        OperationKind::Task(Task::EndSession) => object::delete::SESSION,
        OperationKind::Task(Task::ExplainToken) => access::actions::explain_token::DEFINITION,
        OperationKind::Task(Task::RemoveNode) => members::actions::remove_node::DEFINITION,
        OperationKind::Task(Task::CreatePolicy) => object::write::CREATE_POLICY,
        OperationKind::Task(Task::EditPolicy) => object::write::EDIT_POLICY,
        OperationKind::Task(Task::CreateToken) => access::actions::write_token::CREATE,
        OperationKind::Task(Task::CloneToken) => access::actions::write_token::CLONE,
        OperationKind::Task(Task::RotateToken) => access::actions::write_token::ROTATE,
        OperationKind::Task(Task::EditToken) => access::actions::write_token::EDIT,
        OperationKind::Task(Task::DeletePolicy) => object::delete::POLICY,
        OperationKind::Task(Task::DeleteToken) => object::delete::TOKEN,
        OperationKind::Task(Task::CreateObject) => object::write::CREATE,
        OperationKind::Task(Task::EditObject) => object::write::EDIT,
        OperationKind::Task(Task::DeleteObject) => object::delete::ANY,
        OperationKind::Task(Task::RestoreSnapshot) => restore_snapshot::DEFINITION,
        OperationKind::Task(Task::Restart) => restart::DEFINITION,
        OperationKind::Task(Task::Migrate) => migrate::DEFINITION,
        OperationKind::Task(Task::Snapshot) => snapshot::DEFINITION,
        OperationKind::Task(Task::RotateKey) => rotate_key::DEFINITION,
        OperationKind::Task(Task::Datacenters) => datacenters::DEFINITION,
    }
}
