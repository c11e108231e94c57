"""Installs the programs into the user's cache on first use. Nothing else here needs the network."""

import fcntl
import hashlib
import os
import re
import shutil
import subprocess
import sys
from pathlib import Path

from lab import programs

PACKAGES = {
    "nomad": ["nomad=1.11.3"],
    "nomad-acl": ["nomad=1.11.3"],
    "vault": ["vault=2.0.1"],
    "traefik": ["traefik=3.7.1"],
    "terraform": ["terraform=1.15.5"],
    "prometheus": ["prometheus=2.34.0"],
    "ansible": ["ansible=13.4.0", "requests", "pip"],
    "kubernetes": ["kubernetes-server=1.34.3", "kubernetes-client=1.34.3", "etcd=3.4.16"],
    "aws": ["python=3.12", "pip"],
}
PIP_PACKAGES = {"ansible": ["py-consul==1.8.0"], "aws": ["moto[ec2,ecs,iam,sts]==5.2.5", "flask", "flask-cors"]}
DEBIAN_PACKAGES = [
    "golang-1.15-go",
    "golang-1.15-src",
    "golang-github-hashicorp-consul-dev",
    "golang-github-stretchr-testify-dev",
    "golang-github-pkg-errors-dev",
    "golang-github-mitchellh-go-testing-interface-dev",
]
GO_MODULE = "github.com/hashicorp/consul"
GO_PACKAGES = ["api", "api/watch"]
EXAMPLES = {name: Path(__file__).with_name("examples") / name for name in ("go", "spring")}
# The version of Spring Cloud for each version of Spring Boot. The first shows that the previous line works too.
SPRING_LINES = {"3.5.16": "2025.0.0", "4.2.1": "2026.0.1"}
CACHE = Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache", "real-stack")


def install(name: str) -> Path:
    """Returns the directory whose `bin` has the program. Other versions get another directory."""
    prefix = CACHE / f"{name.removesuffix('-acl')}-{hashlib.sha256(repr(inputs(name)).encode()).hexdigest()[:8]}"
    CACHE.mkdir(parents=True, exist_ok=True)
    with (CACHE / "lock").open("w") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        # A conda environment cannot be renamed into place, so a file marks a finished one.
        if not (prefix / "complete").exists():
            print(f"installing {name} into {prefix}", file=sys.stderr)
            shutil.rmtree(prefix, ignore_errors=True)
            if name in PACKAGES:
                from_conda_forge(name, prefix)
            else:
                {"go-client": build_go_tests, "go": build_go_example, "spring": build_spring_example}[name](prefix)
            (prefix / "complete").touch()
    return prefix


def inputs(name: str) -> object:
    """Returns all that decides what is installed for a name."""
    if name in PACKAGES:
        return PACKAGES[name] + PIP_PACKAGES.get(name, [])
    if name in EXAMPLES:
        files = sorted(path for path in EXAMPLES[name].rglob("*") if path.is_file())
        return [path.read_bytes() for path in files], SPRING_LINES
    return DEBIAN_PACKAGES + GO_PACKAGES


def from_conda_forge(name: str, prefix: Path) -> None:
    programs.require("micromamba")
    options = ["--quiet", "--yes", "--override-channels", "--channel", "conda-forge", "--prefix", str(prefix)]
    subprocess.run(["micromamba", "create", *options, *PACKAGES[name]], stdout=sys.stderr, check=True)
    if packages := PIP_PACKAGES.get(name):
        pip = [str(prefix / "bin/python"), "-m", "pip", "install", "--quiet", "--root-user-action=ignore"]
        subprocess.run([*pip, *packages], stdout=sys.stderr, check=True)


def build_go_tests(prefix: Path) -> None:
    """Builds `bin/api.test` and `bin/watch.test`, and copies the files that they read to `source`."""
    unpack = [str(programs.LAB / "debian-packages"), "bullseye", "go-client", *DEBIAN_PACKAGES]
    root = Path(subprocess.run(unpack, stdout=subprocess.PIPE, text=True, check=True).stdout.strip())
    go, libraries, objects = root / "usr/lib/go-1.15", root / "usr/share/gocode", prefix / "objects"
    env = {"GOROOT": go, "GOPATH": libraries, "GOCACHE": objects, "GO111MODULE": "off", "CGO_ENABLED": "0"}
    for package in GO_PACKAGES:
        binary = prefix / "bin" / f"{Path(package).name}.test"
        build = [str(go / "bin/go"), "test", "-c", "-vet=off", "-o", str(binary), f"{GO_MODULE}/{package}"]
        subprocess.run(build, env={name: str(value) for name, value in env.items()}, check=True)
    shutil.rmtree(objects)
    for folder in "api", "test":
        shutil.copytree(libraries / "src" / GO_MODULE / folder, prefix / "source" / folder, symlinks=True)


def build_go_example(prefix: Path) -> None:
    """Builds `bin/web` and `bin/web.test`."""
    programs.require("go")
    for verb, binary in (["build"], "web"), (["test", "-c"], "web.test"):
        subprocess.run(["go", *verb, "-o", str(prefix / "bin" / binary)], cwd=EXAMPLES["go"], check=True)


def build_spring_example(prefix: Path) -> None:
    """Builds `web-VERSION.jar` for each version of Spring Boot, from copies that differ only in the two versions."""
    programs.require("mvn", "java", "keytool")
    for boot, cloud in SPRING_LINES.items():
        copy = Path(shutil.copytree(EXAMPLES["spring"], prefix / boot, ignore=shutil.ignore_patterns("target")))
        pom = (copy / "pom.xml").read_text()
        for before, version in (r"starter-parent</artifactId>\s*<version>", boot), ("<spring-cloud.version>", cloud):
            pom, count = re.subn(f"({before})[^<]+", rf"\g<1>{version}", pom)
            if count != 1:
                sys.exit(f"cannot set the version {version}: pom.xml has {count} matches of {before}")
        (copy / "pom.xml").write_text(pom)
        subprocess.run(["mvn", "--batch-mode", "--quiet", "package"], cwd=copy, stdout=sys.stderr, check=True)
        (copy / "target/web.jar").rename(prefix / f"web-{boot}.jar")
        shutil.rmtree(copy)
