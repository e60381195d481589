// The page while nodes and its own server fail. In a demo, the key `hello` is on n3, n4 and n1.

import assert from "node:assert/strict";
import {
  answered,
  eventually,
  fault,
  open,
  put,
  recover,
  shows,
  showsState,
  showsValue,
  submit,
  text,
} from "../browser.js";
import { demo, kill, replica } from "../processes.js";

export async function a_failed_replica_is_shown_down_and_its_copy_comes_back() {
  const page = await open((await demo()).url);
  await put(page, "hello", "world");
  await shows(page, "#copies tbody th, #copies .badge", "n3|newest|n4|newest|n1|newest");
  await shows(page, "#ring .replica .name", "n1|n3|n4");

  const place = await page.locator("#put").boundingBox();
  await fault(page, "Fail n3");
  await showsState(page, "n3", "down");
  await shows(page, "#verdict", "degraded");
  await shows(page, "#events", /n3 down/);
  await shows(page, "#events", /n3 killed: its data stays on disk/);
  await shows(page, "#node-reasons", /^n3: /);
  assert.deepEqual(await page.locator("#put").boundingBox(), place);
  await page.waitForSelector("#ring .arcs.warn");
  await put(page, "hello", "once more");
  await shows(page, "#copies .badge", "no answer|newest|newest");
  await shows(page, "#repair", /\d+ hints? for n3, kept by n/);

  await recover(page, "n3");
  await showsState(page, "n3", "up");
  await shows(page, "#nodes td.hints", "0|0|0|0");
  await shows(page, "#events li:not(:has(.warn))", /hints? pending for n3/);
  await shows(page, "#copies .badge, #copies .value", "newest|9 B|newest|9 B|newest|9 B");
  await shows(page, "#ring li", "4,096 with 3 of 3 up|hello is on n3, n4, n1");
  await shows(page, "#repair", /^default: all 4,096 partitions identical, as of \S+/);
  await shows(page, "#topology", /^4 members, epoch \d+, agreed/);
}

export async function a_double_click_ends_a_fault_once_and_an_error_does_not_stay_on_a_healthy_cluster() {
  const { url, type } = await demo();
  const page = await open(url, (blank) => blank.clock.install());
  let requests = 0;
  await page.route("**/admin/fault?do=recover*", async (route) => {
    // The shell is first, so the button finds no fault.
    requests += 1;
    type("fault recover n3");
    await showsState(page, "n3", "up");
    await route.continue();
  });
  await fault(page, "Isolate n3");
  await page.getByRole("button", { name: "Recover n3" }).dblclick();
  await shows(page, "#fault-answer", /^Recover n3: n3 has no fault/);
  assert.equal(requests, 1);
  await shows(page, "#verdict", "healthy");
  await page.clock.fastForward(11_000);
  await shows(page, "#fault-answer", "");
}

export async function the_page_works_while_any_node_is_down() {
  const { url, type } = await demo();
  const page = await open(url);
  for (const node of ["n1", "n2", "n3", "n4"]) {
    await fault(page, `Fail ${node}`);
    await showsState(page, node, "down");
    await put(page, "hello", node);
    // The shell ends what a button began.
    type(`fault recover ${node}`);
    await shows(page, "#nodes td.state", "up|up|up|up");
  }
  await page.click("#clear");
  await submit(page, "get", /^found/);
  await showsValue(page, "n4");
}

export async function an_isolated_node_refuses_quorum_and_its_copy_is_repaired_later() {
  const { url, n1 } = await demo();
  const [minority, page] = [await open(n1), await open(url)];
  await fault(page, "Isolate n1");
  await showsState(page, "n1", "isolated");
  await shows(page, "#links .badge", "no|no|no|no|no|no");
  await put(minority, "hello", "refused", /^failed .*needed for the write: 2, alive: 1/);
  await minority.selectOption("#level", "ONE");
  await put(minority, "hello", "earlier");
  await page.selectOption("#level", "QUORUM");
  await put(page, "hello", "later");
  await shows(page, "#copies .badge", "newest|newest|outdated");

  await recover(page, "n1");
  await shows(minority, "#copies .badge, #copies .value", "newest|5 B|newest|5 B|newest|5 B");
}

export async function without_its_server_the_page_shows_the_age_of_its_figures_and_then_resumes() {
  const { url, child, admin } = await replica();
  const page = await open(url);
  await put(page, "hello", "world");
  await kill(child);
  await shows(page, "#notice", /^No answer from the server: .* The figures are [\d.]+ s old/);
  await page.fill("#key", "other");
  assert.equal(await text(page, "#answer"), "");
  await page.click("#put");
  await answered(page);
  await shows(page, "#answer", /^unknown .*may be applied/);
  await page.fill("#value", "typed later");
  assert.match(await text(page, "#answer"), /^unknown/);
  await shows(page, "#copies", /^The copies of other are unknown/);
  assert.equal(await text(page, "#verdict"), "unknown");

  await replica();
  await shows(page, "#notice, #verdict, #copies .badge", "healthy|none");
  await fetch(`${admin}api/v1/admin/drain?confirm=n1`, { method: "POST" });
  await shows(page, "#notice", /^n1 is draining/);
}

export async function a_real_node_offers_faults_only_to_operators_and_with_an_end() {
  const { url, admin } = await replica();
  const [clients, operators] = [await open(url), await open(admin)];
  await showsState(clients, "n1", "up");
  assert.equal(await text(clients, "#nodes [data-action]"), "");
  await operators.getByRole("button", { name: "Isolate n1" }).click();
  await operators.selectOption("#duration", "10m");
  await operators.click("#confirm");
  await shows(operators, "#node-reasons", /the fault ends in [\d.]+ min/);
  assert.equal(await operators.isVisible("#keys"), false);
  await recover(operators, "n1");
  await shows(operators, "#node-reasons", "");
}

export async function a_write_with_an_unknown_outcome_is_sent_again_with_its_version() {
  // The peers never detect the pause, so the write is sent and times out instead of being refused.
  const page = await open((await demo({ KV__LIVENESS__SILENT_AFTER: "10m" })).url);
  await page.selectOption("#level", "ALL");
  await page.fill("#ttl", "1h");
  await put(page, "hello", "world");
  await fault(page, "Pause n1");
  await showsState(page, "n1", "paused");
  await submit(page, "put", /^unknown.*Send again/);
  await recover(page, "n1");
  await showsState(page, "n1", "up");
  const retry = page.waitForRequest(/store\?.*version=/);
  await eventually(async () => {
    await page.click("#answer button");
    await shows(page, "#answer", /^(?!waiting)/);
    assert.match(await text(page, "#answer"), /^written/);
  });
  const version = new URL((await retry).url()).searchParams.get("version")?.split("~")[0];
  await eventually(async () => assert.equal(await page.locator(`#copies [title="${version}"]`).count(), 3));
}
