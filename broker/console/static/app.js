// The page begins here: who is there, then the view that the address names.

import { away, session, watchSession } from "./lib/api.js";
import { h, plain, replace } from "./lib/dom.js";
import { outage, poll, refresh } from "./lib/live.js";
import { current, find, Life, places, route } from "./lib/router.js";
import { applyTheme, shell, showLogin, toggleTheme } from "./lib/shell.js";
import { startKeyboard } from "./lib/keyboard.js";
import { empty, note } from "./lib/widgets.js";

route("/", () => import("./views/overview.js"));
route("/brokers/:id", () => import("./views/broker.js"));
route("/topics", () => import("./views/topics/topics.js"));
route("/topics/:name", () => import("./views/topics/topic.js"));
route("/partitions", () => import("./views/topics/partitions.js"));
route("/groups", () => import("./views/groups.js"));
route("/groups/:id", () => import("./views/group.js"));
route("/clients", () => import("./views/clients.js"));
route("/transactions", () => import("./views/transactions.js"));
route("/transactions/:id", () => import("./views/transaction.js"));
route("/records", () => import("./views/records/records.js"));
route("/schemas", () => import("./views/subjects.js"));
route("/schemas/:name", () => import("./views/subject.js"));
route("/acls", () => import("./views/acls.js"));
route("/quotas", () => import("./views/quotas.js"));
route("/internals", () => import("./views/internals/internals.js"));
route("/internals/:tab", () => import("./views/internals/internals.js"));

const HEARTBEAT_MS = 2000;
const SILENCE_MS = 4000;

applyTheme();
const root = document.getElementById("app");
let life = new Life();
// The frame and the session's facts, from the first login on.
let frame = null;
let facts = null;
// The dialogs that wait behind the login form; null while that is not shown.
let parked = null;
// Whether only a reload helps. A browser does not fetch a module again that it has failed to get.
let isOutdated = false;

function up() {
  const [, list, item] = current().path.split("/");
  location.hash = item && find(`/${list}`) ? `#/${list}` : "#/";
}

// A function that gives the focus to the new copy of the menu or tab that has it now, unless the user has moved on.
function focusKeeper() {
  const nameOf = (control) => control?.getAttribute("aria-label") ?? control?.textContent;
  const name = nameOf(frame.main.querySelector("select:focus, .tabs a:focus-visible"));
  return () => document.activeElement === document.body && [...frame.main.querySelectorAll("select, .tabs a")].find((each) => nameOf(each) === name)?.focus();
}

// Every change of the address builds the view again. A view's own `setParameters` fires no hashchange.
async function show() {
  const { path } = current();
  const refocus = focusKeeper();
  life.end();
  for (const dialog of [...openDialogs(), ...parked?.splice(0) ?? []]) dialog.close();
  life = new Life();
  const mine = life;
  const kept = places();
  const top = kept.get("page");
  mine.signal.addEventListener("abort", () => kept.set("page", frame.main.scrollTop));
  frame.mark();
  const view = find(path);
  const page = h("div", { class: "page" });
  frame.main.className = "";
  frame.main.scrollTop = 0;
  document.body.dataset.shown = "";
  delete document.body.dataset.records;
  if (!view) {
    replace(page, empty("Page not found", h("a", { href: "#/" }, "Go to the overview")));
    replace(frame.main, page);
    return;
  }
  try {
    const module = await view.load().catch(() => {
      isOutdated = true;
      throw away();
    });
    if (mine.signal.aborted) return;
    replace(frame.main, page);
    document.title = plain(`${view.args.name ?? view.args.id ?? module.title} · Odradek`);
    const loading = module.show({ page, main: frame.main, life: mine, args: view.args, facts });
    refocus();
    await loading;
    if (mine.signal.aborted) return;
    refocus();
    if (top) frame.main.scrollTop = top;
    document.body.dataset.shown = path;
  } catch (error) {
    if (error.name === "AbortError" || mine.signal.aborted) return;
    replace(frame.main, h("div", { class: "page" }, note("bad", error.message)));
    if (!(error.status >= 0)) throw error;
  }
}

const openDialogs = () => [...document.querySelectorAll("dialog[open]")];

function begin() {
  frame = shell(facts);
  replace(root, frame.element);
  startKeyboard({ theme: toggleTheme, up });
  // Following this link would replace the view's address with #main.
  document.querySelector(".skip").addEventListener("click", (event) => {
    event.preventDefault();
    frame.main.focus();
  });
  addEventListener("hashchange", show);
  show();
}

// The login form replaces everything. The view and what was typed come back if the same user logs in.
function park() {
  if (parked) return;
  parked = openDialogs();
  for (const dialog of parked) dialog.remove();
  showLogin(root, Boolean(frame));
}

function resume() {
  replace(root, frame.element);
  for (const dialog of parked) {
    dialog.removeAttribute("open");
    document.body.append(dialog);
    dialog.showModal();
  }
}

function follow(found) {
  if (!found.in) return park();
  if (!facts) {
    facts = found;
    begin();
  } else if (parked) {
    resume();
  }
  parked = null;
  // Each start of the broker and each login has a new token.
  if (found.token !== facts.token) refresh();
  isOutdated ||= ["version", "write", "schema_registry"].some((name) => found[name] !== facts[name]);
  facts.token = found.token;
  if (isOutdated && !openDialogs().length) location.reload();
}

// The view's file comes while the session is asked for.
find(current().path)?.load().catch(() => {});
replace(root, outage);
watchSession(follow);
poll(new Life(), HEARTBEAT_MS, () => session(3 * SILENCE_MS), { slow: away().message, patienceMs: SILENCE_MS });
