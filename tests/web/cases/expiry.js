// On each path of the editor, the key gets the expiry that the page has named. The keyspaces have a default time to live.

import assert from "node:assert/strict";
import { checkAppearance, eventually, open, screenshot, shows, showsValue, text } from "../browser.js";
import { command, replica } from "../processes.js";

/** @typedef {import("../browser.js").Page} Page */

const NOTE = "#expiry-note, #default-note";
const YOURS = "#compared h3:last-of-type";
const NEVER = "The key will never expire.";
const DEFAULT = /^The key will expire after 1h, the default of this keyspace/;
const DATE = /^The key will expire on /;
const HOUR_MS = 3_600_000;

/** A node with the keyspace `s`, whose default is an hour, and its page. @param {string} options of the keyspace */
async function start(options = "") {
  const { url, config } = await replica('[limits]\nrequest_deadline = "20s"\n');
  /** @param {string} line */
  const kvctl = (line) => command(`--config ${config} --timeout 60s ${line}`);
  kvctl(`keyspace create s --default-ttl 1h --wait${options}`);
  const page = await open(`${url}#/keys?keyspace=s`);
  await shows(page, "#list-status", /live/);
  /** @param {string} key @returns {number | null} */
  function expiryOf(key) {
    const { expires_at } = JSON.parse(kvctl(`ttl -k s ${key} -o json`));
    return expires_at === null ? null : Date.parse(expires_at);
  }

  /** Clicks `button`, and compares `words` with `kvctl ttl`. @param {string} words @param {string} button */
  async function check(words, button, answer = /^written/) {
    const beforeMs = Date.now();
    await page.click(button);
    await shows(page, "#answer", answer);
    const atMs = expiryOf(await page.inputValue("#key"));
    const [, hours] = words.match(/(?:expire after|expires in) (\d+)h/) ?? [];
    if (atMs === null) assert.match(words, /will never expire|, no expiry|: no expiry/);
    else if (!hours) assert.ok(words.includes(` on ${await dateOf(page, atMs)}`), `${words}, but it is ${atMs}`);
    else {
      const writtenMs = atMs - Number(hours) * HOUR_MS;
      assert.ok(beforeMs <= writtenMs && writtenMs <= Date.now(), `${words}, but it is ${atMs}`);
    }
    await shows(page, NOTE, atMs === null ? NEVER : new RegExp(` on ${await dateOf(page, atMs)}`));
  }

  return {
    url,
    page,
    kvctl,
    expiryOf,
    check,
    /** @param {string} key @param {string} value */
    async openKey(key, value) {
      await page.click(`#list-rows [data-name=${key}]`);
      await shows(page, "#answer", /^(found|\d siblings)/);
      await showsValue(page, value);
    },
    /** A put without a question. @param {Record<string, string>} fields by id @param {string | RegExp} note */
    async put(fields, note) {
      await fill(page, fields);
      await shows(page, NOTE, note);
      await check(await text(page, NOTE), "#put");
    },
    /** A put with a question. @param {Record<string, string>} fields by id @param {RegExp} yours */
    async overwrite(fields, yours) {
      await fill(page, fields);
      await page.click("#put");
      await shows(page, YOURS, yours);
      await check(await text(page, YOURS), "#confirm");
    },
  };
}

/** @param {Page} page @param {Record<string, string>} fields by id */
async function fill(page, fields) {
  for (const [id, typed] of Object.entries(fields)) await page.fill(`#${id}`, typed);
}

/** @param {Page} page @param {number} atMs */
const dateOf = (page, atMs) =>
  page.evaluate((ms) => new Date(ms).toLocaleString("en-GB", { dateStyle: "medium", timeStyle: "medium" }), atMs);

/** @param {Page} page */
const newKey = (page) => page.getByRole("button", { name: "New key" }).click();

export async function a_new_key_shows_the_default_expiry_and_an_empty_field_means_never() {
  const { page, kvctl, put, overwrite } = await start();
  await newKey(page);
  assert.equal(await page.inputValue("#ttl"), "1h");
  await fill(page, { key: "a", value: "1" });
  await screenshot(page, "expiry-of-a-new-key");
  await put({}, DEFAULT);
  await newKey(page);
  await put({ key: "b", value: "1", ttl: "" }, NEVER);
  // Another name is a new key, and the name of the open key brings its expiry back.
  await fill(page, { key: "c" });
  await shows(page, NOTE, DEFAULT);
  await put({ key: "b", value: "2" }, NEVER);
  await put({ key: "c" }, DEFAULT);
  await put({ key: "d", ttl: "Never" }, NEVER);

  await newKey(page);
  await overwrite({ key: "a", value: "2", ttl: "" }, /no expiry$/);
  await newKey(page);
  await overwrite({ key: "a", value: "3" }, /expires in 1h$/);

  await newKey(page);
  kvctl("keyspace alter s --default-ttl 2h --wait");
  await put({ key: "e", value: "1" }, /^The key will expire after 2h/);
  await newKey(page);
  await page.selectOption("#keyspace", "default");
  await shows(page, NOTE, NEVER);
  assert.equal(await page.inputValue("#ttl"), "");
}

