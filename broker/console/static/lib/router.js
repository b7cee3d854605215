// The address after # is the view: a path, and parameters that are its filters. So every view can be shared.

const views = [];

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
export const transactionAddress = (id) => address(`/transactions/${encodeURIComponent(id)}`);

// Parameters of the view that is shown, without a new entry in the history.
export function setParameters(changes) {
  const { path, parameters } = current();
  for (const [name, value] of Object.entries(changes)) {
    if (value === "" || value === null || value === undefined) parameters.delete(name);
    else parameters.set(name, value);
  }
  const wanted = address(path, Object.fromEntries(parameters));
  if (wanted !== location.hash) history.replaceState(null, "", wanted);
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
