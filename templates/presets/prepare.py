"""Collects the project's packages in .flotilla/build, so that the nodes need no package registry. Run by flotilla deploy.

There is one set of packages for each Python version and architecture. If the project cannot run on the nodes' version,
the release gets an interpreter of its own instead. The work is done by uv, because pip can only resolve dependencies for
the Python version that runs it.
"""

from __future__ import annotations

import argparse
import filecmp
import importlib.metadata
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import urllib.parse

BUILD = pathlib.Path(".flotilla/build")
VENDOR = BUILD / "vendor"
CACHE = pathlib.Path(os.environ.get("XDG_CACHE_HOME") or pathlib.Path.home() / ".cache") / "flotilla"
LOCAL_VERSION, LOCAL_MACHINE = "%d.%d" % sys.version_info[:2], os.uname().machine
SPARE_SET_BYTES_MAX = 150 << 20  # Larger projects get packages only for the Python versions that the nodes have now.
# These come from "pip freeze" on Windows or Ubuntu, and cannot be installed.
FOREIGN_PACKAGES = ["pywin32", "pypiwin32", "pywinpty", "windows-curses", "twisted-iocpsupport", "pkg[-_]resources"]
# Releases of these packages before the given one can be installed for any Python, but may fail after this minor version.
LAST_PYTHON_OF_PACKAGES = [("django", (4, 1), 11), ("django", (5, 2), 12), ("flask", (2, 3, 3), 11), ("werkzeug", (2, 3, 5), 11),
                           ("sqlalchemy", (2, 0, 41), 12), ("pydantic", (2,), 12)]
LAST_PYTHON_OF_MODULES = {"distutils": 11, "imp": 11, "cgi": 12, "crypt": 12, "imghdr": 12, "pipes": 12}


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


def read(path: str | pathlib.Path) -> str:
    """Returns no text for a missing file. PowerShell saves the output of "pip freeze" as UTF-16."""
    data = pathlib.Path(path).read_bytes() if os.path.isfile(path) else b""
    encoding = "utf-16" if data[:2] in (b"\xff\xfe", b"\xfe\xff") else "utf-8-sig"
    return "".join(f"{line}\n" for line in data.decode(encoding, "replace").splitlines())


def section(text: str, name: str) -> str:
    found = re.search(rf"^\[{re.escape(name)}].*\n((?:(?!\[).*\n)*)", text, re.M)
    return found[1] if found else ""


def minor(version: str) -> int:
    return int(version.split(".")[1])


def oldest_version() -> str:
    required = re.search(r"""^(?:requires-)?python\s*=\s*["'](?:<[^,"']*,\s*)?(?:[>~=]=|[~^])?\s*(3\.\d+)""", read("pyproject.toml"), re.M)
    return required[1] if required else "3.0"


def pinned_version() -> str:
    """Returns the version that the project is developed with, or else the oldest one that it allows."""
    here = pathlib.Path.cwd()
    for directory in [here, *here.parents]:
        text = read(directory / ".python-version") + read(directory / "runtime.txt") + section(read(directory / "Pipfile"), "requires")
        if pin := re.search(r"""^(?:c?python[-@]|python_\w*version\s*=\s*["'])?(3\.\d+)""", text, re.M):
            return max(pin[1], oldest_version(), key=minor)
        if (directory / ".git").exists() or (directory / "flotilla.yaml").exists():
            break
    return oldest_version()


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


def read_requirements(path: pathlib.Path) -> str:
    """Returns the text of a requirements file, with that of the files that it includes."""
    if not path.is_file():
        sys.exit(f"The requirements file {path} does not exist.")
    text = re.sub(r"^(?:-c|--constraint)[ =]*([^\s:]+)(?!\S)", lambda line: f"-c {(path.parent / line[1]).resolve().as_uri()}", read(path), flags=re.M)
    return re.sub(r"^(?:-r|--requirement)[ =]*([^\s:]+)(?!\S)", lambda line: read_requirements(path.parent / line[1]), text, flags=re.M)


