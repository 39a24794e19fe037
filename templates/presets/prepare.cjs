// Adds the build's version of Node.js to the release, because that of the nodes may be too old. With --next, also
// assembles the standalone server of Next.js, and with --bun, also adds Bun. With --find-node DIR, only prints the
// directory of the Node.js that the project needs, unless the running one fits. Run by flotilla deploy.
'use strict';
const { execFileSync, spawnSync } = require('node:child_process');
const crypto = require('node:crypto');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');

const BUILD = '.flotilla/build';
const CACHE = path.join(process.env.XDG_CACHE_HOME || path.join(os.homedir(), '.cache'), 'flotilla');
const MIRROR = process.env.NODEJS_ORG_MIRROR || 'https://nodejs.org/dist';
const ARCHITECTURES = { x86_64: 'x64', aarch64: 'arm64' };
const OLDEST_MAJOR = 18; // for this script and gateway.cjs
const FIRST_MAJOR_WITH_LIBATOMIC = 25;
const DOWNLOAD_TIMEOUT_MS = 600_000;

class DownloadError extends Error {}

const read = (file) => (fs.existsSync(file) ? fs.readFileSync(file, 'utf8') : '');
const parse = (version) => version.match(/\d+/g).map(Number);
const platform = (machine) => `linux-${ARCHITECTURES[machine] ?? machine}`;

