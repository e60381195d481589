// Runs one test: node run.js FILE NAME. main.rs sets the environment.

import assert from "node:assert/strict";
import { browser, problems, screenshot } from "./browser.js";

const TEST_TIMEOUT_MS = 10 * 60_000;
const [file, name] = process.argv.slice(2);

setTimeout(() => assert.fail("the test hangs"), TEST_TIMEOUT_MS);
try {
  await (await import(`./cases/${file}`))[name]();
  assert.deepEqual(problems, []);
} catch (error) {
  console.error(error, problems);
  process.exitCode = 1;
  const page = browser.contexts().at(-1)?.pages().at(-1);
  if (page) console.error("screenshot:", await screenshot(page, `failed-${name}`));
}
await browser.close();
process.exit();