def read_pdm_lock() -> str:
    """Returns the packages of the default group. PDM itself is not needed for that."""
    lines = []
    for package in read("pdm.lock").split("[[package]]")[1:]:
        fields = {key: json.loads(value) for key, value in re.findall(r'^(\w+) = (".*")$', package, re.M)}
        groups = re.search(r"^groups = \[[^]]*", package, re.M)
        source = (f"git+{fields['git']}@{fields['revision']}" if "git" in fields else
                  pathlib.Path(fields["path"]).resolve().as_uri() if "path" in fields else fields.get("url"))
        source = source and source + (f"#subdirectory={fields['subdirectory']}" if "subdirectory" in fields else "")
        if not groups or '"default"' in groups[0]:
            lines.append(fields["name"] + (f" @ {source}" if source else f"=={fields['version']}") + (f" ; {fields['marker']}" if "marker" in fields else ""))
    return "".join(f"{line}\n" for line in dict.fromkeys(lines))


def find_requirements(uv: str) -> str:
    """Returns the production packages in the format of requirements.txt. A lock file comes before all other files."""
    pyproject = read("pyproject.toml")
    files = [path for pattern in ("requirements.lock", "requirements/prod*.txt", "requirements[-_.]prod*.txt", "requirements.txt",
                                  "requirements/base.txt", "requirements/common.txt") for path in sorted(pathlib.Path().glob(pattern))]
    if lock := find_uv_lock():
        text = output_of(uv, "export", "--frozen", "--no-dev", "--no-emit-project", "--no-editable", "--no-header")
        # The paths of a workspace's other members start at the lock file.
        return re.sub(r"^\.[^\s;]*", lambda path: (lock.parent / path[0]).resolve().as_uri(), text, flags=re.M)
    if os.path.exists("poetry.lock") or (not files and "[tool.poetry.dependencies]" in pyproject):
        output_of(uv, "tool", "run", "--with", "poetry-plugin-export", "poetry", "export", "--without-hashes",
                  "--output", BUILD / "requirements.txt")
        return read(BUILD / "requirements.txt")
    if os.path.exists("pdm.lock"):
        return read_pdm_lock()
    if os.path.exists("Pipfile.lock"):
        return output_of(uv, "tool", "run", "pipenv", "requirements")
    if files:
        # A file for production may list only what it adds to requirements.txt.
        is_addition = files[0].match("requirements?prod*") and os.path.exists("requirements.txt")
        return read_requirements(files[0]) + (read_requirements(pathlib.Path("requirements.txt")) if is_addition else "")
    if packages := section(read("Pipfile"), "packages"):
        entries = re.findall(r"""^["']?([\w.-]+)["']?\s*=(?:.*?extras\s*=\s*(\[.*?]))?""", packages, re.M)
        versions = dict(re.findall(r"""^["']?([\w.-]+)["']?\s*=(?:.*version\s*=)?\s*["']([<>=~!][^"']*)""", packages, re.M))
        return "".join(name + re.sub("[\"']", "", extras) + versions.get(name, "") + "\n" for name, extras in entries)
    if re.search(r"^dependencies\s*=", pyproject, re.M) or "install_requires" in read("setup.py") + read("setup.cfg"):
        source = "pyproject.toml" if section(pyproject, "project") else "setup.py" if os.path.exists("setup.py") else "setup.cfg"
        return output_of(uv, "pip", "compile", "--quiet", "--universal", "--no-header", "--python", sys.executable, "--python-version",
                         max(oldest_version(), "3.11", key=minor), source)
    if sys.prefix != sys.base_prefix:
        print(f"There is no requirements.txt, so the packages of {sys.prefix} are used.")
        text = output_of(uv, "pip", "freeze", "--exclude-editable", "--python", sys.executable)
        return re.sub(r"^(pip|setuptools|wheel)==.*\n", "", text, flags=re.M)  # the environment's own tools, which pip freeze omits too
    print("There is no requirements.txt, so the installed packages that the project imports are used.")
    return imported_packages()


