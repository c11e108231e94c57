//! The fields of a node: a member of the gossip pool, a node of the catalog, or both.

use std::collections::BTreeMap;

use shared_api::service_options::Locality;
use shared_events::{MemberStatus, consul_server};

use super::{Meta, meta};
use crate::field::{Field, Row, RowField};
use crate::health::{HealthCounts, MAINTENANCE_WORD};
use crate::locality;
use crate::value::Value;

const EXTERNAL: &str = "external";

#[derive(Clone, Copy, Debug, Default)]
pub struct NodeRow<'a> {
    pub name: &'a str,
    pub address: &'a str,
    /// The port of gossip, or 0.
    pub port: u16,
    pub id: Option<&'a str>,
    pub presence: Presence<'a>,
    /// The role of a server in Raft, such as `leader`.
    pub role: Option<&'a str>,
    /// The reason, if the node is in maintenance mode.
    pub maintenance: Option<&'a str>,
    pub registration: Registration,
    pub meta: Meta<'a>,
    pub locality: Option<&'a Locality>,
    /// Whether metadata and locality are unknown, because only gossip has told of the node.
    pub is_catalog_unknown: bool,
    /// The name of the service of each instance. `None` if they are not known.
    pub services: Option<&'a [&'a str]>,
    /// The checks by health. `None` if they are not known.
    pub checks: Option<HealthCounts>,
}

/// The agent of a node, as gossip knows it.
#[derive(Clone, Copy, Debug, Default)]
pub enum Presence<'a> {
    #[default]
    Unknown,
    NoAgent,
    Member {
        status: MemberStatus,
        /// `server`, `client`, or another role in gossip.
        kind: &'a str,
        program: Program<'a>,
    },
}

/// The program and version of an agent.
#[derive(Clone, Copy, Debug)]
pub enum Program<'a> {
    /// Such as `Consul 1.8.7`.
    Named(&'a str),
    /// The member's tags, from which it follows.
    Tags(&'a BTreeMap<String, String>),
}

/// Whether the agent has registered with the servers.
#[derive(Clone, Copy, Debug, Default)]
pub enum Registration {
    #[default]
    Unknown,
    NotExpected,
    Missing,
    Done,
}

pub fn status_word(status: MemberStatus) -> &'static str {
    match status {
        MemberStatus::Alive => "alive",
        MemberStatus::Suspect => "suspect",
        MemberStatus::Leaving => "leaving",
        MemberStatus::Left => "left",
        MemberStatus::Failed => "failed",
    }
}

