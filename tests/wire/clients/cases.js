// What programs of npm clients share: waiting for a condition, and running cases as TAP.
"use strict";

async function until(condition, claim) {
  const end = Date.now() + 30000;
  while (Date.now() < end) {
    if (await condition()) return;
    await new Promise((done) => setTimeout(done, 20));
  }
  throw new Error(`never: ${claim}`);
}

async function run(cases) {
  const names = Object.keys(cases);
  let failed = 0;
  console.log(`1..${names.length}`);
  for (const [number, name] of names.entries()) {
    try {
      await cases[name]();
      console.log(`ok ${number + 1} - ${name}`);
    } catch (error) {
      failed += 1;
      console.log(`not ok ${number + 1} - ${name}`);
      console.log(String(error.stack || error).replace(/^/gm, "# "));
    }
  }
  process.exit(failed === 0 ? 0 : 1);
}

module.exports = { run, until };