def make_portable(text: str, omitted: list[str]) -> str:
    """Returns requirements that need no file of this machine. PostgreSQL's drivers get the builds that include libpq."""
    text = re.sub(r"^(-e|--editable)[ =]+", "", text.replace("\\\n", " "), flags=re.M)
    text = re.sub(rf"^({'|'.join(FOREIGN_PACKAGES + omitted)})(?![\w.-]).*", "", text, flags=re.M | re.I)
    # In a Conda environment, "pip freeze" names the directories in which the packages were built.
    text = re.sub(r"^([\w.-]+) @ file://(/\S+)", lambda line: line[0] if os.path.exists(urllib.parse.unquote(line[2].split("#")[0])) else line[1], text, flags=re.M)
    text = re.sub(r"^psycopg2(?![\w.-])(.*?)(--hash.*)?$", r"psycopg2-binary\1", text, flags=re.M | re.I)
    text = re.sub(r"^psycopg[-_]c(?![\w.-]).*", "", text, flags=re.M | re.I)
    return re.sub(r"^psycopg(?![\w.-])(?:\[(.*?)])?", lambda line: f"psycopg[binary{',pool' * ('pool' in (line[1] or ''))}]", text, flags=re.M | re.I)


def list_sources() -> list[pathlib.Path]:
    """Returns the files in the first levels of the project, except for those of tools and tests."""
    return [path for pattern in ("*.py", "*/*.py", "*/*/*.py") for path in pathlib.Path().glob(pattern)
            if not re.search(r"(^|/)(\.|setup|_?test|docs?/|scripts/|versioneer)", str(path))]


def find_last_python(packages: pathlib.Path) -> tuple[int, str]:
    """Returns the last minor version of Python on which the project and these packages run, and the reason."""
    limits = [(sys.maxsize, "")]
    for name, fixed, last in LAST_PYTHON_OF_PACKAGES:
        for package in importlib.metadata.distributions(name=name, path=[str(packages)]):
            if tuple(map(int, re.findall(r"\d+", package.version))) < fixed:
                limits.append((last, f"{name} {package.version}"))
    names = "|".join(name for name in LAST_PYTHON_OF_MODULES
                     if not any((place / file).exists() for place in (packages, pathlib.Path(), pathlib.Path("src")) for file in (name, f"{name}.py")))
    for path in [*list_sources(), *packages.glob("*.py"), *packages.glob("*/*.py")] if names else []:
        for name in re.findall(rf"^(?:from|import) (?:\w+, *)*({names})\b", read(path), re.M):
            # Many packages have a module for their own build, which nothing imports later.
            if packages not in path.parents or name not in ("distutils", "imp"):
                limits.append((LAST_PYTHON_OF_MODULES[name], f"the import of {name} in {path.relative_to(packages) if packages in path.parents else path}"))
    return min(limits)


def install(uv: str, extra: list[str], version: str, machine: str, python: object = sys.executable) -> str:
    """Returns an error message, or an empty string. `python` builds the packages that have no wheel."""
    if minor(version) < minor(oldest_version()):
        return f"pyproject.toml requires Python {oldest_version()}."
    target = VENDOR / f"{version}-{machine}"
    target.mkdir(exist_ok=True)
    command = [uv, "pip", "install", "--quiet", "--python", python, "--python-version", version, "--python-platform",
               f"{machine}-manylinux_2_34", "--target", target]
    requirements = ["--requirements", BUILD / "requirements.txt", *extra]
    done = first = run(*command, *requirements)
    # A file that pins every package is a lock file. It is obeyed even if one package asks for another version of the next.
    if "No solution" in done.stderr and all("==" in line for line in re.findall(r"^\w.*", read(BUILD / "requirements.txt"), re.M)):
        done = run(*command, *requirements, "--overrides", BUILD / "requirements.txt")
        if done.returncode == 0:
            print(f"Warning: the pinned versions contradict each other, and are installed as they are.\n{first.stderr.strip()}")
    # Older packages expect pkg_resources, which every virtual environment once had, and which setuptools has dropped.
    if done.returncode == 0 and not (target / "pkg_resources").exists() and any(
            re.search(r"^(import|from) pkg_resources\b", read(path), re.M) for path in [*list_sources(), *target.glob("*/*.py")] if path.parent.name != "setuptools"):
        done = run(*command, "setuptools<81")
    if (target / "gunicorn").is_dir() and not (target / "gunicorn/__main__.py").exists():  # before version 20.1
        (target / "gunicorn/__main__.py").write_text("from gunicorn.app.wsgiapp import run\nrun()\n")
    if done.returncode != 0:
        shutil.rmtree(target)
    return (done.stderr.strip() or "uv failed.") if done.returncode != 0 else ""


