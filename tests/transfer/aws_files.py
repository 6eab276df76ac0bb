# SPDX-License-Identifier: BSD-3-Clause
"""Draw AWS's two files and variables, and compare what Capstan and botocore make of them:

    aws_files.py S3_SETTINGS FIRST COUNT

Both name the same URL, region, keys, certificates and attempts, or both refuse. Neither
sends a request. botocore before 1.31 knows no configured endpoints, so none are drawn for it.
"""
import os
import random
import subprocess
import sys
import tempfile
from typing import Any, Optional

import botocore
import botocore.loaders
import botocore.session

HAS_ENDPOINTS = tuple(map(int, botocore.__version__.split(".")[:2])) >= (1, 31)
PROFILES = ["default", "default", "work", "a b"]
HOSTS = ["http://127.0.0.1:9", "http://store.invalid:9/", "https://store.invalid",
         "https://other.invalid/below"]
loader = botocore.loaders.create_loader()


class Unsent(Exception):
    pass


class Draw(random.Random):
    def maybe(self, percent: int) -> bool:
        return self.randrange(100) < percent

    def word(self, start: str) -> str:
        return f"{start}{self.randrange(1000)}"

    def secret(self) -> str:
        return self.word("s") + self.choice(["", "=", "/+x", " # x", ";y", ":z", "%(a)s", "'q'"])

    def settings(self) -> list[tuple[str, Any]]:
        keys = '{"Version": 1, "AccessKeyId": "%s", "SecretAccessKey": "p"}' % self.word("P")
        rows: list[tuple[int, str, Any]] = [
            (50, "region", self.choice(["eu-west-1", "us-west-2", "cn-north-1"])),
            (20, "ca_bundle", self.word("/ca ")), (20, "max_attempts", self.randint(1, 9)),
            (15, "credential_process", f"/bin/echo '{keys}'"),
            (20, "aws_session_token", self.word("t")), (5, "aws_security_token", self.word("u")),
            (20, "output", "json"), (10, "sts", [("region", "nested")]),
            (30, "s3", [("addressing_style", self.choice(["path", "virtual", "auto"])),
                        ("addressing_style_x", "path"), ("aws_access_key_id", "nested")])]
        if self.maybe(70):
            rows += [(98, "aws_access_key_id", self.word("K")),
                     (98, "aws_secret_access_key", self.secret())]
        if HAS_ENDPOINTS:
            rows += [(50, "endpoint_url", self.choice(HOSTS)),
                     (20, "services", self.choice(["own", "own", "own", "a b", "none"])),
                     (5, "ignore_configured_endpoint_urls", self.choice(["True", "false"]))]
        drawn = [(name, value) for percent, name, value in rows if self.maybe(percent)]
        self.shuffle(drawn)
        return drawn

    def section(self, header: str, settings: list[tuple[str, Any]]) -> list[str]:
        lines = [f"[{header}]" + self.choice(["", "", " ", " # note"])]
        indent = self.choice(["", "", "", "  ", "\t"])
        for name, value in settings:
            name = name.upper() if self.maybe(5) else name
            sign = self.choice([" = ", " = ", "=", ": ", "\t=  "])
            if isinstance(value, list):
                lines.append(indent + name + sign)
                for inner, text in value:
                    lines += [""] * self.maybe(10) + [f"{indent}    {inner} = {text}"]
            else:
                lines.append(f"{indent}{name}{sign}{value}" + " " * self.maybe(10))
            if self.maybe(15):
                lines.append(self.choice(["", "# region = no", "   ; [default]", " "]))
        return lines

    def header(self, kind: str, name: str) -> str:
        return self.choice([f'{kind} "{name}"', f"{kind}  '{name}' ", f"{kind} {name}",
                            kind + " " + name.replace(" ", "\\ "), f"{kind}s {name}"])

    def file(self, is_config: bool) -> str:
        sections = []
        for name in ["default", "work", "a b", "DEFAULT"]:
            for is_first in True, False:
                is_plain = self.maybe(90) == (not is_config or name.lower() == "default")
                if self.maybe(2 if not is_first else 10 if name == "DEFAULT" else 75):
                    sections.append(self.section(
                        name if is_plain else self.header("profile", name), self.settings()))
        for name in ["own", "a b"] if is_config else []:
            sections.append(self.section(self.header("services", name), [
                (self.choice(["s3", "s3", "sqs"]), [("endpoint_url", self.choice(HOSTS))])]))
        self.shuffle(sections)
        lines = [line for section in sections for line in section]
        if self.maybe(6):
            lines.insert(self.randint(0, len(lines)),
                         self.choice(["words", "[open", "= 1", "[]", "output = text"]))
        return self.choice(["\n", "\n", "\r\n", "\r"]).join(lines) + "\n" * self.maybe(80)

    def variables(self) -> dict[str, str]:
        rows = [(60, self.choice(["AWS_PROFILE", "AWS_DEFAULT_PROFILE"]), self.choice(PROFILES)),
                (15, "AWS_DEFAULT_REGION", "ap-south-1"), (10, "AWS_CA_BUNDLE", "/variable"),
                (10, "AWS_MAX_ATTEMPTS", "12"), (20, "AWS_SESSION_TOKEN", "T"),
                (5, "AWS_SECURITY_TOKEN", "U"),
                (20, "AWS_CONFIG_FILE",
                 self.choice(["~/.aws/config", "$HOME/.aws/config", "${HOME}/.aws/credentials"])),
                (5, "AWS_SHARED_CREDENTIALS_FILE", self.choice(["/dev/null", "$NONE/x", "~"]))]
        if self.maybe(15):
            rows += [(100, "AWS_ACCESS_KEY_ID", "E"), (95, "AWS_SECRET_ACCESS_KEY", "e")]
        if HAS_ENDPOINTS:
            rows += [(10, name, self.choice(HOSTS))
                     for name in ["AWS_ENDPOINT_URL", "AWS_ENDPOINT_URL_S3"]]
        return {name: value for percent, name, value in rows if self.maybe(percent)}


