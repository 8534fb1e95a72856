// Call the REST API. The key travels only in the Authorization header, and lasts as long as the tab.
import { refresh, saveFile } from "./dom.js";
import { t } from "./language.js";

const BASE = new URL("../api/v1", location.href).href;

export const credential = {
  get: () => sessionStorage.getItem("wsaios.key"),
  set(key) {
    sessionStorage.setItem("wsaios.key", key);
    refresh();
  },
  forget() {
    sessionStorage.removeItem("wsaios.key");
    refresh();
  },
};

/**
 * A failed request. `status` is 0 if the server did not answer. `code` is the cause that it names,
 * `options` are the options that it mentions, and `wrongValues` have a `pointer` into the request and a `detail`.
 * `errorText` shows it in the page's language.
 */
export class ApiError extends Error {
  constructor(status, message, retryAfterS = 0, code = "", options = [], wrongValues = []) {
    super(message);
    this.status = status;
    this.code = code;
    this.options = options;
    this.wrongValues = wrongValues;
    this.retryAfterS = retryAfterS;
  }

  get temporary() {
    return this.status === 0 || this.status === 429 || this.status >= 500;
  }
}

export async function request(path, { query = {}, key = credential.get(), headers, ...options } = {}) {
  const url = new URL(BASE + path);
  for (const [name, values] of Object.entries(query)) {
    for (const value of [values].flat()) if (value) url.searchParams.append(name, value);
  }
  const response = await fetch(url, { ...options, headers: { ...headers, Authorization: `Bearer ${key}` } }).catch(
    () => {
      throw new ApiError(0, t("The server does not answer."));
    },
  );
  if (response.ok) return response;
  const problem = await response.json().catch(() => ({}));
  if (response.status === 401 && key === credential.get()) credential.forget();
  const retryAfterS = Number(response.headers.get("Retry-After")) || 0;
  throw new ApiError(
    response.status,
    problem.detail ?? `HTTP ${response.status}`,
    retryAfterS,
    problem.code,
    problem.options,
    problem.errors,
  );
}

/** Keep every digit of an integer that is too large for a number, where the browser can. */
function exact(_name, value, context) {
  const rounded = typeof value === "number" && !Number.isSafeInteger(value) && /^-?\d+$/.test(context?.source);
  return rounded ? JSON.rawJSON(context.source) : value;
}

export const get = async (path, query) => JSON.parse(await (await request(path, { query })).text(), exact);

export const items = async (path, query) => (await get(path, query)).items;

async function send(method, path, body) {
  const json = { body: JSON.stringify(body), headers: { "Content-Type": "application/json" } };
  return (await request(path, { method, ...(body instanceof FormData ? { body } : json) })).json();
}

export const post = (path, body = {}) => send("POST", path, body);

export const patch = (path, body) => send("PATCH", path, body);

export const put = (path, body) => send("PUT", path, body);

export const remove = (path) => request(path, { method: "DELETE" });

export async function download(path, query, name) {
  saveFile(await (await request(path, { query })).blob(), name);
}
