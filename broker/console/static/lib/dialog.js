// Dialogs with a form.

import { sender } from "./change.js";
import { h, replace } from "./dom.js";
import { note, say } from "./widgets.js";

// What `send` returns if the dialog is to stay open.
export const STAY = Symbol("stay");

// `send(values, change)` makes its changes with `change`, and may throw what the dialog then shows.
export function ask({ title, text, fields, action, danger, send }) {
  const change = sender();
  const problem = h("div", { class: "problem", hidden: true });
  const button = h("button", { class: danger ? "danger" : "primary", type: "submit" }, action);
  const form = h("form", { method: "dialog" },
    h("h2", null, title), text ? h("p", { class: "muted" }, text) : null, fields,
    h("div", { class: "dialog-end" }, problem, h("button", { type: "button", class: "quiet", onclick: () => dialog.close() }, "Cancel"), button));
  const dialog = h("dialog", { "aria-label": title }, form);
  form.addEventListener("submit", async (event) => {
    event.preventDefault();
    button.disabled = true;
    problem.hidden = true;
    try {
      if (await send(new FormData(form), change) !== STAY) dialog.close();
    } catch (error) {
      replace(problem, note("bad", error.message)).hidden = false;
      if (!dialog.open) say(error.message);
    }
    button.disabled = false;
    if (!form.contains(document.activeElement)) button.focus();
  });
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}

export function field(label, attributes) {
  return h("label", null, label, h("input", { autocomplete: "off", spellcheck: "false", ...attributes }));
}
