// TLS and users.

import assert from "node:assert/strict";
import { browser, open, restartBrowser, screenshot, shows, showsState, submit, text } from "../browser.js";
import { securedReplica, trustOptions } from "../processes.js";

/** @param {string} url */
async function statusOf(url) {
  const page = await browser.newPage();
  try {
    // Chromium fails the navigation if it cannot ask for a login.
    const [response] = await Promise.all([page.waitForResponse(url), page.goto(url).catch(() => {})]);
    return response.status();
  } finally {
    await page.close();
  }
}

export async function kvctl_hides_the_buttons_for_writes_where_its_user_may_only_read() {
  const { dashboardOf } = await securedReplica({ viewer: "--observe --read * --write cache" });
  const page = await open(`${await dashboardOf("viewer")}#/keys?keyspace=cache&key=k`);
  const buttons = "#browser .writes:is(button), #browser .writes button";
  assert.equal(await statusOf(new URL("/", page.url()).href), 403);
  await shows(page, `#answer .badge, ${buttons}`, "New key|Put|Delete key|Clear|not found");
  await page.goto(page.url().replace("cache", "default"));
  await shows(page, `#answer .badge, ${buttons}`, "not found");
  await page.press("#value", "Enter");
  assert.match(await text(page, "#answer"), /^not found/);
}

export async function with_tls_and_users_the_page_needs_observe_and_explains_denials() {
  const { url, urlOf, removeUser } = await securedReplica({ viewer: "--observe --read cache", shop: "--read default" });
  await assert.rejects((await browser.newPage()).goto(url), /ERR_CERT_AUTHORITY_INVALID/);
  await restartBrowser(trustOptions());
  assert.equal(await statusOf(url), 401);
  assert.equal((await (await browser.newPage()).goto(urlOf("shop")))?.status(), 403);

  const page = await open(urlOf("viewer"));
  await showsState(page, "n1", "up");
  await page.click("[data-open=n1]");
  await shows(page, ".card[data-id=Certificate] strong", /^Expires in [\d,]+ d$/);
  assert.equal(await page.isVisible("#put"), false);
  await page.fill("#key", "hello");
  await submit(page, "get", /^rejected .*viewer lacks read in keyspace default/);
  await shows(page, "#copies", /unknown: .*viewer lacks read in keyspace default/);
  await screenshot(page, "denied");
  await page.selectOption("#keyspace", "cache");
  await submit(page, "get", /^not found/);
  await shows(page, "#copies tbody th", "n1");

  removeUser("viewer");
  await shows(page, "#notice", "Access denied: the login is not valid. Nothing is updated until you reload the page.");
  await submit(page, "get", /^rejected the login is not valid/);
  await screenshot(page, "logged-out");

  // Polling ends: each request would be a failed login in the audit log.
  await shows(page, "#copies", /unknown: the login is not valid/);
  const requests = await page.evaluate(async () => {
    let count = 0;
    window.fetch = () => new Promise(() => count++);
    // This ends the pause between two polls.
    document.dispatchEvent(new Event("visibilitychange"));
    await new Promise((resolve) => setTimeout(resolve));
    return count;
  });
  assert.equal(requests, 0);
}
