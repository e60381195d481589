// What the page shows of figures that are incomplete because nodes do not answer.

import assert from "node:assert/strict";
import { eventually, open, screenshot, shows, showsState, text } from "../browser.js";
import { command, demo, node } from "../processes.js";

/** @param {string} url @returns {Promise<LiveView & {details: Details}>} */
const viewOf = async (url) => (await fetch(`${url}api/v1/view`)).json();

/** https://github.com/cockroachdb/cockroach/issues/10731, https://github.com/cockroachdb/cockroach/issues/13895 */
export async function sums_are_marked_as_partial_while_a_node_that_holds_hints_is_down() {
  const { url, n1, type } = await demo();
  /** @param {string} line */
  const run = (line) =>
    eventually(async () => command(`--endpoints ${new URL(n1).hostname}:7381 --timeout 60s ${line}`));
  await run("keyspace create pages --cache-bytes-max 16MiB --wait");
  await run("snapshot create nightly");
  const page = await open(url);
  await shows(page, "#nodes td.hints, [data-figure=hints], #keyspaces td.hits", "0|0|0|0|0||0");
  type("fault fail n3");
  await showsState(page, "n3", "down");
  // The key is on n3, n4 and n1.
  for (const holder of ["n1", "n2"]) await run(`put hello world --coordinator ${holder}`);
  await shows(page, "#repair", /(?<!≥ )\d+ hints for n3, kept by n1, n2/);
  await shows(page, "#nodes td.hints", /^≥ 0\|≥ 0\|\d+\|≥ 0$/);

  type("fault fail n2");
  await shows(page, "#repair", /≥ \d+ hints? for n3, kept by n1$/);
  await shows(page, "#nodes td.hints", /^≥ 0\|≥ 0\|≥ [1-9]\d*\|≥ 0$/);
  await shows(page, "[data-figure=hints]", /^≥ [1-9]/);
  await shows(page, "#ring", /down, ≥ \d+ hint/);
  await shows(page, "[data-figure=requests], #keyspaces td.hits", "≥ 0||≥ 0");
  await shows(page, "#snapshots tbody td:nth-child(n+3)", /^≥ .*B\|≥ 2 of 4$/);
  await shows(page, "#topology", /agreed by the nodes that answer/);
  await shows(page, "#charts-note", "Dotted lines lack the figures of some nodes.");
  await screenshot(page, "partial-sums");
  await eventually(async () => assert.equal((await viewOf(url)).history.at(-1)?.partial, true));

  for (const id of ["n2", "n3"]) type(`fault recover ${id}`);
  await shows(page, "#nodes td.hints, [data-figure=hints]", "0|0|0|0|0");
  assert.equal(await page.locator("#charts section:nth-child(3) .curve").count(), 2);
}

export async function with_two_nodes_down_the_header_names_both_and_the_others_keep_their_time() {
  const { url, type } = await demo();
  const page = await open(url);
  await shows(page, "#verdict", "healthy");
  type("fault fail n2");
  await shows(page, "#nodes [data-id=n2] :is(.state, .since)", /^down\|(≥ )?([4-9]|\d\d) s$/);
  type("fault recover n2");
  await shows(page, "#nodes td.state", "up|up|up|up");
  // Now only n2 can report about n1, and its link to n1 is new.
  for (const id of ["n3", "n4"]) type(`fault fail ${id}`);
  await shows(page, "#nodes td.state", "up|up|down|down");
  const [n1, n2] = (await viewOf(url)).nodes;
  // On a loaded machine n2 may take so long to link that its start is no longer the obvious cause.
  assert.ok(n1.since_partial || n1.since_ms === n1.uptime_ms, JSON.stringify([n1, n2]));
  await shows(page, "#reasons", /^n3, n4 down · keyspace default: /);
}

export async function a_time_in_a_state_that_the_nodes_know_only_in_part_is_marked_or_continued() {
  const { url } = await node("default");
  const view = await viewOf(url);
  /** @param {import("../browser.js").Page} blank */
  const prepare = async (blank) => {
    await blank.clock.setFixedTime(1e12);
    await blank.route("**/api/v1/view*", (route) => route.fulfill({ json: view }));
  };
  Object.assign(view.nodes[0], { since_ms: 600_000, since_partial: false });
  const earlier = await open(url, prepare);
  await shows(earlier, "#nodes td.since", "10 min");
  Object.assign(view.nodes[0], { since_ms: 5000, since_partial: true, visible_keys: 77 });
  await shows(earlier, "#nodes :is(td.since, td.keys)", "10 min|77");
  await shows(await open(url, prepare), "#nodes td.since", "≥ 5 s");
}

export async function a_serial_keyspace_without_a_runner_is_shown_as_unavailable() {
  const { url } = await node("jobs");
  const page = await open(url);
  const row = "#keyspaces tr:has(a[href$=jobs])";
  await shows(page, `${row} :is(.runner, .badge)`, "n1");
  const view = await viewOf(url);
  Object.assign(view.keyspaces.find(({ name }) => name === "jobs") ?? {}, { partitions_lacking: 4096 });
  for (const keyspace of view.details.keyspaces) keyspace.runner = null;
  await page.route("**/api/v1/view*", (route) => route.fulfill({ json: view }));
  await shows(page, `${row} :is(.runner, .badge)`, "–|4,096 partitions");
  assert.doesNotMatch(await text(page, "#keyspaces"), /null|undefined/);
}