impl<'a> NodeRow<'a> {
    pub const NAME: RowField<'a, Self> = RowField::new(Field::text(&["node", "name"]), |row| row.name.into());
    pub const ADDRESS: RowField<'a, Self> =
        RowField::new(Field::text(&["address"]), |row| Value::Address(row.address, row.port.into()));
    /// The status in gossip. Among equally urgent nodes, the servers come first.
    pub const STATUS: RowField<'a, Self> = RowField::new(Field::text(&["status"]), |row| match row.presence {
        Presence::Unknown => Value::Unknown,
        Presence::NoAgent => Value::Status(EXTERNAL, row.rank()),
        Presence::Member { status, .. } => Value::Status(status_word(status), row.rank()),
    });
    /// The status in short, for a list without columns for role and maintenance: `leader`, `maint`, `failed`.
    pub const STATE: RowField<'a, Self> = RowField::new(Field::text(&["state", "status"]), |row| {
        match row.role.or(row.maintenance.map(|_| MAINTENANCE_WORD)) {
            Some(word) if row.status() == Some(MemberStatus::Alive) => Value::Status(word, row.rank()),
            _ => Self::STATUS.of(row),
        }
    });
    pub const MAINTENANCE: RowField<'a, Self> =
        RowField::new(Field::text(&["maintenance"]), |row| Value::prose(row.maintenance.unwrap_or_default()));
    pub const TYPE: RowField<'a, Self> = RowField::new(Field::text(&["type"]), |row| match row.presence {
        Presence::Unknown => Value::Unknown,
        Presence::NoAgent => Value::Status(EXTERNAL, 2),
        Presence::Member { kind, .. } => Value::Status(kind, u8::from(!row.is_server())),
    });
    pub const ROLE: RowField<'a, Self> =
        RowField::new(Field::text(&["role"]), |row| row.role.map_or(Value::Inapplicable, Value::from));
    pub const REGISTERED: RowField<'a, Self> =
        RowField::new(Field::text(&["registered"]).unsearched(), |row| match row.registration {
            Registration::Unknown => Value::Unknown,
            Registration::NotExpected => Value::Inapplicable,
            Registration::Missing => "no".into(),
            Registration::Done => "yes".into(),
        });
    pub const PROGRAM: RowField<'a, Self> = RowField::new(Field::text(&["agent"]), |row| match row.presence {
        Presence::Unknown => Value::Unknown,
        Presence::NoAgent => Value::Empty,
        Presence::Member { program: Program::Named(name), .. } => name.into(),
        Presence::Member { program: Program::Tags(tags), .. } => {
            Value::known(consul_server::program(tags), Value::from)
        }
    });
    /// Whether the node of the catalog has the agent that it should have. One that is marked as external needs none.
    pub const AGENT_STATUS: RowField<'a, Self> = RowField::new(Field::text(&["agent"]), |row| {
        let is_external = row.meta.and_then(|meta| meta.get("external-node")).is_some_and(|it| it == "true");
        match row.status() {
            Some(status) => Value::Status(status_word(status), u8::from(status == MemberStatus::Alive)),
            None if is_external => Value::Status(EXTERNAL, 1),
            None if matches!(row.presence, Presence::NoAgent) => Value::Status("none", 0),
            None => Value::Unknown,
        }
    });
    pub const ID: RowField<'a, Self> =
        RowField::new(Field::text(&["id"]).unsearched(), |row| Value::known(row.id, Value::from));
    pub const META: RowField<'a, Self> =
        RowField::new(Field::text(&["meta", "meta."]), |row| row.of_catalog(meta(row.meta)));
    pub const ZONE: RowField<'a, Self> =
        RowField::new(Field::text(&["zone"]), |row| row.of_catalog(locality::zone(row.locality, row.meta).into()));
    pub const REGION: RowField<'a, Self> = RowField::new(Field::text(&["region"]).unsearched(), |row| {
        row.of_catalog(locality::region(row.locality, row.meta).into())
    });
    pub const SERVICE_COUNT: RowField<'a, Self> = RowField::new(Field::number(&["services"]).unsearched(), |row| {
        row.services.map_or(Value::Empty, |it| Value::count(it.len()))
    });
    pub const SERVICE_NAMES: RowField<'a, Self> = RowField::new(Field::text(&["service"]).unsearched(), |row| {
        Value::Names(row.services.unwrap_or_default().to_vec())
    });
    /// The status of the worst check.
    pub const CHECKS: RowField<'a, Self> = RowField::new(Field::text(&["checks", "health"]).unsearched(), |row| {
        let worst = row.checks.and_then(|counts| counts.worst());
        worst.map_or(Value::Empty, |health| Value::Status(health.word(), health as u8))
    });

    fn of_catalog(&self, value: Value<'a>) -> Value<'a> {
        if self.is_catalog_unknown { Value::Unknown } else { value }
    }

    fn status(&self) -> Option<MemberStatus> {
        if let Presence::Member { status, .. } = self.presence { Some(status) } else { None }
    }

    fn is_server(&self) -> bool {
        matches!(self.presence, Presence::Member { kind: "server", .. })
    }

    fn rank(&self) -> u8 {
        let checks = self.checks.unwrap_or_default();
        let urgency = match self.status() {
            Some(MemberStatus::Failed) => 0,
            Some(MemberStatus::Suspect) => 1,
            Some(MemberStatus::Leaving) => 2,
            Some(MemberStatus::Alive) | None if self.maintenance.is_some() => 2,
            Some(MemberStatus::Alive) | None if checks.critical > 0 => 3,
            Some(MemberStatus::Alive) | None if checks.warning > 0 => 4,
            Some(MemberStatus::Alive) | None => 5,
            Some(MemberStatus::Left) => 6,
        };
        urgency * 2 + u8::from(!self.is_server())
    }

    /// The word of the program at this position: its name, or its version.
    fn program_word(&self, at: usize) -> Value<'a> {
        let Value::Name(program) = Self::PROGRAM.of(self) else { return Value::Empty };
        program.split(' ').nth(at).unwrap_or_default().to_owned().into()
    }
}

impl<'a> Row<'a> for NodeRow<'a> {
    const FIELDS: &'a [RowField<'a, Self>] = &[
        Self::NAME,
        Self::ADDRESS,
        Self::STATUS,
        Self::STATE,
        Self::MAINTENANCE,
        Self::TYPE,
        Self::ROLE,
        Self::REGISTERED,
        Self::PROGRAM,
        Self::AGENT_STATUS,
        Self::ID,
        Self::META,
        Self::ZONE,
        Self::REGION,
        Self::SERVICE_COUNT,
        Self::SERVICE_NAMES,
        Self::CHECKS,
        // The state of a server is its role, also in maintenance.
        RowField::new(Field::text(&["status"]), |row| row.maintenance.map_or("", |_| MAINTENANCE_WORD).into()),
        RowField::new(Field::text(&["agent", "build"]).unsearched(), |row| row.program_word(0)),
        RowField::new(Field::text(&["agent", "build"]).unsearched(), |row| row.program_word(1)),
    ];
    const ORDER: &'static str = "status";
}
