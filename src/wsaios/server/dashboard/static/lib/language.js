// Translate the dashboard's own text. The English text is the key.
import { CHINESE } from "./chinese.js";

export const language = () =>
  localStorage.getItem("wsaios.language") ?? (navigator.language.startsWith("zh") ? "zh" : "en");

export const switchLanguage = () => localStorage.setItem("wsaios.language", language() === "zh" ? "en" : "zh");

/** Translate `text`, and put `values` in the places of {0}, {1} and so on. */
export function t(text, ...values) {
  const translated = language() === "zh" && Object.hasOwn(CHINESE, text) ? CHINESE[text] : text;
  return translated.replace(/\{(\d)\}/g, (_, index) => values[index]);
}
