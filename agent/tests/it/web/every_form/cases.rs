//! The table of all forms: what each changes, what its user types, and how somebody else gets in between.

use serde_json::json;

use super::site::{Site, text};

/// Creates what a form changes, with a name that nothing else has.
pub(super) type Prepare = fn(&Site, &str) -> Case;

pub(super) const FORMS: &[Prepare] = &[
    create_key,
    edit_key,
    delete_key,
    delete_folder,
    restore,
    end_session,
    |site, name| create_acl(site, name, TOKEN),
    |site, name| create_acl(site, name, POLICY),
    |site, name| create_acl(site, name, ROLE),
    |site, name| change_acl(site, name, TOKEN, "edit"),
    |site, name| change_acl(site, name, POLICY, "edit"),
    |site, name| change_acl(site, name, ROLE, "edit"),
    |site, name| change_acl(site, name, TOKEN, "delete"),
    |site, name| change_acl(site, name, POLICY, "delete"),
    |site, name| change_acl(site, name, ROLE, "delete"),
    sign_in,
    join,
    maintain,
    transfer,
    |_, _| Case::new("nodes/ui/leave".to_owned(), gone("/v1/catalog/nodes", "\"ui\"")),
];

/// The forms that must wait until gossip has noticed a failure.
pub(super) const OF_FAILED_NODES: &[Prepare] = &[
    |site, _| remove_node(site, "forced", "force-leave", "/v1/catalog/nodes"),
    |site, _| remove_node(site, "pruned", "prune", "/v1/agent/members"),
    |site, _| remove_node(site, "peer", "remove-peer", "/v1/operator/raft/configuration"),
];

/// A kind of ACL object: its endpoint and its list.
type Kind = (&'static str, &'static str);
const TOKEN: Kind = ("token", "tokens");
const POLICY: Kind = ("policy", "policies");
const ROLE: Kind = ("role", "roles");

