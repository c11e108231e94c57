"""Asks Consul 1.8.7 and Quorate for random services by DNS, and fails where Quorate gives fewer instances."""

import argparse
import sys
from collections import Counter
from functools import partial

from conformance.resolution.generate import Case, Service, draw_case
from conformance.resolution.judge import shortfalls
from conformance.resolution.message import Question, Reply, ask
from lab import programs
from lab.cluster import Cluster
from lab.isolation import isolate

ADDRESSES = {"consul": "127.0.0.1", "quorate": "127.0.0.2"}
TRANSACTION_OPERATIONS_MAX = 64


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        "assets/conformance/resolutions", description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter
    )
    parser.add_argument("--agent", type=programs.executable, help="another program than the release build")
    parser.add_argument("--seed", type=int, default=0, help="of the first case; the next ones count up")
    parser.add_argument("--count", type=int, default=16, help="of cases")
    parser.add_argument("--services", type=int, default=10, help="of a case")
    return parser.parse_args()


def register(agents: Cluster, host: str, service: Service) -> None:
    for at in range(0, len(service.operations), TRANSACTION_OPERATIONS_MAX):
        agents.put("txn", service.operations[at : at + TRANSACTION_OPERATIONS_MAX], host)
    agents.call("POST", "query", {"Name": service.name, "Service": {"Service": service.name}}, host=host)


def run(seed: int, case: Case, by_host: dict[str, str], tally: Counter[str]) -> None:
    def ask_consul(question: Question) -> Reply:
        reply = ask(ADDRESSES["consul"], question)
        tally["replies"] += 1
        tally["with instances"] += reply.instances > 0
        tally["oversized"] += reply.size > question.size_limit()
        return reply

    with Cluster(by_host["quorate"], ADDRESSES) as agents:
        for host, program in by_host.items():
            agents.configure(host, case.settings | {"log_level": "warn", "connect": {"enabled": False}})
            agents.start_agent(host, program, "-dev")
        for host in by_host:
            agents.eventually(f"{host} leads", partial(agents.get, "catalog/nodes", host))
        for service in case.services:
            for host in by_host:
                register(agents, host, service)
            over_tcp = service.questions[0]._replace(is_tcp=True), service.questions[-1]._replace(is_tcp=True)
            for question in *service.questions, *over_tcp:
                lines = shortfalls(question, ask_consul, partial(ask, ADDRESSES["quorate"]))
                tally["failed" if lines else "passed"] += 1
                if lines:
                    print(f"DIFF seed {seed}, {service.description}: {question}", *lines, sep="\n    ", flush=True)
        agents.check_crashes()


def main() -> int:
    args = parse()
    programs.require("ip")
    by_host = {"consul": programs.real_consul(), "quorate": args.agent or programs.built("agent")}
    isolate()
    tally = Counter[str]()
    for seed in range(args.seed, args.seed + args.count):
        run(seed, draw_case(seed, args.services), by_host, tally)
    print(
        f"{tally['replies']} replies of Consul, {tally['with instances']} with instances,"
        f" {tally['oversized']} larger than the client's buffer"
    )
    print(f"{tally['passed']} questions passed, {tally['failed']} failed")
    return 1 if tally["failed"] or not tally["with instances"] else 0


if __name__ == "__main__":
    sys.exit(main())
