// Dialogs with a form.

import { sender, STILL_UNKNOWN } from "./change.js";
import { h, replace } from "./dom.js";
import { note, say } from "./widgets.js";

// What `send` returns if the dialog is to stay open.
export const STAY = Symbol("stay");

// Opens a dialog. `send(values, change)` makes its changes with `change`, and may throw what the dialog then shows.
// To preview a change, it returns { preview, action, send }. That gets a button of its own, which Enter in a field does not press.
// Any change of the form voids a preview, also one that is still loading.
export function ask({ title, text, fields, action, danger, send }) {
  const change = sender();
  const problem = h("div", { class: "problem", hidden: true });
  const preview = h("div", { class: "section" });
  const offer = h("div", { class: "offer", hidden: true });
  const button = h("button", { class: danger ? "danger" : "primary", type: "submit" }, action);
  const form = h("form", { method: "dialog" },
    h("h2", null, title), text ? h("p", { class: "muted" }, text) : null, fields, preview,
    h("div", { class: "dialog-end" }, problem, offer, h("button", { type: "button", class: "quiet", onclick: () => dialog.close() }, "Cancel"), button));
  const dialog = h("dialog", { "aria-label": title }, form);
  let edits = 0;
  let hasConfirmed = false;

  async function press(pressed, send) {
    const editsBefore = edits;
    pressed.disabled = button.disabled = true;
    problem.hidden = true;
    try {
      const result = await send(new FormData(form), change);
      if (!result) dialog.close();
      else if (result !== STAY && edits === editsBefore) propose(result);
    } catch (error) {
      replace(problem, note("bad", error.message)).hidden = false;
      if (!dialog.open) say(error.message);
    }
    pressed.disabled = button.disabled = false;
    if (!form.contains(document.activeElement)) pressed.focus();
  }

  function propose(proposal) {
    const warning = note("warn", hasConfirmed ? "This is only a preview." : "Nothing has changed yet.", change.isUnknown() && ` ${STILL_UNKNOWN}`);
    const confirm = h("button", { type: "button", class: "danger" }, proposal.action);
    confirm.addEventListener("click", (event) => {
      // The second half of a double click may land on a button that has just appeared.
      if (event.detail > 1) return;
      hasConfirmed = true;
      warning.remove();
      press(confirm, proposal.send);
    });
    replace(preview, proposal.preview);
    replace(offer, warning, confirm).hidden = false;
  }

  function withdraw() {
    replace(preview);
    replace(offer).hidden = true;
  }

  form.addEventListener("submit", (event) => {
    event.preventDefault();
    withdraw();
    press(button, send);
  });
  form.addEventListener("input", () => {
    edits += 1;
    withdraw();
    if (change.isUnknown()) replace(problem, note("bad", `${STILL_UNKNOWN} A form with other values is sent as another change.`)).hidden = false;
  });
  dialog.addEventListener("close", () => dialog.remove());
  document.body.append(dialog);
  dialog.showModal();
  return dialog;
}

export function field(label, attributes) {
  return h("label", null, label, h("input", { autocomplete: "off", spellcheck: "false", ...attributes }));
}
