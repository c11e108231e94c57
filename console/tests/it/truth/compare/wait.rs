//! Compares the exit code of `wait`, and the rows that it names, with the instances that do not pass.

use super::findings::{Findings, Kind};
use super::rows::{self, Pairing};
use crate::truth::lists::{Row, row};
use crate::truth::model::Truth;
use crate::truth::observe::Wait;
use crate::truth::scenario::{Reader, Status};

pub(super) fn compare(found: &mut Findings, truth: &Truth, reader: Reader, seen: &Wait) {
    let Wait { service, flags, needs_all_rows, in_the_way } = seen;
    let place = "wait";
    let failing = truth.instances().filter(|it| it.service == *service && truth.status(it) != Status::Passing);
    let failing: Vec<Row> = failing.map(|it| row([("node", &it.node), ("id", &it.id)])).collect();
    let is_unknown = *needs_all_rows && reader == Reader::Limited;
    let code = match failing.len() {
        _ if is_unknown => 1,
        0 => 0,
        _ => 2,
    };
    let example = || format!("{flags} exits with {:?}, not {code}: {}", in_the_way.code, in_the_way.remarks);
    found.expect(in_the_way.code == Some(code), Kind::WrongExitCode, &place, example);
    if !is_unknown {
        let key = ["node", "id"];
        rows::compare(found, &place, &key, &Pairing::new(&key, &in_the_way.rows, &Vec::from_iter(&failing)));
    }
}
