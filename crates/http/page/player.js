// The controls that play a recording.

import { request } from "./api.js";
import { byId, element, field, render } from "./dom.js";
import { draw } from "./draw.js";
import { duration, messageOf, seconds, shorten } from "./format.js";
import { Playback } from "./playback.js";
import { HISTORY_MS, sampleBetween } from "./rates.js";
import { readRecording } from "./recording.js";

const SAMPLE_MS = 500;
const FRAME_MS = 50;
/** At speeds up to `READING_SPEED`, a sentence is shown at least this long for each of its words. */
const WORD_MS = 300;
const READING_SPEED = 0.25;
/** Bounds the samples of a file with invalid times. No run is that long. */
const DURATION_MS_MAX = 24 * 3_600_000;

/** Loads the server's recording and shows its beginning. */
export async function playRecording() {
  render("source", "Loading the recording…");
  try {
    const recording = await readRecording(await request("recording", {}, { signal: null }));
    new Player(recording).seek(0);
    const { version } = recording.header;
    render(
      "source",
      version < 3 ? `Recording of version ${version}: copies appear late, hints not at all` : "Recording",
    );
    render("notice", recording.warning);
  } catch (error) {
    render("source");
    render("notice", `The recording can't be played: ${messageOf(error)}.`);
  }
}

/** Plays a recording once, for its charts, keys and the times to stop at. @param {Recording} recording */
function summarize(recording) {
  const endMs = recording.lines.at(-1)?.at_ms ?? 0;
  if (endMs > DURATION_MS_MAX) throw new Error(`it is longer than ${duration(DURATION_MS_MAX)}`);
  const playback = new Playback(recording);
  const samples = [sampleBetween(undefined, playback.counters(), 0)];
  while (playback.atMs <= endMs) {
    const before = playback.counters();
    playback.advanceTo(playback.atMs + SAMPLE_MS);
    samples.push(sampleBetween(before, playback.counters(), playback.atMs));
  }
  const starts = recording.lines.filter(({ kind }) => kind === "say").map(({ at_ms }) => at_ms);
  const events = [...starts, ...playback.events.map(({ at_ms }) => at_ms)].sort((a, b) => a - b);
  // A sentence describes the events up to the next one, or up to the end of a fault.
  const recoveries = playback.events.filter(({ kind }) => kind === "up").map(({ at_ms }) => at_ms);
  const limits = [...starts, ...recoveries].sort((a, b) => a - b);
  const sentences = [...new Set(starts)].map((fromMs) => {
    const limit = limits.find((ms) => ms > fromMs) ?? Infinity;
    return { fromMs, toMs: events.findLast((ms) => ms < limit) ?? fromMs };
  });
  return { endMs, samples, sentences, events, keys: [...playback.keys.keys()] };
}

/** Whether the left and right arrow keys change or scroll an element. @param {Element} target */
const usesArrowKeys = (target) =>
  target.matches("input, select") || (target.matches(".scroll") && target.scrollWidth > target.clientWidth);

class Player {
  #recording;
  #summary;
  #playback;
  /** Set while it plays. @type {number | undefined} */
  #timer;

  /** @param {Recording} recording */
  constructor(recording) {
    this.#recording = recording;
    this.#summary = summarize(recording);
    this.#playback = new Playback(recording);
    const { endMs, sentences, events, keys } = this.#summary;
    render(
      "recorded-key",
      keys.map((name) => element("option", { value: name }, name)),
    );
    byId("player").hidden = false;
    byId("recorded-key").hidden = keys.length < 2;
    for (const id of ["previous-sentence", "next-sentence"]) byId(id).hidden = !sentences.length;
    field("time").max = `${endMs}`;

    const now = () => this.#playback.atMs;
    byId("play").onclick = () => (this.#timer ? this.#stopAt(now()) : this.#play());
    byId("previous").onclick = () => this.#stopAt(events.findLast((ms) => ms < now()) ?? 0);
    byId("next").onclick = () => this.#stopAt(events.find((ms) => ms > now()) ?? endMs);
    const shown = () => sentences.findLastIndex(({ fromMs }) => fromMs <= now());
    byId("previous-sentence").onclick = () => this.#stopAt(sentences[shown() - 1]?.toMs ?? 0);
    byId("next-sentence").onclick = () => this.#stopAt(sentences[shown() + 1]?.toMs ?? endMs);
    byId("time").oninput = () => this.#stopAt(field("time").valueAsNumber);
    byId("recorded-key").onchange = () => this.seek(now());
    document.addEventListener("keydown", ({ key, target, altKey, metaKey }) => {
      if (altKey || metaKey || (target instanceof Element && usesArrowKeys(target))) return;
      if (key === "ArrowLeft") byId("previous").click();
      if (key === "ArrowRight") byId("next").click();
    });
  }

  /** Shows the cluster at a time. @param {number} atMs */
  seek(atMs) {
    if (atMs < this.#playback.atMs) this.#playback = new Playback(this.#recording);
    this.#playback.advanceTo(atMs);
    const view = this.#playback.view();
    const samples = this.#summary.samples.filter(({ at_ms }) => atMs - HISTORY_MS <= at_ms && at_ms <= atMs);
    // Rates are those of the last interval; the number of hints is that of now.
    samples.push({ ...samples[samples.length - 1], at_ms: atMs, hints: sampleBetween(undefined, view, atMs).hints });
    draw(view, this.#recording.table, this.#playback.copies(field("recorded-key").value), samples);
    render(
      "sentence",
      this.#playback.sentence.text || this.#recording.header.about || "A run with random requests and faults.",
    );
    const latest = view.events.filter(({ at_ms }) => at_ms === view.events.at(-1)?.at_ms).map(({ text }) => text);
    render("latest", latest.length ? `Last event: ${shorten(latest.join("; "), 160)}` : "No events yet");
    render("clock", `${seconds(atMs)} of ${Math.ceil(this.#summary.endMs / 1000)} s`);
    field("time").valueAsNumber = atMs;
    field("time").ariaValueText = seconds(atMs);
  }

  #play() {
    const { endMs } = this.#summary;
    if (this.#playback.atMs >= endMs) this.seek(0);
    render("play", "Pause");
    this.#timer = window.setInterval(() => {
      const atMs = this.#nextFrameMs();
      if (atMs >= endMs) this.#stopAt(endMs);
      else if (!document.hidden) this.seek(atMs);
    }, FRAME_MS);
  }

  /** The time of the next frame. It passes more slowly during a sentence that could not be read otherwise. */
  #nextFrameMs() {
    const [{ atMs, sentence }, speed] = [this.#playback, Number(field("speed").value)];
    const untilMs = this.#summary.sentences.find(({ fromMs }) => fromMs > atMs)?.fromMs ?? Infinity;
    const readingMs = sentence.text.split(" ").length * WORD_MS * Math.min(1, READING_SPEED / speed);
    return Math.min(untilMs, atMs + FRAME_MS * Math.min(speed, (untilMs - sentence.at_ms) / readingMs));
  }

  /** @param {number} atMs */
  #stopAt(atMs) {
    clearInterval(this.#timer);
    this.#timer = undefined;
    render("play", "Play");
    this.seek(atMs);
  }
}
