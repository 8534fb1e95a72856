// The list of the recent clean-ups that failed or could not run.

import { moment } from "../lib/format.js";
import { t } from "../lib/language.js";
import { pagedList } from "../lib/lists.js";
import { serverText } from "../lib/messages.js";
import { empty, heading, link } from "../lib/widgets.js";

export const CLEAN_UPS_PAGE = "#/tasks?clean_ups=unfinished";

export const cleanUpList = (page) =>
  pagedList(page, {
    head: heading(t("Unfinished clean-ups")),
    path: "/clean-ups",
    filters: [],
    columns: [
      [t("Task"), (record) => link("tasks", record.task)],
      [t("Handler"), (record) => record.handler],
      [t("Tenant"), (record) => record.tenant],
      [t("Time"), (record) => moment(record.at)],
      [t("Details"), (record) => serverText(record.reason), "text"],
    ],
    otherwise: empty(t("No clean-up has been left unfinished in the last seven days.")),
  });
