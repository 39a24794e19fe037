"""Collects the project's packages in .flotilla/build, so that the nodes need no package registry. Run by flotilla deploy.

There is one set of packages for each Python version and architecture. If the project cannot run on one of the versions,
the release also gets an interpreter of its own. The work is done by uv, because pip can only resolve dependencies for
the Python version that runs it.
"""

from __future__ import annotations

import argparse
import filecmp
import importlib.metadata
import os
import pathlib
import re
import shutil
import subprocess
import sys
import sysconfig

BUILD = pathlib.Path(".flotilla/build")
VENDOR = BUILD / "vendor"
CACHE = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache") / "flotilla"
LOCAL_VERSION, LOCAL_MACHINE = "%d.%d" % sys.version_info[:2], os.uname().machine


def run(*command: object) -> subprocess.CompletedProcess[str]:
    return subprocess.run([str(part) for part in command], capture_output=True, text=True, check=False)


def output_of(*command: object) -> str:
    done = run(*command)
    if done.returncode != 0:
        sys.exit(done.stderr)
    return done.stdout


def find_uv() -> str:
    """Returns the installed uv, or else installs it in the user's cache. It uses the same index as pip."""
    index = os.environ.get("PIP_INDEX_URL") or run(sys.executable, "-m", "pip", "config", "get", "global.index-url").stdout.strip()
    if index and "UV_INDEX_URL" not in os.environ:
        os.environ.setdefault("UV_DEFAULT_INDEX", index)
    uv = shutil.which("uv") or str(CACHE / "uv/bin/uv")
    if not os.path.exists(uv):
        if run(sys.executable, "-m", "venv", "--clear", CACHE / "uv").returncode != 0:
            sys.exit("Cannot create a virtual environment. Install python3-venv or uv on this machine, and deploy again.")
        output_of(CACHE / "uv/bin/python", "-m", "pip", "install", "--quiet", "uv")
    return uv


def read_pyproject() -> str:
    return pathlib.Path("pyproject.toml").read_text("utf-8") if os.path.exists("pyproject.toml") else ""


def oldest_minor_version() -> int:
    required = re.search(r"""^(?:requires-)?python\s*=\s*["'](?:[>~=]=|[~^])\s*3\.(\d+)""", read_pyproject(), re.M)
    return int(required[1]) if required else 0


def imported_packages() -> str:
    """Returns the installed packages that the project's files import or name in a string, as INSTALLED_APPS does."""
    sources = [path for path in pathlib.Path().rglob("*.py") if not any(part.startswith(".") for part in path.parts)]
    names = {name for path in sources
             for name in re.findall(r"""^\s*(?:import\s+|from\s+|["'](?=[\w.]+["'],))(\w+)""", path.read_text("utf-8", "replace"), re.M)}
    providers = getattr(importlib.metadata, "packages_distributions", dict)()
    packages = {package for name in names if not os.path.exists(name) for package in providers.get(name, [])}
    return "".join(f"{package}=={importlib.metadata.version(package)}\n" for package in sorted(packages))


def enter_environment() -> None:
    """Restarts in the project's virtual environment, which has the project's version of Python and its packages."""
    if sys.prefix != sys.base_prefix:
        return
    for marker in [*pathlib.Path().glob("*/pyvenv.cfg"), *pathlib.Path("..").glob("*venv/pyvenv.cfg")]:
        python = marker.parent.resolve() / "bin/python"
        if python.exists() and str(python) != sys.executable:
            os.execv(python, [python, *sys.argv])


def find_uv_lock() -> pathlib.Path | None:
    """Returns the project's lock file, or that of the workspace that the project is a member of."""
    here = pathlib.Path.cwd()
    for directory in [here, *here.parents]:
        if (directory / "uv.lock").exists():
            member = f'= "{here.relative_to(directory)}"'
            return directory / "uv.lock" if directory == here or member in (directory / "uv.lock").read_text("utf-8") else None
    return None


def find_requirements(uv: str) -> pathlib.Path:
    if lock := find_uv_lock():
        text = output_of(uv, "export", "--frozen", "--no-dev", "--no-emit-project", "--no-editable", "--no-header")
        # The paths of a workspace's other members start at the lock file.
        text = re.sub(r"^\.[^\s;]*", lambda path: (lock.parent / path[0]).resolve().as_uri(), text, flags=re.M)
    elif os.path.exists("poetry.lock") or (not os.path.exists("requirements.txt") and "[tool.poetry.dependencies]" in read_pyproject()):
        output_of(uv, "tool", "run", "--with", "poetry-plugin-export", "poetry", "export", "--without-hashes",
                  "--output", BUILD / "requirements.txt")
        return BUILD / "requirements.txt"
    elif os.path.exists("Pipfile.lock"):
        text = output_of(uv, "tool", "run", "pipenv", "requirements")
    elif os.path.exists("requirements.txt"):
        return pathlib.Path("requirements.txt")
    elif re.search(r"^dependencies\s*=", read_pyproject(), re.M):
        return pathlib.Path("pyproject.toml")
    elif sys.prefix != sys.base_prefix:
        print(f"There is no requirements.txt, so the packages of {sys.prefix} are used.")
        text = output_of(uv, "pip", "freeze", "--exclude-editable", "--python", sys.executable)
        text = re.sub(r"^(pip|setuptools|wheel)==.*\n", "", text, flags=re.M)  # the environment's own tools, which pip freeze omits too
    else:
        print("There is no requirements.txt, so the installed packages that the project imports are used.")
        text = imported_packages()
    (BUILD / "requirements.txt").write_text(text)
    return BUILD / "requirements.txt"


