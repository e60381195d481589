// Starts the processes of a test. They and their files are removed when it ends.

import { spawn } from "node:child_process";
import { once } from "node:events";
import fs from "node:fs";
import { tmpdir } from "node:os";
import { createInterface } from "node:readline";

/** @typedef {import("node:child_process").ChildProcess} Process */

const { KVCTL = "", REPLICA = "" } = process.env;
const folder = fs.mkdtempSync(`${tmpdir()}/quorate-web-`);
/** @type {Process[]} */
const children = [];

process.on("exit", () => {
  for (const child of children) child.kill("SIGKILL");
  fs.rmSync(folder, { recursive: true, force: true, maxRetries: 5 });
});

/**
 * Starts a program and returns when its output matches.
 * @param {string} program @param {string[]} args @param {RegExp} ready @param {Record<string, string>} [settings]
 */
async function start(program, args, ready, settings) {
  const env = { TMPDIR: folder, KV__LOG__FILTER: "error", ...settings };
  const child = spawn(program, args, { cwd: folder, env, stdio: ["pipe", "pipe", "inherit"] });
  children.push(child);
  let output = "";
  await new Promise((resolve, reject) => {
    child.on("close", () => reject(new Error(`${args.join(" ")} ended: ${output}`)));
    createInterface(child.stdout).on("line", (line) => {
      output += `${line}\n`;
      if (ready.test(line)) resolve(undefined);
    });
  });
  return { child, urls: output.match(/http:\/\/[\d.:]+\//g) ?? [] };
}

/** @param {Process} child */
export async function kill(child) {
  child.kill("SIGKILL");
  await once(child, "exit");
}

/** Writes a file and returns its path. @param {string} name @param {string} text */
export function file(name, text) {
  fs.writeFileSync(`${folder}/${name}`, text);
  return `${folder}/${name}`;
}

/** The address of the dashboard that `kvctl` serves with these arguments. @param {string[]} args */
export const kvctl = async (...args) => (await start(KVCTL, args, /http:/)).urls[0] ?? "";

/**
 * A demo of four nodes: the addresses of its dashboard and of n1, and its shell.
 * @param {Record<string, string>} [settings] environment variables
 */
export async function demo(settings) {
  const { child, urls } = await start(KVCTL, ["demo"], /^HTTP/, settings);
  const [url = "", n1] = urls;
  return { url, n1, type: (/** @type {string} */ line) => child.stdin.write(`${line}\n`) };
}

/** A cluster of one `replica` process, with two keyspaces. A second call starts the same node again. */
export async function replica() {
  const host = `127.${1 + (process.pid % 250)}.246.${1 + ((process.pid >> 8) % 250)}`;
  const shipped = fs.readFileSync("../../docs/configs/single.toml", "utf8").replaceAll("127.0.0.1", host);
  const config = file("single.toml", `${shipped}[[keyspace]]\nname = "cache"\nn = 1\n[admin]\nfaults = true\n`);
  const { child } = await start(REPLICA, ["--config", config], /ready on/);
  return { child, config, url: `http://${host}:7380/`, admin: `http://${host}:7382/` };
}
