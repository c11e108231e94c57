"""Watches: script and HTTP handlers of the agent, and the command `watch`."""

from typing import Any

from conformance.steps import (
    begin,
    cli,
    client,
    file,
    finish,
    http,
    log,
    one_server,
    refuses,
    section,
    shell,
    sleep,
    wait,
)

hosts = 2

HOOK = """import http.server, json
class H(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers.get('Content-Length') or 0)).decode()
        head = [self.headers.get('Content-Type'), self.headers.get('X-Mine'), int(self.headers['X-Consul-Index']) > 0]
        with open('{dir}/hook.out', 'a') as f:
            print(json.dumps([self.command, self.path, head, json.loads(body)]), file=f)
        self.send_response(200); self.end_headers(); self.wfile.write(b'thanks')
    do_PUT = do_POST
    def do_GET(self): self.send_response(200); self.end_headers(); self.wfile.write(b'up')
    def log_message(self, *a): pass
http.server.ThreadingHTTPServer(('127.0.0.1', 9999), H).serve_forever()
"""


def to(name: str) -> list[str]:
    """Returns a handler that appends its input to a file."""
    return ["sh", "-c", f"cat >> {{dir}}/{name}.out"]


def seen(name: str, until: str, last: bool = True, host: str = "n2", timeout: float = 8, **options: Any) -> None:
    """Waits for a text in a handler's input, and compares the last input or all."""
    wait(shell(host, f"cat {{dir}}/{name}.out"), until=until, timeout=timeout, every=0.4)
    shell(
        host,
        f"cat {{dir}}/{name}.out",
        json=True,
        retry=4,
        see=(lambda v: v[-1]) if last else None,
        title=f"given to {name}",
        **options,
    )


one_server()
http("n1", "PUT /v1/kv/cfg/a", body="first", status=200)
file("n2", "hook.py", HOOK)
begin("hook", shell("n2", "exec python3 {dir}/hook.py"))
wait(shell("n2", "curl -s http://127.0.0.1:9999/"), until="up", timeout=10)

section("an agent with a watch of every type")
client(
    "n2",
    "two",
    config={
        "watches": [
            {"type": "key", "key": "cfg/a", "args": to("key")},
            {"type": "key", "key": "cfg/none", "handler_type": "script", "args": to("absent")},
            {"type": "keyprefix", "prefix": "cfg/", "args": to("prefix")},
            {"type": "services", "args": to("services")},
            {"type": "nodes", "args": to("nodes")},
            {"type": "service", "service": "web", "args": to("service")},
            {"type": "service", "service": "web", "tag": "v2", "passingonly": True, "args": to("passing")},
            {"type": "checks", "state": "critical", "args": to("critical")},
            {"type": "checks", "service": "web", "args": to("checks")},
            {"type": "event", "name": "deploy", "args": to("event")},
            {
                "type": "key",
                "key": "cfg/a",
                "handler": 'cat > /dev/null; test "$CONSUL_INDEX" -gt 0 && echo "\\"index\\"" >> {dir}/index.out',
            },
            {
                "type": "key",
                "key": "cfg/a",
                "handler_type": "http",
                "http_handler_config": {
                    "path": "http://127.0.0.1:9999/hook?x=1",
                    "method": "PUT",
                    "header": {"X-Mine": ["one", "two"]},
                    "timeout": "5s",
                },
            },
            {
                "type": "keyprefix",
                "prefix": "cfg/",
                "handler_type": "http",
                "http_handler_config": {"path": "http://127.0.0.1:9999/plain"},
            },
        ]
    },
)
# A watch that failed at the agent's start tries again after 5 s, then after 20 s.
seen("key", "cfg/a", last=False, timeout=30)
seen("prefix", "cfg/a", timeout=15)
log("n2", ["agent: The 'handler' field in watches has been deprecated and replaced with the 'args' field."])
seen("index", "index", last=False)
wait(shell("n2", "cat {dir}/hook.out"), until=lambda r: len(r.text.split("\n")) == 3, timeout=10)
shell("n2", "sort {dir}/hook.out", json=True, title="given to the HTTP handlers")

section("keys")
http("n1", "PUT /v1/kv/cfg/a", body="second", status=200)
seen("key", "c2Vjb25k", last=False)
wait(shell("n2", "cat {dir}/hook.out"), until=lambda r: r.text.count("c2Vjb25k") == 2, timeout=8)
http("n1", "PUT /v1/kv/cfg/a", body="second", status=200)
http("n1", "PUT /v1/kv/cfg/b", body="x", status=200)
seen("prefix", "cfg/b")
http("n1", "DELETE /v1/kv/cfg/a", status=200)
sleep(1)
seen("key", "null", last=False)
shell("n2", "cat {dir}/absent.out", json=True, title="a key that never was")
http("n1", "PUT /v1/kv/cfg/none", body="now", status=200)
seen("absent", "cfg/none", last=False)
http("n1", "DELETE /v1/kv/cfg/?recurse", status=200)
sleep(1)
seen("prefix", "cfg/a")