def install(uv: str, requirements: list[object], version: str, machine: str) -> str:
    """Returns an error message, or an empty string."""
    if int(version.split(".")[1]) < oldest_minor_version():
        return f"pyproject.toml requires Python 3.{oldest_minor_version()}"
    target = VENDOR / f"{version}-{machine}"
    done = run(uv, "pip", "install", "--quiet", "--python", sys.executable, "--python-version", version,
               "--python-platform", f"{machine}-manylinux_2_34", "--target", target, *requirements)
    if done.returncode != 0:
        shutil.rmtree(target, ignore_errors=True)
    return done.stderr if done.returncode != 0 else ""


def write_programs() -> None:
    """Writes the packages' programs for python.sh. The installed ones name this machine's interpreter."""
    programs = {"python": '#!/bin/sh\nexec python3 "$@"\n'}
    for package in importlib.metadata.distributions(path=[str(min(VENDOR.iterdir()))]):
        for entry in package.entry_points:
            if entry.group == "console_scripts" and re.fullmatch(r"\w[\w.-]*", entry.name):
                module, _, function = entry.value.split("[")[0].replace(" ", "").partition(":")
                programs[entry.name] = f"#!/usr/bin/env python3\nimport importlib, sys\nsys.exit(importlib.import_module({module!r}).{function}())\n"
    (BUILD / "bin").mkdir()
    for name, text in programs.items():
        (BUILD / "bin" / name).write_text(text)
        (BUILD / "bin" / name).chmod(0o755)


def is_same_tree(one: pathlib.Path, other: pathlib.Path) -> bool:
    if one.is_dir() and other.is_dir():
        names = sorted(os.listdir(one))
        return names == sorted(os.listdir(other)) and all(is_same_tree(one / name, other / name) for name in names)
    return one.is_file() and other.is_file() and filecmp.cmp(one, other, shallow=False)


def link_duplicates() -> None:
    """Most packages are the same in all sets, and are uploaded once. A package with binaries finds its libraries by its real path."""
    first, *others = sorted(VENDOR.iterdir())
    for package in [package for other in others for package in other.iterdir()]:
        if package.is_dir() and not any(package.rglob("*.so*")) and is_same_tree(package, first / package.name):
            shutil.rmtree(package)
            package.symlink_to(f"../{first.name}/{package.name}")


def bundle_python(uv: str, version: str, machine: str) -> bool:
    """Copies a portable build of Python into the release, or else this machine's own. uv verifies the download's checksum."""
    downloads = CACHE / "python"
    done = run(uv, "python", "install", "--no-bin", "--install-dir", downloads, f"cpython-{version}-linux-{machine}-gnu")
    portable = sorted(downloads.glob(f"cpython-{version}.*-linux-{machine}-gnu"))
    if not portable:
        print(f"{done.stderr}Warning: cannot download Python {version} for {machine}.")
        if (version, machine) != (LOCAL_VERSION, LOCAL_MACHINE):
            return False
        print("This machine's Python is used instead. It runs only on nodes that have its system libraries.")
    source, target = portable[-1] if portable else pathlib.Path(sys.base_prefix), VENDOR / f"python-{machine}"
    shutil.copytree(source / f"lib/python{version}" if portable else sysconfig.get_path("stdlib"), target / f"lib/python{version}",
                    ignore=shutil.ignore_patterns("site-packages", "test", "idlelib", "ensurepip", "config-*", "__pycache__"))
    for library in source.glob(f"lib/libpython{version}.so.*"):
        shutil.copy(library, target / "lib")
    (target / "bin").mkdir()
    shutil.copy(source / f"bin/python{version}", target / "bin/python3")
    return True


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("versions", nargs="+", help="the Python versions that the nodes may have")
    parser.add_argument("--with", dest="extra", nargs="*", default=[], help="packages to add to the project's own")
    options = parser.parse_args()
    on_nodes = re.findall(r"\bpython=(none|3\.\d+)", os.environ.get("FLOTILLA_RUNTIMES", ""))
    if "none" in on_nodes:
        sys.exit("A node has no python3, which starts the service. Install the package python3 on the nodes, and deploy again.")
    options.versions = list(dict.fromkeys([*options.versions, *on_nodes]))
    enter_environment()
    shutil.rmtree(BUILD, ignore_errors=True)
    VENDOR.mkdir(parents=True)
    uv = find_uv()
    requirements = ["--requirements", find_requirements(uv), *options.extra]
    own, incomplete = f"3.{max(sys.version_info.minor, oldest_minor_version())}", []
    for machine in os.environ.get("FLOTILLA_ARCHITECTURES", LOCAL_MACHINE).split():
        errors = {version: install(uv, requirements, version, machine) for version in dict.fromkeys([own, *options.versions])}
        usable = [version for version, error in errors.items() if not error]
        if not usable:
            sys.exit(f"{errors[own]}\nCannot install the project's packages for {machine}.")
        print(f"Collected the packages for Python {', '.join(sorted(usable))} on {machine}.")
        missing = [version for version in options.versions if errors[version]]
        if missing:
            incomplete.append((machine, usable[0], ", ".join(missing), errors[missing[0]].strip()))
    write_programs()
    link_duplicates()
    for machine, version, missing, error in incomplete:
        if bundle_python(uv, version, machine):
            print(f"The project cannot be installed for Python {missing}, so the release includes Python {version}.")
        elif set(on_nodes) & set(missing.split(", ")):
            sys.exit(f"{error}\nThe release would not run on the nodes, which have Python {', '.join(on_nodes)}. Install Python {version} on them.")
        else:
            print(f"{error}\nWarning: the release does not run on nodes with Python {missing}.")


if __name__ == "__main__":
    main()
