"""Discovery and login with moto, which checks signatures and IAM policies."""

import json
import os
import re
from pathlib import Path
from urllib.parse import urlencode

from stack.agents import ADDRESS, MANAGEMENT_TOKEN, WITH_ACL, api, logged_in_services, start_cluster
from stack.discovery import PAGE, search
from stack.steps import SERVER, command, expect, expect_in, http, start, step, wait

URL = "http://127.0.0.1:5000"
REGION = "eu-west-1"
ARN = "arn:aws:iam::123456789012"
LOGIN = f"""agent login -method aws -token-sink-file consul.token -aws-region {REGION}
    -aws-sts-endpoint {URL} -aws-iam-endpoint {URL}"""
PAGE_SIZE = 200
type Keys = dict[str, str]


def call(service: str, body: object, headers: dict[str, str]) -> str:
    """Sends a request whose signature only names the service. That is enough until `reset-auth`."""
    scope = f"AWS4-HMAC-SHA256 Credential=setup/20260101/{REGION}/{service}/aws4_request"
    return str(http("POST", f"{URL}/", body, headers | {"Authorization": scope}))


def query(service: str, action: str, **fields: str) -> dict[str, str]:
    """Returns the texts of the response's elements. An underscore in the name of a field stands for a dot."""
    form = urlencode({"Action": action} | {name.replace("_", "."): value for name, value in fields.items()})
    return dict(
        re.findall(r"<(\w+)>([^<]+)</", call(service, form, {"Content-Type": "application/x-www-form-urlencoded"}))
    )


def ecs(action: str, **fields: object) -> None:
    target = f"AmazonEC2ContainerServiceV20141113.{action}"
    call("ecs", fields, {"X-Amz-Target": target, "Content-Type": "application/x-amz-json-1.1"})


def policy(actions: list[str]) -> str:
    return json.dumps({"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Action": actions, "Resource": "*"}]})


def keys_of(response: dict[str, str]) -> Keys:
    names = {"ACCESS_KEY_ID": "AccessKeyId", "SECRET_ACCESS_KEY": "SecretAccessKey", "SESSION_TOKEN": "SessionToken"}
    return {f"AWS_{variable}": response.get(element, "") for variable, element in names.items()}


def create_user(name: str, actions: list[str]) -> Keys:
    query("iam", "CreateUser", UserName=name, Path="/apps/")
    query("iam", "PutUserPolicy", UserName=name, PolicyName="own", PolicyDocument=policy(actions))
    return keys_of(query("iam", "CreateAccessKey", UserName=name))


def assume_role(name: str) -> Keys:
    tag = {"Tags_member_1_Key": "team", "Tags_member_1_Value": "shop"}
    query("iam", "CreateRole", RoleName=name, Path="/apps/", AssumeRolePolicyDocument="{}", **tag)
    query("iam", "PutRolePolicy", RoleName=name, PolicyName="own", PolicyDocument=policy(["iam:GetRole"]))
    return keys_of(query("sts", "AssumeRole", RoleArn=f"{ARN}:role/apps/{name}", RoleSessionName="i-1"))


def run_instance(subnet: str, role: str, **fields: str) -> None:
    tag = {"ResourceType": "instance", "Tag_1_Key": "consul", "Tag_1_Value": role}
    fields |= {f"TagSpecification_1_{name}": value for name, value in tag.items()}
    query("ec2", "RunInstances", MinCount="1", MaxCount="1", SubnetId=subnet, **fields)


def create_hosts() -> None:
    """Creates a server and clients, both as instances and as tasks of ECS."""
    vpc = query("ec2", "CreateVpc", CidrBlock="172.20.0.0/16")["vpcId"]
    # Moto fails to start a task without this.
    query("ec2", "ModifyVpcAttribute", VpcId=vpc, EnableDnsHostnames_Value="true")
    subnet = query("ec2", "CreateSubnet", VpcId=vpc, CidrBlock="172.20.16.0/20")["subnetId"]
    run_instance(subnet, "server", PrivateIpAddress=SERVER)
    for _ in range(PAGE_SIZE + 1):
        run_instance(subnet, "client")
    network = {"awsvpcConfiguration": {"subnets": [subnet], "securityGroups": []}}
    ecs("CreateCluster")
    containers = [{"name": "agent", "image": "quorate", "memory": 64}]
    ecs("RegisterTaskDefinition", family="agent", networkMode="awsvpc", containerDefinitions=containers)
    for role in "server", "client":
        tags = [{"key": "consul", "value": role}]
        ecs("RunTask", taskDefinition="agent", launchType="FARGATE", networkConfiguration=network, tags=tags)


def configure_method(bound: str, **config: object) -> None:
    config |= {"BoundIAMPrincipalARNs": [bound], "STSEndpoint": URL, "IAMEndpoint": URL}
    path = "acl/auth-method/aws" if api("GET", "acl/auth-methods") else "acl/auth-method"
    api("PUT", path, {"Name": "aws", "Type": "aws-iam", "Config": config})


