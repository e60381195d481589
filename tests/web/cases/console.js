// The resources of nodes, keyspaces, moves and snapshots.

import assert from "node:assert/strict";
import { eventually, open, put, screenshot, shows, text } from "../browser.js";
import { command, demo, replica } from "../processes.js";

export async function the_page_of_a_node_shows_resources_keyspaces_snapshots_and_moves_of_all_nodes() {
  const { n1 } = await demo();
  /** @param {string} line */
  const run = (line) => command(`--endpoints ${new URL(n1).hostname}:7381 --timeout 60s ${line}`);
  await eventually(async () => run("keyspace create carts -n 2 --conflict siblings"));
  const page = await open(n1);
  await shows(page, "#source", "Live, from all nodes, through n1");
  await shows(page, "#history li", /carts/);
  await put(page, "hello", "world");
  await shows(page, "#nodes td.keys", "1|0|1|1");
  await shows(page, "#keyspaces tbody :is(th, .keys, .size)", "carts|0|0 B|default|1|10 B");
  await shows(page, "#keyspaces td.settings", /^siblings, .*\|last write wins, /);

  await page.click("[data-open=n3]");
  await shows(page, ".card[data-id=Memory] strong", /^[\d,.]+ (.i)?B of [\d,.]+ .iB$/);
  await shows(page, ".card[data-id=Disk] strong", /^[\d,.]+ .iB free$/);
  await shows(page, ".card[data-id=Version] strong", command("--version").trim().split(" ")[1]);
  await shows(page, ".card[data-id=Version] dd", /^[\d.]+\.3:7381\|/);
  await shows(page, ".card strong", /\|(No reads yet|100 % hits)\|100 % verified\|TLS is off$/);
  run("snapshot create nightly");
  await shows(page, "#snapshots tbody :is(th, .badge)", "nightly|4 of 4");

  // The node never starts, so the moves stay at their beginning.
  run("topology add n5");
  await shows(page, "#moves small", /^(has [\d,]+ copies; [^|]*to hand over\|){4}has 0 copies; [\d,]+ to receive$/);
  await shows(page, "#keyspaces td.size", "≈ 0 B|≈ 10 B");
  await screenshot(page, "moves");
  await page.click("[data-open=n5]");
  await shows(page, "#node-details", /^n5 has not reported its figures/);
  await page.click("#show-findings");
  await shows(page, "#findings", /degradedn5 down/);
  run("topology undo --yes");
  await shows(page, "#moves li", "");
}

export async function a_node_of_a_demo_is_shown_with_its_own_data_and_not_with_the_memory_of_the_process() {
  const { url, n1 } = await demo();
  // The key is on n3, n4 and n1.
  const options = { method: "PUT", body: "x".repeat(900_000) };
  await eventually(async () => assert.ok((await fetch(`${n1}api/v1/store/hello?level=ALL`, options)).ok));
  for (const address of [url, n1]) {
    const page = await open(address);
    await shows(page, "#nodes thead .memory", "Data in memory");
    await eventually(async () => {
      const [ofN1, ofN2] = (await text(page, "#nodes td.memory")).split("|");
      assert.notEqual(ofN1, ofN2);
    });
    await page.click("[data-open=n2]");
    await shows(page, ".card[data-id=Memory]", /Buffers and othershared by all nodes/);
    await screenshot(page, "memory-of-a-demo");
  }
  await shows(await open((await replica()).url), "#nodes .memory", /^Memory\|[\d.]+ MiB$/);
}

export async function a_disk_that_fills_is_shown_with_the_time_that_is_left() {
  const { url } = await replica();
  /** @type {LiveView & {details: Details}} */
  const view = await eventually(async () => {
    const answer = await (await fetch(`${url}api/v1/view`)).json();
    assert.equal(answer.details.nodes.length, 1);
    return answer;
  });
  Object.assign(view.details.nodes[0], { run_bytes: 950 * 2 ** 30, disk_available_bytes: 51 * 2 ** 30 });
  const page = await open(url, async (blank) => {
    await blank.clock.install();
    await blank.clock.setFixedTime(0);
    await blank.route("**/api/v1/view*", (route) => route.fulfill({ json: view }));
  });
  await page.click("[data-open=n1]");
  assert.match(await text(page, ".card[data-id=Disk]"), /51 GiB free.*after a minute$/);
  await page.clock.setFixedTime(360_000);
  view.details.nodes[0].disk_available_bytes = 50 * 2 ** 30;
  view.at_ms++;
  await shows(page, ".card[data-id=Disk]", /Last 6 min1 GiB filledAt this ratefull in 5 h$/);
  assert.equal(await page.locator("#nodes .bar .bad").count(), 1);
}
