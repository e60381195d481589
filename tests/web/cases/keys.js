// Keys and values of any content.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import fs from "node:fs";
import { eventually, open, put, shows, showsValue, submit, text } from "../browser.js";
import { kvctl, node, replica } from "../processes.js";

/** Writes without the page. @param {string} url @param {string | Buffer} key @param {string | Bytes} body */
function store(url, key, body, query = "") {
  const address = `${url}api/v1/store?return=minimal&key64=${Buffer.from(key).toString("base64url")}${query}`;
  return eventually(async () => assert.equal((await fetch(address, { method: "PUT", body })).status, 204));
}

/** Reads without the page. @param {string} url @param {string} key */
const stored = (url, key) =>
  eventually(async () => {
    const response = await fetch(`${url}api/v1/store/${key}`, { headers: { accept: "application/octet-stream" } });
    assert.equal(response.status, 200);
    return { value: Buffer.from(await response.arrayBuffer()), expiry: response.headers.get("x-kv-expires-at-ms") };
  });

/** Lists all pages. @param {import("../browser.js").Page} page @param {string} prefix */
async function list(page, prefix) {
  await page.click("#show-keys");
  await page.fill("#match", `${prefix}*`);
  await eventually(async () => {
    await page.click("#list");
    await shows(page, "#list-status", /^(?!Scanning)/);
    while (await page.isVisible("#list-status button")) {
      await page.click("#list-status button");
      await shows(page, "#list-status", /^(?!Scanning)/);
    }
    assert.match(await text(page, "#list-status"), /^\d+ key(?!.*More)/);
  });
  return page.locator("#key-list tbody th").allTextContents();
}

