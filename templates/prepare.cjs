// Adds this machine's version of Node.js to the release, because that of the nodes may be too old. With --next, also
// assembles the standalone server of Next.js. Run by flotilla deploy.
'use strict';
const { execFileSync } = require('node:child_process');
const crypto = require('node:crypto');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');

const BUILD = '.flotilla/build';
const CACHE = path.join(process.env.XDG_CACHE_HOME || path.join(os.homedir(), '.cache'), 'flotilla');
const MIRROR = process.env.NODEJS_ORG_MIRROR || 'https://nodejs.org/dist';
const ARCHITECTURES = { x86_64: 'x64', aarch64: 'arm64' };

async function download(name) {
  const response = await fetch(`${MIRROR}/${process.version}/${name}`);
  if (!response.ok) throw new Error(`status ${response.status}`);
  return Buffer.from(await response.arrayBuffer());
}

// Returns the path of a binary that needs no libraries of this machine, or null. Those of Linux distributions do.
async function findNode(machine) {
  const isPortable = !Object.entries(process.config.variables).some(([name, value]) => /^node_shared/.test(name) && value === true);
  if (isPortable && machine === os.machine()) return process.execPath;
  const name = `node-${process.version}-linux-${ARCHITECTURES[machine] ?? machine}`;
  const binary = path.join(CACHE, name);
  if (fs.existsSync(binary)) return binary;
  let archive, sums;
  try {
    [archive, sums] = await Promise.all([download(`${name}.tar.gz`), download('SHASUMS256.txt')]);
  } catch (error) {
    const problem = `cannot download ${name} from ${MIRROR}: ${error.cause?.message || error.message}`;
    if (/\bnode=none\b/.test(process.env.FLOTILLA_RUNTIMES ?? '')) {
      throw new Error(`A node has no Node.js, and this machine ${problem}. Install nodejs on the nodes, or set NODEJS_ORG_MIRROR.`, { cause: error });
    }
    console.warn(`Warning: ${problem}. The nodes use their own Node.js, which may be older.`);
    return null;
  }
  if (!sums.includes(`${crypto.createHash('sha256').update(archive).digest('hex')}  ${name}.tar.gz`)) {
    throw new Error(`${name}.tar.gz from ${MIRROR} has the wrong checksum. Deploy again, or set NODEJS_ORG_MIRROR to another mirror.`);
  }
  fs.mkdirSync(CACHE, { recursive: true });
  const content = execFileSync('tar', ['-xzOf', '-', `${name}/bin/node`], { input: archive, maxBuffer: Infinity });
  fs.writeFileSync(`${binary}.${process.pid}`, content, { mode: 0o755 });
  fs.renameSync(`${binary}.${process.pid}`, binary);
  return binary;
}

// In a monorepo, the server is below the top of the standalone directory, and the packages are at the top.
function assembleNext(app) {
  if (!fs.existsSync('.next/standalone')) {
    throw new Error('The build wrote no .next/standalone. Set output: "standalone" in the configuration of Next.js.');
  }
  const { relativeAppDir = '' } = JSON.parse(fs.readFileSync('.next/required-server-files.json', 'utf8'));
  const copy = (from, to) => fs.existsSync(from) && fs.cpSync(from, path.join(app, to), { recursive: true, verbatimSymlinks: true });
  if (relativeAppDir) copy('.next/standalone/node_modules', 'node_modules');
  copy(path.join('.next/standalone', relativeAppDir), '.');
  copy('.next/static', '.next/static');
  copy('public', 'public');
  for (const name of ['env.sh', 'gateway.cjs']) copy(`.flotilla/${name}`, `.flotilla/${name}`);
}

function warnOfAddons(app, machine) {
  const modules = path.join(app, 'node_modules');
  const addon = fs.existsSync(modules) && execFileSync('find', [modules, '-name', '*.node', '-print', '-quit'], { encoding: 'utf8' }).trim();
  if (addon) console.warn(`Warning: ${addon} was installed for ${os.machine()}, and may not load on ${machine}. If the service needs it, use a Dockerfile.`);
}

function warnOfVersion() {
  const wanted = fs.existsSync('package.json') && /"engines"[^}]*"node"\s*:\s*"([^"]*)"/.exec(fs.readFileSync('package.json', 'utf8'))?.[1];
  const majors = (wanted || '').split('||').map((range) => Number(/^[\s>=~^v]*(\d+)/.exec(range)?.[1] ?? 0));
  if (Math.min(...majors) > Number.parseInt(process.versions.node, 10)) {
    console.warn(`Warning: package.json requires Node.js ${wanted}, but the release gets this machine's ${process.version}. Deploy with a newer Node.js.`);
  }
}

async function main() {
  warnOfVersion();
  const app = process.argv.includes('--next') ? `${BUILD}/app` : '.';
  fs.rmSync(BUILD, { recursive: true, force: true });
  if (app !== '.') assembleNext(app);
  for (const machine of (process.env.FLOTILLA_ARCHITECTURES || os.machine()).split(' ')) {
    if (machine !== os.machine()) warnOfAddons(app, machine);
    const binary = await findNode(machine);
    if (!binary) continue;
    fs.cpSync(binary, path.join(app, BUILD, `node-${machine}/node`), { dereference: true });
    console.log(`The release includes Node.js ${process.version} for ${machine}.`);
  }
}

main().catch((error) => {
  console.error(error.message);
  process.exit(1);
});
