// The key browser: filters, bookmarks, and the tables of collections. WEB_ELEMENTS sets the size of the large ones.

import assert from "node:assert/strict";
import { checkAppearance, open, screenshot, shows, showsValue, tabTo } from "../browser.js";
import { command, kvctl, node } from "../processes.js";

/** @typedef {import("../browser.js").Page} Page */

const CELLS = "#element-rows code";

/** @param {Page} page @param {number | "new"} row @param {Record<number, string>} texts by the position of their fields */
async function edit(page, row, texts, button = "#save") {
  await page.click(`[data-row="${row}"]`);
  for (const [at, text] of Object.entries(texts)) await page.locator("#parts textarea").nth(Number(at)).fill(text);
  await page.click(button);
}

/** @param {Page} page @param {RegExp} reason */
async function isRefused(page, reason) {
  await shows(page, "#element-answer", reason);
  await page.keyboard.press("Escape");
}

/** @param {Page} page @param {string} name */
const press = (page, name) => page.getByRole("button", { name, exact: true }).click();

/** @param {Page} page @param {string} text */
async function find(page, text) {
  await page.fill("#find", text);
  await page.keyboard.press("Enter");
}

export async function filters_apply_to_scans_and_to_changes_and_the_address_restores_them() {
  const { url, config, run } = await node("default");
  command(`--config ${config} keyspace alter default --ordered --wait`);
  for (const line of ["SET u:1 a", "HSET u:2 f v", "SET u:4 b", "SET u:44 c", "SET [*]:&1 d", "SET [*]:2 e"])
    await run(line);
  const [page, keys] = [
    await open(`${url}#/keys?match=u:[^5-8]&type=string&from=u:2&reverse=true`),
    "#list-rows tbody th",
  ];
  await shows(page, `${keys}, #list-status`, "u:4|1 key live");
  for (const line of ["SET u:0 x", "SADD u:3 x", "SET u:6 x", "SET u:99 x", "SET u:9 x"]) await run(line);
  await shows(page, keys, "u:9|u:4");
  await page.selectOption("#keyspace", "cache");
  await shows(page, "#list-rows, #range", "No key was found. ");
  await page.goBack();
  await shows(page, keys, "u:9|u:4");

  await page.goto(`${url}#/keys?match=]:`);
  await press(page, "Search for *]:*");
  await page.click("#prefixes .longer");
  await press(page, "[*]:&1");
  await page.reload();
  await shows(page, keys, "[*]:&1|[*]:2");
  await showsValue(page, "d");
  await page.goto(`${url}#/keys?keyspace=dropped&key=u:1`);
  await shows(page, "#list-status", /dropped/);
  await showsValue(page, "");
}

