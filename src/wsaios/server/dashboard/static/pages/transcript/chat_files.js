// The files of a chat's messages. Reading one needs the key, so a picture is fetched before it is shown.
import { download, request } from "../../lib/api.js";
import { h } from "../../lib/dom.js";
import { number } from "../../lib/format.js";
import { t } from "../../lib/language.js";
import { busy } from "../../lib/widgets.js";

/** Return a function that shows a file of a turn's message or calls. Each picture is loaded once, when it comes into view. */
export function chatFiles(chatPath, tenant, signal) {
  const addresses = new Map();

  async function load(path) {
    const address = URL.createObjectURL(await (await request(path, { query: { tenant }, signal })).blob());
    signal.addEventListener("abort", () => URL.revokeObjectURL(address));
    return address;
  }

  function picture(file, path) {
    const image = h("img", { alt: file.name });
    const observer = new IntersectionObserver((changes) => {
      if (!changes.some((change) => change.isIntersecting)) return;
      observer.disconnect();
      if (!addresses.has(file.sha256)) addresses.set(file.sha256, load(path));
      // Without its picture, a file still has its button, which reports the error.
      addresses.get(file.sha256).then(
        (address) => image.setAttribute("src", address),
        () => addresses.delete(file.sha256),
      );
    });
    observer.observe(image);
    return image;
  }

  return (turn, file) => {
    const allFiles = [...turn.files, ...turn.calls.flatMap((call) => call.files)];
    const position = allFiles.findIndex(({ sha256, name }) => sha256 === file.sha256 && name === file.name);
    const path = `${chatPath}/turns/${turn.task}/files/${position}`;
    const onclick = busy(() => download(path, { tenant }, file.name));
    return h(
      "figure",
      {},
      file.media_type.startsWith("image/") && picture(file, path),
      h(
        "figcaption",
        {},
        h("button", { onclick, title: t("Download") }, file.name),
        h("small", {}, `${number(Math.ceil(file.size_bytes / 1024))} KiB`),
      ),
    );
  };
}
