// Runs a build command so that SvelteKit gets its Node.js adapter instead of the adapter of a hosting platform. The
// adapter is installed outside the project, so package.json and the lock file do not change. Run by flotilla deploy.
'use strict';
const { spawnSync } = require('node:child_process');
const fs = require('node:fs');
const os = require('node:os');
const path = require('node:path');
const { pathToFileURL } = require('node:url');

const CACHE = path.join(process.env.XDG_CACHE_HOME || path.join(os.homedir(), '.cache'), 'flotilla');
const ADAPTER_VERSIONS = { 1: '1', 2: '5', 3: '6' }; // by the major version of SvelteKit

function run([program, ...args], env) {
  const { status, error } = spawnSync(program, args, { stdio: 'inherit', env });
  if (error) console.error(error.message);
  if (status !== 0) process.exit(status ?? 1);
}

const kit = JSON.parse(fs.readFileSync(require.resolve('@sveltejs/kit/package.json'), 'utf8')).version;
const prefix = path.join(CACHE, `sveltekit-${kit}`);
const adapter = path.join(prefix, 'node_modules/@sveltejs/adapter-node/index.js');
if (!fs.existsSync(adapter)) {
  run(['npm', 'install', '--no-audit', '--no-fund', '--legacy-peer-deps', '--prefix', prefix, `@sveltejs/kit@${kit}`,
    `@sveltejs/adapter-node@${ADAPTER_VERSIONS[Number.parseInt(kit, 10)] ?? 'latest'}`], process.env);
}

const moduleUrl = (source) => `data:text/javascript,${encodeURIComponent(source)}`;
const hooks = moduleUrl(`export const resolve = (name, context, next) =>
  next(/@sveltejs\\/adapter-(auto|vercel|netlify)\\b/.test(name) ? ${JSON.stringify(pathToFileURL(adapter))} : name, context);`);
const registration = moduleUrl(`import { register } from "node:module"; register(${JSON.stringify(hooks)});`);
run(process.argv.slice(2), { ...process.env, NODE_OPTIONS: `${process.env.NODE_OPTIONS ?? ''} --import=${registration}` });
