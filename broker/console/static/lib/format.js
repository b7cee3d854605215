// Numbers, sizes and times as people read them.

const whole = new Intl.NumberFormat("en");
const UNITS = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
export const NONE = "–";

export const count = (value) => (value === null || value === undefined ? NONE : whole.format(value));

export function bytes(size) {
  if (size === null || size === undefined || size < 0) return NONE;
  let value = Number(size);
  let unit = 0;
  while (value >= 1024 && unit < UNITS.length - 1) {
    value /= 1024;
    unit += 1;
  }
  const digits = unit === 0 || value >= 100 ? 0 : 1;
  return `${value.toFixed(digits)} ${UNITS[unit]}`;
}

export function duration(ms) {
  if (ms === null || ms === undefined) return NONE;
  if (typeof ms === "bigint") return `${count(ms)} ms`;
  if (ms < 10) return `${ms.toFixed(ms < 1 ? 2 : 1)} ms`;
  if (ms < 1000) return `${Math.round(ms)} ms`;
  if (ms < 60_000) return `${(ms / 1000).toFixed(1)} s`;
  if (ms < 3_600_000) return `${Math.floor(ms / 60_000)} min ${Math.floor((ms % 60_000) / 1000)} s`;
  if (ms < 86_400_000) return `${Math.floor(ms / 3_600_000)} h ${Math.floor((ms % 3_600_000) / 60_000)} min`;
  return `${Math.floor(ms / 86_400_000)} d ${Math.floor((ms % 86_400_000) / 3_600_000)} h`;
}

export function time(ms) {
  if (ms === null || ms === undefined || ms < 0) return NONE;
  const date = new Date(Number(ms));
  if (Number.isNaN(date.getTime())) return String(ms);
  const pad = (n, width = 2) => String(n).padStart(width, "0");
  return (
    `${date.getFullYear()}-${pad(date.getMonth() + 1)}-${pad(date.getDate())} ` +
    `${pad(date.getHours())}:${pad(date.getMinutes())}:${pad(date.getSeconds())}.${pad(date.getMilliseconds(), 3)}`
  );
}

export const brokerName = (id) => (id < 0 ? NONE : `Broker ${id}`);

export const rate = (value) => (value >= 10 || value === 0 ? count(Math.round(value)) : value.toFixed(1));

export const plural = (n, one, many = `${one}s`) => `${count(n)} ${n === 1 ? one : many}`;

// A total of which a part is unknown.
export const atLeast = (text, isPartial) => (isPartial && text !== NONE ? `≥ ${text}` : text);
