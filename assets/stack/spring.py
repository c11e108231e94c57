"""examples/spring, built with each line of Spring: the two instances form one service."""

import os
from functools import partial

from stack import production
from stack.agents import api, healthy_ports
from stack.install import SPRING_LINES
from stack.steps import command, expect, http, start, step, wait

PORTS = {boot: 8081 + number for number, boot in enumerate(SPRING_LINES)}
# A JVM starts slowly on a busy machine.
START_SECONDS = 240


def get(port: int, path: str) -> str:
    return str(http("GET", f"http://127.0.0.1:{port}/{path}"))


def balanced_answers(port: int) -> set[str]:
    return {get(port, "balanced") for _ in range(4)}


def wait_for_balance(greeting: str, ports: list[int]) -> None:
    for port in ports:
        wait(partial(balanced_answers, port), {f"{greeting} from {target}" for target in ports})


def wait_for_heartbeats() -> None:
    """Fails each check, which only a later heartbeat makes pass again."""
    for port in PORTS.values():
        api("PUT", f"agent/check/fail/service:web-{port}")
    wait(lambda: [check["Status"] for check in api("GET", "agent/checks").values()], ["passing"] * len(PORTS))
    wait(lambda: healthy_ports("web"), list(PORTS.values()))


def check_everything(greeting: str) -> None:
    wait_for_heartbeats()
    production.set_greeting(greeting)
    wait_for_balance(greeting, list(PORTS.values()))


def start_application(boot: str, token: str) -> None:
    java = ["java", "-XX:TieredStopAtLevel=1", "-jar", f"{os.environ['STACK_PREFIX']}/web-{boot}.jar"]
    flags = ["--spring.profiles.active=tls", f"--server.port={PORTS[boot]}"]
    # With the default of 55 s, a query that times out would also refresh within the limit of a step.
    flags += ["--spring.cloud.consul.config.watch.wait-time=300"]
    start(f"boot-{boot}", "env", f"CONSUL_HTTP_TOKEN={token}", *java, *flags)


def run() -> None:
    # The page says that these rights are enough for Spring.
    token = production.start_cluster(production.rules()[:3])
    ports = list(PORTS.values())

    with step(f"Spring Boot {' and '.join(PORTS)} register over HTTPS", is_needed=True):
        os.environ["STORE_PASSWORD"] = "swordfish"
        command("sh", "-ec", production.block("keytool"))
        for boot in PORTS:
            start_application(boot, token)
        wait(lambda: healthy_ports("web"), ports, START_SECONDS)

    with step("their heartbeats make the checks pass"):
        expect([check["Type"] for check in api("GET", "health/checks/web")], ["ttl"] * len(ports))
        wait_for_heartbeats()

    with step("each balances a call over both, which answer with the key"):
        wait_for_balance("hello", ports)

    with step("a changed key refreshes the configuration, although Spring waits for a prefix without keys"):
        production.set_greeting("welcome")
        wait_for_balance("welcome", ports)

    for title, fault in (production.RESTARTS | {"the leader's death": production.kill_leader}).items():
        with step(f"heartbeats, balancing and refreshing go on after {title}", is_needed=True):
            fault()
            check_everything(f"after {title}")

    for boot, port in PORTS.items():
        with step(f"{boot} deregisters when it stops, and gets no more calls"):
            production.stop_application(f"boot-{boot}")
            ports.remove(port)
            wait(lambda: [entry["ServicePort"] for entry in api("GET", "catalog/service/web")], ports)
            wait_for_balance("after the leader's death", ports)
