// The live list of keys, and watches with the browser's EventSource.

import assert from "node:assert/strict";
import { eventually, open, screenshot, shows } from "../browser.js";
import { command, kill, kvctl, replica } from "../processes.js";

/** @typedef {import("../browser.js").Page} Page */

/** Puts keys, and deletes those without a value. @param {string} url @param {string[][]} pairs */
function write(url, ...pairs) {
  const body = pairs.map(([key, value]) => JSON.stringify({ op: value ? "put" : "delete", key, value })).join("\n");
  return eventually(async () => {
    const answer = await (await fetch(`${url}api/v1/batch`, { method: "POST", body })).text();
    assert.equal(answer.match(/"status":20/g)?.length, pairs.length);
  });
}

/** @param {string} prefix @param {number} length */
const numbered = (prefix, length) => Array.from({ length }, (_, index) => [`${prefix}${index}`, "old"]);

/** @param {Page} page @param {boolean} value */
const setHidden = (page, value) =>
  page.evaluate((value) => {
    Object.defineProperty(document, "hidden", { value, configurable: true });
    document.dispatchEvent(new Event("visibilitychange"));
  }, value);

/** Waits until the page has closed its watch. @param {Page} page @param {() => Promise<unknown>} cause */
const closesWatch = (page, cause) =>
  Promise.all([page.waitForEvent("requestfailed", (request) => request.url().includes("/watch")), cause()]);

export async function the_list_of_an_ordered_keyspace_has_its_first_keys_without_gaps() {
  const { url, config } = await replica();
  command(`--config ${config} keyspace alter default --ordered --wait`);
  const pairs = numbered("k", 250);
  await write(url, ...pairs);
  const [page, keys] = [await open(url), pairs.map(([key]) => key).sort()];
  await page.click("#show-keys");
  await shows(page, "#list-rows tbody th", keys.slice(0, 200).join("|"));
  // Events of different keys have no order, and a row that was pushed out does not return.
  await write(url, ["k0"]);
  await shows(page, "#list-rows tbody th", /^k1\|/);
  await write(url, ["z", "last"], ["A", "new"], ["B", "new"]);
  await shows(page, "#list-rows tbody th", ["A", "B", ...keys.slice(1, 199)].join("|"));
  await page.click("#list-status button");
  await shows(page, "#list-rows tbody th", ["A", "B", ...keys.slice(1), "z"].join("|"));
}

export async function the_list_follows_changes_within_its_limits_and_keeps_focus_and_scroll_position() {
  const { url, config } = await replica();
  await write(url, ...numbered("app/m", 30));
  const page = await open(await kvctl("--config", config, "dashboard"));
  await page.click("#show-keys");
  await page.fill("#match", "app/*");
  await page.keyboard.press("Enter");
  await shows(page, "#list-status", "30 keys live");
  await page.setViewportSize({ width: 1280, height: 500 });
  await page.focus('[data-name="app/m20"]');
  const focused = page.locator("#list-rows :focus");
  const offset = () =>
    focused.evaluate((row) => row.getBoundingClientRect().y - Number(row.closest("div")?.getBoundingClientRect().y));
  const before = await offset();
  await write(url, ...numbered("app/a", 5), ["app/m0"], ["app/m21", "new"], ["other", "x"]);
  await shows(page, '[data-id="app/m21"] code', "new");
  await shows(page, "#list-rows tbody th", /^(app\/a\d\|){5}app\/m1\|.*m29$/);
  assert.equal(await focused.textContent(), "app/m20");
  assert.ok(Math.abs((await offset()) - before) <= 1, "the rows have moved");
  await screenshot(page, "live-list");

  await closesWatch(page, () => setHidden(page, true));
  await write(url, ["app/m20"]);
  await setHidden(page, false);
  await shows(page, "#list-status", "33 keys live");
  assert.equal(await focused.count(), 1);

  await write(url, ...numbered("app/z", 190));
  await shows(page, "#list-status", /^200 keys so far More/);
  await page.click("#list-status button");
  await shows(page, "#list-status", "223 keys live");

  // With this clock, all events arrive within one second.
  await page.evaluate("performance.now = () => 0");
  await closesWatch(page, () => write(url, ...numbered("app/z", 2001)));
  await shows(page, "#list-status", /^400 keys .*not live too many changes/);

  await page.evaluate(() => {
    for (const windowId of [1, 2, 3]) new BroadcastChannel("watches").postMessage({ windowId, isWatching: true });
  });
  await shows(page, "#list-status", /not live other windows/);
}

export async function the_list_and_an_event_source_continue_after_a_restart_of_the_node() {
  const { url, child } = await replica();
  await write(url, ["a", "1"], ["b", "1"]);
  const page = await open(url);
  await page.click("#show-keys");
  const mirror = await page.evaluateHandle(() => {
    const [source, values] = [new EventSource("api/v1/watch"), new Map()];
    source.addEventListener("put", ({ data }) => values.set(JSON.parse(data).key, JSON.parse(data).value));
    source.addEventListener("delete", ({ data }) => values.delete(JSON.parse(data).key));
    source.addEventListener("reset", () => values.clear());
    return values;
  });
  /** @param {Record<string, string>} expected */
  const bothHave = async (expected) => {
    await eventually(async () => assert.deepEqual(await mirror.evaluate((map) => Object.fromEntries(map)), expected));
    await shows(page, "#list-rows :is(button, code)", Object.entries(expected).flat().join("|"));
    await shows(page, "#list-status", "2 keys live");
  };
  await bothHave({ a: "1", b: "1" });
  await kill(child);
  await shows(page, "#list-status", /not live the connection/);
  await replica();
  await write(url, ["a"], ["b", "2"], ["c", "2"]);
  await bothHave({ b: "2", c: "2" });
}
