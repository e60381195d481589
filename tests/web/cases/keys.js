// Keys and values of any content.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import { eventually, open, put, shows, submit, text } from "../browser.js";
import { kvctl, replica } from "../processes.js";

/** Writes without the page. @param {string} url @param {string | Buffer} key @param {string | Bytes} body */
function store(url, key, body) {
  const address = `${url}api/v1/store?return=minimal&key64=${Buffer.from(key).toString("base64url")}`;
  return eventually(async () => assert.equal((await fetch(address, { method: "PUT", body })).status, 204));
}

/** Lists all pages. @param {import("../browser.js").Page} page @param {string} prefix */
async function list(page, prefix) {
  await page.fill("#key", prefix);
  await eventually(async () => {
    await page.click((await page.isVisible("#key-list p button")) ? "#key-list p button" : "#list");
    await shows(page, "#key-list p", /^(?!Scanning)/);
    assert.match(await text(page, "#key-list p"), /^\d+ key(?!.*More)/);
  });
  return page.locator("#key-list li").allTextContents();
}

export async function markup_in_keys_and_values_is_shown_as_text() {
  const markup = "<img src=x onerror=alert(1)>";
  const page = await open((await replica()).url);
  await put(page, markup, markup);
  await submit(page, "get", /^found/);
  await shows(page, "#answer pre, #copies code", `${markup}|${markup}`);
  assert.deepEqual(await list(page, "<img"), [markup]);
  await page.click("#key-list button");
  await page.click("#delete");
  await shows(page, "#question", `Delete ${markup}?`);
  assert.equal(await page.locator("main img, dialog img").count(), 0);
  await page.keyboard.press("Escape");
  await submit(page, "get", /^found/);
}

export async function any_key_is_listed_opened_and_deleted() {
  const { url, config } = await replica();
  /** By the name in the list. */
  const keys = {
    "/a/../b//": "/a/../b//",
    "#%2F?a=b&c+d @用户": "#%2F?a=b&c+d @用户",
    "\\x20a\\xc2\\xa0b\\x0a\\x20": " a\u00a0b\n ",
    "\\xef\\xbb\\xbfC:\\dir\\x5cx41": "\ufeffC:\\dir\\x41",
    [`${"k".repeat(39)}…${"k".repeat(39)}`]: "k".repeat(32_768),
    "\\xac\\xed\\x00t": Buffer.from("aced0074", "hex"),
  };
  for (const [name, key] of Object.entries(keys)) await store(url, key, `of ${name}`);
  for (let number = 0; number < 60; number++) await store(url, `user:${number}`, "");
  const page = await open(await kvctl("--config", config, "--timeout", "20s", "dashboard"));
  assert.deepEqual(await list(page, "\\xac"), ["\\xac\\xed\\x00t"]);
  const names = await list(page, "");
  assert.deepEqual([names.length, new Set(names).size], [66, 66]);
  for (const name of Object.keys(keys)) {
    await page.getByRole("button", { name, exact: true }).click();
    await shows(page, "#answer pre", `of ${name}`);
  }
  await submit(page, "delete", /^deleted/);
  await submit(page, "get", /^not found \(deleted\)/);
  await page.selectOption("#keyspace", "cache");
  await submit(page, "get", /^not found \(never written\)/);
}

export async function values_are_unchanged_and_large_ones_are_downloaded() {
  const { url } = await replica();
  const page = await open(url);
  const json = '{"value": 66110734225681139,\n "path": "\\x41"} ';
  await put(page, "k", json);
  await submit(page, "get", /^found/);
  await shows(page, "#answer pre", json);
  await put(page, "k", "");
  await submit(page, "get", /The value is empty/);

  const large = Buffer.alloc(2 ** 20, "ff0041", "hex");
  await store(url, "k", large);
  await submit(page, "get", /binary\. Only the beginning is shown\. Download 1 MiB\\xff\\x00A.{1,16384}$/);
  const [download] = await Promise.all([page.waitForEvent("download"), page.click("#answer a")]);
  assert.ok(large.equals(fs.readFileSync(await download.path())));
}

export async function all_siblings_are_shown_and_a_put_replaces_them() {
  const { config } = await replica();
  for (const line of ["keyspace create carts --conflict siblings", "put -k carts ann a", "put -k carts ann b"])
    await eventually(async () => void execFileSync(process.env.KVCTL ?? "", ["--config", config, ...line.split(" ")]));
  const page = await open(await kvctl("dashboard", "--config", config));
  await page.selectOption("#keyspace", "carts");
  await page.fill("#key", "ann");
  await submit(page, "get", /^2 siblings/);
  await shows(page, "#answer pre", "b|a");
  await shows(page, "#copies", /2 siblings.*\(n1, 2\)/);
  await put(page, "ann", "ab");
  await submit(page, "get", /^found/);
  await shows(page, "#answer pre", "ab");
}
