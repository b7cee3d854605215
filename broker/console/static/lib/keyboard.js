// Keys that work everywhere. None is taken while somebody writes.

import { h } from "./dom.js";

const GO = { __proto__: null, o: "/", t: "/topics", p: "/partitions", g: "/groups", c: "/clients", x: "/transactions", r: "/records", s: "/schemas", a: "/acls", q: "/quotas", i: "/internals" };
const HELP = [
  ["/", "Filter the list"],
  ["g t", "Topics; also g o overview, g p partitions, g g groups, g c clients, g x transactions, g r records, g s schemas, g a ACLs, g q quotas, g i internals"],
  ["↑ ↓", "Move in a table; j and k, Page, Home and End too"],
  ["Enter", "Open the row"],
  ["u", "Go up to the parent list"],
  ["d", "Switch between the light and dark themes"],
  ["?", "Show these shortcuts"],
];

export function startKeyboard({ theme, up }) {
  let waitsForPlace = 0;
  document.addEventListener("keydown", (event) => {
    if (event.ctrlKey || event.metaKey || event.altKey || document.querySelector("dialog[open]")) return;
    const writes = event.target.closest("input, textarea, select");
    if (writes) {
      if (event.key === "Escape") event.target.blur();
      if (event.key === "ArrowDown" && event.target.matches("[data-filter]")) focusTable();
      return;
    }
    if (performance.now() < waitsForPlace) {
      waitsForPlace = 0;
      if (event.key in GO) location.hash = `#${GO[event.key]}`;
      return;
    }
    if ((event.key === "ArrowDown" || event.key === "j") && !event.target.closest(".content")) {
      // Without a table, the key scrolls the page.
      if (focusTable()) event.preventDefault();
      else document.getElementById("main")?.focus({ preventScroll: true });
    }
    const actions = {
      __proto__: null,
      "/": () => document.querySelector("[data-filter]")?.focus(),
      g: () => { waitsForPlace = performance.now() + 1200; },
      d: theme,
      u: up,
      "?": help,
    };
    if (event.key in actions) {
      event.preventDefault();
      actions[event.key]();
    }
  });
}

// Focuses the first table that has rows, and returns whether there is one.
function focusTable() {
  const body = [...document.querySelectorAll(".tbody")].find((each) => each.clientHeight);
  body?.focus({ focusVisible: true });
  return Boolean(body);
}

export function help() {
  const dialog = h("dialog", { "aria-label": "Keyboard shortcuts" }, h("div", { class: "dialog" },
    h("h2", null, "Keyboard shortcuts"),
    h("dl", { class: "keys" }, HELP.map(([keys, text]) => [h("dt", null, keys.split(" ").map((key) => h("kbd", null, key))), h("dd", null, text)])),
    h("div", { class: "dialog-end" }, h("button", { type: "button", onclick: () => dialog.close() }, "Close"))));
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
}