/** @param {Page} page @param {Awaited<ReturnType<typeof node>>["run"]} run */
async function changeElements(page, run) {
  const binary = { base64: "rO0ADQo=" };
  await run(
    ["HSET", "h", "<b>", "00014", "bin", binary, "doc", '{"id":248480010225057793}'],
    "PEXPIREAT h 4000000000000",
  );
  await press(page, "h");
  await shows(page, CELLS, '<b>|00014|bin|\\xac\\xed\\x00\\x0d\\x0a|doc|{"id":248480010225057793}');
  await run("HSET h other 1");
  await edit(page, 1, { 0: "renamed" });
  await shows(page, CELLS, /other\|1\|renamed/);
  assert.deepEqual([await run("HMGET h bin renamed"), await run("PEXPIRETIME h")], [[null, binary], 4e12]);
  await edit(page, 1, { 0: "other" });
  assert.equal(await page.locator("#parts textarea").last().inputValue(), '{\n  "id": 248480010225057793\n}');
  await isRefused(page, /^not written/);

  await run("RPUSH l first a b a c");
  await press(page, "l");
  await shows(page, CELLS, "first|a|b|a|c");
  await run("LPOP l");
  await edit(page, 3, {}, "#remove");
  await isRefused(page, /^not written This element has changed or moved/);
  await shows(page, CELLS, "a|b|a|c");
  await edit(page, 2, {}, "#remove");
  await shows(page, CELLS, "a|b|c");
  await page.fill("#ttl", "1h");
  await press(page, "Set expiry");
  await shows(page, "#answer", "written");
  assert.deepEqual([await run("LLEN l"), (await run("TTL l")) > 0], [3, true]);

  await press(page, "New key");
  await page.keyboard.type("z");
  await page.selectOption("#key-type", "zset");
  await edit(page, "new", ["ann", "inf"]);
  await edit(page, 0, ["bob", "high"]);
  await isRefused(page, /not a valid float/);
  await edit(page, 0, { 1: "0.1" });
  await shows(page, CELLS, "ann|0.1");
  await edit(page, 0, {}, "#remove");
  await shows(page, "#answer", /^not found \(deleted/);
}

export async function through_kvctl_one_element_changes_and_no_write_of_others_is_lost() {
  const { config, run } = await node("default");
  await changeElements(await open(`${await kvctl("--config", config, "--timeout", "20s", "dashboard")}#/keys?`), run);
}

export async function in_a_serial_keyspace_one_element_changes_and_no_write_of_others_is_lost() {
  const { url, run } = await node("jobs");
  await changeElements(await open(`${url}#/keys?keyspace=jobs`), run);
}

export async function large_collections_have_pages_and_each_counts_as_one_key() {
  const { url, config, run } = await node("jobs");
  const length = Number(process.env.WEB_ELEMENTS ?? 500);
  const name = (/** @type {number} */ at) => `${at}`.padStart(20, "0");
  const page = await open(`${url}#/keys?keyspace=jobs`);
  for (const [key, add] of Object.entries({ list: "RPUSH", set: "SADD", hash: "HSET", zset: "ZADD" })) {
    const words = (/** @type {number} */ at) => ({ hash: [name(at), "v"], zset: [at, name(at)] })[key] ?? [name(at)];
    const fifty = (/** @type {number} */ from) => [
      add,
      key,
      ...Array.from({ length: 50 }, (_, at) => words(from + at)).flat(),
    ];
    const batch = Math.min(length / 5, 2500);
    for (let from = 0; from < length; from += batch)
      await run(...Array.from({ length: batch / 50 }, (_, at) => fifty(from + 50 * at)));
    await press(page, key);
    await shows(page, "#element-status", RegExp(`^1 to 50 of ${length.toLocaleString("en")} `));
    await press(page, "Last");
    await shows(page, CELLS, RegExp(`^0*${length - 50}`));
    await find(page, key === "list" ? `${length / 2}` : name(length / 2));
    await shows(page, CELLS, RegExp(`^0*${length / 2}`));
    await edit(page, 0, {}, "#remove");
    await shows(page, "#element-status", RegExp(`${(length - 1).toLocaleString("en")} `));
    await shows(page, CELLS, key === "list" ? RegExp(`^0*${length / 2 + 1}`) : "");
  }
  await page.click("#show-cluster");
  await shows(page, "#nodes td.keys, #keyspaces td.keys", "4|0|0|4");
  assert.match(command(`--config ${config} status`), / 4 copies of keys/);
  const { keys, visible_keys } = JSON.parse(command(`--config ${config} nodes -o json`)).nodes[0];
  assert.deepEqual([keys > 4, visible_keys], [true, 4]);
}

export async function a_leaderboard_can_begin_with_its_highest_score() {
  const { url, run } = await node("jobs");
  await run("ZADD few 1 b 2 a");
  await run(...Array.from({ length: 60 }, (_, at) => `ZADD many ${at} m${at}`));
  await run(...Array.from({ length: 60 }, (_, at) => `RPUSH queue ${at}`));
  const page = await open(`${url}#/keys?keyspace=jobs&key=few`);
  await page.selectOption("#score-order", "highest first");
  await shows(page, CELLS, "a|2|b|1");
  await checkAppearance(page, "leaderboard");
  await page.goto(`${url}#/keys?keyspace=jobs&key=many`);
  await shows(page, CELLS, /^m59\|59\|/);
  await press(page, "Next");
  await shows(page, CELLS, /^m9\|9\|/);
  await find(page, "m1");
  await shows(page, CELLS, "m1|1|m0|0");
  await page.goto(`${url}#/keys?keyspace=jobs&key=queue`);
  await shows(page, CELLS, /^0\|1\|/);
}

export async function a_stream_shows_its_groups_and_works_by_keyboard_and_on_a_phone() {
  const { url, run } = await node("jobs");
  await run(
    ...Array.from({ length: 120 }, (_, at) => `XADD mail ${at + 1}-0 to ann`),
    "XGROUP CREATE mail senders 20 ENTRIESREAD 20",
  );
  await run("XCLAIM mail senders worker 0 20-0 FORCE");
  await run("SET a 1");
  const page = await open(`${url}#/keys?keyspace=jobs`);
  await shows(page, "#list-status", "2 keys live");
  await tabTo(page, "[data-name=a]");
  for (const key of ["ArrowDown", "Enter"]) await page.keyboard.press(key);
  await shows(page, "#groups tbody :is(th, td)", "senders|1|100|1|20-0");
  for (const [link, first] of Object.entries({ Next: 51, Last: 71, Previous: 21 })) {
    await press(page, link);
    await shows(page, CELLS, RegExp(`^${first}-0\\|to\\|ann.*\\|${first + 49}-0\\|to\\|ann$`));
  }
  await page.press("#add", "Enter");
  for (const text of ["subject", "hello"]) {
    await tabTo(page, `#parts > :nth-child(${text === "subject" ? 2 : 3}) textarea`);
    await page.keyboard.type(text);
  }
  await screenshot(page, "new-entry");
  await page.keyboard.press("Enter");
  await shows(page, CELLS, /subject\|hello$/);
  await checkAppearance(page, "stream");
  await page.click("#back");
  await shows(page, "#list-rows :focus, #keys", "mail");
  await screenshot(page, "keys-narrow");
}