export async function an_edited_key_keeps_its_expiry_or_gets_that_in_the_field() {
  const { page, kvctl, expiryOf, check, openKey, put, overwrite } = await start();
  kvctl("put -k s k 0 --ttl 7d");
  const week = expiryOf("k");
  await openKey("k", "0");
  await put({ value: "1" }, DATE);
  assert.equal(expiryOf("k"), week);
  await put({ value: "2", ttl: "" }, NEVER);
  await put({ value: "3" }, NEVER);
  await put({}, NEVER);
  await page.click("#clear");
  await put({ value: "4" }, NEVER);
  await fill(page, { ttl: "5h" });
  await check("expires in 5h", "#put");
  await put({ ttl: "" }, NEVER);

  kvctl("delete -k s k");
  await overwrite({ value: "5" }, /no expiry$/);
  await page.click("#delete");
  await page.click("#confirm");
  await shows(page, "#answer", /^deleted/);
  await put({}, NEVER);

  kvctl("put -k s k 5 --ttl 7d");
  await overwrite({ value: "6" }, /expires on /);
  // After the second question, the page writes whatever the key holds by then.
  kvctl("put -k s k 7 --ttl 1d");
  await fill(page, { value: "9" });
  await page.click("#put");
  await shows(page, YOURS, /expires on /);
  kvctl("put -k s k 8 --ttl never");
  await page.click("#confirm");
  await shows(page, YOURS, /no expiry$/);
  kvctl("put -k s k 8 --ttl 2d");
  await check(await text(page, YOURS), "#confirm");
}

export async function a_put_that_is_unchecked_or_sent_again_gets_the_expiry_that_was_named() {
  const { page, kvctl, check, openKey, overwrite } = await start();
  kvctl("put -k s k 0 --ttl never");
  await openKey("k", "0");
  /** @param {string} method @param {object} problem */
  const failOnce = (method, problem) => {
    let hasFailed = false;
    return page.route("**/api/v1/store?*", (route) => {
      if (hasFailed || route.request().method() !== method) return route.fallback();
      hasFailed = true;
      return route.fulfill({ status: 503, json: { status: 503, outcome: "failed", ...problem } });
    });
  };
  for (const method of ["GET", "PUT"]) {
    await failOnce(method, { detail: "no majority" });
    await overwrite({ value: method }, /no expiry$/);
  }
  for (const [ttl, yours] of Object.entries({ "5h": /^Yours: expires in 5h$/, "": /^Yours: no expiry$/ })) {
    await failOnce("GET", { detail: "no majority" });
    await overwrite({ ttl }, yours);
  }

  // The node never sees the first attempt, so the made-up version is removed from the second one.
  await page.route(/store\?.*version=/, (route) =>
    route.continue({ url: route.request().url().replace("&version=v", "") }),
  );
  await failOnce("PUT", { status: 504, outcome: "unknown", version: "v" });
  await fill(page, { key: "other", ttl: "" });
  await page.click("#put");
  await shows(page, "#answer", /^unknown/);
  await check(await text(page, NOTE), "#answer button");
}

export async function each_sibling_shows_its_expiry_and_the_merged_value_gets_that_in_the_editor() {
  const { page, kvctl, expiryOf, check, openKey, overwrite } = await start(" --conflict siblings");
  kvctl("put -k s k a --ttl never");
  await openKey("k", "a");
  await overwrite({ value: "b" }, /no expiry$/);
  await overwrite({ ttl: "5h" }, /expires in 5h$/);
  await overwrite({ ttl: "" }, /no expiry$/);
  kvctl("put -k s k unseen");
  await overwrite({ value: "c" }, /no expiry$/);

  kvctl("put -k s k d --ttl 7d");
  const week = `expires on ${await dateOf(page, expiryOf("k") ?? 0)}`;
  await openKey("k", "d");
  await shows(page, "#answer :is(pre, .expiry)", `d|${week}|c|no expiry`);
  await shows(page, "#key-list td.ttl", /^(7|6.*) d/);
  await screenshot(page, "expiries-of-siblings");
  await fill(page, { value: "cd" });
  await page.click("#put");
  const titles = [`Now, sibling 1: string, 1 B, ${week}`, "Now, sibling 2: string, 1 B, no expiry"];
  await shows(page, "#compared h3", [...titles, `Yours: string, 2 B, ${week}`].join("|"));
  await screenshot(page, "expiries-of-siblings-question");
  await check(await text(page, YOURS), "#confirm");
  assert.equal(kvctl("get -k s k -o raw"), "cd");

  await newKey(page);
  await fill(page, { key: "new", value: "1", ttl: "" });
  await check(await text(page, NOTE), "#put");
  await checkAppearance(page, "expiry");
}

export async function a_new_collection_gets_the_default_expiry_and_its_edits_change_none() {
  const { page, check, put } = await start();
  await newKey(page);
  await fill(page, { key: "h" });
  await page.selectOption("#key-type", "hash");
  await shows(page, NOTE, DEFAULT);
  await screenshot(page, "expiry-of-a-new-hash");
  /** @param {string} button @param {string} name of the field */
  const saveField = async (button, name) => {
    const words = await text(page, NOTE);
    await page.click(button);
    await page.locator("#parts textarea").first().fill(name);
    await check(words, "#save", /^found/);
    await shows(page, "#element-rows", new RegExp(name));
  };
  await saveField("#add", "first");
  await put({ ttl: "" }, NEVER);
  await put({}, NEVER);
  await saveField('[data-row="0"]', "renamed");
  await page.click("#put");
  await shows(page, "#answer", /^written/);
  await saveField("#add", "second");
}

export async function the_list_of_keyspaces_has_their_eviction_and_default_expiry() {
  const { url, kvctl } = await start();
  kvctl("keyspace create jobs --serial --keys-max 100 --evict expiring --wait");
  await eventually(async () => {
    /** @type {{keyspaces: Record<string, unknown>[]}} */
    const { keyspaces } = await (await fetch(`${url}api/v1/keyspaces`)).json();
    const options = keyspaces.map(({ name, evict, default_ttl }) => `${name} ${evict} ${default_ttl}`);
    assert.deepEqual(options.sort(), ["cache none null", "default none null", "jobs expiring null", "s none 1h"]);
  });
}
