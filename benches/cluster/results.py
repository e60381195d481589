#!/usr/bin/env python3
"""Measures the tables of benches/RESULTS.md and of the log's README again. CONTRIBUTING.md lists what must be installed.

A measured section ends with a block of scripts from this folder and their output. This runs the scripts, and replaces the output.
Without --sections, it leaves out those with a command that is marked `# long`.
A page is saved after each section. A section that fails stays as it was, the others are still measured, and the status is 1.
"""

import argparse
import os
import platform
import re
import shlex
import signal
import subprocess
import sys
import time
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PAGES = [ROOT / "benches/RESULTS.md", ROOT / "crates/wal/README.md"]
SECTION = re.compile(r"^##+ (?P<title>[^\n]+)\n(?:(?!^##).)*?^```sh\n(?P<commands>benches/.*?)^```\n(?P<output>.*?)(?=^\n##|\Z)", re.M | re.S)


def sections(page: str) -> dict[str, re.Match[str]]:
    """By the anchor of their heading."""
    return {found["title"].lower().replace(" ", "-"): found for found in SECTION.finditer(page)}


def tables_of(command: str, folders: dict[str, Path]) -> str:
    """Runs a command with `folders` in place of the words that stand for them."""
    script, *words = shlex.split(command, comments=True)
    arguments = [sys.executable, str(ROOT / script), *(str(folders.get(word, word)) for word in words)]
    with subprocess.Popen(arguments, cwd=ROOT, stdout=subprocess.PIPE, text=True) as process:
        try:
            output, _ = process.communicate()
        finally:
            # After an interruption, this lets the script stop its servers.
            process.terminate()
    if process.returncode:
        raise subprocess.CalledProcessError(process.returncode, command, output)
    return re.sub(r"\n## \w+\n", "", output)


def origin(binaries: Path) -> str:
    """Sections can be measured with different releases and machines, so each names its own."""
    release = subprocess.check_output([binaries / "replica", "--version"], text=True).split()[1]
    models = re.findall(r"^model name\s*: (.*)", Path("/proc/cpuinfo").read_text(), re.M)
    return f"Measured with Quorate {release} on {os.cpu_count()} cores of {models[0] if models else platform.machine()}."


def measure(path: Path, name: str, folders: dict[str, Path]) -> None:
    tables = "".join(tables_of(command, folders) for command in sections(path.read_text())[name]["commands"].splitlines())
    page = path.read_text()
    start, end = sections(page)[name].span("output")
    path.write_text(f"{page[:start]}\n{origin(folders['target/release'])}\n\n{tables.strip()}\n{page[end:]}")
    print(tables)


def main() -> None:
    found = [(path, name, section) for path in PAGES for name, section in sections(path.read_text()).items()]
    paths, known = {name: path for path, name, _ in found}, {name: section for _, name, section in found}
    if not known or len(known) < len(found):
        sys.exit("the pages need sections with commands, and no two of these may have the same heading")
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("binaries", type=Path, help="the folder with replica and kvctl, such as target/release")
    parser.add_argument("--redis", type=Path, help="the folder with redis-server and redis-benchmark; default: look in PATH")
    parser.add_argument("--cassandra", type=Path, help="the folder with the packages of Cassandra: see benches/peers/README.md")
    parser.add_argument("--earlier", type=Path, help="the folder with replica and kvctl of 0.8.0")
    usual = [name for name, section in known.items() if "# long" not in section["commands"]]
    parser.add_argument("--sections", nargs="+", choices=list(known), default=usual, help="default: all but the long ones")
    options = parser.parse_args()
    for folder in (options.binaries, options.redis, options.cassandra, options.earlier):
        if folder and not folder.is_dir():
            parser.error(f"{folder} is not a folder")
    folders = {"target/release": options.binaries.resolve()}
    for word, folder in [("CASSANDRA", options.cassandra), ("EARLIER", options.earlier)]:
        if folder:
            folders[word] = folder.resolve()
        elif needing := [name for name in options.sections if word in known[name]["commands"]]:
            parser.error(f"--{word.lower()} is needed for {', '.join(needing)}")
    if options.redis:
        os.environ["PATH"] = f"{options.redis.resolve()}:{os.environ['PATH']}"
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: sys.exit("interrupted; the sections that were finished are saved"))
    failed = []
    for name in options.sections:
        print(f"=== {name}", flush=True)
        began = time.monotonic()
        try:
            measure(paths[name], name, folders)
        except subprocess.CalledProcessError as error:
            print(f"{error.output}\n=== {name} FAILED: {error}", file=sys.stderr)
            failed.append(name)
        print(f"=== {name} took {time.monotonic() - began:.0f} s", flush=True)
    if failed:
        sys.exit(f"These sections failed, and still have their earlier figures: --sections {' '.join(failed)}")


if __name__ == "__main__":
    main()
