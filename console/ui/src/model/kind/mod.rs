//! The definition of a kind of object, such as members, keys or tokens. [`KINDS`] is the table of all of them.
//!
//! Lists, details, export, palette, help, verbs and polling read a definition, and name no kind.

pub mod column;
pub mod detail;
pub mod groups;
pub mod json;
pub mod key_set;
pub mod lists;
pub mod object;
pub(crate) mod pane;
pub mod resource;
pub mod row_filter;
pub mod verb;
pub mod writable;

use std::fmt;

use detail::{Detail, DetailRequest};
use groups::Parts;
use lists::List;
use object::{Location, Scope};
use pane::PaneSpec;
use resource::ListRequest;
use verb::ListVerb;
use writable::Writable;

use self::key_set::KeySet;
use crate::messages::connection::Listing;
use crate::messages::json_request::JsonRequest;
use crate::messages::lookup::Lookup;
use crate::messages::{CatalogWatch, Effect, KindId, Screen, Source};
use crate::model::Model;
use crate::model::export::Sheet;
use crate::subjects::KINDS;

/// The subcommand and the flags of a shell command.
type ShellCommand = (&'static str, String);

/// One kind of object, with the pane that shows it. All state is in the model; "the row" is the selected one.
pub struct ObjectKind {
    pub id: KindId,
    /// The description of the kind in the palette.
    pub(crate) words: fn() -> &'static str,
    pub screen: Screen,
    /// Set if this kind only shows the rows of another kind in a second pane: that other kind.
    pub(crate) mirrors: Option<&'static Self>,

    /// The request that lists all rows, for a kind that needs no dedicated polling code.
    pub request: Option<ListRequest>,
    /// The endpoints of this kind that the client polls with dedicated code, instead of through `request`.
    pub sources: &'static [Source],
    /// Adds the data that the client must watch while the kind's screen is open.
    pub(crate) watch: fn(&Model, &mut CatalogWatch),
    /// Whether the kind's responses may hold secrets, and so are neither recorded nor kept in the history.
    pub(crate) is_confidential: bool,
    /// Whether the kind's list is incomplete if ACLs hide rows of the given listing.
    pub(crate) depends_on: fn(&Model, &Listing) -> bool,

    /// Rows, their identity and their columns.
    pub list: Option<&'static dyn List>,
    pub(crate) parts: Option<Parts>,
    /// The table to export, for a kind that has no list.
    pub(crate) sheet: fn(&Model) -> Option<Sheet>,
    pub(crate) scope: Scope,

    /// Builds the details of the selected row: its fields, with their links to other objects.
    pub detail: fn(&Model) -> Option<Detail>,
    /// The lookup that reads more fields while the details of a row are open.
    pub(crate) lookup: fn(&Model) -> Option<Lookup>,
    /// Answers a [`Lookup::Object`] of this kind.
    pub detail_request: Option<DetailRequest>,
    /// The request for the object of the row.
    pub(crate) json: fn(&Model) -> Option<JsonRequest>,

    /// The groups of keys that act on the rows of this kind.
    pub(crate) actions: &'static [KeySet],
    /// Set if the objects of this kind are created, edited and deleted as documents.
    pub writable: Option<Writable>,
    /// The node or service instance of the selected row, which is the target of actions on nodes and instances.
    pub(crate) location: fn(&Model) -> Option<Location>,
    /// Whether the kind has exactly one row for each node or server.
    pub(crate) lists_nodes: bool,
    pub(crate) open: Open,
    /// Handles `esc`: goes to the folder or the pane above. Returns whether there is one.
    pub(crate) up: fn(&mut Model) -> bool,
    /// The values of the selected row, which the key `y` copies.
    pub(crate) row: fn(&Model) -> Option<Vec<String>>,
    /// A shell command that prints the selected row, which the key `Y` copies.
    pub(crate) command: fn(&Model) -> Option<ShellCommand>,

    pub verb: Option<ListVerb>,
    pub(crate) pane: PaneSpec,
}

/// The meaning of `enter` on a row.
#[derive(Clone, Copy)]
pub(crate) enum Open {
    Detail,
    /// Goes to the list of another kind. If that list is on the same screen, it shows the parts of the row.
    List(&'static ObjectKind),
    With(fn(&mut Model) -> Vec<Effect>),
}

impl ObjectKind {
    /// A kind without rows or behaviour. Each definition starts from this and replaces the fields that it needs.
    pub(crate) const fn new(id: KindId, screen: Screen, words: fn() -> &'static str) -> Self {
        Self {
            id,
            words,
            screen,
            mirrors: None,
            request: None,
            sources: &[],
            watch: |_, _| {},
            is_confidential: false,
            depends_on: |_, _| false,
            list: None,
            parts: None,
            sheet: |_| None,
            scope: Scope::WHOLE,
            detail: |_| None,
            lookup: |_| None,
            detail_request: None,
            json: |_| None,
            actions: &[],
            writable: None,
            location: |_| None,
            lists_nodes: false,
            open: Open::Detail,
            up: |_| false,
            row: |_| None,
            command: |_| None,
            verb: None,
            pane: PaneSpec::DEFAULT,
        }
    }

    pub fn all() -> impl Iterator<Item = &'static Self> {
        KINDS.iter().copied()
    }

    pub fn of(id: KindId) -> &'static Self {
        Self::all().find(|kind| kind.id == id).expect("`KINDS` has a row for each ID")
    }

    pub fn name(&self) -> &'static str {
        self.id.name()
    }

    /// The kinds of a screen, in tab order. At least one.
    pub fn on(screen: Screen) -> impl Iterator<Item = &'static Self> {
        Self::all().filter(move |kind| kind.screen == screen)
    }

    /// The kind that defines this kind's rows: the one that it mirrors, or else itself.
    pub fn original(&'static self) -> &'static Self {
        self.mirrors.unwrap_or(self)
    }

    /// Whether the kind's list has a filter.
    pub(crate) fn is_filtered(&self, model: &Model) -> bool {
        self.list.is_some_and(|list| list.settings(model).filter.is_active())
    }

    /// Whether the kind has a request that this cluster can answer.
    pub fn can_be_requested(&self, model: &Model) -> bool {
        self.request.is_some_and(|request| !request.needs_acls || model.cluster.may_hide_catalog())
    }

    /// Adds the requests of this kind to those of its screen.
    pub(crate) fn extend_watch(&self, model: &Model, watch: &mut CatalogWatch) {
        (self.watch)(model, watch);
        if self.can_be_requested(model) {
            watch.lists.push(self.id);
        }
    }

    /// The endpoints without which the verb of this kind cannot know its rows, while the kind's screen is open.
    pub fn required_sources(&self, model: &Model) -> impl Iterator<Item = Source> {
        let optional = self.verb.map_or(&[][..], |verb| verb.optional_sources);
        let asked = self.verb.and_then(|verb| (verb.asked_source)(model));
        let mut watch = CatalogWatch::default();
        self.extend_watch(model, &mut watch);
        let all = self.sources.iter().copied().chain(watch.lists.into_iter().map(Source::List));
        all.filter(move |source| !optional.contains(source) || asked == Some(*source))
    }

    /// Whether the rows come from the state that the servers replicate, and not from gossip, Raft or an agent's log.
    pub fn is_replicated(&self) -> bool {
        self.request.is_some() || self.sources.contains(&Source::Services)
    }

    /// Whether the responses of this endpoint are the data of this kind.
    pub(crate) fn reads(&'static self, source: Source) -> bool {
        source == Source::List(self.id) || self.sources.contains(&source)
    }
}

impl PartialEq for ObjectKind {
    fn eq(&self, other: &Self) -> bool {
        self.id == other.id
    }
}

impl Eq for ObjectKind {}

impl fmt::Debug for ObjectKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.id.fmt(f)
    }
}
