// A batch that was run with --split stores each part of a long text as a row. The pages call those parts.
import { number } from "../../lib/format.js";
import { t } from "../../lib/language.js";

/** The reserved columns with a part's id, and with what is needed to join it. */
export const PART_ID = "$part";
export const SPLIT = "$split";

export const inputRows = (batch) => batch.meta[SPLIT]?.rows;
export const hasParts = (batch) => Number.isInteger(inputRows(batch));
export const countLabel = (batch) => (hasParts(batch) ? t("Parts") : t("Rows"));
export const rowTitle = (batch, position) => (hasParts(batch) ? t("Part {0}", position) : t("Row {0}", position));
export const doneText = (batch) => `${number(batch.done)} / ${number(batch.rows)}`;
