"""Builds small container images from this machine's files, as OCI image layouts. Python's standard library only.

    image = images.write(directory, [images.busybox(), images.Layer().file("/www/index.html", "hello")], Cmd=["httpd", "-f"])

`image.reference` is the value for `image:` in a service file. Equal input gives equal digests.
Source: the OCI image format specification 1.0 (image-layout.md, manifest.md, config.md, layer.md).
"""

import functools
import gzip
import hashlib
import io
import json
import os
import pathlib
import platform
import re
import shutil
import subprocess
import tarfile
import types

import rig

ARCHITECTURE = {"x86_64": "amd64", "aarch64": "arm64"}.get(platform.machine(), platform.machine())
MEDIA = "application/vnd.oci.image."
PATH = "PATH=/usr/local/bin:/usr/bin:/bin"


class Layer:
    """One layer's archive. Every method returns the layer. Keywords such as mode, uid and gid are those of tarfile.TarInfo."""

    def __init__(self):
        self.entries = {}

    def entry(self, path, kind, content=b"", parents=True, **attributes):
        """Adds any entry. With parents=False the directories above it are omitted, and the path is stored as given."""
        if parents:
            path = path.strip("/")
            if os.path.dirname(path) and os.path.dirname(path) not in self.entries:
                self.directory(os.path.dirname(path))
        info = tarfile.TarInfo(path)
        info.type, info.size, info.mtime = kind, len(content), 1_700_000_000
        for name, value in attributes.items():
            setattr(info, name, value)
        self.entries[path] = info, content
        return self

    def file(self, path, content="", mode=0o644, **attributes):
        return self.entry(path, tarfile.REGTYPE, content.encode() if isinstance(content, str) else content, mode=mode, **attributes)

    def directory(self, path, mode=0o755, **attributes):
        return self.entry(path, tarfile.DIRTYPE, mode=mode, **attributes)

    def symlink(self, path, target, **attributes):
        return self.entry(path, tarfile.SYMTYPE, linkname=target, mode=0o777, **attributes)

    def whiteout(self, path):
        """Deletes a path of the layers below."""
        return self.file(f"{os.path.dirname(path)}/.wh.{os.path.basename(path)}")

    def opaque(self, path):
        """Hides what the layers below have in a directory."""
        return self.file(f"{path}/.wh..wh..opq")

    def copy(self, *paths, skip=()):
        """Copies files and trees from this machine to the same paths, with the shared libraries that they need.

        Symbolic links are copied together with their targets. Files and directories with a name in `skip` are left out.
        """
        binaries = []
        for path in paths:
            self._copy(str(path), {"__pycache__", *skip}, binaries)
        found = subprocess.run(["ldd", *binaries], capture_output=True, text=True).stdout if binaries else ""
        for library in sorted(set(re.findall(r"(/\S+) \(0x", found))):
            self._copy(library, (), [])
            if not library.startswith(("/lib", "/usr/lib")):  # An image has no ld.so.cache, so it needs a link in a default directory.
                self.symlink(f"/usr/lib/{os.path.basename(library)}", library)
        return self

    def _copy(self, path, skip, binaries):
        parent = pathlib.Path(path).parent
        for link in reversed([above for above in (parent, *parent.parents) if above.is_symlink()]):
            self.symlink(os.path.join(os.path.realpath(link.parent), link.name), os.readlink(link))
        path = os.path.normpath(os.path.join(os.path.realpath(parent), os.path.basename(path)))
        if os.path.islink(path):
            if path[1:] not in self.entries and os.path.exists(path):
                self.symlink(path, os.readlink(path))
                self._copy(os.path.join(os.path.dirname(path), os.readlink(path)), skip, binaries)
        elif os.path.isdir(path):
            self.directory(path)
            for name in sorted(set(os.listdir(path)) - set(skip)):
                self._copy(f"{path}/{name}", skip, binaries)
        elif path[1:] not in self.entries:
            content = pathlib.Path(path).read_bytes()
            self.file(path, content, 0o755 if os.stat(path).st_mode & 0o100 else 0o644)
            if content.startswith(b"\x7fELF"):
                binaries.append(path)

    def tar(self):
        packed = io.BytesIO()
        with tarfile.open(fileobj=packed, mode="w", format=tarfile.PAX_FORMAT) as archive:
            for info, content in self.entries.values():
                archive.addfile(info, io.BytesIO(content))
        return packed.getvalue()


@functools.cache
def busybox():
    """A base layer with Debian's merged /usr, BusyBox's commands, /tmp, and the users root, app (1000) and nobody. Do not change it."""
    layer = Layer().directory("/tmp", 0o1777).directory("/root", 0o700).directory("/home/app", uid=1000, gid=1000)
    for name in ("bin", "sbin", "lib", "lib64"):
        layer.directory(f"/usr/{name}").symlink(f"/{name}", f"usr/{name}")
    layer.file("/etc/passwd", "root:x:0:0::/root:/bin/sh\napp:x:1000:1000::/home/app:/bin/sh\nnobody:x:65534:65534::/:/bin/false\n")
    layer.file("/etc/group", "root:x:0:\napp:x:1000:\nnogroup:x:65534:\n")
    program = shutil.which("busybox")
    layer.file("/usr/bin/busybox", pathlib.Path(program).read_bytes(), 0o755)
    for name in sorted(set(subprocess.check_output([program, "--list"], text=True).split()) - {"busybox"}):
        layer.symlink(f"/usr/bin/{name}", "busybox")
    return layer


