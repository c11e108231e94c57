//! The plan that makes a cluster equal to a declaration, with everything that its reader must know.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;
use std::sync::Arc;

use console_client::inquiry::dependents;
use console_client::inquiry::token_access::{self, Grants};
use console_client::plan::keys;
use console_plan::document::Fields;
use console_plan::object::{Content, Kind, Name, State};
use console_plan::{Action, Plan, Step};
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use serde::de::DeserializeOwned;
use sha2::{Digest, Sha256};
use shared_client::Client;
use shared_cluster::dependents::{AclObject, Dependents};
use shared_cluster::mark::Mark;
use shared_cluster::wording::first_names;
use shared_values::review::Change;
use shared_values::secret::Hidden;

use crate::comparison::{Comparison, compare};
use crate::current::{self, Current, document_of};
use crate::declaration::Declaration;
use crate::error::{Error, ObjectError};
use crate::scope::{is_acl, label, listed, noun};
use crate::store::Objects;
use crate::{difference, document};

/// The most names that one line lists.
const NAMED_MAX: usize = 5;
const VALUE_LIMIT_DEFAULT: usize = 512 << 10;

#[derive(Debug)]
pub struct Proposal {
    pub datacenter: String,
    pub plan: Arc<Plan>,
    pub notes: Vec<(Mark, String)>,
    dependents: BTreeMap<Name, Dependents>,
    loses_access: bool,
    bodies: BTreeMap<Name, Fields>,
}

impl Proposal {
    /// Makes the plan for a declaration, and changes nothing. With `prunes`, the plan also deletes the objects in the
    /// declaration's scope that it lacks.
    pub fn make<'a>(
        client: &'a Client,
        declaration: &'a Declaration,
        prunes: bool,
    ) -> BoxFuture<'a, Result<Self, Error>> {
        async move {
            let datacenters = token_access::datacenters(client).await?;
            let datacenter = datacenters.first().cloned().unwrap_or_default();
            let current = read(client, declaration, prunes).await?;
            let Comparison { mut plan, extra, bodies } = compare(declaration, &current, prunes)?;
            let dependents = read_dependents(client, &plan).await;
            let is_own = |step: &Step| dependents.get(&step.name).is_some_and(|it| it.has_own_token);
            let mut notes = notes(declaration, &current, &extra);
            notes.extend(check_sizes(client, &plan).await?);
            if datacenters.len() > 1 && plan.steps.iter().any(|it| matches!(it.name.kind, Kind::Policy | Kind::Role)) {
                notes.push((Mark::Quiet, "policies and roles change in all datacenters".to_owned()));
            }
            let loss = if plan.steps.iter().any(is_own) {
                own_loss(client, &current.state, &plan, &datacenter).await
            } else {
                None
            };
            let loses_access = loss.is_some();
            notes.extend(loss);
            // Order the steps so that the token in use gains its permissions before the writes that may need them, and
            // loses them at the very end. A value that the agent may refuse comes first, so that nothing else is written.
            plan.steps.sort_by_cached_key(|step| {
                let needs_grants = matches!(step.name.kind, Kind::Key | Kind::PreparedQuery);
                (
                    value_size(step) <= VALUE_LIMIT_DEFAULT,
                    loses_access && is_own(step),
                    step.action() == Action::Delete,
                    needs_grants,
                )
            });
            Ok(Self { datacenter, plan: Arc::new(plan), notes, dependents, loses_access, bodies })
        }
        .boxed()
    }

    /// The ID of the plan, which is equal for two plans with the same steps on the same versions. What the plan hides does
    /// not count unless it `reveals` that, since a hash in a public log would let anybody test guesses.
    pub fn id(&self, reveals: bool) -> String {
        let mut hash = Sha256::new_with_prefix(&self.datacenter);
        for step in &self.plan.steps {
            let content = match (&step.after, step.change()) {
                (Some(Content::Value { flags, .. }), Some(change)) => {
                    format!("{flags} {}", hex::encode(Sha256::digest(shown_part(change, reveals))))
                }
                (Some(content), _) => document_of(content).to_string(),
                (None, _) => self
                    .dependents
                    .get(&step.name)
                    .map(|it| [it.tokens.concat(), it.roles.concat()].concat())
                    .unwrap_or_default(),
            };
            hash.update(format!("\n{:?} {} {content}", label(&step.name), step.expected_index()));
        }
        hex::encode(&hash.finalize()[..6])
    }

    /// Whether the plan is dangerous enough to be confirmed by a typed name instead of a key.
    pub fn is_grave(&self) -> bool {
        self.loses_access || self.plan.summary().is_grave()
    }

    /// The changed lines of a step. Secrets are hidden unless it `reveals` them.
    pub fn difference(step: &Step, reveals: bool) -> Vec<String> {
        difference::lines(step, reveals)
    }

    /// The number of warnings about the files and the token. What a step does to others is no such warning: it is what
    /// the plan is reviewed for.
    pub fn warning_count(&self) -> usize {
        let remarks = self.plan.steps.iter().flat_map(|step| step.remarks(true)).filter(|(is_warning, _)| *is_warning);
        remarks.count() + self.notes.iter().filter(|(mark, _)| matches!(mark, Mark::Warning | Mark::Failed)).count()
    }

    /// Lines about what a step's changed lines do not show: the remarks on a value, or the dependents of a policy or role.
    pub fn effects(&self, step: &Step, reveals: bool) -> Vec<(Mark, String)> {
        if step.name.kind == Kind::Key {
            let marked = |(is_warning, text)| (if is_warning { Mark::Warning } else { Mark::Quiet }, text);
            return step.remarks(reveals).into_iter().map(marked).collect();
        }
        let Some(dependents) = self.dependents.get(&step.name) else { return Vec::new() };
        let mut dependents = dependents.clone();
        let losses =
            if step.action() == Action::Delete { take_losses(&mut dependents, step.name.kind) } else { Vec::new() };
        let has_losses = !losses.is_empty();
        // Leave out the general caveats about dependents, which would repeat for each policy.
        let is_caveat = |mark: Mark| mark == Mark::Unknown && dependents.unreadable.is_none();
        let is_disproved = |mark: Mark| mark == Mark::Good && has_losses;
        let others =
            dependents.lines(NAMED_MAX).into_iter().filter(|(mark, _)| !is_caveat(*mark) && !is_disproved(*mark));
        let lines = losses.into_iter().chain(others);
        let unseen = dependents.has_unseen_local_tokens && dependents.unreadable.is_none();
        lines
            .chain(unseen.then(|| (Mark::Unknown, "local tokens of other datacenters are not listed".to_owned())))
            .collect()
    }

    /// The store through which the plan is applied. Fails if the plan changes ACLs and the client reaches the
    /// datacenter only by `?dc=`.
    pub fn store<'a>(&self, client: &'a Client) -> Result<Objects<'a>, Error> {
        let is_forwarded = shared_api::address::datacenter(client.address()).is_some();
        if is_forwarded && self.plan.steps.iter().any(|step| is_acl(step.name.kind)) {
            return Err(Error::AclsOutOfReach(self.datacenter.clone()));
        }
        Ok(Objects::new(client, self.bodies.clone()))
    }
}

