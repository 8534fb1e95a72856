// A batch that was run with --split stores each part of a long text as a row. The pages call those parts.
import { number, sum } from "../../lib/format.js";
import { t } from "../../lib/language.js";

/** The reserved columns with a part's id, and with what is needed to join it. */
export const PART_ID = "$part";
export const SPLIT = "$split";

export const inputRows = (batch) => batch.meta[SPLIT]?.rows;
export const hasParts = (batch) => Number.isInteger(inputRows(batch));
export const countLabel = (batch) => (hasParts(batch) ? t("Parts") : t("Rows"));
export const rowTitle = (batch, position) => (hasParts(batch) ? t("Part {0}", position) : t("Row {0}", position));

/** Say how many rows of a batch, or of its summary, have run to their end. A cancelled row hasn't. */
export const doneText = ({ ended, rows }) =>
  `${number(sum(Object.values(ended)) - (ended.cancelled ?? 0))} / ${number(rows)}`;
