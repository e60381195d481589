// What stays in the editor when another key is opened, and writes that follow each other closely.

import assert from "node:assert/strict";
import { open, put, screenshot, shows, showsValue, submit } from "../browser.js";
import { node } from "../processes.js";

export async function a_put_does_not_conflict_with_the_one_before_it() {
  const { url, run } = await node("default");
  const page = await open(url);
  await page.fill("#key", "k");
  /** The values of the puts. Each is applied at once, but its answer waits for `gate`. @type {(string | null)[]} */
  const sent = [];
  let [gate, release] = [Promise.resolve(), () => {}];
  await page.route("**/api/v1/store?*return=minimal*", async (route) => {
    sent.push(route.request().postData());
    const response = await route.fetch();
    await gate;
    await route.fulfill({ response });
  });
  await page.fill("#value", "clicked twice");
  await page.dblclick("#put");
  await shows(page, "#answer", /^written/);

  gate = new Promise((resolve) => {
    release = resolve;
  });
  await page.fill("#value", "entered twice");
  for (const _ of [1, 2]) await page.press("#value", "Enter");
  await page.fill("#value", "corrected");
  await page.click("#put");
  release();
  await shows(page, "#copies .value", "9 B");
  await shows(page, "#answer", /^written/);
  assert.deepEqual([sent, await run("GET k")], [["clicked twice", "entered twice", "corrected"], "corrected"]);
}

/** https://github.com/redis/RedisInsight/issues/2791 */
export async function a_missing_key_opens_without_the_value_of_the_last_one() {
  const { url } = await node("default");
  const page = await open(`${url}#/keys?keyspace=default&key=`);
  await put(page, "k", "written");
  await page.fill("#key", "missing");
  await submit(page, "get", /^not found/);
  await showsValue(page, "");

  await put(page, "k2", "written");
  await page.goto(`${url}#/keys?keyspace=default&key=missing`);
  await shows(page, "#answer", /^not found/);
  await showsValue(page, "");

  // What was typed for the missing key is about to be put.
  await page.fill("#value", "new");
  await submit(page, "get", /^not found.*The editor has what you have typed.$/);
  await showsValue(page, "new");

  await put(page, "k3", "written");
  await page.route("**/api/v1/store?*", (route) => route.abort());
  await page.fill("#key", "unreadable");
  await submit(page, "get", /^failed/);
  await showsValue(page, "");
}

/** https://github.com/QueryaHub/Querya-Desktop/issues/873 */
export async function the_page_asks_before_it_drops_an_edit() {
  const { url, run } = await node("default");
  for (const line of ["SET a 1", "SET b 2"]) await run(line);
  const page = await open(`${url}#/keys?keyspace=default&key=b`);
  await showsValue(page, "2");
  await page.click("[data-name=a]");
  await showsValue(page, "1");
  const address = page.url();
  await page.fill("#value", "edited");
  for (const leave of [
    () => page.click("[data-name=b]"),
    () => page.getByRole("button", { name: "New key" }).click(),
    () => page.click("#get"),
    () => page.goBack(),
  ]) {
    await leave();
    await shows(page, "#question", "Discard your edit of a?");
    await screenshot(page, "discard");
    await page.keyboard.press("Escape");
    await page.waitForURL(address);
    assert.deepEqual([await page.inputValue("#key"), await page.inputValue("#value")], ["a", "edited"]);
  }
  await page.click("[data-name=b]");
  await page.click("#confirm");
  await showsValue(page, "2");

  await page.fill("#ttl", "1h");
  for (const button of ["[data-name=a]", "#get"]) {
    await page.click(button);
    await shows(page, "#question", "Discard your edit of b?");
    await page.keyboard.press("Escape");
  }
  // Neither what was written nor another format is an edit.
  await put(page, "b", "3");
  await page.selectOption("#format", "bytes");
  await page.click("[data-name=a]");
  await showsValue(page, "1");
}