/// A new value without what the plan hides of it. The number of its remarks stands for what they tell of the hidden part.
fn shown_part(change: Change<'_>, reveals: bool) -> Vec<u8> {
    let hidden = if reveals { Hidden::Nothing } else { change.hidden() };
    if hidden == Hidden::Nothing {
        return change.after.to_vec();
    }
    let text = if hidden == Hidden::Whole { "".into() } else { String::from_utf8_lossy(change.after) };
    let before = String::from_utf8_lossy(change.before.unwrap_or_default());
    let old: BTreeSet<&str> = before.lines().collect();
    let shown = |line: &str| match line.trim_end_matches(['\r', '\n']) {
        bare if hidden.includes(bare) => format!("\0{}\n", old.contains(bare)),
        _ => line.to_owned(),
    };
    text.split_inclusive('\n').map(shown).chain([change.remarks().len().to_string()]).collect::<String>().into_bytes()
}

fn value_size(step: &Step) -> usize {
    step.change().map_or(0, |change| change.after.len())
}

/// Fails if the agent would refuse a value for its size. Returns a warning if it may do so.
async fn check_sizes(client: &Client, plan: &Plan) -> Result<Option<(Mark, String)>, Error> {
    let largest = plan.steps.iter().map(|step| (value_size(step), &step.name)).max();
    let Some((bytes @ 1.., name)) = largest else { return Ok(None) };
    match current::value_limit(client).await {
        Some(limit) if bytes > limit => Err(ObjectError::TooLarge { bytes, limit }.of(name)),
        None if bytes > VALUE_LIMIT_DEFAULT => {
            let text =
                format!("{} has {bytes} bytes, above the default limit; the agent's own needs agent:read", label(name));
            Ok(Some((Mark::Warning, text)))
        }
        _ => Ok(None),
    }
}

/// Moves the tokens and roles of a deleted policy or role into lines that say what happens to them.
fn take_losses(dependents: &mut Dependents, kind: Kind) -> Vec<(Mark, String)> {
    let lists = [("tokens", take(&mut dependents.tokens)), ("roles", take(&mut dependents.roles))];
    let line = |(holders, labels): (&str, Vec<String>)| {
        let names = first_names(labels.iter().map(String::as_str), NAMED_MAX);
        (Mark::Failed, format!("{holders} that lose this {} ({}): {names}", noun(kind), labels.len()))
    };
    lists.into_iter().filter(|(_, labels)| !labels.is_empty()).map(line).collect()
}

