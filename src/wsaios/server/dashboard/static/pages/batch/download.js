// Download a batch's results, in a file that is named after its input.
import { download } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { text } from "../../lib/format.js";
import { t } from "../../lib/language.js";
import { hasRole } from "../../lib/roles.js";
import { busy } from "../../lib/widgets.js";

const FORMATS = { csv: "CSV", xlsx: "Excel", jsonl: "JSON Lines", parquet: "Parquet" };
const EXTENSION = /\.(csv|tsv|txt|json|jsonl|ndjson|xlsx|xlsm|parquet)(\.(gz|xz|zst))?$/i;

// The options that the visitor has chosen for each batch. Its tabs are separate pages, and all have the download.
const latest = new Map();

const inputName = ({ meta, id }) => text(meta.file ?? meta.name ?? id);

/** Return a name such as reviews-results.csv. The browser replaces the characters that a file's name cannot have. */
function fileName(batch, format) {
  const ending = "input_rows" in batch.meta ? "trial" : "results";
  return `${inputName(batch).replace(EXTENSION, "")}-${ending}.${format}`;
}

/** Return the options that were chosen earlier. A page takes them once, since redrawing them would cost the focus. */
export const earlierDownloadOptions = (id) => latest.get(id) ?? {};

/** Return the download's options and its button. Unless `initial` has another, the input's format is preselected. */
export function downloadControls(batch, hasInputs, initial) {
  // The page is redrawn while the batch runs, and keeps the elements that have not changed. So look the fields up.
  const onclick = busy(() => {
    const format = document.getElementById("download-format").value;
    const query = { format, keep_columns: document.getElementById("keep-columns")?.checked, readable: true };
    return download(`/batches/${batch.id}/download`, query, fileName(batch, format));
  });
  const inputFormat = EXTENSION.exec(inputName(batch))?.[1].toLowerCase();
  const onchange = ({ target }) => {
    const value = target.type === "checkbox" ? target.checked : target.value;
    latest.set(batch.id, { ...latest.get(batch.id), [target.name]: value });
  };
  const { format = inputFormat, keep_columns = hasInputs } = initial;
  return h(
    "div",
    { class: "downloads", onchange },
    hasRole("submitter") &&
      h(
        "label",
        {},
        h("input", { type: "checkbox", id: "keep-columns", name: "keep_columns", checked: keep_columns }),
        t("With input columns"),
      ),
    h(
      "select",
      { id: "download-format", name: "format", "aria-label": t("Format") },
      Object.entries(FORMATS).map(([value, label]) => h("option", { value, selected: value === format }, label)),
    ),
    h("button", { class: batch.finished && "primary", onclick }, t("Download")),
  );
}
