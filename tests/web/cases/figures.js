// Rates, history and large clusters. Where exact counters or 50 nodes are needed, a real view is rewritten.

import assert from "node:assert/strict";
import { eventually, open, screenshot, shows, text } from "../browser.js";
import { replica } from "../processes.js";

/** @param {string} url @returns {Promise<LiveView>} */
const viewOf = async (url) => (await fetch(`${url}api/v1/view`)).json();

export async function rates_survive_restarts_and_wrong_clocks_and_history_is_bounded() {
  const { url } = await replica();
  const view = await viewOf(url);
  const page = await open(url, async (blank) => {
    await blank.clock.install({ time: "2001-01-01" });
    await blank.route("**/api/v1/view*", (route) => route.fulfill({ json: view }));
  });
  /** @param {number} generation @param {number} uptime_ms @param {number} requests @param {string} expected */
  const step = async (generation, uptime_ms, requests, expected) => {
    Object.assign(view.nodes[0], {
      generation,
      uptime_ms,
      requests: [requests, requests / 10],
      latency: [0, requests],
    });
    view.at_ms -= 3_600_000;
    view.latency_bounds_us = [100, 200];
    view.events = Array.from({ length: 90 }, (_, index) => ({ at_ms: index, kind: "node", text: `at ${uptime_ms}` }));
    await page.clock.fastForward(1000);
    await shows(page, "#events li:first-child", new RegExp(`at ${uptime_ms}$`));
    await shows(page, "#charts section:nth-child(-n+2) strong", expected);
  };
  await step(7, 1000, 5000, "–|–|–|–");
  await step(7, 3000, 7000, "1,000|100|150 µs|199 µs");
  await step(8, 4000, 10, "–|–|–|–");
  await step(8, 5000, 60, "50|5|150 µs|199 µs");
  assert.match(await text(page, ".y-axis span"), /^1,000\|500\|0\|200 µs\|100 µs\|0\|/);
  await page.clock.fastForward("11:00");
  await step(8, 6000, 80, "20|2|150 µs|199 µs");
  assert.match(await text(page, ".y-axis span, .x-axis span"), /^20\|10\|0\|−10 s\|−5 s\|now\|/);
  assert.equal(await page.locator("#events li").count(), 200);
}

export async function fifty_nodes_are_drawn_with_their_problems_first() {
  const { url } = await replica();
  const view = await viewOf(url);
  const [down, isolated] = [16, 41];
  view.nodes = Array.from({ length: 50 }, (_, index) => ({ ...view.nodes[0], id: `n${index + 1}` }));
  Object.assign(view.nodes[down], { state: "down", serves_peers: false, why: "connection refused" });
  Object.assign(view.nodes[isolated], { state: "suspect", serves_peers: false, why: "no peer reaches it" });
  Object.assign(view.nodes[0], { partitions_behind: 120, catch_up_seconds_left: 9 });
  view.verdict = { word: "degraded", reasons: ["n17 down", "n42 suspect"] };
  view.rtt_us = view.nodes.map((from) =>
    view.nodes.map((to) => (from.state === "up" && to.state === "up" ? 200 : null)),
  );
  const table = Array.from({ length: 4096 }, (_, partition) => [0, 1, 2].map((k) => ((partition >> 3) + k) % 50));
  const page = await open(url, async (blank) => {
    const replicas = Buffer.from(table.flat()).toString("base64");
    const nodes = view.nodes.map(({ id }) => id);
    await blank.route("**/api/v1/view*", (route) => route.fulfill({ json: view }));
    await blank.route("**/api/v1/replicas", (route) => route.fulfill({ json: { replicas, nodes } }));
  });
  await shows(page, "#nodes tbody th", /^n17\|n42\|n1\|.*\|n50$/);
  await shows(page, "#repair", /n1 is behind in 120 partitions, about 9 s left/);
  await shows(page, "#links li", "48 nodes can't reach n42|n42 can't reach 48 nodes");
  await shows(page, "#ring li", "3,616 with 3 of 3 up|480 with 2 of 3 up");
  assert.equal(await page.locator("#ring .node").count(), 50);
  await screenshot(page, "fifty-nodes");
}

export async function a_long_warning_with_commands_stays_on_one_line() {
  const { url } = await replica();
  const view = await viewOf(url);
  view.verdict = { word: "degraded", reasons: ["delete keys, run `kvctl truncate`, or add nodes; ".repeat(10)] };
  const page = await open(url, async (blank) => {
    await blank.route("**/api/v1/view*", (route) => route.fulfill({ json: view }));
  });
  await shows(page, "#reasons code", /^kvctl truncate/);
  const box = await page.locator("#reasons").boundingBox();
  assert.ok(box && box.height < 30, `it is ${box?.height} pixels high`);
}

export async function ten_viewers_share_one_view_and_a_hidden_tab_asks_for_none() {
  const { url } = await replica();
  await eventually(async () => {
    const times = new Set();
    for (let viewer = 0; viewer < 10; viewer++) times.add((await viewOf(url)).at_ms);
    assert.equal(times.size, 1);
  });
  const page = await open(url, (blank) => blank.clock.install());
  await shows(page, "#verdict", "healthy");
  await page.evaluate(`{
    const original = fetch;
    window.asked = 0;
    window.fetch = (...args) => (asked++, original(...args));
    Object.defineProperty(document, "hidden", { value: true, configurable: true });
  }`);
  await page.clock.runFor(10_000);
  assert.equal(await page.evaluate("asked"), 0);
  await page.evaluate(`delete document.hidden; document.dispatchEvent(new Event("visibilitychange"))`);
  await eventually(async () => assert.notEqual(await page.evaluate("asked"), 0));
}
