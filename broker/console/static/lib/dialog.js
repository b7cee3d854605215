// Dialogs with a form.

import { sender } from "./change.js";
import { h, replace } from "./dom.js";
import { note, say } from "./widgets.js";

// What `send` returns if the dialog is to stay open.
export const STAY = Symbol("stay");

// Opens a dialog. `send(values, change)` makes its changes with `change`, and may throw what the dialog then shows.
// To preview a change, it returns { warning, action, send }. That gets a button of its own, which Enter in a field does not press.
export function ask({ title, text, fields, action, danger, send }) {
  const change = sender();
  const problem = h("div", { class: "problem", hidden: true });
  const offer = h("div", { class: "offer", hidden: true });
  const button = h("button", { class: danger ? "danger" : "primary", type: "submit" }, action);
  const form = h("form", { method: "dialog" },
    h("h2", null, title), text ? h("p", { class: "muted" }, text) : null, fields,
    h("div", { class: "dialog-end" }, problem, offer, h("button", { type: "button", class: "quiet", onclick: () => dialog.close() }, "Cancel"), button));
  const dialog = h("dialog", { "aria-label": title }, form);

  async function press(pressed, send) {
    pressed.disabled = button.disabled = true;
    problem.hidden = true;
    try {
      const result = await send(new FormData(form), change);
      if (result?.send) propose(result);
      else if (result !== STAY) dialog.close();
    } catch (error) {
      replace(problem, note("bad", error.message)).hidden = false;
      if (!dialog.open) say(error.message);
    }
    pressed.disabled = button.disabled = false;
    if (!form.contains(document.activeElement)) pressed.focus();
  }

  function propose(proposal) {
    // The second half of a double click may land on a button that has just appeared.
    const confirm = h("button", { type: "button", class: "danger", onclick: (event) => event.detail > 1 || press(confirm, proposal.send) }, proposal.action);
    replace(offer, note("warn", proposal.warning), confirm).hidden = false;
  }

  form.addEventListener("submit", (event) => {
    event.preventDefault();
    offer.hidden = true;
    press(button, send);
  });
  form.addEventListener("input", () => { offer.hidden = true; });
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}

export function field(label, attributes) {
  return h("label", null, label, h("input", { autocomplete: "off", spellcheck: "false", ...attributes }));
}
