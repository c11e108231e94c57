//! The fields of a service instance.

use shared_api::service_options::Locality;

use super::check::CheckRow;
use super::{Meta, meta};
use crate::field::{Field, Row, RowField};
use crate::health::Health;
use crate::locality;
use crate::value::Value;

/// The checks of an instance and of its node, which are read only for the fields that need them.
pub trait Checks {
    fn each<'a>(&'a self, see: &mut dyn FnMut(CheckRow<'a>));
}

#[derive(Clone, Copy)]
pub struct InstanceRow<'a> {
    pub service: &'a str,
    pub node: &'a str,
    pub id: &'a str,
    /// The address of the instance, or else that of its node. `None` if it is not known.
    pub address: Option<&'a str>,
    pub port: u64,
    pub tags: &'a [String],
    pub meta: Meta<'a>,
    pub node_meta: Meta<'a>,
    /// The locality of the instance, or else that of its node.
    pub locality: Option<&'a Locality>,
    pub checks: &'a dyn Checks,
}

impl<'a> InstanceRow<'a> {
    pub const SERVICE: RowField<'a, Self> = RowField::new(Field::text(&["service"]), |row| row.service.into());
    pub const NODE: RowField<'a, Self> = RowField::new(Field::text(&["node"]), |row| row.node.into());
    pub const ID: RowField<'a, Self> = RowField::new(Field::text(&["id"]), |row| row.id.into());
    pub const ADDRESS: RowField<'a, Self> = RowField::new(Field::text(&["address"]), |row| {
        Value::known(row.address, |host| Value::Address(host, row.port))
    });
    pub const STATUS: RowField<'a, Self> = RowField::new(Field::text(&["status"]), |row| match row.deciding_check() {
        Some(check) => CheckRow::STATUS.of(&check),
        None => Value::Status(Health::Passing.word(), Health::Passing as u8),
    });
    pub const CHECK: RowField<'a, Self> =
        RowField::new(Field::text(&["check"]), |row| row.deciding_check().map_or("none", |check| check.name).into());
    pub const OUTPUT: RowField<'a, Self> = RowField::new(Field::text(&["output"]), |row| {
        row.deciding_check().map_or(Value::Empty, |check| CheckRow::OUTPUT.of(&check))
    });
    pub const TAGS: RowField<'a, Self> = RowField::new(Field::text(&["tags", "tag"]), |row| Value::names(row.tags));
    pub const META: RowField<'a, Self> = RowField::new(Field::text(&["meta", "meta."]), |row| meta(row.meta));
    /// `meta.rack` is the key of the instance or of its node.
    pub const NODE_META: RowField<'a, Self> =
        RowField::new(Field::text(&["nodemeta", "nodemeta.", "meta."]).unsearched(), |row| meta(row.node_meta));
    pub const ZONE: RowField<'a, Self> =
        RowField::new(Field::text(&["zone"]).unsearched(), |row| locality::zone(row.locality, row.node_meta).into());
    pub const REGION: RowField<'a, Self> = RowField::new(Field::text(&["region"]).unsearched(), |row| {
        locality::region(row.locality, row.node_meta).into()
    });

    /// The first of the checks that determine the status.
    pub fn deciding_check(&self) -> Option<CheckRow<'a>> {
        let mut deciding: Option<CheckRow<'a>> = None;
        self.checks.each(&mut |check| {
            if deciding.is_none_or(|known| check.precedence() < known.precedence()) {
                deciding = Some(check);
            }
        });
        deciding
    }

    pub fn health(&self) -> Health {
        self.deciding_check().map_or(Health::Passing, |check| check.health())
    }

    fn of_all_checks(&self, text: fn(&CheckRow<'a>) -> &'a str) -> Value<'a> {
        let mut texts = Vec::new();
        self.checks.each(&mut |check| texts.push(text(&check)));
        Value::Names(texts)
    }
}

impl<'a> Row<'a> for InstanceRow<'a> {
    const FIELDS: &'a [RowField<'a, Self>] = &[
        Self::SERVICE,
        Self::NODE,
        Self::ID,
        Self::ADDRESS,
        RowField::new(Field::number(&["port"]).unsearched(), |row| Value::Count(row.port)),
        Self::STATUS,
        Self::CHECK,
        Self::OUTPUT,
        Self::TAGS,
        Self::META,
        Self::NODE_META,
        Self::ZONE,
        Self::REGION,
        // An instance in maintenance is critical too.
        RowField::new(Field::text(&["status"]), |row| row.health().word().into()),
        RowField::new(Field::text(&["check"]), |row| row.of_all_checks(|check| check.name)),
        RowField::new(Field::text(&["check"]), |row| row.of_all_checks(|check| check.id)),
        RowField::new(Field::text(&["output"]).unsearched(), |row| row.of_all_checks(|check| check.output)),
    ];
    const ORDER: &'static str = "status";
}
