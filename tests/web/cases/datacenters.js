// Several data centres.

import { open, screenshot, shows } from "../browser.js";
import { demo } from "../processes.js";

export async function a_cut_between_data_centres_is_shown_while_local_writes_go_on() {
  const { url, type } = await demo({}, "--datacenters", "eu:3,us:3", "--rtt", "80ms");
  const page = await open(url);
  await shows(page, "#datacenters tbody tr", /^eu.*3 of 3 up.*s to us.*compare-and-set in keyspace default.*\|us/s);
  await shows(page, "#keyspaces tbody tr", /3 in eu, 3 in us.*LOCAL_QUORUM/s);
  type("fault cut us");
  await shows(page, "#datacenters .bad", "no link to us|no link to eu");
  await page.fill("#key", "cart");
  await page.fill("#value", "apples");
  await page.selectOption("#level", "LOCAL_QUORUM");
  await page.click("#put");
  await shows(page, "#copies .badge", "newest|newest|newest|missing|missing|missing");
  await shows(page, "#answer", /us: 0 of 3/);
  await shows(page, "#verdict", "degraded");
  await screenshot(page, "datacenters");
}
