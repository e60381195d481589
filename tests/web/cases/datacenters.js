// Several data centres.

import assert from "node:assert/strict";
import { eventually, fault, open, screenshot, shows } from "../browser.js";
import { demo, output } from "../processes.js";

export async function a_cut_between_data_centres_is_shown_while_local_writes_go_on() {
  const { url, n1 } = await demo({}, "--datacenters", "eu:3,us:3", "--rtt", "80ms");
  const page = await open(url);
  await shows(page, "#datacenters tbody tr", /^eu.*3 of 3 up.*s to us.*compare-and-set in keyspace default.*\|us/s);
  await shows(page, "#keyspaces tbody tr", /3 in eu, 3 in us.*LOCAL_QUORUM/s);
  await shows(page, "#nodes tbody th", "Data centre eu|eu1|eu2|eu3|Data centre us|us1|us2|us3");
  await shows(page, "#ring .datacenter, #ring li, #load", "eu|us|4,096 with 6 of 6 up");
  for (const query of ["do=cut&datacenter=ap", "do=cut", "do=start-load", ""])
    assert.equal((await fetch(`${url}api/v1/demo?${query}`, { method: "POST" })).status, 400, query);
  await fault(page, "Cut off us");
  await shows(page, "#ring li:has(.warn)", "4,096 with 3 of 6 connected");
  await shows(page, "#events", /link between data centres eu and us is down.*data centre us was cut off/);
  await shows(page, "#datacenters .bad", "no link to us|no link to eu");
  await page.fill("#key", "cart");
  await page.fill("#value", "apples");
  await page.selectOption("#level", "LOCAL_QUORUM");
  await page.click("#put");
  await shows(page, "#copies .badge", "newest|newest|newest|missing|missing|missing");
  await shows(page, "#answer", /us: 0 of 3/);
  await shows(page, "#verdict", "degraded");
  // Both sides report all partitions.
  await shows(page, "#repair li", /^default: 0 of 4,096 partitions identical\|eu1, .*, us3: 4,096 partitions not/);
  await eventually(async () => {
    const json = output(`--endpoints ${new URL(n1).hostname}:7381 repair -o json`);
    const { compared, identical, differing } = JSON.parse(json).keyspaces[0];
    assert.deepEqual([compared, identical, differing.length], [4096, 0, 6]);
  });
  await screenshot(page, "datacenters");

  await page.getByRole("button", { name: "Heal us" }).click();
  await shows(page, "#ring li:has(.good)", "4,096 with 6 of 6 up");
  await shows(page, "#events", /eu and us is up.*the cut of data centre us was healed/);
}

export async function a_serial_keyspace_that_a_cut_stops_has_no_runner() {
  const { url } = await demo({}, "--serial", "--datacenters", "eu:1,us:1", "--rtt", "10ms");
  const page = await open(url);
  await shows(page, "#datacenters tbody tr", /^eu.*all requests in keyspace default.*\|us.*all requests in/s);
  await shows(page, "#keyspaces tbody tr", /(eu|us)1/);
  await fault(page, "Cut off us");
  await shows(page, "#verdict", "impaired");
  await shows(page, "#keyspaces tbody tr", /^(?!.*(eu|us)1).*4,096/s);
}
