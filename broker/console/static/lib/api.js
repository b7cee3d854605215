// Requests to the broker that this page came from.

import { early, forgetEarly } from "./early.js";
import { parse, stringify } from "./exact.js";

// Longer than the broker itself waits for the cluster.
const TIMEOUT_MS = 45_000;

let token = "";
let user;
let onSession = () => {};

export class ApiError extends Error {
  constructor(status, code, text) {
    super(text);
    this.status = status;
    this.code = code;
  }
}

export const away = () => new ApiError(0, "away", "This broker does not respond.");

// Whether the broker or the cluster failed to respond, and did not refuse.
export const isOutage = (error) => error.status === 0 || error.status >= 500;

// `listener` gets the facts of each response about the session, and `{ in: false }` when a request needs a login.
export function watchSession(listener) {
  onSession = listener;
}

function valueOf(response, text) {
  let value;
  try {
    value = parse(text);
  } catch {
    if (response.status === 413) throw new ApiError(413, "size", "The request is larger than the broker's HTTP server accepts.");
    // This is a proxy's own page.
    throw response.status >= 500 ? away() : new ApiError(response.status, "form", "The broker's response cannot be read.");
  }
  if (response.ok) return value;
  throw new ApiError(response.status, value.error, value.text ?? "The broker rejected the request.");
}

async function send(path, options, signal, timeoutMs = TIMEOUT_MS) {
  const limit = AbortSignal.any([AbortSignal.timeout(timeoutMs), ...(signal ? [signal] : [])]);
  const sentWith = token;
  try {
    const response = await (early(path) ?? fetch(`api/${path}`, { credentials: "same-origin", ...options, signal: limit }));
    return valueOf(response, await response.text());
  } catch (error) {
    signal?.throwIfAborted();
    if (error.status === 401 && error.code === "login" && sentWith === token) onSession({ in: false });
    throw error instanceof ApiError ? error : away();
  }
}

export function get(name, parameters, signal) {
  const query = new URLSearchParams(parameters ?? {}).toString();
  return send(query ? `${name}?${query}` : name, {}, signal);
}

export async function post(name, body, signal, timeoutMs) {
  const attempt = () => send(name, { method: "POST", headers: { "content-type": "application/json", "x-odradek-token": token }, body: stringify(body ?? {}) }, signal, timeoutMs);
  try {
    return await attempt();
  } catch (error) {
    if (error.code !== "token") throw error;
    // A broker that has restarted has a new token, and has done nothing with this request.
    await session();
    return attempt();
  }
}

// The broker responds to this at once, without the cluster.
export async function session(timeoutMs) {
  const sentWith = token;
  const found = await send("session", {}, null, timeoutMs);
  // What one user has seen or typed is not for another.
  const isOther = found.in && user !== undefined && found.user !== user;
  if (isOther) location.reload();
  const facts = isOther ? { in: false } : found;
  if (facts.in) user = facts.user;
  else forgetEarly();
  // A response from before a login must not undo it.
  if (facts.in || sentWith === token) {
    token = facts.token ?? "";
    onSession(facts);
  }
  return facts;
}

export async function login(user, password) {
  token = "";
  await post("login", { user, password });
  await session();
}
