// The demo with sample keys and a load, and the history of the charts.

import assert from "node:assert/strict";
import { eventually, open, screenshot, shows, text } from "../browser.js";
import { command, demo } from "../processes.js";

/** A view with figures of all nodes, and a history. On a loaded machine a node may answer too late. @param {string} url */
const viewWithHistory = (url) =>
  eventually(async () => {
    /** @type {LiveView} */
    const view = await (await fetch(`${url}api/v1/view`)).json();
    const history = view.history.filter(({ partial }) => view.seen_by || !partial);
    assert.ok(history.length > 0 && view.nodes.every(({ generation }) => generation !== null));
    return { ...view, history };
  });

export async function the_demo_opens_with_keys_to_browse_a_load_to_stop_and_charts_of_the_time_before() {
  const { url, n1, type } = await demo({ BROWSER: "/bin/true" }, "--open");
  const page = await open(url);
  await shows(page, "#keyspaces tbody :is(th, .keys)", "default|0|queues|4|sample|146");
  await page.click("#show-keys");
  await shows(page, "#list-status", "146 keys live");
  await shows(page, "#prefixes button", "All keys|flag:4|order:30|product:12|session:100");
  await page.click('[data-match="order:*"]');
  await shows(page, "#prefixes button", "All keys|order:|eu:15|us:15");
  await page.click('[data-match="order:us:*"]');
  await shows(page, "#list-status", "15 keys live");
  await page.click('[data-name="order:us:1002"]');
  const explained = () => command(`--endpoints ${new URL(n1).hostname}:7381 explain -k sample order:us:1002`);
  await eventually(async () =>
    assert.equal(
      await text(page, "#copies .version"),
      explained()
        .match(/\S+Z\/\d+ n\d/g)
        ?.join("|"),
    ),
  );
  await page.click('[data-match=""]');
  await page.click('[data-match="product:*"]');
  await shows(page, "#list-rows [data-name]", /^product:1\|product:10\|product:11\|product:12\|product:2\|/);
  await page.click('[data-match=""]');
  await shows(page, "#list-status", "146 keys live");
  await page.click("#show-cluster");
  await shows(page, "[data-figure=requests]", /^[1-9]/);
  command(`--endpoints ${new URL(n1).hostname}:7381 keyspace alter sample --keys-max 1000 --bytes-max 1GiB`);
  await shows(page, "#keyspaces tbody .quota", /0 % of 1\S* GiB\s*14 % of 1,000 keys/);
  await page.click("#hot-keys summary");
  await shows(page, "#busiest-keys tbody td", /^sample\|[\d.]+ %/);
  await shows(page, "#largest-keys tbody td", /sample\|\d+ B/);
  await screenshot(page, "samples");

  // A page that gets no second view can have rates only from the history.
  for (const [address, curve] of [
    [url, ".curve:not(.dotted)"],
    [n1, ".dotted"],
  ]) {
    const view = await viewWithHistory(address);
    const later = await open(address, (blank) => blank.route("**/v1/view*", (route) => route.fulfill({ json: view })));
    await later.waitForSelector(`#charts section:first-child ${curve}`, { state: "attached" });
    await shows(later, "#charts-note", address === n1 ? /figures of n1 alone/ : "");
    await later.close();
  }

  await page.getByRole("button", { name: "Stop sample load" }).click();
  await shows(page, "[data-figure=requests]", "0");
  type("load on");
  await shows(page, "#load, [data-figure=requests]", /^Stop sample load\|[1-9]/);
  await shows(page, "#events", /load was started.*load was stopped.*sample keys were written/);
}