def program(*names):
    """A layer with programs from PATH, such as redis-server, and their libraries."""
    return Layer().copy(*map(shutil.which, names))


def python(*packages):
    """A layer with Debian's python3, its standard library, and these entries of dist-packages, such as "redis"."""
    library = "/usr/lib/" + os.path.basename(os.path.realpath("/usr/bin/python3"))
    unused = ["test", "tests", "idlelib", "lib2to3", "ensurepip", "pydoc_data", "tkinter", "locale", *(path.name for path in pathlib.Path(library).glob("config-*"))]
    return Layer().copy("/usr/bin/python3", library, *(f"/usr/lib/python3/dist-packages/{name}" for name in packages), skip=unused)


def node():
    """A layer with Node.js, and the built-in modules that Debian keeps in separate files."""
    modules = (f"/usr/share/nodejs/{name}" for name in ("acorn", "acorn-walk", "cjs-module-lexer", "minimatch", "undici"))
    return Layer().copy(shutil.which("node"), *filter(os.path.exists, modules))


def postgres():
    """A layer with PostgreSQL, whose programs are linked into /usr/local/bin. Run it as the user app."""
    home = max(pathlib.Path("/usr/lib/postgresql").iterdir())
    programs = [home / "bin" / name for name in ("postgres", "initdb", "pg_ctl", "pg_isready", "psql", "pg_dump", "pg_dumpall")]
    libraries = [home / "lib" / name for name in ("plpgsql.so", "dict_snowball.so")]
    layer = Layer().copy(*programs, *libraries, f"/usr/share/postgresql/{home.name}", "/usr/share/zoneinfo/UTC", skip=["man"])
    for path in programs:
        layer.symlink(f"/usr/local/bin/{path.name}", str(path))
    return layer.directory("/var/run/postgresql", 0o1777)


def _store(directory, kind, content):
    digest = hashlib.sha256(content).hexdigest()
    (directory / "blobs/sha256").mkdir(parents=True, exist_ok=True)
    (directory / "blobs/sha256" / digest).write_bytes(content)
    return {"mediaType": MEDIA + kind, "digest": f"sha256:{digest}", "size": len(content)}


def _tag(directory, tag, manifest):
    index, named = directory / "index.json", {"org.opencontainers.image.ref.name": tag}
    others = [other for other in json.loads(index.read_text())["manifests"] if other["annotations"] != named] if index.exists() else []
    index.write_text(json.dumps({"schemaVersion": 2, "manifests": [*others, {**manifest, "annotations": named}]}))
    (directory / "oci-layout").write_text('{"imageLayoutVersion": "1.0.0"}')


def write(directory, layers, tag="latest", architecture=ARCHITECTURE, compress=False, created=None, **config):
    """Adds an image to the layout in `directory`, and replaces any image with that tag.

    A layer is a Layer or the bytes of an archive. `config` has the image's settings, such as Cmd, Env and User.
    Returns an object with `reference`, `blobs` (the value of image_blobs), `directory` and `manifest` (its descriptor).
    """
    directory = pathlib.Path(directory).resolve()
    store = functools.partial(_store, directory)
    archives = [layer if isinstance(layer, bytes) else layer.tar() for layer in layers]
    stored = [store("layer.v1.tar+gzip", gzip.compress(archive, 1, mtime=0)) if compress else store("layer.v1.tar", archive) for archive in archives]
    settings = store("config.v1+json", json.dumps({
        "architecture": architecture, "os": "linux", "config": {"Env": [PATH], **config}, **({"created": created} if created else {}),
        "history": [{"created": "2023-11-14T22:13:20Z"}] * len(archives),  # buildah needs an entry for each layer of a base image
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(archive).hexdigest()}" for archive in archives]}}).encode())
    manifest = store("manifest.v1+json", json.dumps({"schemaVersion": 2, "mediaType": MEDIA + "manifest.v1+json", "config": settings, "layers": stored}).encode())
    _tag(directory, tag, manifest)
    return types.SimpleNamespace(reference=f"oci:{directory}:{tag}", directory=directory, manifest=manifest,
                                 blobs=[blob["digest"][7:] for blob in (settings, *stored)])


def write_index(directory, tag, by_architecture):
    """Adds a multi-platform image that consists of images of the same layout."""
    manifests = [{**image.manifest, "platform": {"os": "linux", "architecture": name}} for name, image in by_architecture.items()]
    index = {"schemaVersion": 2, "mediaType": MEDIA + "index.v1+json", "manifests": manifests}
    _tag(directory, tag, _store(directory, "index.v1+json", json.dumps(index).encode()))


def upload(node, image):
    """Uploads an image through a FleetNode's API, without skopeo. Returns the keys for Fleet.deploy(name, **keys)."""
    rig.ask(node.http, "GET", "/v1/fleet/key")
    headers = {"X-Flotilla-Key": (node.directory / "fleet.key").read_text().split()[0]}
    for blob in image.blobs:
        if rig.ask(node.http, "POST", f"/v1/fleet/artifacts/{blob}", None, headers).status != 200:
            answer = rig.ask(node.http, "PUT", f"/v1/fleet/artifacts/{blob}", (image.directory / "blobs/sha256" / blob).read_bytes(), headers,
                             rig.ANSWER_S * rig.SLOWDOWN)
            rig.check(answer.status == 200, f"uploading {blob}: {answer.status} {answer.text()}")
    return {"image": image.reference, "image_blobs": image.blobs}