def log_in(keys: Keys, *flags: str, code: int = 0) -> str:
    Path("consul.token").unlink(missing_ok=True)
    credentials = [f"-{name.lower().replace('_', '-')}={value}" for name, value in keys.items()]
    return command(*LOGIN.split(), "-aws-auto-bearer-token", *credentials, *flags, code=code)


def run() -> None:
    os.environ.update(
        AWS_REGION=REGION, AWS_ENDPOINT_URL=URL, AWS_EC2_METADATA_DISABLED="true", CONSUL_HTTP_ADDR=ADDRESS
    )
    with step("moto starts, with users that have the manual's permissions", is_needed=True):
        (instances, for_instances), (tasks, for_tasks) = re.findall(r"^\| `(provider=aws .*)` \| (.*) \|", PAGE, re.M)
        start("moto", "env", "MOTO_EC2_LOAD_DEFAULT_AMIS=false", "moto_server", "-H", "127.0.0.1", "-p", "5000")
        wait(lambda: bool(query("sts", "GetCallerIdentity")), True)
        create_hosts()
        ec2_user = create_user("ec2", re.findall("`(.*?)`", for_instances))
        ecs_user = create_user("ecs", re.findall("`(.*?)`", for_tasks))
        user = create_user("ops", ["iam:GetUser"])
        role = assume_role("web")
        http("POST", f"{URL}/moto-api/reset-auth", "0", {"Content-Type": "text/plain"})

    with step("tasks of ECS are found by their tag"):
        os.environ.update(ecs_user)
        search(tasks, "found=1 ")
        search(tasks.replace("=server", "=other"), 'found=0 servers= skipped="2 without the tag"')

    with step("instances are found by their tag on all pages, but only with the permission and the secret"):
        search(instances, "403 from ec2 DescribeInstances: the role needs ec2:DescribeInstances (AccessDenied")
        os.environ.update(ec2_user, AWS_SECRET_ACCESS_KEY="wrong")
        search(instances, "the credentials are not accepted")
        os.environ.update(ec2_user)
        search(tasks, "the role needs ecs:ListClusters")
        search(instances, f"found=1 servers={SERVER}")
        search(instances.replace("=server", "=other"), "found=0")
        clients = instances.replace("=server", "=client")
        search(f"{clients} addr_type=public_v6", f'skipped="{PAGE_SIZE + 1} without an address of the requested type"')

    start_cluster(WITH_ACL | {"retry_join": [instances]})

    with step("a role logs in by its path and its tag, with the server's ID and its own secret", is_needed=True):
        details = {"EnableIAMEntityDetails": True, "IAMEntityTags": ["team"], "ServerIDHeaderValue": "prod"}
        configure_method(f"{ARN}:role/apps/*", **details)
        rule = {"AuthMethod": "aws", "BindType": "service"}
        tagged = rule | {"Selector": "entity_tags.team==shop", "BindName": "${entity_tags.team}-${entity_name}"}
        tagged = api("PUT", "acl/binding-rule", tagged)
        unlisted = "-method=aws", "-bind-type=service", "-bind-name=${entity_tags.cost}", f"-token={MANAGEMENT_TOKEN}"
        expect_in(command("agent", "acl", "binding-rule", "create", *unlisted, code=1), "unknown variable")
        expect_in(command(*LOGIN.split(), code=1), "Missing '-aws-auto-bearer-token' flag")
        flags = "-aws-include-entity", "-aws-server-id-header-value=prod"
        log_in(role, *flags)
        expect(logged_in_services("consul.token"), ["shop-web"])
        expect_in(log_in(role, flags[0], code=1), "set -aws-server-id-header-value")
        expect_in(log_in(role, flags[1], code=1), "set -aws-include-entity")
        expect_in(log_in(role | {"AWS_SECRET_ACCESS_KEY": "wrong"}, flags[1], code=1), "status 403")
        api("DELETE", f"acl/binding-rule/{tagged['ID']}")

    with step("a user logs in by its exact ARN, which has a path only with entity details"):
        api("PUT", "acl/binding-rule", rule | {"BindName": "${entity_name}"})
        for bound, has_details in (f"{ARN}:user/ops", False), (f"{ARN}:user/apps/ops", True):
            configure_method(bound, EnableIAMEntityDetails=has_details)
            log_in(user, "-aws-include-entity")
            expect(logged_in_services("consul.token"), ["ops"])
            for other in bound[:-1], bound.replace("user", "role"), bound.replace("123", "124"):
                configure_method(other, EnableIAMEntityDetails=has_details)
                expect_in(log_in(user, "-aws-include-entity", code=1), f"IAM principal {bound} is not trusted")
