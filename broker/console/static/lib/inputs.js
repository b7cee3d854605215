// Times and numbers as users type them. An empty field is never a zero.

import { integer } from "./exact.js";
import { time } from "./format.js";

// Milliseconds since 1970. A text without a zone is in the browser's.
export function instant(text) {
  const ms = Date.parse(text);
  if (!(ms >= 0)) throw new Error(text ? "Enter a time from 1970 on." : "Enter a time.");
  return ms;
}

export function number(text, what) {
  if (!text.trim()) throw new Error(`Enter ${what}.`);
  return integer(text);
}

// A time field holds the browser's local time, and an address UTC, so that a link means the same everywhere.
export const toUtc = (local) => (Date.parse(local) >= 0 ? new Date(local).toISOString() : local);
export const toLocal = (utc) => (Date.parse(utc) >= 0 ? time(Date.parse(utc)).replace(" ", "T").replace(/\.000$/, "") : "");
