"""Nomad finds its servers, registers services and checks, and renders templates, without access control."""

import os
import sys
from pathlib import Path
from typing import Any

from stack.agents import api, healthy_ports, put_key, start_cluster
from stack.steps import CLIENT, SERVER, certificate, command, expect, http, start, step, wait, write

NOMAD = f"http://{SERVER}:4646"
AGENT = """
name = "%(name)s"
data_dir = "%(here)s/%(name)s-data"
bind_addr = "%(address)s"
disable_update_check = true
consul {
  address = "%(address)s:8500"
  %(consul)s
}
"""
SERVER_ROLE = """
server {
  enabled = true
  bootstrap_expect = 1
}
"""
# Without the two deny lists, Nomad would query the metadata addresses of clouds and probe for Docker.
CLIENT_ROLE = """
client {
  enabled = true
  network_interface = "lan"
  cpu_total_compute = 2000
  options = {
    "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean"
    "driver.allowlist" = "raw_exec"
  }
}
plugin "raw_exec" {
  config { enabled = true }
}
"""
JOB = """
job "%(name)s" {
  group "main" {
    network {
      port "main" { static = %(port)d }
    }
    task "main" {
      driver = "raw_exec"
      config {
        command = "/bin/sh"
        args = ["-c", "exec %(program)s"]
      }
      %(blocks)s
    }
  }
}
"""
TEMPLATE = """
template {
  data = <<END
%s
END
  destination = "local/%s"
  change_mode = "noop"
}
"""
SERVICE = """
service {
  name = "%s"
  port = "main"
  check {
    type = "http"
    interval = "1s"
    timeout = "5s"
    %s
  }
}
"""


def run_job(name: str, port: int, blocks: str, program: str = "") -> None:
    """Submits a job whose task, by default, serves its rendered templates."""
    program = program or f"{sys.executable} -m http.server --bind {CLIENT} --directory local {port}"
    file = write(f"{name}.hcl", JOB % {"name": name, "port": port, "program": program, "blocks": blocks})
    command("nomad", "job", "run", "-detach", file)


def allocation(job: str) -> Any:
    return http("GET", f"{NOMAD}/v1/job/{job}/allocations")[0]


def rendered(job: str, file: str) -> str:
    """Returns a rendered template, or else the last event of the task, which names what is missing."""
    found = allocation(job)
    path = Path("nomad-client-data/alloc", found["ID"], "main/local", file)
    if path.exists():
        return path.read_text().strip()
    return str(found["TaskStates"] and found["TaskStates"]["main"]["Events"][-1]["DisplayMessage"])


def statuses(service: str) -> list[str]:
    return [check["Status"] for check in api("GET", f"health/checks/{service}")]


def resolve(service: str) -> list[str]:
    return command("dig", f"@{CLIENT}", "-p", "8600", "+short", f"{service}.service.consul").split()


def start_nomad(consul: str = "") -> None:
    """Starts Nomad. `consul` holds further settings for the `consul` block of its configuration."""
    here = Path.cwd()
    os.environ["NOMAD_ADDR"] = NOMAD
    with step("Nomad's server registers itself", is_needed=True):
        config = AGENT % {"name": "nomad-server", "here": here, "address": SERVER, "consul": consul} + SERVER_ROLE
        start("nomad-server", "nomad", "agent", "-config", write("nomad-server.hcl", config))
        wait(lambda: healthy_ports("nomad"), [4646, 4647, 4648])

    with step("Nomad's client finds the server in the catalog", is_needed=True):
        config = AGENT % {"name": "nomad-client", "here": here, "address": CLIENT, "consul": consul} + CLIENT_ROLE
        start("nomad-client", "nomad", "agent", "-config", write("nomad-client.hcl", config))
        wait(lambda: [node["Status"] for node in http("GET", f"{NOMAD}/v1/nodes")], ["ready"])


def run() -> None:
    here = Path.cwd()
    certificate("ca", "ca")
    certificate("secure", "secure.test", ca="ca")
    os.environ["SSL_CERT_FILE"] = f"{here}/ca.crt"  # The agent's HTTPS checks trust the host's certificates.
    start_cluster({})

    start_nomad()

    with step("the service of a job is healthy in the catalog and in DNS", is_needed=True):
        put_key("web/greeting", "hello")
        blocks = SERVICE % ("web", 'path = "/"') + TEMPLATE % ('{{ key "web/greeting" }}', "greeting")
        run_job("web", 8081, blocks + TEMPLATE % ('{{ range service "web" }}{{ .Port }}{{ end }}', "ports"))
        wait(lambda: healthy_ports("web"), [8081])
        expect(statuses("web"), ["passing"])
        wait(lambda: resolve("web"), [CLIENT])

    with step("a template renders a key, and again when it changes"):
        expect(rendered("web", "greeting"), "hello")
        put_key("web/greeting", "goodbye")
        wait(lambda: rendered("web", "greeting"), "goodbye")

    with step("a template renders the healthy instances of a service"):
        wait(lambda: rendered("web", "ports"), "8081")

    with step("a template renders the empty list of peerings"):
        run_job("peers", 8082, TEMPLATE % ("{{ len peerings }} peerings", "peerings"))
        wait(lambda: rendered("peers", "peerings"), "0 peerings")

    with step("a check with tls_server_name accepts a certificate that has only that name"):
        check = 'path = "/"\nprotocol = "https"\ntls_server_name = "secure.test"'
        program = f"openssl s_server -www -accept {CLIENT}:8083 -cert {here}/secure.crt -key {here}/secure.key"
        run_job("secure", 8083, SERVICE % ("secure", check), program)
        wait(lambda: statuses("secure"), ["passing"])

    with step("a check with failures_before_warning warns before it is critical"):
        check = 'path = "/health"\nfailures_before_warning = 2\nfailures_before_critical = 10'
        health = write("public/health", "ok")
        program = f"{sys.executable} -m http.server --bind {CLIENT} --directory {here}/public 8084"
        run_job("fragile", 8084, SERVICE % ("fragile", check), program)
        wait(lambda: statuses("fragile"), ["passing"])
        os.remove(health)
        wait(lambda: statuses("fragile"), ["warning"])
        wait(lambda: statuses("fragile"), ["critical"])

    with step("the deployment of the job succeeds"):
        wait(lambda: http("GET", f"{NOMAD}/v1/job/web/deployment")["Status"], "successful")

    with step("stopping the job deregisters its service"):
        command("nomad", "job", "stop", "-detach", "web")
        wait(lambda: api("GET", "catalog/service/web"), [])
        wait(lambda: resolve("web"), [])
