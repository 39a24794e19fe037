#!/usr/bin/env python3
"""What flotilla init writes for Node.js projects, and its support files. init_node_test.py PROGRAM [CASE...]."""

import functools
import hashlib
import http.server
import json
import os
import pathlib
import platform
import socket
import subprocess
import sys
import tarfile
import tempfile
import threading
from typing import Any

sys.path.insert(0, str(pathlib.Path(__file__).resolve().parents[2] / "lib"))
from presets import write_helpers  # noqa: E402
from rig import check, run_cases  # noqa: E402

PROGRAM = pathlib.Path(sys.argv[1]).resolve()
NODE = ". .flotilla/env.sh && "


class Mirror(http.server.SimpleHTTPRequestHandler):
    def log_message(self, *args: object) -> None:
        pass


def package(*dependencies: str, more: dict[str, object] | None = None, **scripts: str) -> str:
    """A dependency is NAME or NAME=VERSION. In a script's name, an underscore stands for a colon."""
    return json.dumps({"scripts": {name.replace("_", ":"): text for name, text in scripts.items()}, **(more or {}),
                       "dependencies": {name: version or "*" for name, _, version in (each.partition("=") for each in dependencies)}})


SERVER = {"package.json": package(start="node a.js")}


def write(directory: pathlib.Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (directory / name).parent.mkdir(parents=True, exist_ok=True)
        (directory / name).write_text(text)


def shell(directory: pathlib.Path, command: str, code: int = 0, **env: str) -> subprocess.CompletedProcess[str]:
    done = subprocess.run(command, shell=True, cwd=directory, capture_output=True, text=True, timeout=120,
                          env={**os.environ, "XDG_CACHE_HOME": str(directory.parent / "cache"), **env})
    check(done.returncode == code, done)
    return done


def init(files: dict[str, str], code: int = 0) -> tuple[pathlib.Path, str]:
    """Returns the project's directory, and the output of flotilla init, which finds no package manager."""
    directory = pathlib.Path(tempfile.mkdtemp(dir=HOME)) / "shop"
    write(directory, files)
    report = shell(directory, f"'{PROGRAM}' init 2>&1", code, PATH=HOME).stdout
    write_helpers(directory)
    return directory, report


def effective(directory: pathlib.Path) -> Any:
    """Returns the service file with its defaults. The port refuses connections, so the check is local."""
    with socket.socket() as unused:
        unused.bind(("127.0.0.1", 0))
        return json.loads(shell(directory, f"'{PROGRAM}' deploy --check --json", FLOTILLA_ADDR=f"127.0.0.1:{unused.getsockname()[1]}").stdout)


def service_file(files: dict[str, str]) -> Any:
    return effective(init(files)[0])


def a_server_gets_a_production_command() -> None:
    ssr = '{"projects": {"ui": {"architect": {"build": {"options": {"ssr": {"entry": "a.ts"}}}}}}}'
    rows: list[tuple[str, dict[str, str], str]] = [
        (package(start="nodemon --watch src --exec 'ts-node' src/a.ts"), {}, "ts-node src/a.ts"),
        (package("ts-node", dev="nodemon src/a.ts"), {}, "ts-node src/a.ts"), (package(start="node --env-file=.env a.js"), {}, "node a.js"),
        (package(start="PORT=80 node a.js"), {}, "node a.js"),
        (package(start="node .next/standalone/server.js", build="next build"), {}, "HOSTNAME=$HOST node server.js"),
        (package(start="pm2 start server.js -i max"), {}, "node server.js"), (package(), {"bun.lock": "", "index.ts": ""}, "bun index.ts"),
        (package("@remix-run/serve", build="remix vite:build"), {}, "remix-serve build/server/index.js"),
        (package("nuxt=^2.15", build="nuxt build"), {}, "nuxt start"), (package("next=^10.0", build="next build"), {}, "next start"),
        (package(start="ng serve", build="ng build"), {"angular.json": ssr}, "node dist/ui/server/server.mjs")]
    for text, files, command in rows:
        check(service_file({"package.json": text, **files}).get("run") == NODE + command, command)
    compiled = service_file({"package.json": package("typescript", start="node dist/a.js"), "tsconfig.json": ""})
    check("npx tsc" in compiled["prepare"], compiled)
    prisma = service_file({"package.json": package("prisma", build="next build"), "prisma/schema.prisma": "", "prisma/migrations/a": ""})
    check(prisma["release"].endswith("prisma migrate deploy") and {"node_modules", ".next"} <= set(prisma["include"]), prisma)
    nuxt = service_file({"package.json": package("nuxt", build="nuxt build"), "nuxt.config.ts": "nitro: {preset: 'vercel'}"})
    check("NITRO_PRESET=node-server npm run build" in nuxt["prepare"], nuxt)
    astro = {"package.json": package("astro", build="astro build"), "astro.config.mjs": "import '@astrojs/vercel'\noutput: 'server'"}
    check("astro add node" in init(astro, 1)[1], "a server for another platform became a static site")


def a_site_is_built_for_the_top_of_its_host() -> None:
    rows: list[tuple[str, dict[str, str], str, str]] = [
        (package(build='run-p check "bundle {@}" --', bundle="vite build"), {"index.html": ""}, "dist", "npm run build"),
        (package(docs_build="vitepress build docs"), {"docs/.vitepress/config.ts": "base: '/a/'"}, "docs/.vitepress/dist", "npm run docs:build -- --base /"),
        (package(build="docusaurus build"), {"docusaurus.config.js": "baseUrl: '/a/'"}, "build", "npm run build -- --out-dir build/a/"),
        (package("react-scripts=4.0.0", more={"homepage": "/a"}, build="react-scripts build"), {}, "build",
         "NODE_OPTIONS=--openssl-legacy-provider PUBLIC_URL=/ npm run build"),
        (package("react-dev-utils", start="node scripts/start.js", build="node scripts/build.js"), {}, "build", "npm run build"),
        (package(build="vite build"), {"src/index.html": "", "vite.config.js": "root: 'src',\noutDir: '../out'"}, "src/../out", "npm run build"),
        (package(build="vite build"), {"svelte.config.js": "'@sveltejs/adapter-static'\nfallback: '200.html'"}, "build",
         "{ test -f build/index.html || cp build/200.html build/index.html; }"),
        (package(start="sirv public", build="rollup -c"), {}, "public", "npm run build")]
    for text, files, output, build in rows:
        site = service_file({"package.json": text, **files})
        check("static" in site and site["dir"] == output and site["prepare"][-1] == build, site)


def the_lock_file_selects_the_package_manager_and_its_version() -> None:
    named = {"package.json": package(more={"packageManager": "npm@10.0.0"}, start="node a.js")}
    for files, command in [({"yarn.lock": "__metadata:\n  version: 6\n"}, "cli-dist@3 yarn install --immutable"),
                           ({"pnpm-lock.yaml": "lockfileVersion: '6.0'"}, "pnpm@8 pnpm install --frozen-lockfile"),
                           ({"bun.lock": ""}, "bun install --frozen-lockfile"), ({"package-lock.json": '{"dependencies": {"a": "1"}}'}, "--legacy-peer-deps"),
                           ({**named, "yarn.lock": "", "package-lock.json": "{}"}, "npm ci ")]:
        check(command in service_file(SERVER | files)["prepare"][0], command)


def a_server_gets_the_front_end_that_it_serves() -> None:
    client = {"client/package.json": package(build="vite build"), "client/index.html": "", "client/package-lock.json": '{"packages": {"": {"name": "a"}}}'}
    top = service_file({**client, **SERVER, "a.js": "express.static(path.join(__dirname, 'client', 'dist'))"})
    check(any(line.startswith("cd client && npm ci") for line in top["prepare"]) and "cd client && npm run build" in top["prepare"], top)
    check("client/dist" in top["include"], top)
    beside = service_file({**client, "package.json": package(start="npm start --prefix api"), "api/package.json": package("express", start="node a.js"),
                           "api/a.js": "express.static('../client/dist')"})
    check(beside["run"] == f"cd api && {NODE}node a.js" and beside["dir"] == "." and {"api/node_modules", "client/dist"} <= set(beside["include"]), beside)


def shared_packages_are_built_in_the_order_of_their_dependencies() -> None:
    chain: dict[str, list[str]] = {"a": ["b"], "b": ["c"], "c": ["d"], "d": []}
    service = service_file({"package.json": '{"workspaces": ["*"]}', "web/package.json": package("a", start="node a.js"),
                            **{f"{name}/package.json": package(*needs, more={"name": name}, build="tsc") for name, needs in chain.items()}})
    check([line.split()[1] for line in service["prepare"][1:]] == ["d", "c", "b", "a", "web"], service)


def the_applications_of_nx_are_services() -> None:
    api = {"targets": {"build": {"options": {"outputPath": "dist/apps/api"}}, "serve": {"executor": "@nx/js:node"}}}
    services = service_file({"package.json": package(), "nx.json": "{}", "apps/api/project.json": json.dumps(api), "apps/api-e2e/project.json": "{}",
                             "apps/web/project.json": "{}", "apps/web/index.html": ""})["services"]
    check(list(services) == ["api", "web"] and services["api"]["run"].endswith("node ../../dist/apps/api/main.js"), services)
    check(services["web"]["dir"] == "apps/web/dist" and sum(line.endswith("/nx build") for line in services["web"]["prepare"]) == 2, services)


def variables_are_connected_or_listed() -> None:
    directory, output = init({"package.json": package("pg", start="node a.js"),
                              "a.js": "connect(process.env.PROD_DB_HOSTNAME, process.env.PROD_DB_PASSWORD)\nsend(process.env.MAIL_FROM)\n"
                                      "if (!process.env.MAIL_KEY) {\n throw 1 }\nprocess.env.COLOR || 'red'\nimport.meta.env.VITE_API"})
    env = effective(directory)["env"]
    check(env["PROD_DB_HOSTNAME"] == "db" and env["PROD_DB_PASSWORD"].endswith("db-password"), env)
    check("AUTH_SECRET" in service_file({"package.json": package("next-auth", build="next build")})["env"], "Auth.js has no secret")
    check("secret set shop/mail-key" in output and '"env": MAIL_FROM\n' in output and "before you deploy: VITE_API\n" in output, output)


def sveltekit_gets_its_node_adapter() -> None:
    directory = init({"package.json": package("@sveltejs/kit", build="node svelte.config.mjs"), "svelte.config.mjs": "import '@sveltejs/adapter-vercel'"})[0]
    adapter = "../cache/flotilla/sveltekit-2.0.0/node_modules/@sveltejs/adapter-node"
    write(directory, {"node_modules/@sveltejs/kit/package.json": '{"version": "2.0.0"}', f"{adapter}/index.js": "console.log('the adapter ran')"})
    build = effective(directory)["prepare"][1].replace("npm run build", "node svelte.config.mjs")
    check("the adapter ran" in shell(directory, build).stdout, build)


def the_links_of_a_standalone_server_stay_valid() -> None:
    directory = init({"package.json": package(build="next build")})[0]
    write(directory, {".next/required-server-files.json": '{"relativeAppDir": "apps/web"}', ".next/standalone/node_modules/.pnpm/next/index.js": "",
                      ".next/standalone/apps/web/server.js": "require('next')", ".next/standalone/apps/web/node_modules/other": ""})
    (directory / ".next/standalone/apps/web/node_modules/next").symlink_to("../../../node_modules/.pnpm/next")
    shell(directory, "node .flotilla/prepare.cjs --next", FLOTILLA_ARCHITECTURES="other", NODEJS_ORG_MIRROR="file:///absent")
    check((directory / ".flotilla/build/app/node_modules/next/index.js").exists(), "the link is broken")


def a_newer_node_is_supplied_or_reported() -> None:
    directory = init({"package.json": package(more={"engines": {"node": ">=98.2 <99"}}, start="node a.js")})[0]
    prefix = effective(directory)["prepare"][0].partition("npm")[0]
    mirror = directory.parent / "mirror"
    name = f"node-v98.3.0-linux-{ {'x86_64': 'x64', 'aarch64': 'arm64'}[platform.machine()]}"
    write(mirror, {"node": "#!/bin/sh\necho supplied"})
    (mirror / "node").chmod(0o755)
    with http.server.HTTPServer(("127.0.0.1", 0), functools.partial(Mirror, directory=str(mirror))) as server:
        threading.Thread(target=server.serve_forever, args=(0.01,), daemon=True).start()
        url = f"http://127.0.0.1:{server.server_port}"
        check("requires Node.js >=98.2 <99" in shell(directory, prefix + "true", NODEJS_ORG_MIRROR=url).stderr, "no warning")
        write(mirror, {"index.json": '[{"version": "v99.0.0"}, {"version": "v98.3.0"}]', "v98.3.0/SHASUMS256.txt": ""})
        archive = mirror / f"v98.3.0/{name}.tar.gz"
        with tarfile.open(archive, "w:gz") as tar:
            tar.add(mirror / "node", f"{name}/bin/node")
        check("wrong checksum" in shell(directory, prefix + "true", 1, NODEJS_ORG_MIRROR=url).stderr, "no checksum")
        write(mirror, {"v98.3.0/SHASUMS256.txt": f"{hashlib.sha256(archive.read_bytes()).hexdigest()}  {archive.name}\n"})
        check(shell(directory, prefix + "node", NODEJS_ORG_MIRROR=url).stdout == "supplied\n", "the build has another version")
        lacking = shell(directory, "node .flotilla/prepare.cjs", 1, NODEJS_ORG_MIRROR=url, FLOTILLA_ARCHITECTURES="other", FLOTILLA_RUNTIMES="node=12")
        check("A node has Node.js 12" in lacking.stderr, lacking)
        server.shutdown()


def missing_libatomic_is_reported_for_another_architecture() -> None:
    directory = init({"package.json": package(start="node a.js")})[0]
    write(directory.parent, {"cache/flotilla/node-v26.0.0-linux-other/bin/node": "", "version.cjs": "Object.defineProperty(process, 'version', {value: 'v26.0.0'})"})
    done = shell(directory, "node --require ../version.cjs .flotilla/prepare.cjs", FLOTILLA_ARCHITECTURES="other", NODEJS_ORG_MIRROR="file:///absent")
    check("Install the package libatomic1" in done.stderr and "includes Node.js v26.0.0 for other" in done.stdout, done)


def missing_libatomic_is_reported_for_this_architecture() -> None:
    directory = init({"package.json": package(start="node a.js")})[0]
    write(directory.parent, {"node": "#!/bin/sh\n", "version.cjs": "Object.defineProperty(process, 'version', {value: 'v26.0.0'});\n"
                             "Object.defineProperty(process, 'config', {value: {variables: {}}});\n"
                             f"process.execPath = '{directory.parent}/node';"})  # not executable, like a binary for another C library
    done = shell(directory, "node --require ../version.cjs .flotilla/prepare.cjs")
    check("Install the package libatomic1" in done.stderr, done)


def libatomic_is_included_without_ldd() -> None:
    directory = init({"package.json": package(start="node a.js")})[0]
    write(directory.parent, {"bin/ldd": "#!/bin/sh\nexit 127\n"})
    (directory.parent / "bin/ldd").chmod(0o755)
    done = shell(directory, 'PATH="$PWD/../bin:$PATH" node .flotilla/prepare.cjs')
    bundle = directory / f".flotilla/build/node-{os.uname().machine}"
    needs_it = (bundle / "node").exists() and "libatomic" in shell(directory, f"ldd {bundle}/node").stdout
    check(done.returncode == 0 and (bundle / "lib/libatomic.so.1").exists() == needs_it, done)


def generated_files_are_writable_and_data_gets_a_volume() -> None:
    code = "fs.writeFileSync('./public/' + name, text); const store = options.path || './data'; fs.mkdir(store);"
    file = service_file({"package.json": package("terser", start="node a.js"), "a.js": code})
    check(file["writable"] == ["public"] and file["volumes"] == ["shop-data:flotilla-data"], file)
    file = service_file({"package.json": package("multer", start="node a.js"), "a.js": code, "data/words.json": ""})
    check(not file.get("writable") and file["volumes"] == ["shop-data:flotilla-data"], "uploads would be lost, or the project's files hidden")


def keys_in_a_table_of_variables_are_generated() -> None:
    code = "const NAMES = {\n  SESSION_SECRET: 'key',\n};\nconst read = name => process.env[name];\n"
    code += "const user = process.env.ADMIN_USERNAME;\nconst password = process.env.ADMIN_PASSWORD;\n"
    directory, report = init({"package.json": package(start="node a.js"), "a.js": code})
    check("SESSION_SECRET" in effective(directory).get("env", {}) and "required variable ADMIN_USERNAME" in report, report)


def the_start_command_of_railway_is_used() -> None:
    check(service_file({"package.json": package("express"), "railway.json": '{"deploy": {"startCommand": "node a.js"}}'})["run"] == NODE + "node a.js", "JSON")
    file = service_file({"package.json": package(more={"workspaces": ["apps/*"]}), "apps/api/package.json": package("express", build="tsc"),
                         "railway.toml": '[deploy]\nstartCommand = "node apps/api/dist/a.js"'})
    check(file["run"] == f"cd apps/api && {NODE}node dist/a.js" and "cd apps/api && npm run build" in file["prepare"], file)


def nx_builds_only_a_project_with_a_build_target() -> None:
    files = {"package.json": package(more={"workspaces": ["apps/*"]}), "nx.json": "{}", "apps/api/package.json": package(start="node a.js")}
    rows: list[tuple[dict[str, str], bool]] = [
        ({}, False), ({"apps/api/project.json": '{"targets": {"build": {"command": "tsc"}}}'}, True),
        ({"nx.json": '{"plugins": ["@nx/webpack/plugin"]}', "apps/api/webpack.config.js": ""}, True)]
    for more, is_built in rows:
        check(("nx build" in str((file := service_file({**files, **more}))["prepare"])) == is_built, file)


CASES = [the_start_command_of_railway_is_used, nx_builds_only_a_project_with_a_build_target, keys_in_a_table_of_variables_are_generated,
         generated_files_are_writable_and_data_gets_a_volume,
         a_server_gets_a_production_command, a_site_is_built_for_the_top_of_its_host, the_lock_file_selects_the_package_manager_and_its_version,
         a_server_gets_the_front_end_that_it_serves, shared_packages_are_built_in_the_order_of_their_dependencies, the_applications_of_nx_are_services,
         variables_are_connected_or_listed, sveltekit_gets_its_node_adapter, the_links_of_a_standalone_server_stay_valid,
         a_newer_node_is_supplied_or_reported, missing_libatomic_is_reported_for_another_architecture,
         missing_libatomic_is_reported_for_this_architecture, libatomic_is_included_without_ldd]

if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as HOME:
        status = run_cases([case for case in CASES if not sys.argv[2:] or case.__name__ in sys.argv[2:]])
    sys.exit(status)
