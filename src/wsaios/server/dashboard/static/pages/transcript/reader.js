// Keep a copy of a task's transcript current, without reading it all again.
import { get } from "../../lib/api.js";
import { sleep } from "../../lib/live.js";

// The first page only has to fill the window. Later ones are drawn a few entries at a time, so the page stays responsive.
const DRAWN_AT_ONCE = 20;
const PAGE_SIZE = 200;
const FRAME_MS = 16;

/** Return a time as microseconds. `Date` keeps only milliseconds, and several steps can start within one. */
function microseconds(at) {
  const fraction = /\.(\d+)/.exec(at)?.[1] ?? "";
  return Date.parse(at) * 1000 + Number(fraction.padEnd(6, "0").slice(3, 6));
}

/**
 * Return a function that reads what has changed. As it goes, it passes all entries so far to `draw`, in order of
 * their start, with their total. An entry that has not changed stays the same object.
 */
export function transcriptReader(path, signal, draw) {
  const known = new Map();
  let since = null;

  function merge(entry) {
    const json = JSON.stringify(entry);
    if (known.get(entry.id)?.json !== json) known.set(entry.id, { entry, json, start: microseconds(entry.started_at) });
  }

  const inOrder = () => [...known.values()].sort((one, other) => one.start - other.start).map(({ entry }) => entry);

  return async function read() {
    const isWhole = since === null;
    const seen = new Set();
    let first = null;
    let page = null;
    do {
      const limit = isWhole && !page ? DRAWN_AT_ONCE : PAGE_SIZE;
      page = await get(`${path}/transcript`, { since, cursor: page?.next, limit });
      first ??= page;
      for (const [index, entry] of page.items.entries()) {
        if (index > 0 && index % DRAWN_AT_ONCE === 0) {
          draw(inOrder(), page.total);
          await sleep(FRAME_MS);
        }
        signal.throwIfAborted();
        merge(entry);
        seen.add(entry.id);
      }
      if (isWhole && !page.next) for (const id of known.keys()) if (!seen.has(id)) known.delete(id);
      draw(inOrder(), page.total);
    } while (page.next);
    since = first.as_of;
    // A replay has deleted steps.
    if (!isWhole && known.size !== page.total) {
      since = null;
      await read();
    }
  };
}
