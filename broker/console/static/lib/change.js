// A change says what happened, and happens once. Every change goes through a `sender`.

import { ApiError, isOutage, post, session } from "./api.js";
import { stringify } from "./exact.js";
import { refresh } from "./live.js";

const PROBE_MS = 5000;
const CHANGE_MS = 20_000;
export const STILL_UNKNOWN = "The outcome of the earlier attempt is still unknown.";

// A function that makes changes for one dialog. Until a change has succeeded, sending it again repeats the same
// attempt, which the broker recognizes. `ticket()` may add fields to an attempt before it is first sent.
// The function's `isUnknown()` says whether any of its attempts may have been made unseen.
export function sender() {
  const attempts = new Map();
  const isUnknown = () => attempts.size > 0;
  const change = async (name, body, ticket) => {
    const key = name + stringify(body);
    let isSent = false;
    try {
      // A browser does not say whether a failed request has left it, so a harmless one goes first.
      if (!(await session(PROBE_MS)).in) throw new ApiError(401, "login", "The session had ended.");
      const attempt = attempts.get(key) ?? { change_id: crypto.getRandomValues(new Uint32Array(4)).join("-"), ...await ticket?.() };
      isSent = true;
      const result = await post(name, { ...body, ...attempt }, null, CHANGE_MS).catch((error) => {
        if (isLost(error)) attempts.set(key, { ...attempt, repeated: 1 });
        throw error;
      });
      attempts.delete(key);
      return result;
    } catch (error) {
      throw new Error(outcome(error, isSent, isUnknown()));
    } finally {
      if (isSent) refresh();
    }
  };
  return Object.assign(change, { isUnknown });
}

// The broker gives these before it has asked the cluster for the change.
const isDefinite = (error) => ["busy", "starting", "process", "registry"].includes(error.code);

// Whether a request that was sent may have taken effect. A response that cannot be read says no more than none.
export const isLost = (error) => error.code === "form" || (isOutage(error) && !isDefinite(error));

function outcome(error, isSent, isUnknown) {
  if (isSent && isLost(error)) return `Outcome unknown: the change may have been made. ${error.message} Pressing again does not make it twice.`;
  const text = isOutage(error) || error.status === 401 ? `Not sent. ${error.message}` : error.message;
  return isUnknown ? `${text} ${STILL_UNKNOWN}` : text;
}

// With a ticket, the partition's leader stores a record once, whatever happens to this broker.
export const ticketFor = (topic, byKey) => () => post("produce-ticket", { topic, by_key: Number(byKey) }, null, CHANGE_MS);
