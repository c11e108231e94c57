"""Discovery and login with a real API server, by the blocks of cloud.md. No pod runs: the steps write their status."""

import json
import os
from functools import partial
from pathlib import Path
from typing import Any

from lab.credentials import certify
from stack.agents import ADDRESS, MANAGEMENT_TOKEN, WITH_ACL, logged_in_services, start_cluster
from stack.discovery import block, search
from stack.steps import SERVER, command, expect, expect_in, start, step, wait, write

API_URL = "https://127.0.0.1:6443"
SECRETS = "/run/secrets/kubernetes.io/serviceaccount"
API_SERVER = f"""kube-apiserver --etcd-servers http://127.0.0.1:2379 --bind-address 127.0.0.1
    --advertise-address {SERVER} --endpoint-reconciler-type none --service-cluster-ip-range 10.96.0.0/24
    --tls-cert-file api.pem --tls-private-key-file api.pem.key --token-auth-file tokens.csv --authorization-mode RBAC
    --service-account-issuer https://kubernetes.default.svc
    --service-account-key-file accounts.key --service-account-signing-key-file accounts.key"""
CONTROLLERS = """kube-controller-manager --kubeconfig admin.json --leader-elect=false --secure-port 0
    --controllers serviceaccount,serviceaccount-token --service-account-private-key-file accounts.key"""
KUBECONFIG = """{"current-context": "c", "contexts": [{"name": "c", "context": {"cluster": "c", "user": "u"}}],
    "clusters": [{"name": "c", "cluster": {"server": "%s", "certificate-authority": "ca.crt"}}],
    "users": [{"name": "u", "user": {"token": "admin"}}]}"""
PAGE_SIZE = 100
PORTS = [{"name": "serf", "containerPort": 8301, "hostPort": 9301}, {"name": "inner", "containerPort": 8302}]


def shell(script: str, code: int = 0) -> str:
    """Runs a script as the administrator of both clusters. The agents do not get these variables."""
    env = ["KUBECONFIG=admin.json", f"API_URL={API_URL}", f"CONSUL_HTTP_TOKEN={MANAGEMENT_TOKEN}"]
    return command("env", *env, "bash", "-euo", "pipefail", "-c", script, code=code)


def start_api_server() -> None:
    certify(Path.cwd(), "ca")
    certify(Path.cwd(), "api", ["IP:127.0.0.1"])
    for path in "ca.crt", f"{SECRETS}/ca.crt":
        write(path, Path("ca.pem").read_text())
    command("openssl", "genrsa", "-out", "accounts.key", "2048")
    write("tokens.csv", "admin,admin,1,system:masters\n")
    write("admin.json", KUBECONFIG % API_URL)
    start("etcd", "etcd", "--data-dir", "etcd", "--unsafe-no-fsync")
    start("kube-apiserver", *API_SERVER.split())
    wait(lambda: shell("kubectl get --raw /readyz"), "ok")
    start("kube-controller-manager", *CONTROLLERS.split())
    shell("kubectl create namespace consul; kubectl create namespace shop")
    wait(lambda: shell("kubectl -n consul get serviceaccount/default -o name"), "serviceaccount/default\n")


def pod(name: str, component: str, port: str = "") -> dict[str, Any]:
    labels = {"app": "consul", "component": component}
    metadata = {"name": name, "labels": labels, "annotations": {"consul.hashicorp.com/auto-join-port": port}}
    spec = {"containers": [{"name": "agent", "image": "quorate", "ports": PORTS}]}
    return {"apiVersion": "v1", "kind": "Pod", "metadata": metadata, "spec": spec}


def set_running(names: str, **conditions: str) -> None:
    status: dict[str, Any] = {"phase": "Running", "podIP": SERVER, "hostIP": "127.0.0.2"}
    status["conditions"] = [{"type": name, "status": value} for name, value in conditions.items()]
    shell(
        f"kubectl -n consul patch pod {names} --subresource status --type merge -p '{json.dumps({'status': status})}'"
    )


def become_pod(namespace: str, account: str, flags: str = "") -> None:
    write(f"{SECRETS}/token", shell(f"kubectl -n {namespace} create token {account} {flags}"))


def check_discovery() -> None:
    (entry,) = json.loads(block("provider=k8s").partition("=")[2])
    with step("an agent outside a pod needs a kubeconfig"):
        search(entry, "this is not a pod: set kubeconfig=")
        search(f"{entry} kubeconfig=admin.json", "found=0")

    with step("only the manual's service account may list pods", is_needed=True):
        os.environ.update(KUBERNETES_SERVICE_HOST="127.0.0.1", KUBERNETES_SERVICE_PORT="6443")
        shell(block("create rolebinding"))
        become_pod("consul", "default")
        search(entry, "403 from k8s list pods: the service account needs permission to list pods in this namespace (")
        become_pod("consul", "quorate")
        search(entry, "found=0")

    with step("the pods of all pages are counted with the reason to skip them", is_needed=True):
        pods = [pod(f"pending-{number}", "server") for number in range(PAGE_SIZE)] + [pod("server", "server")]
        pods += [pod(f"port-{port}", "client", port) for port in ("8400", "inner", "none", "serf")]
        shell(f"kubectl -n consul create -f {write('pods.json', {'apiVersion': 'v1', 'kind': 'List', 'items': pods})}")
        set_running("server", Ready="False")
        search(entry, f'found=0 servers= skipped="{PAGE_SIZE} not running, 1 not ready"')
        set_running("server", Ready="True")

    with step("an annotation names the port, also on the host's network"):
        set_running("port-8400 port-inner port-none port-serf")
        clients = entry.replace("server", "client")
        search(clients, f'servers="{SERVER}:8400 {SERVER}:8302 {SERVER}:8301" skipped="1 without the port')
        search(f"{clients} host_network=true", 'servers="127.0.0.2:8400 127.0.0.2:9301" skipped="2 without the port')

    start_cluster(WITH_ACL | {"retry_join": [entry]})


def check_login() -> None:
    os.environ["CONSUL_HTTP_ADDR"] = ADDRESS
    login = block("agent login")

    def expect_refusal(cause: str) -> None:
        expect_in(shell(login, code=1), cause)

    with step("a pod logs in as its service account, or by the name in its annotation", is_needed=True):
        shell(block("auth-method create"))
        shell("for name in web cart gone; do kubectl -n shop create serviceaccount $name; done")
        shell("kubectl -n shop annotate serviceaccount cart consul.hashicorp.com/service-name=basket")
        for account, service in ("web", "web"), ("cart", "basket"):
            become_pod("shop", account)
            shell(login)
            expect(logged_in_services("consul.token"), [service])

    with step("another namespace, another audience and a deleted account are refused"):
        become_pod("consul", "quorate")
        expect_refusal("Permission denied")
        become_pod("shop", "web", "--audience vault")
        expect_refusal("audiences")
        become_pod("shop", "gone")
        shell("kubectl -n shop delete serviceaccount gone")
        expect_refusal('"gone" not found')

    with step("the auth method needs both bindings of the manual"):
        become_pod("shop", "web")
        for binding, path in ("login-read", "serviceaccounts/web"), ("login-review", "tokenreviews"):
            shell(f"kubectl delete clusterrolebinding {binding}")
            wait(
                partial(expect_refusal, f"/{path} with the method's ServiceAccountJWT: the answer has status 403"), None
            )


def run() -> None:
    with step("the API server starts", is_needed=True):
        start_api_server()
    check_discovery()
    check_login()
