//! The table of prepared queries.

use shared_api::prepared_query::QueryTemplate;
use uuid::Uuid;

use super::super::command::{PreparedQueryCommand, PreparedQueryFields, SessionCommand, SessionFields};
use super::*;

fn query(id: u128, name: &str) -> PreparedQueryFields {
    PreparedQueryFields { id: Uuid::from_u128(id), name: name.to_owned(), ..PreparedQueryFields::default() }
}

fn template(id: u128, name: &str) -> PreparedQueryFields {
    let template = QueryTemplate { kind: "name_prefix_match".to_owned(), ..QueryTemplate::default() };
    PreparedQueryFields { template, ..query(id, name) }
}

fn create(fields: PreparedQueryFields) -> Command {
    Command::PreparedQuery(PreparedQueryCommand::Create(Box::new(fields)))
}

#[track_caller]
fn check_resolved(replica: &Replica, asked: &str, expected: Option<u128>) {
    let found = replica.store.resolve_prepared_query(asked);
    assert_eq!(found.map(|query| query.fields.id.as_u128()), expected, "{asked:?}");
}

#[test]
fn a_name_selects_its_query_or_the_template_with_the_longest_prefix() {
    let mut replica = Replica::at(5);
    for fields in [query(1, "geo-web"), template(2, "geo-"), template(3, "Geo-DB"), query(4, "")] {
        assert_eq!(replica.apply(create(fields)).0, Outcome::Done);
    }
    check_resolved(&replica, "GEO-web", Some(1));
    check_resolved(&replica, "geo-web-main", Some(2));
    check_resolved(&replica, "geo-db-main", Some(3));
    check_resolved(&replica, "geo-db", Some(3));
    check_resolved(&replica, "geo", None);
    check_resolved(&replica, "", None);
    check_resolved(&replica, "00000000-0000-0000-0000-000000000004", Some(4));
    replica.apply(create(template(5, "")));
    check_resolved(&replica, "geo", Some(5));
    check_resolved(&replica, "geo-x", Some(2));
}

#[track_caller]
fn check_outcome(replica: &mut Replica, command: PreparedQueryCommand, refusal: &str) {
    let expected = if refusal.is_empty() { Outcome::Done } else { Outcome::Refused(refusal.to_owned()) };
    assert_eq!(replica.apply(Command::PreparedQuery(command.clone())).0, expected, "{command:?}");
}

#[test]
fn names_are_unique_and_only_existing_queries_are_changed() {
    use PreparedQueryCommand::{Create, Delete, Update};
    let mut replica = Replica::at(5);
    let replica = &mut replica;
    check_outcome(replica, Create(Box::new(query(1, "web"))), "");
    check_outcome(replica, Create(Box::new(query(2, "WEB"))), "name 'WEB' aliases an existing query name");
    check_outcome(replica, Create(Box::new(template(2, "web"))), "name 'web' aliases an existing query name");
    check_outcome(replica, Create(Box::new(template(3, ""))), "");
    check_outcome(replica, Create(Box::new(template(4, ""))), "name '' aliases an existing query name");
    let unknown = "Cannot modify non-existent prepared query: '00000000-0000-0000-0000-000000000009'";
    check_outcome(replica, Update(Box::new(query(9, "x"))), unknown);
    check_outcome(replica, Delete { id: Uuid::from_u128(9) }, unknown);
    check_outcome(replica, Update(Box::new(query(1, "renamed"))), "");
    check_outcome(replica, Create(Box::new(query(2, "web"))), "");
    let found = replica.store.prepared_queries();
    let indexes: Vec<_> = found.iter().map(|query| (query.create_index, query.modify_index)).collect();
    assert_eq!(indexes, [(5, 12), (13, 13), (8, 8)]);
}

#[test]
fn a_query_is_deleted_with_its_session() {
    let mut replica = Replica::at(5);
    replica.register(node("n", "1"));
    let id = Uuid::from_u128(7);
    let bound = PreparedQueryFields { session: Some(id), ..query(1, "bound") };
    let refused = Outcome::Refused(format!("invalid session \"{id}\""));
    assert_eq!(replica.apply(create(bound.clone())).0, refused);
    let session = SessionFields { id, node: "n".to_owned(), ..SessionFields::default() };
    replica.apply(Command::Session(SessionCommand::Create(Box::new(session))));
    assert_eq!(replica.apply(create(bound)).0, Outcome::Done);
    check_resolved(&replica, "bound", Some(1));
    let (_, changes) = replica.apply(Command::Session(SessionCommand::Destroy { id }));
    assert!(changes.topics.contains(&super::super::Topic::PreparedQueries));
    check_resolved(&replica, "bound", None);
}
