// Start a batch from a file of prompts.
import { items, post } from "../lib/api.js";
import { h } from "../lib/dom.js";
import { t } from "../lib/language.js";
import { busy, heading, note } from "../lib/widgets.js";
import { capFields, takeCaps } from "./batch_caps.js";
import { noModels } from "./resources.js";

/** Remove the schema and the parameters from a form's data, and return those that were filled in as options. */
function takeJson(data) {
  const options = {};
  for (const name of ["schema", "params"]) {
    try {
      if (data.get(name).trim()) options[name] = JSON.parse(data.get(name));
    } catch (error) {
      throw new Error(`${name}: ${error.message}`);
    }
    data.delete(name);
  }
  return options;
}

export async function uploadPage({ root, query }) {
  const models = await items("/models");
  // The first model is preselected, and the built-in embedding model would answer a prompt with numbers.
  const builtIn = (model) => model.name === "all-MiniLM-L6-v2";
  models.sort((a, b) => builtIn(a) - builtIn(b));
  root.append(heading(t("New batch")));
  if (!models.length) return root.append(h("section", { class: "card" }, noModels()));
  const onsubmit = busy(async () => {
    const body = new FormData(form);
    for (const name of ["prompt", "system", "id"]) if (!body.get(name).trim()) body.delete(name);
    const options = { name: body.get("file").name.slice(0, 60), hold: true, on_stop: "pause", ...takeCaps(body), ...takeJson(body) };
    body.set("options", JSON.stringify(options));
    location.hash = `#/batches/${(await post("/batches/upload", body)).id}`;
  });
  const form = h("form", { class: "card", onsubmit },
    h("label", {}, t("File"), h("input", { type: "file", name: "file", required: true })),
    note(t("CSV, Excel, JSON Lines, Parquet, or text with one prompt on each line. Each row becomes one task.")),
    h("label", {}, t("Model"), h("select", { name: "handler" }, models.map(({ name, handler }) =>
      h("option", { value: handler, selected: name === query.get("model") }, name)))),
    h("label", {}, t("Prompt template"), h("textarea", { name: "prompt", rows: 5 })),
    note(t("Put a column's name in braces, as in “Summarize: {text}”.")),
    note(t("Without a template, the columns “prompt” or “messages”, “system” and “max_tokens” are sent.")),
    h("label", {}, t("System text (optional)"), h("textarea", { name: "system", rows: 2 })),
    h("label", {}, t("JSON Schema of the answer (optional)"), h("textarea", { name: "schema", rows: 2 })),
    h("label", {}, t("Parameters as JSON (optional)"), h("input", { name: "params", placeholder: '{"temperature": 0}' })),
    h("label", {}, t("ID column (optional)"), h("input", { name: "id" })),
    note(t("The download has this column's values as “input_id”. They must be unique.")),
    capFields(),
    note(t("The batch pauses when it reaches either. You can then raise it and resume.")),
    h("button", { class: "primary" }, t("Start batch")));
  root.append(form);
}
