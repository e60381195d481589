// Starts the processes of a test. They and their files are removed when it ends.

import assert from "node:assert/strict";
import { execFileSync, spawn, spawnSync } from "node:child_process";
import { createHash, X509Certificate } from "node:crypto";
import { once } from "node:events";
import fs from "node:fs";
import { tmpdir } from "node:os";
import { createInterface } from "node:readline";
import { eventually } from "./browser.js";

/** @typedef {import("node:child_process").ChildProcess} Process */

const { KVCTL = "", REPLICA = "" } = process.env;
const folder = fs.mkdtempSync(`${tmpdir()}/quorate-web-`);
const host = `127.${1 + (process.pid % 250)}.246.${1 + ((process.pid >> 8) % 250)}`;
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
  return { child, urls: output.match(/http:\/\/[\d.:]+\/(?:[\da-f]{40}\/)?/g) ?? [] };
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

/** The output of `kvctl` with these words. @param {string} line */
export const command = (line) => execFileSync(KVCTL, line.split(" "), { encoding: "utf8", stdio: "pipe" });

/** The same, whatever the exit code. @param {string} line */
export const output = (line) => spawnSync(KVCTL, line.split(" "), { encoding: "utf8" }).stdout;

/** The address of the dashboard that `kvctl` serves with these arguments. @param {string[]} args */
export const kvctl = async (...args) => (await start(KVCTL, args, /http:/)).urls[0] ?? "";

/**
 * A demo of four nodes: the addresses of its dashboard and of n1, and its shell.
 * @param {Record<string, string>} [settings] environment variables
 * @param {string[]} flags
 */
export async function demo(settings, ...flags) {
  const { child, urls } = await start(KVCTL, ["demo", ...flags], /^HTTP/, settings);
  const [url = "", n1] = urls;
  return { url, n1, type: (/** @type {string} */ line) => child.stdin.write(`${line}\n`) };
}

/** Writes the configuration of one node with two keyspaces, and returns its path. */
function configure(sections = "") {
  const shipped = fs.readFileSync("../../docs/configs/single.toml", "utf8").replaceAll("127.0.0.1", host);
  return file("single.toml", `${shipped}[[keyspace]]\nname = "cache"\nn = 1\n[admin]\nfaults = true\n${sections}`);
}

/** A cluster of one `replica` process. A second call starts the same node again. */
export async function replica(sections = "") {
  const config = configure(sections);
  const { child } = await start(REPLICA, ["--config", config], /ready on/);
  return { child, config, url: `http://${host}:7380/`, admin: `http://${host}:7382/` };
}

/** A node with the serial keyspace `jobs`, and a function that runs commands without the page. @param {string} keyspace */
export async function node(keyspace) {
  const { url, config } = await replica('[limits]\nrequest_deadline = "20s"\n');
  command(`--config ${config} --timeout 60s keyspace create jobs --serial --wait`);
  /** @param {(string | unknown[])[]} commands */
  const run = async (...commands) => {
    const body = JSON.stringify(commands.map((words) => (typeof words === "string" ? words.split(" ") : words)));
    const response = await fetch(`${url}api/v1/commands?keyspace=${keyspace}`, { method: "POST", body });
    assert.equal(response.status, 200, await response.clone().text());
    return (await response.json()).at(-1);
  };
  await eventually(() => run("EXISTS k"));
  return { url, config, run };
}

/** A {@link replica} with TLS and users. @param {Record<string, string>} users the options of `kvctl user add`, by name */
export async function securedReplica(users) {
  const config = configure(
    '[tls]\nmode = "required"\n[auth]\nusers_file = "users.toml"\n[audit]\nfile = "audit.jsonl"\n',
  );
  /** @param {string} line */
  const run = (line) =>
    execFileSync(KVCTL, ["--config", config, ...line.split(" ")], { encoding: "utf8", stdio: "pipe" });
  run("cert init");
  const secrets = new Map(Object.keys(users).map((name) => [name, run(`user add ${name} ${users[name]} -o raw`)]));
  const { child } = await start(REPLICA, ["--config", config], /ready on/);
  return {
    url: `https://${host}:7380/`,
    /** @param {string} name */
    urlOf: (name) => `https://${name}:${secrets.get(name)}@${host}:7380/`,
    /** The address of a `kvctl dashboard` that has logged in as this user. @param {string} name */
    dashboardOf: (name) =>
      kvctl("--config", config, "--user", name, "--secret-file", file("secret", secrets.get(name) ?? ""), "dashboard"),
    /** @param {string} name */
    removeUser(name) {
      run(`user remove ${name}`);
      child.kill("SIGHUP");
    },
  };
}

/**
 * Options with which Chromium accepts a {@link securedReplica}. With `certutil` (Debian: libnss3-tools) it trusts the CA
 * and verifies the certificate. Without, the node's public key is pinned, and the certificate is not verified.
 * @returns {import("./browser.js").LaunchOptions}
 */
export function trustOptions() {
  if (process.platform !== "linux" || spawnSync("certutil").error) {
    const { publicKey } = new X509Certificate(fs.readFileSync(`${folder}/certs/n1.crt`));
    const hash = createHash("sha256").update(publicKey.export({ type: "spki", format: "der" }));
    return { args: [`--ignore-certificate-errors-spki-list=${hash.digest("base64")}`] };
  }
  const database = `${folder}/.pki/nssdb`;
  fs.mkdirSync(database, { recursive: true });
  execFileSync("certutil", ["-d", `sql:${database}`, "-N", "--empty-password"]);
  execFileSync("certutil", ["-d", `sql:${database}`, "-A", "-n", "ca", "-t", "C,,", "-i", `${folder}/certs/ca.crt`]);
  return { env: { ...process.env, HOME: folder } };
}
