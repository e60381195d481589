// Requests to the server that served the page.

import { hex } from "./bytes.js";

export const POLL_MS = 1000;
const TIMEOUT_MS = 30_000;

/** A request that failed. */
export class RequestError extends Error {
  /**
   * @param {string} message
   * @param {{status?: number, needs_range?: boolean, outcome?: string, version?: string, expires_at_ms?: number}} problem the server's problem document, if there is one
   */
  constructor(message, problem = {}) {
    super(message);
    this.problem = problem;
  }
}

/** A request without a valid login or a right. It is not repeated: each attempt is a line in the audit log. */
export class AccessError extends RequestError {}

/**
 * The response, if it is a success or a key without a value or with several. Else it throws a {@link RequestError}.
 * @param {string} path below `api/v1/`
 * @param {Record<string, string | Bytes | undefined>} query empty parameters are left out
 * @param {RequestInit} options
 */
export async function request(path, query = {}, options = {}) {
  // Relative, for proxies with a path prefix; without a password of the page's address, which `fetch` refuses.
  const url = new URL(`api/v1/${path}`, location.origin + location.pathname);
  for (const [name, value] of Object.entries(query)) {
    if (!value?.length) continue;
    const encoded = typeof value === "string" ? encodeURIComponent(value) : hex(value, "%");
    url.search += `${url.search && "&"}${name}=${encoded}`;
  }
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  // A redirect to the login page of a proxy must not count as a success.
  const response = await fetch(url, { cache: "no-store", redirect: "manual", signal, ...options }).catch((error) => {
    throw new RequestError(error.name === "TimeoutError" ? "the request timed out" : "the connection failed");
  });
  if (response.type === "opaqueredirect") throw new RequestError("a proxy redirects the request; reload the page");
  if (response.ok || response.headers.has("x-kv-absent") || response.headers.has("x-kv-siblings")) return response;
  // The error pages of proxies are not JSON.
  const problem = await response.json().catch(() => ({}));
  const advice = problem.type?.endsWith(":cross-site") ? ". A proxy must pass the Host header on" : "";
  const message = (problem.detail ?? `HTTP status ${response.status}`) + advice;
  // The server's text for 401 is advice for programs.
  if (response.status === 401) throw new AccessError("the login is not valid", problem);
  throw response.status === 403 ? new AccessError(message, problem) : new RequestError(message, problem);
}

/** The JSON of a {@link request}. @param {Parameters<typeof request>} parameters */
export async function requestJson(...parameters) {
  const response = await request(...parameters);
  return response.json().catch(() => {
    throw new RequestError("the answer is incomplete or not JSON");
  });
}

/**
 * Repeats `task` while the tab is visible, never twice at once. Returns a function that ends the current pause.
 * @param {() => Promise<void>} task
 */
export function poll(task) {
  let wake = () => {};
  document.addEventListener("visibilitychange", () => wake());
  const run = async () => {
    const woken = new Promise((resolve) => {
      wake = () => resolve(undefined);
    });
    if (!document.hidden) await task();
    const timer = setTimeout(wake, POLL_MS);
    await woken;
    clearTimeout(timer);
    run();
  };
  run();
  return () => wake();
}
