// Switches between the cluster and the key browser. The address has the state of the browser, such as
// `#/keys?keyspace=shop&match=user:*&key=user:1`, so that bookmarks and the Back button work.

import { unescapeBytes } from "./bytes.js";
import { byId, field, onButton } from "./dom.js";
import { discardEdit, hasEdit } from "./editor.js";
import { closeKey } from "./keys.js";
import { enableListing, markListedKey, settingsOf, startListing, stopListing } from "./listing.js";

const PATH = "#/keys?";
/** The ids of the fields that select keys, which are also their names in the address. */
const FILTERS = ["match", "type", "from", "to", "reverse"];

/** The last state of the key browser. It is kept while the cluster is shown. @type {Record<string, string | undefined>} */
let state = {};
/** Identifies the keyspace and filters of the list that is shown. */
let listed = "";

const isBrowsing = () => location.hash.startsWith(PATH);
/** @returns {typeof state} */
const stateOfAddress = () => Object.fromEntries(new URLSearchParams(location.hash.slice(PATH.length)));

/** An empty `key` opens the editor for a new one. @param {typeof state} wanted */
export function browserAddress(wanted) {
  const given = Object.entries(wanted).filter(([name, value]) => value || (name === "key" && value === ""));
  return (
    PATH + given.map(([name, value = ""]) => `${name}=${encodeURIComponent(value).replaceAll("%3A", ":")}`).join("&")
  );
}

/** Puts a key that was read or written into the address. @param {string} key */
export function rememberKey(key) {
  state = { ...state, keyspace: field("keyspace").value, key };
  showState();
}

/** @param {typeof state} changes */
function go(changes) {
  const address = browserAddress({ ...state, keyspace: field("keyspace").value, ...changes });
  if (address !== location.hash) history.pushState(null, "", address);
  // A click on the open key reads it again.
  if ("key" in changes) state.key = undefined;
  followAddress();
}

export function enableBrowser() {
  const search = () => {
    listed = "";
    go(Object.fromEntries(FILTERS.map((id) => [id, field(id).value])));
  };
  byId("views").hidden = false;
  byId("filters").addEventListener("submit", (event) => {
    event.preventDefault();
    search();
  });
  for (const id of ["type", "reverse"]) byId(id).addEventListener("change", search);
  byId("keyspace").addEventListener("change", () => {
    closeKey();
    state = { keyspace: field("keyspace").value, match: state.match, type: state.type };
    if (isBrowsing()) go({});
    else showState();
  });
  onButton("key-list", async ({ match, name }) => {
    if (match !== undefined) go({ match });
    if (name === undefined || (hasEdit() && !(await discardEdit()))) return;
    go({ key: name });
    // On a phone, the key takes the place of the list.
    if (!byId("key-list").offsetParent) byId("back").focus();
    if (!name) byId("key").focus();
  });
  byId("back").addEventListener("click", async () => {
    if (hasEdit() && !(await discardEdit())) return;
    const row = byId("list-rows").querySelector("[aria-current]");
    go({ key: undefined });
    (row instanceof HTMLElement ? row : byId("list")).focus();
  });
  enableListing();
  addEventListener("hashchange", async ({ oldURL }) => {
    const { keyspace = field("keyspace").value, key } = stateOfAddress();
    const opensAnother = isBrowsing() && (key !== state.key || keyspace !== field("keyspace").value);
    if (opensAnother && hasEdit() && !(await discardEdit())) history.pushState(null, "", new URL(oldURL).hash || "#/");
    else followAddress();
  });
  followAddress();
}

/** A view can be a second older than the keyspace that the address names. This follows the address once a view has it. */
export function followNewKeyspace() {
  const isOffered = [...byId("keyspace").children].some((option) => option.textContent === state.keyspace);
  if (isBrowsing() && !field("keyspace").value && isOffered) followAddress();
}

function followAddress() {
  if (byId("browser").hidden === isBrowsing()) switchView();
  if (!isBrowsing()) return showState();
  const before = { keyspace: field("keyspace").value, key: state.key };
  state = { keyspace: before.keyspace, ...stateOfAddress() };
  const { keyspace = "", key } = state;
  field("keyspace").value = keyspace;
  showState();
  const wanted = JSON.stringify([keyspace, ...FILTERS.map((id) => state[id])]);
  if (wanted !== listed) {
    listed = wanted;
    for (const id of FILTERS) field(id).value = state[id] ?? "";
    const [match, from, to] = ["match", "from", "to"].map((id) => unescapeBytes(field(id).value));
    // No scan is linearizable.
    const level = field("level").value.replace("LINEARIZABLE", "QUORUM");
    byId("range").hidden = !settingsOf(keyspace)?.ordered && !state.from && !state.to && !state.reverse;
    startListing({ keyspace, level, match, from, to, type: field("type").value, reverse: field("reverse").value });
  }
  if (key === before.key && keyspace === before.keyspace) return;
  field("key").value = key ?? "";
  closeKey();
  byId(key ? "get" : "clear").click();
}

/** Both views have the same panel for one key, so that its copies can be watched beside the faults of nodes. */
function switchView() {
  [byId("browser").hidden, byId("overview").hidden] = [!isBrowsing(), isBrowsing()];
  byId(isBrowsing() ? "key-list" : "nodes-panel").after(byId("keys"));
  byId(isBrowsing() ? "match-field" : "level-field").before(byId("keyspace-field"));
  listed = "";
  stopListing();
}

function showState() {
  if (isBrowsing()) history.replaceState(null, "", browserAddress(state));
  byId("show-keys").setAttribute("href", browserAddress(state));
  byId("show-keys").setAttribute("aria-current", `${isBrowsing()}`);
  byId("show-cluster").setAttribute("aria-current", `${!isBrowsing()}`);
  byId("browser").classList.toggle("has-key", state.key !== undefined);
  markListedKey(state.key);
}
