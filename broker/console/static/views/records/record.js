// One record, whole.

import { h, replace } from "../../lib/dom.js";
import { bytes, count, plural, time } from "../../lib/format.js";
import { coloured, readable } from "../../lib/json.js";
import { note, say } from "../../lib/widgets.js";

const BLOCK_LINES = 200;
const JSON_FORMS = ["json", "msgpack", "avro", "protobuf"];
const OUTCOMES = {
  __proto__: null,
  aborted: ["bad", "The transaction was aborted. Consumers with isolation.level=read_committed skip this record."],
  pending: ["warn", "This transaction, or an earlier one in the partition, is still open. Consumers with isolation.level=read_committed do not see this record yet."],
};

export const outcomeTag = ({ transaction }) => (OUTCOMES[transaction] ? h("span", { class: `tag ${OUTCOMES[transaction][0]}`, title: OUTCOMES[transaction][1] }, transaction) : null);

export function detail(aside, row, { load, close, resend }) {
  const draw = (record) => replace(aside,
    h("div", { class: "detail-head" },
      h("h2", null, `Offset ${count(record.offset)}`),
      h("div", { class: "tools" },
        resend ? h("button", { type: "button", class: "quiet", onclick: resend }, "Send again") : null,
        h("button", { type: "button", class: "quiet", onclick: () => copy(location.href, "Link copied.", "Copy the link from the address bar.") }, "Copy link"),
        h("button", { type: "button", class: "quiet icon", onclick: close, "aria-label": "Close" }, "✕")),
      h("div", { class: "muted" }, `Partition ${record.partition} · ${time(record.time)}`, record.transaction === "committed" ? " · committed transaction" : null)),
    OUTCOMES[record.transaction] ? note(...OUTCOMES[record.transaction]) : null,
    record.unreadable ? note("warn", `This record was not read: ${record.unreadable}.`) : [part("Key", record.key), part("Value", record.value), headers(record)]);
  draw(row);
  aside.hidden = false;
  aside.dataset.record = `${row.partition}-${row.offset}`;
  const isCut = [row.key, row.value, ...row.headers.map(([, value]) => value)].some((each) => each?.cut);
  if (!isCut) return;
  load().then((record) => {
    if (record && aside.dataset.record === `${record.partition}-${record.offset}`) draw(record);
  }).catch((error) => say(error.message));
}

function part(label, content) {
  if (content === null) return h("section", null, h("h3", null, label), h("p", { class: "faint" }, "null"));
  const isJson = JSON_FORMS.includes(content.form) && !content.cut;
  const text = isJson ? readable(content.text) : content.text;
  const copier = h("button", { type: "button", class: "quiet", "aria-label": `Copy the ${label.toLowerCase()}`, onclick: () => copy(text, `${label} copied.`, "Select the text to copy it.") }, "Copy");
  return h("section", null,
    h("div", { class: "detail-label" }, h("h3", null, label), h("span", { class: "faint" }, content.form, "schema_id" in content ? ` · schema ${content.schema_id}` : null, ` · ${bytes(content.size)}`),
      content.size && !content.cut ? copier : null),
    content.problem ? h("p", { class: "warn" }, content.problem) : null,
    content.size === 0 ? h("p", { class: "faint" }, "empty") : h("pre", { class: isJson ? "content json" : "content", tabindex: "0" }, (isJson && coloured(text)) || inBlocks(text)),
    content.cut ? h("p", { class: "faint" }, "Only the beginning is shown.") : null);
}

function headers(record) {
  if (!record.headers.length) return h("section", null, h("h3", null, "Headers"), h("p", { class: "faint" }, "none"));
  return h("section", null,
    h("h3", null, plural(record.headers.length + record.more_headers, "header")),
    h("dl", { class: "facts headers" }, record.headers.map(([name, value]) => [
      h("dt", { class: "mono" }, name), h("dd", { class: "mono" }, value === null ? "null" : `${value.text}${value.cut ? "…" : ""}`)])));
}

// The browser lays out only the blocks in sight; a megabyte in hex would otherwise freeze the page.
export function inBlocks(text) {
  const lines = text.split(/(?<=\n)/);
  if (lines.length <= BLOCK_LINES) return text;
  return Array.from({ length: Math.ceil(lines.length / BLOCK_LINES) }, (_, block) => h("span", { class: "lines" }, lines.slice(block * BLOCK_LINES, (block + 1) * BLOCK_LINES).join("")));
}

async function copy(text, done, otherwise) {
  try {
    await navigator.clipboard.writeText(text);
    say(done);
  } catch {
    say(otherwise);
  }
}
