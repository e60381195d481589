// Edits of keys that someone else has changed, and edits that can have no condition.

import assert from "node:assert/strict";
import { checkAppearance, eventually, fault, open, screenshot, shows, showsState, showsValue } from "../browser.js";
import { command, demo, node } from "../processes.js";

/** @typedef {import("../browser.js").Page} Page */

const COMPARED = "#compared > *";

/** Puts a value, which must need no question. @param {Page} page @param {Record<string, string>} fields by id */
async function save(page, fields) {
  await send(page, fields);
  await shows(page, "#answer", /^written/);
}

/** @param {Page} page @param {Record<string, string>} fields by id */
async function send(page, fields) {
  for (const [id, text] of Object.entries(fields)) await page.fill(`#${id}`, text);
  await page.click("#put");
}

/** @param {Page} page @param {RegExp} answer */
async function confirm(page, answer) {
  await page.click("#confirm");
  await shows(page, "#answer", answer);
}

/** @param {Page} page */
async function cancel(page) {
  await page.keyboard.press("Escape");
  await shows(page, "#answer", "cancelled Nothing was written.");
}

/** @param {string} keyspace */
async function editString(keyspace) {
  const { url, run } = await node(keyspace);
  await run("SET stock 100");
  const page = await open(`${url}#/keys?keyspace=${keyspace}&key=stock`);
  await showsValue(page, "100");
  await run("DECRBY stock 60");
  await save(page, { ttl: "7d" });
  assert.deepEqual([await run("GET stock"), (await run("TTL stock")) > 0], ["40", true]);
  await showsValue(page, "40");

  await run("PEXPIREAT stock 4000000000000");
  await send(page, { value: "41" });
  await shows(page, COMPARED, /\|Now: .* 2096.*\|40\|Yours: .* 2096.*\|41$/);
  await confirm(page, /^written/);
  assert.deepEqual([await run("GET stock"), await run("PEXPIRETIME stock")], ["41", 4e12]);
  await run("PEXPIREAT stock 4100000000000");
  await send(page, { ttl: "" });
  await shows(page, COMPARED, /^You saw: .* 2096.*\|41\|Now: .* 2099.*\|41\|Yours: no expiry$/);
  await confirm(page, /^written/);
  assert.equal(await run("TTL stock"), -1);
  // In other tools, these stand for no expiry. They must not delete the key.
  for (const ttl of ["-1", "0", "0s"]) {
    await send(page, { ttl });
    await shows(page, "#answer", /^rejected/);
  }
  await page.fill("#ttl", "");

  // The other write arrives after the page has read the key again, so only the condition can notice it.
  await page.route(
    (address) => address.searchParams.has("keep-ttl"),
    (route) => run("SET stock 7").then(() => route.continue()),
    { times: 1 },
  );
  await send(page, { value: "42" });
  await shows(page, COMPARED, /^You saw: string.*\|41\|Now: string.*\|7\|Yours: string.*\|42$/);
  await cancel(page);
  assert.deepEqual([await run("GET stock"), await page.inputValue("#value")], ["7", "42"]);

  await page.click("#put");
  await shows(page, "#consequence", "It has changed since you read it.");
  await run("INCR stock");
  await page.click("#confirm");
  await shows(page, "#consequence, #compared pre", /^It has changed again.*\|7\|8\|42$/);
  await run("INCR stock");
  await confirm(page, /^written/);
  assert.equal(await run("GET stock"), "42");

  await run("DEL stock");
  await send(page, { value: "43" });
  await shows(page, COMPARED, /\|Now: no value\|/);
  await cancel(page);
  await send(page, { value: "42", ttl: "1h" });
  await shows(page, "#answer", /^not found/);
  assert.equal(await run("EXISTS stock"), 0);
}

export async function an_edit_writes_only_what_was_edited_and_asks_if_that_has_changed() {
  await editString("default");
}

export async function in_a_serial_keyspace_an_edit_writes_only_what_was_edited_and_asks_if_that_has_changed() {
  await editString("jobs");
}

