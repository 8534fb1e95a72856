// The messages of a model call, in OpenTelemetry's form.
import { h } from "../../lib/dom.js";
import { number } from "../../lib/format.js";
import { t } from "../../lib/language.js";
import { folded } from "../../lib/widgets.js";
import { briefValue, foldedJson, longText } from "./texts.js";

const PYTHON_TOKEN = /'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"|True|False|None/g;
const PYTHON_CONSTANTS = { True: "true", False: "false", None: "null" };
const JSON_ESCAPES = { "\\'": "'", '"': '\\"', "\\x": "\\u00" };

/** Turn the text of a Python dict or list into JSON. The OpenAI Agents SDK sends a tool's result in that form. */
function jsonOfPython(words) {
  const quoted = (token) => `"${token.slice(1, -1).replace(/\\.|"/g, (mark) => JSON_ESCAPES[mark] ?? mark)}"`;
  return words.replace(PYTHON_TOKEN, (token) => PYTHON_CONSTANTS[token] ?? quoted(token));
}

/** Return the JSON of a value, or of the value that a string spells, so that a result matches what was sent of it. */
function canonical(value) {
  try {
    return JSON.stringify(typeof value === "string" ? JSON.parse(jsonOfPython(value)) : value);
  } catch {
    return JSON.stringify(value);
  }
}

/** What the entries so far have said about tools. A turn needs it, because it has only what its request adds. */
export class ToolHistory {
  #names = new Map();
  #definitions = new Map();
  #unsentResults = [];

  /** Take the next entry. Return the messages of its request that repeat no earlier entry, and the tools it offers. */
  add(entry) {
    if (entry.kind === "tool") this.#unsentResults.push(`${entry.tool} ${canonical(entry.result)}`);
    for (const part of [...(entry.input ?? []), ...entry.output].flatMap((message) => message.parts))
      if (part.type === "tool_call") this.#names.set(part.id, part.name);
    const tools = "tools" in entry.settings ? entry.settings.tools : this.#definitions.get(entry.continues);
    this.#definitions.set(entry.id, tools);
    const input = (entry.input ?? [])
      .map((message) => ({ ...message, parts: message.parts.flatMap((part) => this.#unlessShown(part)) }))
      .filter((message) => message.parts.length);
    return { input, tools: Array.isArray(tools) ? tools : [] };
  }

  /** Return a part in a list, with the name of its tool. The list is empty if a tool's entry has shown that result. */
  #unlessShown(part) {
    if (part.type !== "tool_call_response") return [part];
    const name = this.#names.get(part.id);
    const index = this.#unsentResults.indexOf(`${name} ${canonical(part.response)}`);
    if (index < 0) return [{ ...part, name }];
    this.#unsentResults.splice(index, 1);
    return [];
  }
}

function toolCall(call, tools) {
  const definition = tools.find((tool) => (tool?.function ?? tool)?.name === call.name);
  return h(
    "div",
    { class: "tool-call" },
    h("div", {}, h("small", {}, t("Calls the tool")), " ", h("code", {}, call.name)),
    briefValue(call.arguments ?? null),
    definition && foldedJson(t("How the tool was described"), definition.function ?? definition),
  );
}

function partView(part, tools) {
  switch (part.type) {
    case "text":
      return longText(String(part.content));
    case "reasoning":
      return folded(t("Reasoning"), h("div", { class: "words" }, String(part.content ?? "")));
    case "tool_call":
      return toolCall(part, tools);
    case "tool_call_response":
      return [
        part.name && h("code", {}, part.name),
        Array.isArray(part.response) ? partViews(part.response) : briefValue(part.response ?? null),
      ];
    case "server_tool_call":
      return toolCall({ name: part.name, arguments: part.server_tool_call }, []);
    case "server_tool_call_response":
      return foldedJson(t("Tool result"), part.server_tool_call_response);
    case "blob":
      return h("small", {}, t("Attachment: {0}, {1} bytes", part.mime_type ?? part.modality, number(part.bytes)));
    case "uri":
      return longText(String(part.uri), "words code");
    default:
      return foldedJson(String(part.type), part);
  }
}

export const partViews = (parts, tools = []) => parts.map((part) => partView(part, tools));

const roleName = (role) =>
  new Map([
    ["system", t("Instructions")],
    ["user", t("User")],
    ["assistant", t("Assistant")],
    ["tool", t("Tool result")],
  ]).get(role) ?? String(role);

export const messageView = ({ role, parts }) =>
  h("div", { class: "message", "data-role": role }, h("h3", {}, roleName(role)), partViews(parts));
