"""The tables of performance.md that come from programs which print a table instead of writing samples."""

from pathlib import Path

from bench.tables import PROGRAMS, markdown

ASSETS = Path(__file__).resolve().parent.parent
# The label of each event of the drill `hiccups`.
FAULTS = {
    "client-killed": "a client is killed, and is back after 2 s",
    "rejects-incoming": "a client's firewall rejects all packets for 0.5 s",
    "servers-sigterm": "the servers restart in turn",
    "leader-paused-1s": "the leader pauses for 1 s",
    "leader-paused-15s": "the leader pauses for 15 s",
    "leader-away-5s": "the leader's network is away for 5 s",
    "client-away-5s": "the writer's network is away for 5 s",
    "disk-stalled": "the disks of all servers stall for 8 s",
    "leader-killed": "the leader is killed",
    "leader-silent": "the leader's host dies",
}
# The drill's later columns concern other events.
FAULT_COLUMNS = 6
# By the name of the log. With `--kind` the drill compares nothing, so a row that is worse than Consul's is kept.
COMMANDS = {
    **{
        f"faults-{name}": [f"{ASSETS}/drills/run", "hiccups", *FAULTS, "--times=3", f"--kind={name}"]
        for name in PROGRAMS
    },
    "grid": [f"{ASSETS}/bench/grid", "--round-trip", "0", "120", "600", "--sync", "0", "1500"],
}


def render(results: Path) -> dict[str, str]:
    """Returns Markdown by the name of its marker."""
    (head, *ours), (_, *theirs) = (table_in(results / f"faults-{name}.log") for name in PROGRAMS)
    faults = []
    for (event, *of_quorate), (_, *of_consul) in zip(ours, theirs, strict=True):
        faults += [[FAULTS[event], *of_quorate], ["", *of_consul]]
    grid_head, *grid = table_in(results / "grid.log")
    return {
        "faults": markdown(head[:FAULT_COLUMNS], [row[:FAULT_COLUMNS] for row in faults]),
        "grid": markdown(grid_head, grid),
    }


def table_in(log: Path) -> list[list[str]]:
    """Returns the cells of the head and of each row."""
    lines = [line for line in log.read_text().splitlines() if line.startswith("| ")]
    return [[cell.strip() for cell in line.split("|")[1:-1]] for line in lines]