/** @param {string} keyspace */
async function replaceList(keyspace) {
  const { url, run } = await node(keyspace);
  await run(...Array(30).fill(`RPUSH mails${" job".repeat(100)}`));
  const page = await open(`${url}#/keys?keyspace=${keyspace}&key=mails`);
  await shows(page, "#element-status", /3,000 elements/);
  await page.getByRole("button", { name: "New key" }).click();
  await send(page, { key: "mails", value: "x" });
  await shows(page, "#question, #consequence", /^Overwrite mails\?\|It exists already/);
  await shows(page, "#compared h3", "Now: list, 3,000 elements, no expiry|Yours: string, 1 B, no expiry");
  await cancel(page);
  await page.selectOption("#key-type", "list");
  await page.click("#add");
  await page.click("#save");
  await shows(page, "#element-answer", /^not written The key exists already/);
  await page.keyboard.press("Escape");
  await shows(page, "#element-status", /3,000 elements/);

  await run("RPUSH mails urgent");
  await page.click("#delete");
  await shows(page, "#compared h3", /^You saw: list, 3,000 elements.*\|Now: list, 3,001 elements/);
  if (keyspace === "default") await checkAppearance(page, "conflict");
  else await shows(page, "#consequence", /compares only the type and the length/);
  assert.equal(await run("LLEN mails"), 3001);
  await confirm(page, /^deleted/);
  assert.equal(await run("EXISTS mails"), 0);

  await run(...Array(30).fill(`RPUSH mails${" job".repeat(100)}`));
  await send(page, { value: "x" });
  await confirm(page, /^written/);
  assert.equal(await run("GET mails"), "x");
}

export async function a_new_key_and_a_deletion_show_the_list_that_they_would_destroy() {
  await replaceList("default");
}

export async function in_a_serial_keyspace_a_new_key_and_a_deletion_show_the_large_list_that_they_would_destroy() {
  await replaceList("jobs");
}

export async function a_changed_field_is_shown_beside_the_edit_and_a_deleted_hash_does_not_return() {
  const { url, run } = await node("default");
  await run("HSET cart apples 1");
  const page = await open(`${url}#/keys?keyspace=default&key=cart`);
  await page.click('[data-row="0"]');
  await run("HSET cart apples 2");
  await page.locator("#parts textarea").last().fill("3");
  await page.click("#save");
  await shows(page, COMPARED, "You saw|1|Now|2|Yours|3");
  await screenshot(page, "conflict-of-a-field");
  assert.equal(await run("HGET cart apples"), "2");
  await page.click("#confirm");
  await shows(page, "#element-rows code", "apples|3");

  await run("DEL cart");
  await page.click("#add");
  await page.click("#save");
  await shows(page, "#element-answer", /^not written The key is gone/);
  assert.equal(await run("EXISTS cart"), 0);
}

export async function without_a_majority_or_with_siblings_the_page_says_that_it_has_no_condition() {
  const { url, n1 } = await demo();
  /** @param {string} line */
  const run = (line) => command(`--endpoints ${new URL(n1).hostname}:7381 --timeout 60s ${line}`);
  await eventually(async () => run("keyspace create carts --conflict siblings --wait"));
  run("put -k carts ann a");
  const page = await open(`${url}#/keys?keyspace=carts&key=ann`);
  await showsValue(page, "a");
  run("put -k carts ann b");
  await send(page, { value: "c" });
  await shows(page, "#consequence", /^It has changed since you read it. A keyspace with siblings allows no condition/);
  await shows(page, "#compared pre", "a|b|a|c");
  await confirm(page, /^written/);
  assert.equal(run("get -k carts ann -o raw"), "c");

  await page.click("#show-cluster");
  await fault(page, "Isolate n1");
  await showsState(page, "n1", "isolated");
  const minority = await open(n1);
  await shows(minority, "#nodes td.state", "up|down|down|down");
  await minority.selectOption("#level", "ONE");
  await send(minority, { key: "hello", value: "alone" });
  await shows(minority, "#consequence", /^The page can't check whether it has changed \(replicas needed/);
  await screenshot(minority, "no-majority");
  await confirm(minority, /^written Answered after 1 of 3/);
}

export async function long_keys_and_values_are_shown_where_they_differ() {
  const { url, run } = await node("default");
  const [prefix, filler] = ["shop:production:eu-west-1:sessions:customer", "-".repeat(200)];
  const long = ["1x", "1y", "1z", "2x", "2y", "2z"].map(([a, b]) => `${prefix}${filler}${a}${filler}${b}${filler}`);
  for (const key of [`${prefix}:1001:cart`, `${prefix}:1002:cart`, ...long])
    await run(["SET", key, `${filler}a${filler}`]);
  const page = await open(`${url}#/keys?keyspace=default`);
  await shows(page, "#list-status", "8 keys live");
  const buttons = page.locator("#list-rows button");
  assert.equal(new Set(await buttons.allTextContents()).size, 8);
  assert.ok(await buttons.evaluateAll((all) => all.every((one) => one.scrollWidth <= one.clientWidth)));
  await page.getByRole("button", { name: `${prefix}:1002:cart` }).click();
  await showsValue(page, `${filler}a${filler}`);
  await screenshot(page, "long-keys");
  await run(["SET", `${prefix}:1002:cart`, `${filler}b${filler}`]);
  await send(page, { value: `${filler}c${filler}` });
  await shows(page, "#compared pre", /^[-…]+a[-…]+\|[-…]+b[-…]+\|[-…]+c[-…]+$/);
  await checkAppearance(page, "long-values");
}
