#!/usr/bin/env python3
"""What deploy prints about a failed start and about a canary. deploy_output_test.py PROGRAM [CASE...]."""

import json
import os
import pathlib
import pty
import re
import select
import subprocess
import sys
import time

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from fleet_rig import AT_ONCE, RUN, Fleet  # noqa: E402
from rig import check, die_with_parent, run_cases, wait_until  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
fleet = None


def command(name: str, **service) -> list:
    file = fleet.root / f"{name}.yaml"
    file.write_text(json.dumps({"name": name, **service}))
    return [PROGRAM, "deploy", file, "--addr", f"127.0.0.1:{fleet.any().http}", "--timeout", "60"]


def deploy(name: str, code: int, **service) -> str:
    done = subprocess.run(command(name, **service), capture_output=True, text=True, timeout=180)
    check(done.returncode == code, done)
    return done.stdout


def read_until(arguments: list, pattern: bytes, ends: tuple) -> None:
    shown, deadline = b"", time.monotonic() + 90
    with subprocess.Popen(arguments, stdout=ends[1], env={**os.environ, "TERM": "xterm"}, preexec_fn=die_with_parent) as running:
        os.close(ends[1])
        try:
            while not re.search(pattern, shown):
                check(time.monotonic() < deadline and select.select([ends[0]], [], [], 90)[0], shown)
                more = os.read(ends[0], 4096)
                check(more, shown)
                shown += more
        finally:
            running.kill()
            os.close(ends[0])


def a_failed_start_shows_its_output_once() -> None:
    out = deploy("crash", 1, run="echo first $$; echo second; exit 3", scale=2, rollout={"fail": {"restarts": 2}})
    check(out.count("first") == 1 and out.count("| second") == 1 and out.endswith("exited with code 3: second\n"), out)


def a_failure_names_its_error_without_colours() -> None:
    trace = r"""for i in $(seq 200); do echo "  File \"layer_$i.py\", line 1, in f"; done; printf '\033[31mKeyError\033[0m: KEY\n'; exit 1"""
    out = deploy("migration", 1, run="sleep 600", listen="none", release=trace)
    check(out.endswith("exited with code 1: KeyError: KEY\n") and "[31m" not in out and out.count("| KeyError: KEY") == 1, out)
    status = [PROGRAM, "status", "--addr", f"127.0.0.1:{fleet.any().http}"]
    out = wait_until("status lists the release", lambda: "of migration" in (text := subprocess.run(status, capture_output=True, text=True).stdout) and text)
    check("KeyError: KEY" in out and "layer_" not in out, out)


def an_instance_that_never_listens_shows_its_output_too() -> None:
    """On a slow machine, the process starts again before the release fails. It then prints another number."""
    out = deploy("silent", 1, run="echo waiting for db $$; exec sleep 600", health={"start": "2s"})
    quoted = re.findall(r"\| waiting for db \d+", out)
    check(0 < len(quoted) == len(set(quoted)) and "health.start" in out, out)


def a_waiting_deployment_shows_each_new_result_of_the_probe_once() -> None:
    probe = 'cd "$STATE_DIRECTORY"; echo >> tries; n=$(wc -l < tries); echo "try $n: status $((n < 6 ? 503 : 404))"; test $n -gt 9'
    out = deploy("late", 0, run="exec sleep 600", listen="none", health={"ready": {"run": probe + " || ! sleep 1", "timeout": "30s"}}, rollout=AT_ONCE)
    check(out.count("status 503") <= 1 and out.count("status 404") == 1, out)


def a_mistyped_reference_to_a_secret_gets_a_warning() -> None:
    mistyped = ["secrets:db", "Secret:db", "secret/db", " secret:db", "secret :db", "a:${secrets:db}@b", "${Secret:db}", "$secret:db", "${secret:db", "${{ secrets.DB }}"]
    plain = ["secret", "secrets/key.pem", "secretary:x", "${SECRET:default}", "my secret:x", "$${secret:db}"]
    env = {**{f"BAD_{i}": value for i, value in enumerate(mistyped)}, **{f"GOOD_{i}": value for i, value in enumerate(plain)}}

    def errors(flags: list[str], name: str = "typo", **keys: object) -> str:
        return subprocess.run([*command(name, run=RUN, rollout=AT_ONCE, **keys), *flags], capture_output=True, text=True, timeout=180).stderr

    for flags in ["--check"], []:
        warned = re.findall(r"env\.(\w+) resembles a reference to a secret", errors(flags, env=env))
        check(warned == [name for name in env if name.startswith("BAD")], warned)
        check('env.A is passed literally, because "expand_env"' in (text := errors(flags, "literal", env={"A": "${secret:db}"}, edition=2, expand_env=False)), text)
        check("a secret path must have" in (text := errors(flags, env={"A": "secret: db"})), text)


def a_canary_shows_its_time_and_what_it_waits_for() -> None:
    out = deploy("web", 0, run=RUN, route=["/web/*", "/other"], rollout=AT_ONCE)
    check(out.splitlines()[-1].startswith(f"web: http://127.0.0.1:{fleet.any().gateway}/web/ (") and "/other" not in out, out)
    read_until(command("web", run=RUN, rollout={"steps": "5% for 1h", "healthy": "0s"}),
               rb"step 1 of 1 at 5%: \[-{20}\] \w+ left\r\033\[K", pty.openpty())
    read_until(command("web", run=RUN, rollout={"steps": "5% for 100ms", "healthy": "0s", "hold_max": "1h"}),
               rb"\n  step 1 of 1 at 5%: waiting for 50 requests; without them, continues in 5\w+\n", os.pipe())


CASES = [a_failed_start_shows_its_output_once, a_failure_names_its_error_without_colours, an_instance_that_never_listens_shows_its_output_too,
         a_waiting_deployment_shows_each_new_result_of_the_probe_once, a_mistyped_reference_to_a_secret_gets_a_warning,
         a_canary_shows_its_time_and_what_it_waits_for]

if __name__ == "__main__":
    with Fleet(sys.argv[1], 1) as fleet:
        sys.exit(run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]]))
