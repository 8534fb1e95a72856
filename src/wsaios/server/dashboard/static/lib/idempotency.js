// Give a request the Idempotency-Key of the last identical one, unless that is known to have had its effect or none.

// The keys of successful requests that must not be made twice. They last until the tab is reloaded.
const used = new Map();

const describe = (_name, value) => (value instanceof File ? [value.name, value.size] : value);

/** Return a hash (FNV-1a) of a request, so that no prompt is stored. A page without TLS has no crypto.subtle. */
function hashOf(target, body) {
  const text = JSON.stringify([target, body instanceof FormData ? [...body] : body], describe);
  let hash = 0xcbf29ce484222325n;
  for (const byte of new TextEncoder().encode(text)) hash = BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n);
  return hash;
}

/**
 * Begin an attempt at a request, which `target` and `body` identify. Its `key` is kept, even across a reload, until
 * `succeeded` or `forget` is called.
 * `isRepeated` says that an earlier attempt had this key, and `hasSucceeded` that the page saw that one succeed.
 */
export function beginAttempt(target, body) {
  const name = `wsaios.attempt.${hashOf(target, body)}`;
  const earlier = used.get(name) ?? sessionStorage.getItem(name);
  const key = earlier ?? `dashboard-${crypto.getRandomValues(new BigUint64Array(2)).join("-")}`;
  sessionStorage.setItem(name, key);
  return {
    key,
    isRepeated: earlier !== null,
    hasSucceeded: used.has(name),
    succeeded({ keepsKey }) {
      sessionStorage.removeItem(name);
      if (keepsKey) used.set(name, key);
    },
    forget() {
      sessionStorage.removeItem(name);
      used.delete(name);
    },
  };
}