// Returns the range of versions that the project names, or an empty text.
function readRange(dir) {
  const sources = [['.nvmrc', /^v?(\d[\d.]*)/m], ['.node-version', /^v?(\d[\d.]*)/m], ['.tool-versions', /^node(?:js)? +(\d[\d.]*)/m],
    ['mise.toml', /^node *= *"(\d[\d.]*)/m], ['package.json', /"engines"[^}]*"node"\s*:\s*"([^"]*)"/]];
  return sources.map(([name, pattern]) => pattern.exec(read(path.join(dir, name)))?.[1]).find(Boolean) ?? '';
}

// A version without a comparison also accepts the later releases of its major version.
function satisfies(version, range) {
  const own = parse(version);
  return range.replace(/(\S+) - (\S+)/g, '>=$1 <=$2').split('||').some((alternative) =>
    [...alternative.matchAll(/([<>]?=?)\s*v?(\d+(?:\.\d+)*)/g)].every(([, operator, text]) => {
      const bound = parse(text);
      const order = bound.map((number, i) => own[i] - number).find(Boolean) ?? 0;
      return { '>=': order >= 0, '>': order > 0, '<=': order <= 0, '<': order < 0 }[operator] ?? (own[0] === bound[0] && order >= 0);
    }));
}

async function download(name) {
  try {
    const response = await fetch(`${MIRROR}/${name}`, { signal: AbortSignal.timeout(DOWNLOAD_TIMEOUT_MS) });
    if (!response.ok) throw new Error(`status ${response.status}`);
    return Buffer.from(await response.arrayBuffer());
  } catch (error) {
    throw new DownloadError(`cannot download ${MIRROR}/${name}: ${error.cause?.message || error.message}`, { cause: error });
  }
}

// Returns the directory that has the programs of an official release.
async function install(version, machine) {
  const name = `node-${version}-${platform(machine)}`;
  if (!fs.existsSync(path.join(CACHE, name))) {
    const [archive, sums] = await Promise.all([download(`${version}/${name}.tar.gz`), download(`${version}/SHASUMS256.txt`)]);
    if (!sums.includes(`${crypto.createHash('sha256').update(archive).digest('hex')}  ${name}.tar.gz`)) {
      throw new Error(`${name}.tar.gz from ${MIRROR} has the wrong checksum. Deploy again, or set NODEJS_ORG_MIRROR to another mirror.`);
    }
    fs.mkdirSync(CACHE, { recursive: true });
    const temporary = fs.mkdtempSync(path.join(CACHE, 'download-'));
    execFileSync('tar', ['-xzf', '-', '--strip-components=1', '--no-same-owner', '-C', temporary], { input: archive });
    fs.renameSync(temporary, path.join(CACHE, name));
  }
  return path.join(CACHE, name, 'bin');
}

async function findBuildNode(dir) {
  const range = readRange(dir);
  const fits = (version) => parse(version)[0] >= OLDEST_MAJOR && satisfies(version, range);
  if (satisfies(process.version, range)) return '';
  const cached = (fs.existsSync(CACHE) ? fs.readdirSync(CACHE) : []).map((name) => new RegExp(`^node-(v[\\d.]+)-${platform(os.machine())}$`).exec(name)?.[1]);
  let problem = 'no supported release has that version';
  try {
    let version = cached.filter(Boolean).find(fits);
    if (!version) {
      const releases = JSON.parse(await download('index.json')).filter((release) => fits(release.version));
      version = (releases.find((release) => release.lts) ?? releases[0])?.version;
    }
    if (version) return await install(version, os.machine());
  } catch (error) {
    if (!(error instanceof DownloadError)) throw error;
    problem = `this machine ${error.message}`;
  }
  console.warn(`Warning: the project requires Node.js ${range}, but ${problem}. Node.js ${process.version} is used instead.`);
  return '';
}

// Returns the path of a binary that needs no libraries of this machine, or null. Those of Linux distributions do.
async function findReleaseNode(machine) {
  const isPortable = !Object.entries(process.config.variables).some(([name, value]) => /^node_shared/.test(name) && value === true);
  if (isPortable && machine === os.machine()) return process.execPath;
  try {
    return path.join(await install(process.version, machine), 'node');
  } catch (error) {
    if (!(error instanceof DownloadError)) throw error;
    const range = readRange('.');
    for (const [, major] of (process.env.FLOTILLA_RUNTIMES ?? '').matchAll(/\bnode=(none|\d+)/g)) {
      if (major === 'none' || (major < parse(process.version)[0] && !satisfies(`${major}.999.999`, range))) {
        const lack = major === 'none' ? 'A node has no Node.js' : `A node has Node.js ${major}, but the project requires ${range}`;
        throw new Error(`${lack}, and this machine ${error.message}. Install that version on the nodes, or set NODEJS_ORG_MIRROR.`, { cause: error });
      }
    }
    console.warn(`Warning: ${error.message}. The nodes use their own Node.js, which may be older.`);
    return null;
  }
}

function addBun(machine) {
  if (machine !== os.machine()) throw new Error(`Bun can be included only for ${os.machine()}, but a node is ${machine}. Use a Dockerfile.`);
  const find = 'bun --print process.execPath 2>/dev/null || npx --yes bun@1 --print process.execPath';
  const binary = execFileSync('sh', ['-c', find], { encoding: 'utf8', stdio: ['ignore', 'pipe', 'inherit'] }).trim();
  fs.cpSync(binary, path.join(BUILD, `node-${machine}/bun`), { dereference: true });
}

// In a monorepo, the server is below the top of the standalone directory, and the packages are at the top. The release
// has both at its top, so the links of pnpm get new targets.
function assembleNext(app) {
  if (!fs.existsSync('.next/standalone')) {
    throw new Error('The build wrote no .next/standalone. Set output: "standalone" in the configuration of Next.js.');
  }
  const { relativeAppDir = '' } = JSON.parse(fs.readFileSync('.next/required-server-files.json', 'utf8'));
  const copy = (from, to) => fs.existsSync(from) && fs.cpSync(from, path.join(app, to), { recursive: true, verbatimSymlinks: true });
  const top = path.resolve('.next/standalone');
  const server = path.join(top, relativeAppDir);
  const place = (file) => path.join(app, path.relative(`${file}/`.startsWith(`${server}/`) ? server : top, file));
  const copyTree = (file) => {
    const status = fs.lstatSync(file);
    if (status.isDirectory()) {
      fs.mkdirSync(place(file), { recursive: true });
      fs.readdirSync(file).map((name) => path.join(file, name)).filter((inner) => inner !== server).forEach(copyTree);
    } else if (status.isSymbolicLink()) {
      const target = path.resolve(path.dirname(file), fs.readlinkSync(file));
      fs.symlinkSync(path.relative(path.dirname(place(file)), place(target)), place(file));
    } else {
      fs.copyFileSync(file, place(file));
    }
  };
  if (server !== top) copyTree(top);
  // The server's own packages replace those of the same name at the top.
  const packages = (dir) => (fs.existsSync(dir) ? fs.readdirSync(dir) : []).flatMap((name) => (name.startsWith('@') ? packages(path.join(dir, name)) : path.join(dir, name)));
  for (const own of packages(path.join(server, 'node_modules'))) fs.rmSync(place(own), { recursive: true, force: true });
  copyTree(server);
  copy('.next/static', '.next/static');
  copy('public', 'public');
  for (const name of ['env.sh', 'gateway.cjs']) copy(`.flotilla/${name}`, `.flotilla/${name}`);
}

function warnOfAddons(app, machine) {
  const modules = path.join(app, 'node_modules');
  const addon = fs.existsSync(modules) && execFileSync('find', [modules, '-name', '*.node', '-print', '-quit'], { encoding: 'utf8' }).trim();
  if (addon) console.warn(`Warning: ${addon} was installed for ${os.machine()}, and may not load on ${machine}. If the service needs it, use a Dockerfile.`);
}

/* Newer versions of Node.js need libatomic, which a minimal server lacks. env.sh uses the copy only on such a server. */
function addLibatomic(binary, directory, machine) {
  // This variable does the work of ldd, which a small image lacks. The list is empty if the binary cannot run here.
  const trace = { encoding: 'utf8', env: { ...process.env, LD_TRACE_LOADED_OBJECTS: '1' } };
  const listed = (machine === os.machine() && spawnSync(binary, ['--version'], trace).stdout) || '';
  const found = /libatomic\.so\.1 => (\/\S+)/.exec(listed);
  if (found) {
    fs.cpSync(found[1], path.join(directory, 'lib/libatomic.so.1'), { dereference: true });
  } else if (listed ? listed.includes('libatomic') : parse(process.version)[0] >= FIRST_MAJOR_WITH_LIBATOMIC) {
    console.warn(`Warning: Node.js ${process.version} needs libatomic, which cannot be included for ${machine}. Install the package libatomic1 on those nodes.`);
  }
}

async function main() {
  if (process.argv[2] === '--find-node') return console.log(await findBuildNode(process.argv[3]));
  const range = readRange('.');
  if (!satisfies(process.version, range)) console.warn(`Warning: the project requires Node.js ${range}, but the release gets ${process.version}.`);
  const app = process.argv.includes('--next') ? `${BUILD}/app` : '.';
  fs.rmSync(BUILD, { recursive: true, force: true });
  if (app !== '.') assembleNext(app);
  for (const machine of (process.env.FLOTILLA_ARCHITECTURES || os.machine()).split(' ')) {
    if (machine !== os.machine()) warnOfAddons(app, machine);
    if (process.argv.includes('--bun')) addBun(machine);
    const binary = await findReleaseNode(machine);
    if (!binary) continue;
    fs.cpSync(binary, path.join(app, BUILD, `node-${machine}/node`), { dereference: true });
    addLibatomic(binary, path.join(app, BUILD, `node-${machine}`), machine);
    console.log(`The release includes Node.js ${process.version} for ${machine}.`);
  }
}

main().catch((error) => {
  console.error(error.message);
  process.exit(1);
});
