// Keep the fields of a new batch while other pages are shown. They last until the tab is reloaded.
import { credential } from "../../lib/api.js";

let draft = null;
// The next user to sign in must not see the file or the prompt.
addEventListener("wsaios:refresh", () => {
  if (draft?.key !== credential.get()) draft = null;
});

export function currentDraft() {
  draft ??= { key: credential.get(), fields: [], unfolded: [] };
  return draft;
}

const fieldsOf = (form) => [...form.querySelectorAll("input, select, textarea")];

export function saveFields(form, into) {
  into.fields = fieldsOf(form).map(({ value, checked, files }) => ({ value, checked, files }));
  into.unfolded = [...form.querySelectorAll("details")].map(({ open }) => open);
}

/** Fill in the saved fields, except those named in `skipped`. `adapt` updates the choices that depend on a field. */
export function restoreFields(form, { fields, unfolded }, skipped, adapt) {
  for (const [index, part] of form.querySelectorAll("details").entries()) part.open = unfolded[index];
  fieldsOf(form).forEach((field, index) => {
    const saved = fields[index];
    if (!saved || skipped.includes(field.name)) return;
    if (field.type === "file") field.files = saved.files;
    else if (["radio", "checkbox"].includes(field.type)) field.checked = saved.checked;
    // The sheets are not known until the file has been read again.
    else if (field.name === "sheet" && saved.value) field.append(new Option(saved.value, saved.value, false, true));
    else if (!field.options || [...field.options].some(({ value }) => value === saved.value)) field.value = saved.value;
    adapt();
  });
}