def describe_project() -> None:
    """The project runs from its sources, but may look up its own version or start its own programs."""
    pyproject = read("pyproject.toml")
    fields, scripts = (dict(re.findall(r"""^([\w.-]+)\s*=\s*["']([\w.:+-]+)["']""", section(pyproject, f"project{part}") or
                                       section(pyproject, f"tool.poetry{part}"), re.M)) for part in ("", ".scripts"))
    if "name" not in fields:
        setup = section(read("setup.cfg"), "metadata") + read("setup.py").rpartition("setup(")[2].replace(",", "\n")
        fields = dict(re.findall(r"""^\s*(name|version(?=\W*\d))\s*=\s*["']?([\w.+-]+)["']?\)?$""", setup, re.M)[::-1])
    name, version = re.sub(r"[.-]", "_", fields.get("name", "")), fields.get("version", "0")
    for packages in VENDOR.glob("3.*"):
        if name and not any(importlib.metadata.distributions(name=name, path=[str(packages)])):
            info = packages / f"{name}-{version}.dist-info"
            info.mkdir()
            (info / "METADATA").write_text(f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n")
            (info / "entry_points.txt").write_text("[console_scripts]\n" + "".join(f"{key} = {value}\n" for key, value in scripts.items()))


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
    first, *others = sorted(VENDOR.glob("3.*"))
    for package in [package for other in others for package in other.iterdir()]:
        if package.is_dir() and not any(package.rglob("*.so*")) and is_same_tree(package, first / package.name):
            shutil.rmtree(package)
            package.symlink_to(f"../{first.name}/{package.name}")


def find_python(uv: str, version: str, machine: str) -> pathlib.Path | None:
    """Returns the prefix of a portable build of Python, or else of an installed one. uv verifies the download's checksum."""
    downloads = CACHE / "python"
    run(uv, "python", "install", "--no-bin", "--install-dir", downloads, f"cpython-{version}-linux-{machine}-gnu")
    if portable := sorted(downloads.glob(f"cpython-{version}.*-linux-{machine}-gnu")):
        return portable[-1]
    python = sys.executable if version == LOCAL_VERSION else run(uv, "python", "find", "--no-project", "--system", version).stdout.strip()
    if not python or machine != LOCAL_MACHINE:
        print(f"Python {version} for {machine} cannot be downloaded, and is not installed on this machine.")
        return None
    print(f"Warning: Python {version} cannot be downloaded, so {python} is used. It runs only on nodes that have its system libraries.")
    return pathlib.Path(output_of(python, "-I", "-c", "import sys; print(sys.base_prefix)").strip())


def bundle_python(prefix: pathlib.Path, version: str, machine: str) -> None:
    """Copies the interpreter into the release, with the libraries that it has in its own prefix."""
    target, python = VENDOR / f"python-{machine}", prefix / f"bin/python{version}"
    standard_library = next(prefix.glob(f"lib*/python{version}/os.py")).parent
    shutil.copytree(standard_library, target / standard_library.relative_to(prefix), ignore_dangling_symlinks=True,
                    ignore=shutil.ignore_patterns("site-packages", "test", "idlelib", "ensurepip", "config-*", "__pycache__", "_tkinter*"))
    modules = [path for path in standard_library.glob("lib-dynload/*.so") if not path.name.startswith("_tkinter")]
    loaded = {pathlib.Path(os.path.normpath(path)) for path in re.findall(r"=> (/\S+)", run("ldd", python, *modules).stdout)}
    (target / "lib").mkdir(exist_ok=True)
    for library in {*prefix.glob(f"lib*/libpython{version}.so.*"), *(path for path in loaded if prefix != pathlib.Path("/usr") and prefix in path.parents)}:
        shutil.copy(library, target / "lib")
    (target / "bin").mkdir()
    shutil.copy(python, target / "bin/python3")


def supply_python(uv: str, extra: list[str], versions: list[str], machine: str) -> bool:
    """Adds the first of the versions that the packages can be installed for to the release."""
    for version in dict.fromkeys(versions):
        prefix = find_python(uv, version, machine) if minor(version) >= max(9, minor(oldest_version())) else None
        if prefix is None:
            continue
        if error := install(uv, extra, version, machine, prefix / f"bin/python{version}" if machine == LOCAL_MACHINE else sys.executable):
            print(f"The packages cannot be installed for Python {version}: {error}")
            continue
        bundle_python(prefix, version, machine)
        print(f"The project needs another version than a node may have, so the release includes Python {version} for {machine}.")
        return True
    return False


def collect(uv: str, extra: list[str], listed: list[str], on_nodes: list[str], machine: str) -> None:
    needed, pinned = on_nodes or listed, pinned_version()
    is_newer = minor(pinned) > min(map(minor, needed))
    if is_newer and supply_python(uv, extra, [pinned], machine):
        return
    errors = {version: error for version in needed if (error := install(uv, extra, version, machine))}
    if errors:
        version, error = next(iter(errors.items()))
        others = [*([] if is_newer else [pinned]), LOCAL_VERSION, *listed, "3.10", "3.9"]
        if re.search("not found in the package registry|the start of a requirement|Couldn't parse requirement", error):
            sys.exit(f"{error}\nCannot install the project's packages. Correct the requirements, and deploy again.")
        if supply_python(uv, extra, [other for other in others if other not in errors or other != LOCAL_VERSION], machine):
            return
        if on_nodes or len(errors) == len(needed):
            sys.exit(f"{error}\nThe project cannot be installed for Python {version} on {machine}, and no other version can be included. "
                     "Install the project's version of Python on this machine or on the nodes, and deploy again.")
        print(f"{error}\nWarning: the release does not run on nodes with Python {', '.join(errors)}.")
    usable = [version for version in needed if version not in errors]
    last, reason = find_last_python(VENDOR / f"{usable[0]}-{machine}")
    if too_new := [version for version in usable if minor(version) > last]:
        print(f"Python {too_new[0]} may be too new for {reason}.")
        if supply_python(uv, extra, [f"3.{older}" for older in range(last, 9, -1)], machine):
            for version in too_new:
                shutil.rmtree(VENDOR / f"{version}-{machine}")
            return
        print(f"Warning: if the project fails, upgrade that, or install Python 3.{last} on this machine and deploy again.")
    if minor(pinned) > min(map(minor, usable)):
        print(f"Warning: the project names Python {pinned}, but may run on Python {min(usable, key=minor)}.")
    if sum(path.lstat().st_size for path in (VENDOR / f"{usable[0]}-{machine}").rglob("*")) <= SPARE_SET_BYTES_MAX:
        usable += [version for version in listed if version not in needed and minor(version) <= last and not install(uv, extra, version, machine)]
    print(f"Collected the packages for Python {', '.join(sorted(usable))} on {machine}.")


def main() -> None:
    parser = argparse.ArgumentParser()
    parser.add_argument("versions", nargs="+", help="the Python versions that the nodes may have")
    parser.add_argument("--with", dest="extra", nargs="*", default=[], help="packages to add to the project's own")
    parser.add_argument("--without", nargs="*", default=[], help="packages of the project to leave out")
    options = parser.parse_args()
    on_nodes = re.findall(r"\bpython=(none|3\.\d+)", os.environ.get("FLOTILLA_RUNTIMES", ""))
    if "none" in on_nodes:
        sys.exit("A node has no python3, which starts the service. Install the package python3 on the nodes, and deploy again.")
    enter_environment()
    shutil.rmtree(BUILD, ignore_errors=True)
    VENDOR.mkdir(parents=True)
    uv = find_uv()
    (BUILD / "requirements.txt").write_text(make_portable(find_requirements(uv), options.without), "utf-8")
    for machine in os.environ.get("FLOTILLA_ARCHITECTURES", LOCAL_MACHINE).split():
        collect(uv, options.extra, options.versions, on_nodes, machine)
    describe_project()
    write_programs()
    link_duplicates()


if __name__ == "__main__":
    main()
