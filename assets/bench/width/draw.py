"""The values of the placeholders in the rows of `width`, such as `$service`. Each call gets a new `Draw`."""

import json
import re
from functools import cached_property
from pathlib import Path
from string import Template
from typing import Any

from bench.width import data
from bench.width.site import AUTH_METHOD, HISTORY, Site, auth_method
from lab.credentials import GOSSIP_KEY, ROTATED_KEY

# The keys of `$import_file`, for each node of the size.
IMPORTED_PER_NODE = 2


class Draw:
    """A name without `new` is drawn from the data. One with `new` is created, outside the measurement."""

    exporter = data.EXPORTER
    method = AUTH_METHOD
    gossip_key = GOSSIP_KEY
    other_gossip_key = ROTATED_KEY

    def __init__(self, site: Site) -> None:
        self.site = site
        self.data = site.data
        self.choice = site.data.random.choice

    def fill(self, text: str) -> str:
        template = Template(text)
        return template.substitute({name: getattr(self, name) for name in template.get_identifiers()})

    def send(self, method: str, path: str, body: object = None) -> Any:
        return self.site.client.http.json(method, f"/v1/{path}", body)

    def file(self, suffix: str, text: str) -> str:
        path = self.site.directory / f"{self.name}.{suffix}"
        path.write_text(text)
        return str(path)

    def change(self, path: str) -> None:
        """Changes something that a read of this path shows, or else an instance."""
        if re.search("/(kv|history|restore)", path):
            self.send("PUT", f"kv/{self.key}", self.data.value())
        elif "/acl" in path:
            self.send("PUT", f"acl/token/{self.token}", {"Description": self.data.value()[:16]})
        elif re.search("/(session|locks)", path):
            session = self.send("PUT", "session/create", {"Node": self.node, "Checks": []})
            self.send("PUT", f"session/destroy/{session['ID']}")
        else:
            name = self.exporter if "$exporter" in path else self.service
            service = {"ID": name, "Service": name, "Port": self.data.random.randint(9000, 60000)}
            service["Tags"] = ["prod", f"host={self.node}" if name == self.exporter else "v1"]
            check = self.check_of(name)
            self.send("PUT", "catalog/register", self.registration(Service=service, Check=check))

    def change_check(self) -> None:
        self.send("PUT", "catalog/register", self.registration(Check=self.check_of(self.service)))

    def check_of(self, service: str) -> dict[str, str]:
        check = {"CheckID": f"service:{service}", "Name": "http", "ServiceID": service, "Status": "passing"}
        return check | {"Output": self.data.value()}

    def registration(self, **parts: object) -> dict[str, object]:
        return {"Node": self.node, "SkipNodeUpdate": True, **parts}

    @cached_property
    def name(self) -> str:
        return f"x{self.data.random.getrandbits(48):012x}"

    @property
    def server(self) -> str:
        return self.site.server.address

    @property
    def client(self) -> str:
        return self.site.client.name

    @cached_property
    def node_number(self) -> int:
        # These nodes have a session.
        return self.choice(range(0, len(self.data.nodes), 4))

    @property
    def node(self) -> str:
        return self.data.nodes[self.node_number]

    @property
    def other_node(self) -> str:
        return self.data.nodes[self.node_number + 1]

    @property
    def rack(self) -> str:
        return f"r{self.node_number // data.NODES_PER_RACK}"

    @property
    def service(self) -> str:
        """Has an instance on `node`."""
        return self.data.service_at(self.node_number, 2)

    @cached_property
    def local(self) -> str:
        return self.choice(self.data.local_services)

    @cached_property
    def folder(self) -> str:
        return self.choice(self.data.folders)

    @property
    def key(self) -> str:
        return f"{self.folder}key7"

    @cached_property
    def token(self) -> str:
        return self.choice(self.data.tokens)

    @cached_property
    def policy_name(self) -> str:
        return self.choice(self.data.policies)

    @cached_property
    def role_name(self) -> str:
        return self.choice(self.data.roles)

    @cached_property
    def policy(self) -> str:
        return self.choice(self.data.ids["policy"])

    @cached_property
    def role(self) -> str:
        return self.choice(self.data.ids["role"])

    @cached_property
    def query(self) -> str:
        return self.choice(self.data.ids["query"])

    @cached_property
    def session(self) -> str:
        return self.choice(self.data.ids["session"])

    @cached_property
    def binding_rule(self) -> str:
        return str(self.send("GET", f"acl/binding-rules?authmethod={AUTH_METHOD}")[0]["ID"])

    @property
    def coordinate(self) -> str:
        return json.dumps(data.coordinate([self.data.random.uniform(-0.01, 0.01)] * 8))

    @cached_property
    def bearer_token(self) -> str:
        return self.site.issuer.sign({"sub": self.name})

    @property
    def method_definition(self) -> str:
        return json.dumps(auth_method(self.name, self.site.issuer))

    @cached_property
    def ca_configuration(self) -> str:
        return json.dumps(self.send("GET", "connect/ca/configuration"))

    @property
    def autopilot_configuration(self) -> str:
        return json.dumps(self.send("GET", "operator/autopilot/configuration"))

    @cached_property
    def new_method(self) -> str:
        return str(self.send("PUT", "acl/auth-method", self.method_definition)["Name"])

    @cached_property
    def new_binding_rule(self) -> str:
        rule = {"AuthMethod": self.new_method, "BindType": "service", "BindName": self.name}
        return str(self.send("PUT", "acl/binding-rule", rule)["ID"])

    @cached_property
    def new_policy(self) -> str:
        return str(self.send("PUT", "acl/policy", {"Name": self.name})["ID"])

    @cached_property
    def new_role(self) -> str:
        return str(self.send("PUT", "acl/role", {"Name": self.name})["ID"])

    @cached_property
    def new_token(self) -> str:
        return str(self.send("PUT", "acl/token", {})["AccessorID"])

    @cached_property
    def new_login(self) -> str:
        return str(
            self.send("POST", "acl/login", {"AuthMethod": AUTH_METHOD, "BearerToken": self.bearer_token})["SecretID"]
        )

    @cached_property
    def new_query(self) -> str:
        return str(self.send("POST", "query", {"Name": self.name, "Service": {"Service": self.service}})["ID"])

    @cached_property
    def new_session(self) -> str:
        return str(self.send("PUT", "session/create", {"Node": self.node, "Checks": [], "TTL": "1h"})["ID"])

    @cached_property
    def new_node(self) -> str:
        self.send("PUT", "catalog/register", {"Node": self.name, "Address": "10.2.0.1"})
        return self.name

    @cached_property
    def new_local(self) -> str:
        self.send("PUT", "agent/service/register", {"Name": self.name, "Check": {"TTL": "1h"}})
        return self.name

    @cached_property
    def new_check(self) -> str:
        self.send("PUT", "agent/check/register", {"Name": self.name, "TTL": "1h"})
        return self.name

    @cached_property
    def new_key(self) -> str:
        self.send("PUT", f"kv/scratch/{self.name}/key", "value")
        return f"scratch/{self.name}/key"

    @cached_property
    def deleted_entry(self) -> Any:
        """A key that has a history, as it was before its deletion."""
        path = f"kv/{HISTORY}{self.name}"
        self.send("PUT", path, "value")
        entry = self.send("GET", path)[0]
        self.send("DELETE", path)
        return entry

    @property
    def new_deleted_key(self) -> str:
        return str(self.deleted_entry["Key"])

    @property
    def written_index(self) -> int:
        return int(self.deleted_entry["ModifyIndex"])

    @cached_property
    def new_history(self) -> str:
        self.send("PUT", f"kv-history/scratch/{self.name}/")
        return f"scratch/{self.name}/"

    @cached_property
    def new_gossip_key(self) -> str:
        self.site.server.http.send("POST", "/v1/operator/keyring", {"Key": ROTATED_KEY})
        return ROTATED_KEY

    @cached_property
    def snapshot_file(self) -> str:
        path = Path(self.file("snap", ""))
        path.write_bytes(self.site.server.http.send("GET", "/v1/snapshot"))
        return str(path)

    @cached_property
    def import_file(self) -> str:
        count = IMPORTED_PER_NODE * self.data.size.nodes
        entries = [
            {"key": f"scratch/import/{number}", "flags": 0, "value": self.name[1:5] * 16} for number in range(count)
        ]
        return self.file("json", json.dumps(entries))

    @cached_property
    def service_file(self) -> str:
        return self.file("hcl", f'service {{ name = "{self.name}" }}')

    @cached_property
    def bearer_file(self) -> str:
        return self.file("jwt", self.bearer_token)

    @cached_property
    def method_file(self) -> str:
        return self.file("method", json.dumps(auth_method(self.name, self.site.issuer)["Config"]))

    @cached_property
    def ca_file(self) -> str:
        return self.file("ca", self.ca_configuration)

    @property
    def config_file(self) -> str:
        return str(self.site.client.launcher.config_file(self.site.client.name))

    @property
    def config_directory(self) -> str:
        return str(self.site.client.launcher.directory)

    @cached_property
    def new_ca(self) -> str:
        """The first part of the names of a new certificate authority's files."""
        self.site.prepare(self.site.run.program, "tls", "ca", "create", "-domain", self.name)
        return f"{self.name}-agent-ca"

    @cached_property
    def new_secured(self) -> str:
        self.site.prepare(self.site.run.program, "secure", "init", self.name)
        return self.name

    @cached_property
    def new_export(self) -> str:
        self.site.prepare(self.site.console, "export", self.name)
        return self.name