pub(super) struct Case {
    pub(super) path: String,
    /// The selectors of fields, and their texts.
    pub(super) typed: Vec<(&'static str, String)>,
    pub(super) effect: Effect,
    pub(super) write: Option<Rival>,
    pub(super) deletion: Option<Rival>,
    pub(super) needs_failed_member: bool,
}

/// The intended change: the answer at `path` has `text` this often.
pub(super) struct Effect {
    pub(super) path: String,
    pub(super) text: String,
    pub(super) count: usize,
}

/// Somebody else's request, with which the form must conflict.
#[derive(Default)]
pub(super) struct Rival {
    pub(super) line: String,
    pub(super) body: String,
    /// Whether the intended change is impossible afterwards.
    pub(super) is_final: bool,
    /// A text that the request removes from the object, and that must not come back.
    pub(super) revokes: Option<&'static str>,
}

impl Case {
    fn new(path: String, effect: Effect) -> Self {
        Self { path, typed: Vec::new(), effect, write: None, deletion: None, needs_failed_member: false }
    }
}

fn once(path: &str, text: &str) -> Effect {
    Effect { path: path.to_owned(), text: text.to_owned(), count: 1 }
}

fn gone(path: &str, text: &str) -> Effect {
    Effect { count: 0, ..once(path, text) }
}

fn rival(line: String, body: &str) -> Option<Rival> {
    Some(Rival { line, body: body.to_owned(), ..Rival::default() })
}

fn final_rival(line: String, body: &str) -> Option<Rival> {
    rival(line, body).map(|rival| Rival { is_final: true, ..rival })
}

fn create_key(_: &Site, name: &str) -> Case {
    Case {
        typed: vec![("#name", name.to_owned()), ("#value", "mine".to_owned())],
        write: final_rival(format!("PUT /v1/kv/{name}"), "theirs"),
        ..Case::new("kv/create".to_owned(), once(&format!("/v1/kv/{name}?raw"), "mine"))
    }
}

/// A case whose rivals write and delete one key.
fn of_key(key: &str, path: String, effect: Effect) -> Case {
    let write = rival(format!("PUT /v1/kv/{key}"), "theirs");
    Case { write, deletion: rival(format!("DELETE /v1/kv/{key}"), ""), ..Case::new(path, effect) }
}

fn edit_key(site: &Site, name: &str) -> Case {
    site.call(&format!("PUT /v1/kv/{name}"), "old");
    let case = of_key(name, format!("kv/{name}/edit"), once(&format!("/v1/kv/{name}?raw"), "mine"));
    Case { typed: vec![("#value", "mine".to_owned())], ..case }
}

fn delete_key(site: &Site, name: &str) -> Case {
    site.call(&format!("PUT /v1/kv/{name}"), "old");
    of_key(name, format!("kv/{name}/delete"), gone("/v1/kv/?keys", name))
}

fn delete_folder(site: &Site, name: &str) -> Case {
    site.call(&format!("PUT /v1/kv/{name}/first"), "");
    Case {
        write: rival(format!("PUT /v1/kv/{name}/later"), ""),
        deletion: rival(format!("DELETE /v1/kv/{name}/?recurse"), ""),
        ..Case::new(format!("kv/{name}/delete-folder"), gone("/v1/kv/?keys", name))
    }
}

fn restore(site: &Site, name: &str) -> Case {
    let key = format!("recorded/{name}");
    site.call(&format!("PUT /v1/kv/{key}"), "former");
    let index = site.call(&format!("GET /v1/kv/{key}"), "")[0]["ModifyIndex"].clone();
    site.call(&format!("PUT /v1/kv/{key}"), "later");
    of_key(&key, format!("restore?key={key}&to-index={index}"), once(&format!("/v1/kv/{key}?raw"), "former"))
}

fn end_session(site: &Site, name: &str) -> Case {
    let id = text(&site.call("PUT /v1/session/create", &json!({ "Name": name, "Node": "srv-0" }).to_string())["ID"]);
    Case {
        write: rival(format!("PUT /v1/kv/{name}?acquire={id}"), ""),
        deletion: rival(format!("PUT /v1/session/destroy/{id}"), ""),
        ..Case::new(format!("sessions/{id}/end"), gone("/v1/session/list", name))
    }
}

fn create_acl(_: &Site, name: &str, kind @ (endpoint, list): Kind) -> Case {
    let mine = format!("{name} mine");
    let same_name = final_rival(format!("PUT /v1/acl/{endpoint}"), &json!({ "Name": name }).to_string());
    Case {
        typed: vec![("#name", name.to_owned()), ("#description", mine.clone())],
        write: same_name.filter(|_| kind != TOKEN),
        ..Case::new(format!("acls/{list}/create"), once(&format!("/v1/acl/{list}"), &mine))
    }
}

fn change_acl(site: &Site, name: &str, kind @ (endpoint, list): Kind, action: &str) -> Case {
    let (body, right) = match kind {
        POLICY => (json!({ "Name": name, "Rules": "operator = \"write\"" }), "operator"),
        _ => (json!({ "Name": name, "Policies": [{ "Name": "global-management" }] }), "global-management"),
    };
    let created = site.call(&format!("PUT /v1/acl/{endpoint}"), &body.to_string());
    let id = text(&created[if kind == TOKEN { "AccessorID" } else { "ID" }]);
    let object = format!("/v1/acl/{endpoint}/{id}");
    let is_edit = action == "edit";
    let revocation = rival(format!("PUT {object}"), &json!({ "Name": name }).to_string());
    Case {
        path: format!("acls/{list}/{id}/{action}"),
        typed: Vec::from_iter(is_edit.then(|| ("#description", "mine".to_owned()))),
        effect: if is_edit { once(&object, "mine") } else { gone(&format!("/v1/acl/{list}"), name) },
        write: revocation.map(|rival| Rival { revokes: is_edit.then_some(right), ..rival }),
        deletion: final_rival(format!("DELETE {object}"), ""),
        needs_failed_member: false,
    }
}

fn sign_in(site: &Site, name: &str) -> Case {
    let token = site.manager(name);
    Case {
        typed: vec![("#secret", token.secret)],
        deletion: final_rival(format!("DELETE /v1/acl/token/{}", token.accessor), ""),
        ..Case::new("sign-in".to_owned(), once("/ui/dc1/sign-in", name))
    }
}

fn join(site: &Site, _: &str) -> Case {
    let address = site.lonely.as_ref().expect("a round has begun").address.clone();
    let effect = once("/v1/agent/members", &format!("lonely-{}", site.round));
    Case { typed: vec![("#address", address)], ..Case::new("join".to_owned(), effect) }
}

fn maintain(site: &Site, name: &str) -> Case {
    site.call("PUT /v1/agent/maintenance?enable=false", "");
    Case {
        typed: vec![("#reason", name.to_owned())],
        write: final_rival("PUT /v1/agent/maintenance?enable=true&reason=theirs".to_owned(), ""),
        ..Case::new("nodes/ui/maintenance".to_owned(), once("/v1/health/node/ui", name))
    }
}

fn transfer(site: &Site, _: &str) -> Case {
    let (name, address) = site.follower();
    Case::new(format!("nodes/{name}/transfer"), once("/v1/status/leader", &format!("{address}:")))
}

fn remove_node(site: &Site, role: &str, action: &str, list: &str) -> Case {
    let name = format!("{role}-{}", site.round);
    let is_peer = role == "peer";
    let deletion = if is_peer {
        let configuration = site.call(&format!("GET {list}"), "");
        let peer = configuration["Servers"].as_array().into_iter().flatten().find(|peer| peer["Node"] == name);
        format!("DELETE /v1/operator/raft/peer?id={}", text(&peer.expect("the peer")["ID"]))
    } else {
        format!("PUT /v1/agent/force-leave/{name}?prune")
    };
    Case {
        deletion: final_rival(deletion, ""),
        needs_failed_member: !is_peer,
        ..Case::new(format!("nodes/{name}/{action}"), gone(list, &name))
    }
}
