// Recordings of the simulator.

import assert from "node:assert/strict";
import fs from "node:fs";
import { open, shows, text } from "../browser.js";
import { file, kvctl } from "../processes.js";

/** Each sentence with the values at n1 to n3, the states of n1 to n4, and the hints for them. @type {[RegExp, ...string[]][]} */
const TOUR = [
  [/lives on n1, n2 and n3/, "–|–|–", "up|up|up|up", "0|0|0|0"],
  [/sent it to the three.*n2 dies/, "w1-|w1-|w1-", "up|down|up|up", "0|0|0|0"],
  [/A write at QUORUM goes on/, "w2-|w1-|w2-", "up|down|up|up", "0|1|0|0"],
  [/A write at ALL is refused/, "w2-|w1-|w2-", "up|down|up|up", "0|1|0|0"],
  [/n2 is back.*The hint is delivered/, "w2-|w2-|w2-", "up|up|up|up", "0|0|0|0"],
  [/the network splits/, "w4-|w5-|w5-", "up|up|up|up", "0|0|0|0"],
  [/Each side reads its own value/, "w4-|w5-|w5-", "up|up|up|up", "1|1|1|0"],
  [/the later write wins everywhere/, "w5-|w5-|w5-", "up|up|up|up", "0|0|0|0"],
  [/all machines lose power/, "w5-|w5-|w5-", "down|down|down|down", "0|0|0|0"],
  [/Everything that was acknowledged is there/, "w5-|w5-|w5-", "up|up|up|up", "0|0|0|0"],
];

export async function at_each_sentence_of_the_tour_the_copies_are_what_it_says() {
  const page = await open(await kvctl("sim", "run", "tour", "--watch"));
  await shows(page, "#copies tbody th", "n1|n2|n3");
  for (const [sentence, values, states, hints] of TOUR) {
    await shows(page, "#sentence", sentence);
    await shows(page, "#copies .value", values);
    await shows(page, "#nodes td.state", states);
    await shows(page, "#nodes td.hints", hints);
    await page.click("#next-sentence");
  }
  await shows(page, "#repair li", "All copies are equal|No hints are waiting");
  await page.click("#previous-sentence");
  await shows(page, "#sentence, #nodes td.state", /lose power at once.(\|down){4}$/);
  await page.fill("#time", "7100");
  await shows(page, "#repair li", /^The copies of 1 key differ\|1 hint for n1, kept by n2\|/);
  await page.fill("#time", "4300");
  await shows(page, "#copies .badge", "newest|outdated|newest");
  await page.click("#next");
  await shows(page, "#events li:first-child", /^4\.30\d+ sn2 stores cart = w2-/);
  await page.keyboard.press("ArrowLeft");
  await shows(page, "#copies .badge", "newest|outdated|newest");
  await page.selectOption("#speed", "10");
  await page.click("#play");
  await shows(page, "#sentence", /^Everything/);
}

export async function the_tour_shows_each_sentence_long_enough_to_read_it() {
  const page = await open(await kvctl("sim", "run", "tour", "--watch"));
  await shows(page, "#sentence", TOUR[0][0]);
  // The test calls the player's timer itself, and adds up the time that it was set to.
  /** @type {[string, number][]} */
  const shown = await page.evaluate(`{
    let frame, frameMs;
    window.setInterval = (...timer) => (([frame, frameMs] = timer), 1);
    const [play, sentence, times] = [document.querySelector("#play"), document.querySelector("#sentence"), new Map()];
    play.click();
    while (times.size < 4) {
      times.set(sentence.textContent, (times.get(sentence.textContent) ?? 0) + frameMs);
      frame();
    }
    [...times].slice(0, -1);
  }`);
  for (const [index, [sentence, ms]] of shown.entries()) {
    assert.match(sentence, TOUR[index][0]);
    assert.ok(ms >= 300 * sentence.split(" ").length, `${ms} ms for: ${sentence}`);
  }
}

export async function the_arrow_keys_go_through_a_recording_after_a_click_on_a_table() {
  const page = await open(await kvctl("sim", "run", "tour", "--watch"));
  for (const table of ["#nodes", "#links", "#events"]) {
    await page.click(table);
    const before = await text(page, "#clock");
    await page.keyboard.press("ArrowRight");
    assert.notEqual(await text(page, "#clock"), before, table);
  }
}

export async function older_and_damaged_recordings_play_as_far_as_possible() {
  const recording = fs.readFileSync("version2.jsonl", "utf8");
  const page = await open(await kvctl("dashboard", "--play", file("old.jsonl", recording)));
  await shows(page, "#source", /^Recording of version 2/);
  await page.fill("#time", "200");
  await shows(page, "#nodes td.state", "up|up|down|up");
  await page.press("#time", "End");
  await shows(page, "#notice, #copies .value", "w1-|w1-|w1-");

  const start = recording.split("\n").slice(0, 3).join("\n");
  /** @type {[string, RegExp][]} */
  const variants = [
    [recording.replace('"version":2', '"version":1').replaceAll("\n", "\r\n"), /^Recording of version 1[^|]*\|Play$/],
    [start, /is incomplete.*\|Play$/],
    [start.slice(0, -9), /Line 3 of the recording is not JSON.*\|Play$/],
    [`${start}\n{"node":{"at_ns":9,"node":"x","what":"crash"}}`, /can't be played: node x is not in the header.$/],
    [`${start}\n{"at_ns":1e30,"say":"late"}`, /can't be played: it is longer than 1 d.$/],
    [recording.replace('"version":2', '"version":4'), /can't be played: it has version 4/],
  ];
  for (const [body, expected] of variants) {
    await page.route("**/api/v1/recording", (route) => route.fulfill({ body }));
    await page.reload();
    await shows(page, "#source, #notice, #play", expected);
  }
}
