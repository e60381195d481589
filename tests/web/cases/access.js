// Colour schemes, narrow screens, the keyboard and proxies.

import assert from "node:assert/strict";
import { once } from "node:events";
import http from "node:http";
import { answered, checkAppearance, fault, open, put, shows, showsState, submit, tabTo } from "../browser.js";
import { demo, kvctl, replica } from "../processes.js";

export async function the_page_is_accessible_in_light_and_dark_and_fits_390_pixels() {
  const { url } = await demo();
  const page = await open(url);
  const { headers } = await fetch(url, { headers: { accept: "text/html" } });
  assert.match(headers.get("content-security-policy") ?? "", /^default-src '(self|none)'(?!.*unsafe)/);
  await fault(page, "Fail n3");
  await showsState(page, "n3", "down");
  await put(page, "hello", "world");
  await submit(page, "get", /^found/);
  await page.click("[data-open=n1]");
  await shows(page, "#repair", /for n3/);
  assert.equal(await page.locator("script:not([src])").count(), 0);
  await checkAppearance(page, "live");
  await page.close();

  const recording = await open(await kvctl("sim", "run", "tour", "--watch"));
  await recording.fill("#time", "6400");
  await checkAppearance(recording, "recording");
}

export async function the_keyboard_suffices_and_updates_keep_focus_and_selection() {
  const { url, type } = await demo();
  const page = await open(url);
  await shows(page, "#verdict", "healthy");
  await tabTo(page, "#key");
  await page.keyboard.type("hello");
  await tabTo(page, "#value");
  await page.keyboard.press("Enter");
  await shows(page, "#copies tbody th", "n3|n4|n1");
  await tabTo(page, "[aria-label='Pause n2']", "Shift+Tab");
  for (const key of ["Enter", "Tab", "Enter"]) await page.keyboard.press(key);
  await showsState(page, "n2", "paused");
  await shows(page, "#nodes [data-id=n2] :focus", "Recover");

  const selection = () => page.evaluate(() => [`${getSelection()}`, scrollY > 0]);
  await page.locator("#events li", { hasText: "n2" }).first().selectText();
  const before = await selection();
  assert.match(`${before[0]}`, /n\d/);
  type("fault recover n2");
  await shows(page, "#events", /n2 up/);
  assert.deepEqual(await selection(), before);
}

export async function the_page_works_behind_a_proxy_with_a_path_prefix_and_a_password() {
  const { url } = await replica();
  let isBroken = false;
  const proxy = http.createServer((request, response) => {
    if (!request.headers.authorization) return response.writeHead(401, { "www-authenticate": "Basic" }).end();
    if (request.url === "/login") return response.end("Sign in");
    if (isBroken && request.method === "PUT") return response.writeHead(303, { location: "/login" }).end();
    if (isBroken || !request.url?.startsWith("/db/")) return response.writeHead(502).end("<h1>Bad Gateway</h1>");
    // As nginx does by default, it replaces `Host`.
    const options = { method: request.method, headers: { ...request.headers, host: new URL(url).host } };
    request.pipe(
      http.request(url + request.url.slice(4), options, (answer) =>
        answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers)),
      ),
    );
  });
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  const { port } = /** @type {import("node:net").AddressInfo} */ (proxy.address());
  const page = await open(`http://user:test@127.0.0.1:${port}/db/?from=bookmark#top`);
  await put(page, "hello", "world");
  await shows(page, "#copies .badge", "newest");
  // Without TLS, browsers send this header only to loopback addresses.
  proxy.prependListener("request", (request) => delete request.headers["sec-fetch-site"]);
  await submit(page, "put", /^rejected .*must pass the Host header on/);
  isBroken = true;
  await shows(page, "#notice", /HTTP status 502/);
  await page.click("#put");
  await answered(page);
  await shows(page, "#answer", /^unknown a proxy redirects/);
}
