// Opens the dashboard in Chromium and operates it as a user does.

import assert from "node:assert/strict";
import { setTimeout } from "node:timers/promises";
import axe from "axe-core";
import { chromium } from "playwright-core";

/** @typedef {import("playwright-core").Page} Page */

const TIMEOUT_MS = 60_000;
const POLL_MS = 50;

/** @typedef {{args?: string[], env?: Record<string, string | undefined>}} LaunchOptions */

/** @param {LaunchOptions} options */
const launch = ({ args = [], env }) =>
  chromium.launch({ executablePath: process.env.CHROMIUM, args: ["--disable-gpu", "--disable-quic", ...args], env });

export let browser = await launch({});

/** @param {LaunchOptions} options */
export async function restartBrowser(options) {
  await browser.close();
  browser = await launch(options);
}

/** Console errors, exceptions and requests to other origins. Any of them fails the test. @type {string[]} */
export const problems = [];

/** @param {string} url @param {(page: Page) => Promise<unknown>} [prepare] runs before the page loads */
export async function open(url, prepare) {
  const page = await browser.newPage({ viewport: { width: 1280, height: 800 } });
  page.setDefaultTimeout(TIMEOUT_MS);
  page.on("pageerror", (error) => problems.push(`${error.stack}`));
  page.on("console", (message) => {
    // Chromium logs each failed request of the API, such as that for a missing key. The page shows those itself.
    if (message.type() === "error" && !message.location().url.includes("/api/v1/")) problems.push(message.text());
  });
  page.on("request", (request) => {
    if (new URL(request.url()).origin !== new URL(url).origin) problems.push(`request to ${request.url()}`);
  });
  await prepare?.(page);
  await page.goto(url);
  return page;
}

/**
 * Repeats `check` until it does not throw.
 * @template Result
 * @param {() => Promise<Result>} check
 */
export async function eventually(check) {
  const deadline = performance.now() + TIMEOUT_MS;
  for (;;) {
    try {
      return await check();
    } catch (error) {
      if (performance.now() > deadline) throw error;
      await setTimeout(POLL_MS);
    }
  }
}

/** The texts of all visible matches, joined by `|`. @param {Page} page @param {string} selector */
export const text = async (page, selector) =>
  (await page.locator(selector).filter({ visible: true }).allTextContents()).join("|");

/** Waits for a {@link text}. @param {Page} page @param {string} selector @param {string | RegExp} expected */
export const shows = (page, selector, expected) =>
  eventually(async () => {
    const actual = await text(page, selector);
    assert.ok(
      typeof expected === "string" ? actual === expected : expected.test(actual),
      `${selector} is "${actual.slice(0, 2000)}", not ${expected}`,
    );
  });

/** Waits for the text in the editor. @param {Page} page @param {string} expected */
export const showsValue = (page, expected) =>
  eventually(async () => assert.equal(await page.inputValue("#value"), expected));

/** @param {Page} page @param {string} node @param {string | RegExp} state */
export const showsState = (page, node, state) => shows(page, `#nodes [data-id=${node}] .state`, state);

/** Clicks a button and confirms the dialog of the same name. @param {Page} page @param {string} name */
export async function fault(page, name) {
  await page.getByRole("button", { name }).click();
  await shows(page, "#question", `${name}?`);
  await page.click("#confirm");
}

/** @param {Page} page @param {string} node */
export const recover = (page, node) => page.getByRole("button", { name: `Recover ${node}` }).click();

/**
 * Sends the form until the answer is the expected one: on a loaded machine a request may time out. It confirms each question.
 * @param {Page} page @param {"get" | "put" | "delete"} button @param {RegExp} expected
 */
export const submit = (page, button, expected) =>
  eventually(async () => {
    await page.click(`#${button}`);
    await answered(page);
    assert.match(await text(page, "#answer"), expected);
  });

/** Confirms each question until the form has its answer. @param {Page} page */
export const answered = (page) =>
  eventually(async () => {
    if (await page.isVisible("#confirm")) await page.click("#confirm");
    assert.doesNotMatch(await text(page, "#answer"), /^waiting/);
  });

/** @param {Page} page @param {string} key @param {string} value */
export async function put(page, key, value, expected = /^written/) {
  await page.fill("#key", key);
  await page.fill("#value", value);
  await submit(page, "put", expected);
}

/** Returns the path of the file. @param {Page} page @param {string} name */
export async function screenshot(page, name) {
  const path = `${process.env.SCREENSHOTS}/${name}.png`;
  await page.screenshot({ path, fullPage: true });
  return path;
}

/** Runs axe and takes screenshots. @param {Page} page @param {string} name */
export async function checkAppearance(page, name) {
  await page.evaluate(axe.source);
  for (const colorScheme of /** @type {const} */ (["dark", "light"])) {
    await page.emulateMedia({ colorScheme });
    await screenshot(page, `${name}-${colorScheme}`);
    /** @type {axe.Result[]} */
    const violations = await page.evaluate("axe.run({ resultTypes: ['violations'] }).then((it) => it.violations)");
    assert.deepEqual(
      violations.flatMap(({ nodes }) => nodes.map((node) => `${node.html} ${node.failureSummary}`)),
      [],
    );
  }
  await page.setViewportSize({ width: 390, height: 800 });
  await screenshot(page, `${name}-narrow`);
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 390);
}

/** @param {Page} page @param {string} selector */
export async function tabTo(page, selector, key = "Tab") {
  for (let presses = 0; !(await page.locator(`${selector}:focus`).count()); presses++) {
    assert.ok(presses < 40, `${key} does not reach ${selector}`);
    await page.keyboard.press(key);
  }
}
