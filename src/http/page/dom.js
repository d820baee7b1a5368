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

// Shows a modal dialog. Resolves to the entered text ("" if there is no input field), or null if cancelled.
export function show_dialog({title, text, yes, field}) {
  const dialog = $("dialog")
  setText($("dialog-title"), title)
  setText($("dialog-text"), text)
  setText($("dialog-yes"), yes)
  $("dialog-input").hidden = !field
  $("dialog-input").value = ""
  dialog.returnValue = ""
  $("dialog-no").onclick = () => dialog.close()
  dialog.showModal()
  return new Promise((resolve) => {
    dialog.onclose = () => resolve(dialog.returnValue === "yes" ? $("dialog-input").value : null)
  })
}
