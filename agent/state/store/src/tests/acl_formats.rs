//! Golden bytes of access control, in the log and in snapshots.

use shared_api::acl::{NodeIdentity, ServiceIdentity};
use uuid::Uuid;

use super::super::command::{
    AclBuiltin, AclCommand, AclDraft, AclOutcome, AclPolicyFields, AclReference, AclRoleDraft, AclTokenDraft,
    AdoptedAcl, RestoreCommand, upper_case_spelling,
};
use super::formats::{check_golden, check_snapshot};
use super::*;

const ID: &str = "10abcd0000000000000000000000000007";
/// `1bcd0000-0000-0000-0000-000000000007` with its length.
const SECRET: &str = "2431626364303030302d303030302d303030302d303030302d303030303030303030303037";

fn id() -> Uuid {
    Uuid::from_u128(0xabcd << 112 | 7)
}

fn policy() -> AclPolicyFields {
    let text = str::to_owned;
    AclPolicyFields {
        id: id(),
        name: text("p"),
        description: text("d"),
        rules: text("r"),
        datacenters: vec![text("dc")],
    }
}

fn token() -> AclTokenDraft {
    let text = str::to_owned;
    AclTokenDraft {
        accessor: id(),
        spelling: String::new(),
        secret: "1bcd0000-0000-0000-0000-000000000007".into(),
        grants: AclDraft {
            description: text("d"),
            policies: vec![AclReference::Id(id()), AclReference::Name(text("p"))],
            service_identities: vec![ServiceIdentity { service: text("w"), datacenters: vec![text("dc")] }],
            node_identities: vec![NodeIdentity { node: text("n"), datacenter: text("dc") }],
            templated_policies: Vec::new(),
        },
        roles: vec![AclReference::Name(text("r"))],
        is_local: false,
        ttl: 3_600_000_000_000,
        expires_at: None,
        now: None,
        name: String::new(),
    }
}

fn role() -> AclRoleDraft {
    let policies = vec![AclReference::Id(id())];
    AclRoleDraft { id: id(), name: "r".to_owned(), grants: AclDraft { policies, ..AclDraft::default() } }
}

#[test]
fn commands_of_the_third_format_decode() {
    let check = |command: AclCommand, golden: &str| check_golden(command.into(), golden);
    let contents = "0164 0200{ID}010170 0101770102 6463 01016e026463 01010172 00 8080c58bc6d101 00";
    let contents = contents.replace("{ID}", ID).replace(' ', "");
    check(AclCommand::CreateToken(token()), &format!("0800{ID}{SECRET}{contents}"));
    check(AclCommand::UpdateToken(token()), &format!("0801{ID}{SECRET}{contents}"));
    check(AclCommand::DeleteToken { accessor: id() }, &format!("0802{ID}"));
    check(AclCommand::ExpireTokens { accessors: vec![id()] }, &format!("080301{ID}"));
    check(AclCommand::CreatePolicy(policy()), &format!("0804{ID}01700164017201026463"));
    check(AclCommand::UpdatePolicy(policy()), &format!("0805{ID}01700164017201026463"));
    check(AclCommand::DeletePolicy { id: id() }, &format!("0806{ID}"));
    check(AclCommand::CreateRole(role()), &format!("0807{ID}0172000100{ID}0000"));
    check(AclCommand::UpdateRole(role()), &format!("0808{ID}0172000100{ID}0000"));
    check(AclCommand::DeleteRole { id: id() }, &format!("0809{ID}"));
    let bootstrap = AclCommand::Bootstrap { accessor: id(), secret: "s".into(), reset_index: 300 };
    check(bootstrap, &format!("080a{ID}0173ac02"));
    check(AclCommand::AddBuiltin(AclBuiltin::ManagementPolicy), "080b00");
    check(AclCommand::AddBuiltin(AclBuiltin::AnonymousToken), "080b01");
    let master = AclBuiltin::MasterToken { accessor: id(), secret: "s".into() };
    check(AclCommand::AddBuiltin(master), &format!("080b02{ID}0173"));
    let adopted = AdoptedAcl { restore: id(), unused: 2, records: vec![1], ..AdoptedAcl::default() };
    check(AclCommand::Adopt(adopted), &format!("080c{ID}02010100000000"));
    check_golden(Command::Restore(RestoreCommand::BeginFormat { id: id(), format: 3 }), &format!("0704{ID}03"));
}

#[test]
fn a_snapshot_of_the_third_format_loads() {
    let mut replica = Replica::at(2);
    for command in
        [AclCommand::CreatePolicy(policy()), AclCommand::CreateRole(role()), AclCommand::CreateToken(token())]
    {
        let (outcome, _) = replica.apply(command.into());
        assert!(matches!(outcome, Outcome::Acl(_)), "{outcome:?}");
    }
    let records = [
        "00c03e".to_owned(),
        "01000000000000000000".to_owned(),
        "060000".to_owned(),
        "0b00".to_owned(),
        "0f00".to_owned(),
        "140400".to_owned(),
        format!("15{ID}017001640172010264630202"),
        format!("16{ID}01720001{ID}00000303"),
        format!("17{ID}{SECRET}016401{ID}010177010264630101 6e02646301{ID}00c03e01c0ce9de91a0404").replace(' ', ""),
        "0909".to_owned(),
    ];
    let record = |record: &String| {
        let length = u32::try_from(record.len() / 2).expect("short");
        hex::encode(length.to_le_bytes()) + record
    };
    let golden: String = records.iter().map(record).collect();
    check_snapshot(&replica.store, &format!("51525453544154450300{golden}"));
    assert_eq!(replica.store.format(), 3);
}

#[test]
fn only_an_accessor_in_upper_case_needs_the_fourth_format() {
    let lower = id().to_string();
    let upper = id().to_string().to_uppercase();
    let check = |given: &str, format: u32, shown: &str| {
        let draft = AclTokenDraft { spelling: upper_case_spelling(given), ..token() };
        let mut replica = Replica::at(2);
        replica.apply(AclCommand::CreatePolicy(policy()).into());
        replica.apply(AclCommand::CreateRole(role()).into());
        let (Outcome::Acl(outcome), _) = replica.apply(AclCommand::CreateToken(draft).into()) else {
            panic!("refused")
        };
        let AclOutcome::Token(row) = *outcome else { panic!("not a token") };
        assert_eq!((replica.store.format(), &*row.token.fields.accessor_id()), (format, shown), "{given}");
    };
    check(&lower, 3, &lower);
    check(&upper, 4, &upper);
    check(&upper.replace('-', ""), 3, &lower);
}

#[test]
fn the_name_of_a_token_needs_the_fifth_format() {
    assert_eq!(Command::from(AclCommand::UpdateToken(AclTokenDraft { name: "a".into(), ..token() })).format(), 5);
    let named = crate::record::AclTokenFields { name: "a".into(), ..Default::default() };
    let copy = Command::from(AclCommand::Replicate(crate::command::Replicated::Tokens(vec![named])));
    assert_eq!(copy.format(), 5);
}
