// DOM and formatting functions. Strings are never inserted as HTML, because names and check output are untrusted.

export const $ = (id) => document.getElementById(id)

// h("a", {href: "#/web", class: "name"}, "web")
export function h(tag, props = {}, ...children) {
  const e = document.createElement(tag)
  for (const [key, value] of Object.entries(props)) {
    if (key.startsWith("on")) e.addEventListener(key.slice(2), value)
    else if (value !== null && value !== undefined && value !== false) e.setAttribute(key, value === true ? "" : value)
  }
  e.append(...children.filter((c) => c !== null && c !== undefined && c !== false))
  return e
}

export function setText(e, text) {
  if (e.textContent !== text) e.textContent = text
}

export const fold = (name) => name.toLowerCase().replaceAll("_", "-")
export const number = (n) => n.toLocaleString("en")
export const plural = (n, word) => `${number(n)} ${word}${n === 1 ? "" : "s"}`

// 75000 -> "1 min 15 s"
export function duration(ms) {
  const s = Math.max(0, Math.ceil(ms / 1000))
  if (s < 60) return `${s} s`
  if (s < 3600) return `${Math.floor(s / 60)} min ${s % 60} s`
  if (s < 86400) return `${Math.floor(s / 3600)} h ${Math.floor((s % 3600) / 60)} min`
  return `${Math.floor(s / 86400)} d ${Math.floor((s % 86400) / 3600)} h`
}

export const service_link = (name, props = {}, suffix = "") => h("a", {href: `#/${encodeURIComponent(name)}`, ...props}, name + suffix)

function open_dialog({title, text, command = "", yes, fields = []}) {
  const dialog = $("dialog")
  setText($("dialog-title"), title)
  setText($("dialog-text"), text)
  setText($("dialog-command"), command)
  setText($("dialog-yes"), yes ?? "Close")
  $("dialog-fields").replaceChildren(...fields.map(({label, ...props}) => h("label", {}, label, h("input", {autocomplete: "off", ...props}))))
  dialog.returnValue = ""
  $("dialog-no").hidden = !yes
  $("dialog-no").onclick = () => dialog.close()
  dialog.showModal()
  dialog.querySelector("input")?.select()
  return new Promise((resolve) => {
    dialog.onclose = () => {
      const entered = Object.fromEntries(new FormData(dialog.firstElementChild))
      $("dialog-fields").replaceChildren() // a field may hold a token
      resolve(dialog.returnValue === "yes" ? entered : null)
    }
  })
}

let last_dialog = Promise.resolve()

// Shows a modal dialog once the earlier ones are closed. Each of `fields` has a label and the attributes of an input.
// Without `yes`, it only has a Close button. Resolves to the entered texts by field name, or null if cancelled.
export function show_dialog(content) {
  last_dialog = last_dialog.then(() => open_dialog(content))
  return last_dialog
}
