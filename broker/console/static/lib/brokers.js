// The brokers that a page knows. The cluster's metadata names an offline broker only if it has replicas.

const known = new Set();

// The overview's brokers, and those that this page has seen before or that the console lists as its peers.
export function withAbsent(brokers, facts) {
  for (const id of [...brokers.map((each) => each.id), ...Object.keys(facts.peers ?? {}).map(Number)]) known.add(id);
  return [...known].sort((a, b) => a - b).map((id) => brokers.find((each) => each.id === id) ?? { id, alive: false, leaders: 0, replicas: 0 });
}
