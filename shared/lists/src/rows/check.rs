//! The fields of a health check.

use crate::check_output;
use crate::field::{Field, Row, RowField};
use crate::health::{Health, MAINTENANCE_WORD, is_maintenance};
use crate::value::Value;

#[derive(Clone, Copy, Debug, Default)]
pub struct CheckRow<'a> {
    pub node: &'a str,
    pub id: &'a str,
    pub name: &'a str,
    /// The name of the service. Empty for a check of the node.
    pub service: &'a str,
    /// The status as the API has it.
    pub status: &'a str,
    pub output: &'a str,
}

impl<'a> CheckRow<'a> {
    /// A check of the node has its ID in place of a service.
    pub const SERVICE: RowField<'a, Self> = RowField::new(Field::text(&["service"]), |row| {
        if row.service.is_empty() { row.id.into() } else { row.service.into() }
    });
    pub const NODE: RowField<'a, Self> = RowField::new(Field::text(&["node"]), |row| row.node.into());
    pub const NAME: RowField<'a, Self> = RowField::new(Field::text(&["check"]), |row| row.name.into());
    pub const STATUS: RowField<'a, Self> =
        RowField::new(Field::text(&["status"]), |row| Value::Status(row.status_word(), row.health() as u8));
    pub const OUTPUT: RowField<'a, Self> =
        RowField::new(Field::text(&["output"]), |row| Value::prose(check_output::reason(row.output)));

    pub fn health(&self) -> Health {
        Health::parse(self.status)
    }

    pub fn status_word(&self) -> &'a str {
        if is_maintenance(self.id) { MAINTENANCE_WORD } else { self.status }
    }

    /// The check with the lowest precedence determines the status of its instance: the worst, then that of a
    /// maintenance, then one of the service itself.
    pub fn precedence(&self) -> (Health, bool, bool) {
        (self.health(), !is_maintenance(self.id), self.service.is_empty())
    }
}

impl<'a> Row<'a> for CheckRow<'a> {
    const FIELDS: &'a [RowField<'a, Self>] = &[
        Self::SERVICE,
        Self::NODE,
        Self::NAME,
        Self::STATUS,
        Self::OUTPUT,
        RowField::new(Field::text(&["check", "id"]), |row| row.id.into()),
        // A maintenance is critical too.
        RowField::new(Field::text(&["status"]), |row| row.status.into()),
        RowField::new(Field::text(&["output"]).unsearched(), |row| Value::prose(row.output)),
    ];
    const ORDER: &'static str = "status";
}