/// Reads the current objects for a declaration. Fails if the token may not read a declared object, which would pass for
/// a missing one.
async fn read(client: &Client, declaration: &Declaration, prunes: bool) -> Result<Current, Error> {
    let mut current = Current::read(client, &declaration.scope).await?;
    let has_scope = !declaration.scope.kinds.is_empty();
    if !has_scope {
        if prunes {
            return Err(Error::NothingToPrune);
        }
        let names: Vec<&str> = declaration.objects.keys().map(|name| name.text.as_str()).collect();
        let found = keys::named(client, &names).await;
        current.state = found.map_err(|cause| Error::of_read(Kind::Key, cause))?;
    }
    let may_hide = |name: &&Name| if has_scope { current.may_hide(name) } else { !current.state.contains_key(name) };
    let missing = declaration.objects.keys().filter(may_hide).cloned().collect();
    match current::may_read(client, missing).await.into_iter().find(|(_, is_readable)| !is_readable) {
        Some((name, _)) => Err(ObjectError::Unreadable.of(&name)),
        None => Ok(current),
    }
}

fn notes(declaration: &Declaration, current: &Current, extra: &[Name]) -> Vec<(Mark, String)> {
    let locked = declaration.objects.keys().filter(|name| current.is_locked(name));
    let mut notes = declaration.notes.clone();
    notes.extend(listed(Mark::Quiet, "excluded, so their files are not applied", declaration.excluded.iter()));
    notes.extend(listed(Mark::Warning, "held by a session, so their files are not applied; remove those", locked));
    notes.extend(listed(Mark::Quiet, "only in the cluster, and kept without --prune", extra.iter()));
    notes.extend(current.hidden_kinds().map(|text| (Mark::Warning, format!("{text}; the plan leaves those alone"))));
    let has_token =
        |name: &Name| current.query_tokens.keys().any(|known| known.text.to_lowercase() == name.text.to_lowercase());
    for name in declaration.queries_with_token.iter().filter(|name| !has_token(name)) {
        let text = format!("{} was exported without its token, and has none here; set it in :queries", label(name));
        notes.push((Mark::Warning, text));
    }
    notes
}

async fn read_dependents(client: &Client, plan: &Plan) -> BTreeMap<Name, Dependents> {
    let changed = plan.steps.iter().filter_map(|step| {
        let id = step.before.as_ref()?.id.clone();
        match step.name.kind {
            Kind::Policy => Some((step.name.clone(), AclObject::Policy(id))),
            Kind::Role => Some((step.name.clone(), AclObject::Role(id))),
            Kind::Key | Kind::BindingRule | Kind::PreparedQuery | Kind::ById(_) => None,
        }
    });
    let (names, objects): (Vec<Name>, Vec<AclObject>) = changed.unzip();
    names.into_iter().zip(dependents::read_each(client, &objects).await).collect()
}

/// The warning if the token in use would lose a permission, or may do so.
async fn own_loss(client: &Client, state: &State, plan: &Plan, datacenter: &str) -> Option<(Mark, String)> {
    let mut contents: BTreeMap<&Name, &Content> = state.iter().map(|(name, it)| (name, &it.content)).collect();
    let before = grants(&contents);
    for step in &plan.steps {
        match &step.after {
            Some(content) => contents.insert(&step.name, content),
            None => contents.remove(&step.name),
        };
    }
    let after = grants(&contents);
    let text = match token_access::losses(client, datacenter, before, after).await {
        Ok(lost) if lost.is_empty() => return None,
        Ok(lost) => {
            let lost: Vec<String> = lost.iter().map(ToString::to_string).collect();
            format!("the token in use would lose {}", first_names(lost.iter().map(String::as_str), NAMED_MAX))
        }
        Err(cause) => format!("the token in use may lose access; its permissions are unreadable: {cause}"),
    };
    Some((Mark::Failed, text))
}

fn grants(contents: &BTreeMap<&Name, &Content>) -> Grants {
    fn records<T: DeserializeOwned>(contents: &BTreeMap<&Name, &Content>, kind: Kind) -> Vec<T> {
        let documents = contents.iter().filter(|(name, _)| name.kind == kind).map(|(_, it)| document_of(it));
        documents.filter_map(|it| serde_json::from_value(document::to_body(it).into()).ok()).collect()
    }
    Grants { policies: records(contents, Kind::Policy), roles: records(contents, Kind::Role) }
}