class NoVerdict(Exception):
    """A stray line has left `s3 =` without settings, at which botocore crashes."""


def stop(request: Any, **_: Any) -> None:
    raise Unsent(request.url)


def of_botocore(bucket: str) -> Optional[list[str]]:
    try:
        session = botocore.session.Session()
        session.register_component("data_loader", loader)
        for provider in "iam-role", "container-role", "boto-config":
            session.get_component("credential_provider").remove(provider)
        keys = session.get_credentials()
        if keys is None:
            return None
        region = session.get_config_variable("region") or "us-east-1"
        if isinstance(session.get_scoped_config().get("s3"), str):
            raise NoVerdict
        client = session.create_client("s3", region_name=region)
        client.meta.events.register_first("request-created", stop)
        client.head_object(Bucket=bucket, Key="key")
    except Unsent as url:
        # botocore puts a bucket with dots before an address too, which gives no host.
        where = str(url).replace("with.dots.127.0.0.1:9", "127.0.0.1:9/with.dots")
        return [where.replace("s3.amazonaws", "s3.us-east-1.amazonaws"), region,
                keys.access_key, keys.secret_key, keys.token or "",
                session.get_config_variable("ca_bundle") or "",
                str(session.get_config_variable("max_attempts") or 0)]
    except botocore.exceptions.BotoCoreError:
        return None
    raise AssertionError("a request was sent")


def compare(program: str, seed: int, home: str) -> bool:
    draw = Draw(seed)
    texts = {"config": draw.file(True), "credentials": draw.file(False)}
    for name, text in texts.items():
        with open(f"{home}/.aws/{name}", "w", newline="") as file:
            file.write(text)
    variables = draw.variables()
    for name in [name for name in os.environ if name.startswith("AWS_")]:
        del os.environ[name]
    os.environ.update(variables, HOME=home, AWS_EC2_METADATA_DISABLED="true")
    bucket = draw.choice(["bucket", "bucket", "with.dots", "Old_Name"])
    try:
        theirs = of_botocore(bucket)
    except NoVerdict:
        print(f"seed {seed}: {NoVerdict.__doc__}")
        return False
    for name, text in texts.items():  # botocore refuses a byte order mark
        if draw.maybe(20):
            with open(f"{home}/.aws/{name}", "w", newline="", encoding="utf-8-sig") as file:
                file.write(text)
    done = subprocess.run([program, bucket], stdout=subprocess.PIPE, text=True)
    ours = done.stdout.splitlines() if done.returncode != 1 else None
    if ours != theirs:
        sys.exit(f"seed {seed}: {variables}\n{texts}\nbotocore: {theirs}\nours: {done.stdout!r}")
    return ours is not None


def main(program: str, first: int, count: int) -> None:
    with tempfile.TemporaryDirectory() as home:
        os.mkdir(f"{home}/.aws")
        read = sum(compare(program, seed, home) for seed in range(first, first + count))
    print(f"botocore {botocore.__version__}, seeds {first} to {first + count - 1}: "
          f"{read} read alike, {count - read} refused by both, or named above")
    assert read >= count // 3


main(sys.argv[1], int(sys.argv[2]), int(sys.argv[3]))
