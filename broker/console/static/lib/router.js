// The address after # is the view: a path, and parameters that are its filters. So every view can be shared.

const views = [];
const placesByEntry = new Map();

export function route(pattern, load, nav) {
  const names = [];
  const source = pattern.replace(/:(\w+)/g, (_, name) => {
    names.push(name);
    return "([^/]+)";
  });
  views.push({ expression: new RegExp(`^${source}$`), names, load, nav });
}

export function current() {
  const [path, query = ""] = location.hash.replace(/^#/, "").split("?");
  return { path: path || "/", parameters: new URLSearchParams(query) };
}

// What a filter's field holds. Spaces around it, as they come with a pasted name, do not count.
export const filterText = (name) => (current().parameters.get(name) ?? "").trim();

// A test of whether a text has all the words of the view's filter, in any case.
export function textFilter() {
  const words = filterText("q").toLowerCase().split(/\s+/);
  return (text) => words.every((word) => text.toLowerCase().includes(word));
}

export function find(path) {
  for (const view of views) {
    const match = view.expression.exec(path);
    if (!match) continue;
    try {
      const args = Object.fromEntries(view.names.map((name, index) => [name, decodeURIComponent(match[index + 1])]));
      return { ...view, args };
    } catch {
      return null;
    }
  }
  return null;
}

export function address(path, parameters) {
  const filled = Object.entries(parameters ?? {}).filter(([, value]) => value !== "" && value !== null && value !== undefined);
  const query = new URLSearchParams(filled).toString();
  return query ? `#${path}?${query}` : `#${path}`;
}

export const topicAddress = (name, parameters) => address(`/topics/${encodeURIComponent(name)}`, parameters);
export const subjectAddress = (name, parameters) => address(`/schemas/${encodeURIComponent(name)}`, parameters);
export const groupAddress = (id) => address(`/groups/${encodeURIComponent(id)}`);
export const aclAddress = (kind, resource) => address("/acls", { kind, resource });
export const transactionAddress = (id) => address(`/transactions/${encodeURIComponent(id)}`);

// Parameters of the view that is shown, without a new entry in the history.
export function setParameters(changes) {
  const { path, parameters } = current();
  for (const [name, value] of Object.entries(changes)) {
    if (value === "" || value === null || value === undefined) parameters.delete(name);
    else parameters.set(name, value);
  }
  const wanted = address(path, Object.fromEntries(parameters));
  if (wanted !== location.hash) history.replaceState(history.state, "", wanted);
}

// Where the user was in the view of the history's present entry, by the name of what scrolls. Back returns there.
export function places() {
  if (!placesByEntry.has(history.state)) {
    history.replaceState(Math.random(), "");
    placesByEntry.set(history.state, new Map());
  }
  return placesByEntry.get(history.state);
}

// What a view may do for as long as it is shown.
export class Life {
  constructor() {
    this.controller = new AbortController();
    this.signal = this.controller.signal;
  }

  end() {
    this.controller.abort();
  }

  on(target, name, handler, options) {
    target.addEventListener(name, handler, { ...options, signal: this.signal });
  }
}
