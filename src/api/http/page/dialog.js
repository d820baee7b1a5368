// @ts-check
// The modal dialog.

import {$} from "./dom.js"
import {draw_soon} from "./model.js"
import {h, render} from "./render.js"

const dialog = /** @type {HTMLDialogElement} */ ($("dialog"))
const form = /** @type {HTMLFormElement} */ (dialog.firstElementChild)

/** @type {Promise<Entered | null>} */
let latest = Promise.resolve(null)
let n_closings = 0

/** @type {(props: Props, text?: string) => Description} */
function field({label, suggestions, ...props}, text) {
  const list = suggestions && `dialog-${props.name}`
  return h("label", {}, label, h("input", {autocomplete: "off", ...props, list, value: text ?? props.value}),
    list && h("datalist", {id: list}, suggestions.map((/** @type {string} */ value) => h("option", {value}))))
}

/** @type {(content: Dialog, texts: Entered) => Promise<Entered | null>} */
function open({title, text, command, error, yes, fields = []}, texts) {
  render(form,
    h("h2", {id: "dialog-title"}, title),
    h("p", {id: "dialog-text"}, text),
    h("code", {id: "dialog-command"}, command),
    fields.map((props) => field(props, texts[props.name])),
    error && h("p", {id: "dialog-error", role: "alert"}, error),
    h("div", {class: "buttons"},
      yes && h("button", {type: "button", id: "dialog-no", onclick: () => dialog.close()}, "Cancel"),
      h("button", {value: "yes", id: "dialog-yes", class: "strong"}, yes ?? "Close")))
  dialog.returnValue = ""
  dialog.showModal()
  dialog.querySelector("input")?.select()
  return new Promise((resolve) => {
    dialog.onclose = () => {
      const entered = /** @type {Entered} */ (Object.fromEntries(new FormData(form)))
      render(form) // a field may hold a token
      resolve(yes && dialog.returnValue === "yes" ? entered : null)
      draw_soon() // it moves the focus if the button that opened the dialog is gone
    }
  })
}

// Shows a dialog once the earlier ones are closed. Resolves to the texts of its fields, or to null unless it is confirmed.
/** @type {(content: Dialog, texts?: Entered) => Promise<Entered | null>} */
export function show_dialog(content, texts = {}) {
  const n_before = n_closings
  latest = latest.then(() => (n_closings === n_before ? open(content, texts) : null))
  return latest
}

// The result changes with the view, and when the data goes.
export const count_closings = () => n_closings

// Cancels the open dialog and those that wait for it.
export function close_dialogs() {
  n_closings++
  dialog.close()
}
