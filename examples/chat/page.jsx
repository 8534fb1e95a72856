// A support chat on useChat. `npm run build` bundles it into public/page.js.
import { useChat } from "@ai-sdk/react";
import { convertFileListToFileUIParts, DefaultChatTransport, generateId, isFileUIPart, isTextUIPart } from "ai";
import { useEffect, useRef, useState } from "react";
import { createRoot } from "react-dom/client";
import { Message } from "./message.jsx";

const RETRY_MS = 2000;
const EMPTY = { text: "", files: [] };
const api = `/api/chat/${encodeURIComponent(new URLSearchParams(location.search).get("chat") ?? "T-1")}`;
const transport = new DefaultChatTransport({
  api,
  // The server has the history, so it only needs the message that the request is about.
  prepareSendMessagesRequest: ({ messages, trigger, messageId }) => ({
    body: { messages: [messages.find(({ id }) => id === messageId) ?? messages.at(-1)], trigger, messageId },
  }),
  prepareReconnectToStreamRequest: () => ({ api: `${api}/stream` }),
});

const has = (message, state) => message.parts.some((part) => part.state === state);
const isOpen = (message) => message?.role === "assistant" && (message.metadata?.state ?? "open") === "open";
// A tool that has begun goes on after Stop.
const mayChange = (message) => isOpen(message) || has(message, "input-available");

/** Return the draft after the server has refused `sent`. What the customer has typed since is kept too. */
function restored(sent, now) {
  if (sent.editedId) return { ...sent, aside: now.aside ?? now };
  return now.text ? { ...sent, text: `${sent.text} ${now.text}`, id: now.id } : sent;
}

/** Return stored messages, or null if the server can't be reached. */
function load(query = "") {
  const reading = fetch(api + query).then((response) => (response.ok ? response.json() : null));
  return reading.catch(() => null);
}

/** Poll each turn that may change and has no stream, and resume the last one. Return whether that fails. */
function useUpdates(chat, isBusy) {
  const [isOffline, setOffline] = useState(false);
  const { messages, setMessages, resumeStream } = chat;
  const ids = (isBusy ? messages.slice(0, -1) : messages)
    .filter(mayChange)
    .map(({ id }) => id)
    .join();
  const idleId = isBusy ? undefined : messages.at(-1)?.id;
  useEffect(() => {
    let isCurrent = true;
    async function poll(id) {
      const turn = await load(`?turn=${id}`);
      if (!isCurrent) return;
      setOffline(!turn);
      if (!turn) return;
      const answer = turn.slice(1); // empty if the chat has been deleted
      setMessages((now) => now.flatMap((message) => (message.id === id ? answer : [message])));
      // A stream would end at once at an approval for the customer.
      if (id === idleId && isOpen(answer[0]) && !has(answer[0], "approval-requested")) resumeStream();
    }
    const timer = ids && setInterval(() => ids.split(",").forEach(poll), RETRY_MS);
    return () => {
      isCurrent = false;
      clearInterval(timer);
    };
  }, [ids, idleId, setMessages, resumeStream]);
  return isOffline && ids !== "";
}

function Chat({ stored }) {
  const [draft, setDraft] = useState(EMPTY);
  const [problem, setProblem] = useState("");
  const undo = useRef();
  const log = useRef();
  const field = useRef();
  // At an approval there is nothing to follow, and a resumed stream would overwrite an early click.
  const resume = isOpen(stored.at(-1)) && !has(stored.at(-1), "approval-requested");
  const chat = useChat({
    transport,
    messages: stored,
    resume,
    // The server begins the assistant's message as soon as it has stored the customer's.
    onFinish: ({ isError, messages }) => isError && messages.at(-1).role === "user" && undo.current(),
    onError: ({ statusCode, message }) => statusCode < 500 && setProblem(message),
  });
  const isBusy = chat.status === "submitted" || chat.status === "streaming";
  const isOffline = useUpdates(chat, isBusy);
  // Sending an unchanged draft again is safe, because the server stores each id once.
  const change = (fields) => setDraft((now) => ({ ...now, ...fields, id: generateId() }));

  /** Begin a turn. If the server doesn't take it, put the messages and the draft back. */
  async function begin(request, sent) {
    setProblem("");
    await chat.stop(); // only closes the stream
    undo.current = () => {
      chat.setMessages(chat.messages);
      if (sent) setDraft((now) => restored(sent, now));
      setProblem((refusal) => refusal || "That was not sent. Please try again.");
    };
    log.current.scrollTop = 0;
    await request();
  }

  function send(event) {
    event.preventDefault();
    const { id, text, files, editedId } = draft;
    const parts = [...files, { type: "text", text }];
    setDraft(draft.aside ?? EMPTY);
    begin(() => chat.sendMessage({ id: editedId ?? id, parts, messageId: editedId }), draft);
  }

  /** Put a message into the form. A new one that is being typed is set aside until the edit is sent or cancelled. */
  function edit({ id, parts }) {
    const text = parts.find(isTextUIPart)?.text ?? "";
    change({ editedId: id, text, files: parts.filter(isFileUIPart), aside: draft.aside ?? draft });
    field.current.focus();
  }

  async function attach({ target }) {
    change({ files: [...draft.files, ...(await convertFileListToFileUIParts(target.files))] });
    target.value = "";
  }

  async function answer(id, approved) {
    await chat.addToolApprovalResponse({ id, approved });
    await chat.sendMessage();
  }

  async function stop() {
    const response = await fetch(api, { method: "DELETE" }).catch(() => null);
    setProblem(response?.ok ? "" : "The answer was not stopped. Please try again.");
  }

  return (
    <>
      <main ref={log}>
        <div role="log">
          {chat.messages.map((message) => (
            <Message key={message.id} {...{ message, isBusy, edit, answer }} isEdited={message.id === draft.editedId} />
          ))}
        </div>
      </main>
      <p role="alert">{problem || (isOffline && "Reconnecting…")}</p>
      <form onSubmit={send}>
        {draft.editedId && (
          <p>
            You are editing a message. Sending replaces it and all that follows.{" "}
            <button type="button" onClick={() => setDraft(draft.aside)}>
              Cancel
            </button>
          </p>
        )}
        {draft.files.map((file, index) => (
          // biome-ignore lint/suspicious/noArrayIndexKey: a file has no id, and no state
          <button key={index} type="button" onClick={() => change({ files: draft.files.toSpliced(index, 1) })}>
            Remove {file.filename}
          </button>
        ))}
        <input
          ref={field}
          name="text"
          aria-label="Message"
          autoComplete="off"
          required={!draft.files.length}
          value={draft.text}
          onChange={({ target }) => change({ text: target.value })}
        />
        <input aria-label="Photo, PDF or text file" type="file" onChange={attach} />
        <button type="submit" disabled={chat.status === "submitted"}>
          Send
        </button>
        <button type="button" disabled={!isOpen(chat.messages.at(-1))} onClick={stop}>
          Stop
        </button>
        <button type="button" disabled={isBusy || !chat.messages.length} onClick={() => begin(chat.regenerate)}>
          Regenerate
        </button>
      </form>
    </>
  );
}

const root = createRoot(document.getElementById("root"));
async function start() {
  const stored = await load();
  root.render(stored ? <Chat stored={stored} /> : <p role="alert">The chat could not be loaded. Trying again…</p>);
  if (!stored) setTimeout(start, RETRY_MS);
}
start();