section("services, nodes, checks")
http(
    "n1",
    "PUT /v1/agent/service/register",
    status=200,
    body={"Name": "web", "Port": 80, "Tags": ["v2"], "Check": {"TTL": "600s", "Status": "passing"}},
)
seen("services", "web")
seen("service", "web")
seen("passing", "web")
seen("checks", "service:web")
http("n1", "PUT /v1/agent/check/fail/service:web?note=broken", status=200)
seen("critical", "broken")
seen("checks", "broken")
seen("service", "broken")
wait(shell("n2", "tail -n 1 {dir}/passing.out"), until=lambda r: r.text.strip() in ("[]", "null"), timeout=10)
http("n1", "PUT /v1/catalog/register", status=200, body={"Node": "ext", "Address": "10.0.0.9"})
seen("nodes", "ext")
http("n1", "PUT /v1/agent/service/deregister/web", status=200)
wait(shell("n2", "tail -n 1 {dir}/services.out"), until=lambda r: "web" not in r.text, timeout=10)
wait(shell("n2", "tail -n 1 {dir}/service.out"), until=lambda r: r.text.strip() in ("[]", "null"), timeout=10)
shell(
    "n2", "tail -n 1 {dir}/service.out; tail -n 1 {dir}/critical.out; tail -n 1 {dir}/checks.out", title="nothing left"
)

section("events")
http("n1", "PUT /v1/event/fire/other", body="no", status=200)
http("n1", "PUT /v1/event/fire/deploy", body="v7", status=200)
seen("event", "djc=", ignore=["LTime"])
http("n1", "PUT /v1/event/fire/deploy?service=nope", body="v8", status=200)
http("n2", "PUT /v1/event/fire/deploy?node=two", body="v9", status=200)
seen("event", "djk=", ignore=["LTime"])
shell("n2", "cat {dir}/event.out", json=True, see=lambda v: v[0], title="the first call")

section("other watches after a reload")
file("n2", "config.json", {"watches": [{"type": "key", "key": "cfg/new", "args": to("new")}]})
cli("n2", "reload", exit=0)
http("n1", "PUT /v1/kv/cfg/new", body="after reload", status=200)
http("n1", "PUT /v1/kv/cfg/a", body="unseen", status=200)
seen("new", "cfg/new")
sleep(1)
shell(
    "n2",
    "cat {dir}/key.out {dir}/prefix.out",
    json=True,
    see=lambda v: "dW5zZWVu" in str(v),
    title="the old ones are over",
)
finish("hook", signal="TERM", only="^$")

section("watches that are refused")
BESIDE = "-data-dir {dir}/none -bind={ip} -http-port=9500 -dns-port=-1 -serf-lan-port=9301"
for watch in (
    {"type": "nope", "args": ["true"]},
    {"args": ["true"]},
    {"type": "key", "args": ["true"]},
    {"type": "keyprefix", "args": ["true"]},
    {"type": "service", "args": ["true"]},
    {"type": "checks", "state": "critical", "service": "a", "args": ["true"]},
    {"type": "key", "key": "a"},
    {"type": "key", "key": "a", "args": ["true"], "handler": "true"},
    {"type": "key", "key": "a", "handler_type": "http"},
    {"type": "key", "key": "a", "handler_type": "http", "http_handler_config": {}},
    {"type": "key", "key": "a", "handler_type": "nope", "args": ["true"]},
    {"type": "key", "key": "a", "args": ["true"], "bogus": 1},
):
    refuses(
        "n1",
        BESIDE,
        config={"watches": [watch]},
        title=f"watch {watch}",
        timeout=4,
        sub=[(r"(?<=Failed to parse watch )\(.*\)(?=: )", "(<watch>)")],
    )
# Both programs accept a string for `args` and keep running, so this step fails alike on both sides.
refuses("n1", BESIDE, config={"watches": [{"type": "key", "key": "a", "args": "true"}]}, timeout=4, may_fail=True)

section("the command prints once")
http("n1", "PUT /v1/kv/w/a", body="one", status=200)
cli("n2", "watch -type=key -key=w/a", exit=0, sub=[(r'Index": \d+', 'Index": <index>')], title="line by line")
for words in (
    "-type=key -key=w/a",
    "-type=key -key=w/none",
    "-type=keyprefix -prefix=w/",
    "-type=keyprefix -prefix=none/",
    "-type=services",
    "-type=nodes",
    "-type=service -service=consul",
    "-type=service -service=consul -passingonly=true",
    "-type=service -service=consul -tag=none",
    "-type=checks -state=passing",
    "-type=checks -service=none",
    "-type=event -name=deploy",
):
    cli("n2", "watch " + words, json=True, exit=0, timeout=15, ignore=["LTime"], unordered=True)

section("the command with a handler runs until it is stopped")
begin("w", cli("n2", "watch -type=key -key=w/a cat"))
begin("x", cli("n2", "watch -type=keyprefix -prefix=w/ -shell=false tee {dir}/x.out"))
wait(shell("n2", "cat {dir}/x.out"), until="w/a", timeout=10)
http("n1", "PUT /v1/kv/w/a", body="two", status=200)
wait(shell("n2", "cat {dir}/x.out"), until="dHdv", timeout=10)
sleep(0.5)
finish("w", signal="INT", json=True)
finish("x", signal="TERM", json=True)
cli("n2", "watch -type=key -key=w/a exit 3", timeout=4)
for words in (
    "",
    "-type=nope",
    "-type=key",
    "-type=service",
    "-type=checks -state=a -service=b",
    "-http-addr=127.0.0.1:1 -type=nodes",
):
    cli("n2", "watch " + words, exit=1, timeout=15)