export async function markup_in_keys_and_values_is_shown_as_text() {
  const markup = "<img src=x onerror=alert(1)>";
  const page = await open((await replica()).url);
  await put(page, markup, markup);
  await submit(page, "get", /^found/);
  await shows(page, "#copies code", markup);
  assert.deepEqual(await list(page, "<img"), [markup]);
  await shows(page, "#list-rows code", markup);
  await page.click("#list-rows button");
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
  for (let number = 0; number < 210; number++) await store(url, `user:${number}`, "");
  const page = await open(await kvctl("--config", config, "--timeout", "20s", "dashboard"));
  assert.deepEqual(await list(page, "\\xac"), ["\\xac\\xed\\x00t"]);
  const names = await list(page, "");
  assert.deepEqual([names.length, new Set(names).size], [216, 216]);
  for (const name of Object.keys(keys)) {
    await page.getByRole("button", { name, exact: true }).click();
    await showsValue(page, `of ${name}`);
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
  await page.click("#clear");
  await submit(page, "get", /^found/);
  await showsValue(page, json);
  await put(page, "k", "");
  await submit(page, "get", /The value is empty/);

  const large = Buffer.alloc(2 ** 20, "ff0041", "hex");
  await store(url, "k", large);
  await submit(page, "get", /Download 1 MiB$/);
  assert.match(await page.inputValue("#value"), /^\\xff\\x00A.{1,16384}…$/);
  assert.equal(await page.isEditable("#value"), false);
  const [download] = await Promise.all([page.waitForEvent("download"), page.click("#answer a")]);
  assert.ok(large.equals(fs.readFileSync(await download.path())));
}

export async function opening_and_saving_changes_no_byte_and_an_edit_changes_only_what_was_edited() {
  const { url } = await replica();
  const page = await open(url);
  const json = '{"2":66110734225681139,"1":[1.0,1e999,{}],"1":"OLD \\u00e9\\", [\\\\"}';
  /** One character is one byte. */
  const editable = [json, '{\n\t"a": "OLD"\n}\n', "OLD\r\n", "\xef\xbb\xbfOLD \\x41 ", "\xff\x00OLD\\x41"];
  await page.fill("#key", "k");
  for (const original of [...editable, ' {"a": 1}\n', "x".repeat(200_000)]) {
    await store(url, "k", Buffer.from(original, "latin1"));
    await submit(page, "get", /^found/);
    const shown = await page.inputValue("#value");
    if (original === json)
      assert.match(shown, /^{\n {2}"2": 66110734225681139,\n {2}"1": \[\n {4}1\.0,\n.*\n {4}{}\n {2}],/);
    await submit(page, "put", /^written/);
    assert.equal((await stored(url, "k")).value.toString("latin1"), original);
    if (!editable.includes(original)) continue;
    await put(page, "k", shown.replace("OLD", "NEW"));
    assert.equal((await stored(url, "k")).value.toString("latin1"), original.replace("OLD", "NEW"));
  }
  await page.click("#clear");
  await page.selectOption("#format", "json");
  await page.fill("#value", "{a b");
  await page.click("#put");
  await shows(page, "#answer", /^not sent The value is not valid JSON/);
}

/** https://github.com/redis/RedisDesktopManager/issues/343, https://github.com/redis/RedisDesktopManager/issues/5102 */
export async function an_edit_of_json_keeps_its_spacing() {
  const { url } = await replica();
  const page = await open(url);
  await page.fill("#key", "k");
  for (const [original, format, from, to, expected] of [
    ['{"a": "OLD, b: c", "d": [1, 2], "e": {}}', "json", "OLD", "NEW"],
    [' { "a" : [ "OLD" , { } ] }\n', "json", '"OLD"', "17"],
    ['{"role":"OLD","role":"writer"}', "json", "OLD", "NEW"],
    ['{"a": 1,"b":  "OLD"}', "text", "OLD", "NEW"],
    ['{"a": 1}', "json", "1", '1,\n"b":[2,3]', '{"a": 1, "b": [2, 3]}'],
  ]) {
    await store(url, "k", original);
    await submit(page, "get", /^found/);
    assert.equal(await page.inputValue("#format"), format, original);
    await put(page, "k", (await page.inputValue("#value")).replace(from, to));
    assert.equal(`${(await stored(url, "k")).value}`, expected ?? original.replace(from, to));
  }
  await page.click("#clear");
  await page.selectOption("#format", "json");
  await put(page, "k", '{"new":  1}');
  assert.equal(`${(await stored(url, "k")).value}`, '{"new":  1}');
}

export async function a_change_of_format_after_an_edit_changes_no_byte_in_a_string_or_an_element() {
  const { url, run } = await node("default");
  const page = await open(url);
  /** One character is one byte. The formats are chosen before the edit and after it, and the last list is what is then offered. */
  const cases = [
    ["OLD\r\n", "bytes", "bytes", "Bytes"],
    ["\xff\x00OLD", "bytes", "bytes", "Bytes"],
    ["OLD\n\\x41 ", "bytes", "text", "Text|Bytes"],
    ["OLD\n\\x41 ", "text", "bytes", "Text|Bytes"],
    ['{"a": "OLD", "b": 2}', "json", "text", "Text|JSON|Bytes"],
    ['{"a": "OLD", "b": 2}', "text", "json", "Text|JSON|Bytes"],
    ['{"a": "OLD", "b": 2}', "bytes", "json", "Text|JSON|Bytes"],
  ];
  /** @param {string} input @param {string} select @param {string[]} formats */
  const edit = async (input, select, [before, after, offered]) => {
    await page.selectOption(select, before);
    await page.fill(input, (await page.inputValue(input)).replace("OLD", "NEW"));
    assert.equal((await page.locator(`${select} option:enabled`).allTextContents()).join("|"), offered);
    await page.selectOption(select, after);
  };
  for (const [original, ...formats] of cases) {
    const [base64, expected] = [original, original.replace("OLD", "NEW")].map(btoa);
    await run(["SET", "k", { base64 }]);
    await page.fill("#key", "k");
    await submit(page, "get", /^found/);
    await edit("#value", "#format", formats);
    await submit(page, "put", /^written/);
    assert.equal((await stored(url, "k")).value.toString("base64"), expected, original);

    await run("DEL h", ["HSET", "h", "f", { base64 }]);
    await page.fill("#key", "h");
    await submit(page, "get", /^found/);
    await page.click('[data-row="0"]');
    await edit("#parts > :last-child textarea", "#parts > :last-child select", formats);
    await page.click("#save");
    await shows(page, "#element-rows code", /NEW/);
    const found = await run("HGET h f");
    assert.equal(found.base64 ?? btoa(found), expected, original);
    await shows(page, "#answer", /^found/);
  }

  // As text, invalid JSON would be stored with the page's indentation.
  await page.fill("#key", "k");
  await submit(page, "get", /^found/);
  await page.fill("#value", `${await page.inputValue("#value")},`);
  assert.deepEqual(await page.locator("#format option:enabled").allTextContents(), ["JSON"]);
  await page.fill("#value", "");
  await page.selectOption("#format", "text");
  await put(page, "k", "plain,  text");
  assert.equal(`${(await stored(url, "k")).value}`, "plain,  text");
}

export async function keys_are_listed_with_value_and_time_to_live_and_put_keeps_the_expiry() {
  const { url } = await replica();
  await store(url, "session", "ann", "&ttl=30d");
  await store(url, "user", "bob");
  const { expiry } = await stored(url, "session");
  const page = await open(url);
  await list(page, "");
  await shows(page, "#key-list td", "string|ann|3 B|30 d|string|bob|3 B|");
  await page.click("[data-name=session]");
  await showsValue(page, "ann");
  assert.equal(await page.inputValue("#ttl"), "30d");
  await put(page, "session", "anna");
  assert.deepEqual(await stored(url, "session"), { value: Buffer.from("anna"), expiry });
  await page.fill("#ttl", "20d");
  await submit(page, "put", /^written/);
  await page.click("[data-name=user]");
  await showsValue(page, "bob");
  await put(page, "user", "bobby");
  await shows(page, "#key-list td", "string|anna|4 B|20 d|string|bobby|5 B|");

  await page.click("[data-name=session]");
  await showsValue(page, "anna");
  const view = await (await fetch(`${url}api/v1/view`)).json();
  await page.route("**/api/v1/view*", (route) => route.fulfill({ json: { ...view, at_ms: Number(expiry) } }));
  await shows(page, "#key-list td.ttl", "expired|");
  await page.click("#put");
  await shows(page, "#answer", /^not sent The value has expired/);
  await page.fill("#ttl", "");
  await submit(page, "put", /^written/);
  assert.equal((await stored(url, "session")).expiry, null);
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
  await page.click("#clear");
  await submit(page, "get", /^found/);
  await showsValue(page, "ab");
}
