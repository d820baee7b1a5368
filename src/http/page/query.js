// DNS query form. Shows the response in dig format, with the server's explanation.

import {$, h} from "./dom.js"
import {get} from "./net.js"

const EXCLUDED_MAX = 8

const box = $("answer")
let domain = null // not known yet
let prefilled = null

function close() {
  box.hidden = true
  box.replaceChildren()
}

function message(label, sections) {
  const lines = sections.join("\n\n").trimEnd().split("\n")
  return h("pre", {tabindex: "0", "aria-label": label}, ...lines.map((line) => h("span", {class: line.startsWith(";") ? "dim" : ""}, `${line}\n`)))
}

// Shows the records first, followed by the header and question in a collapsed section.
function messages(text) {
  const sections = text.split("\n\n")
  const is_head = (s) => !/^;; (ANSWER|AUTHORITY|ADDITIONAL)/.test(s)
  const records = sections.filter((s) => !is_head(s))
  return [records.length > 0 && message("Records", records),
          h("details", {}, h("summary", {}, "Header and question"), message("Header and question", sections.filter(is_head)))]
}

async function run() {
  const name = $("name").value.trim()
  const type = $("type").value
  if (!name) return
  try {
    const a = await get(`/v1/query?name=${encodeURIComponent(name)}&type=${type}`)
    const excluded = a.instances.filter((i) => !i.served).slice(0, EXCLUDED_MAX)
    const state = a.answers > 0 ? "passing" : a.status === "NOERROR" ? "warning" : "critical"
    box.replaceChildren(
      h("p", {class: "rcode", "data-state": state}, h("b", {}, a.answers > 0 || a.status !== "NOERROR" ? a.status : "NODATA"),
        h("button", {type: "button", onclick: close, "aria-label": "Close the response"}, "Close")),
      h("ul", {}, ...[...a.explanation, ...a.warnings, ...excluded.map((i) => i.text)].map((w) => h("li", {}, w))),
      ...messages(a.text).filter(Boolean))
  } catch (error) {
    box.replaceChildren(h("p", {class: "rcode", "data-state": "critical"}, error.message))
  }
  box.hidden = false
}

$("query").addEventListener("submit", (event) => {
  event.preventDefault()
  run()
})
$("query").addEventListener("keydown", (event) => event.key === "Escape" && close())

export function set_domain(d) {
  const was_unknown = domain === null
  domain = d
  $("name").placeholder = `web.${d}`
  if (was_unknown && prefilled) prefill(prefilled)
}

// Fills the form with the name of the selected service, or clears it if `service` is null.
export function prefill(service) {
  prefilled = service
  $("name").value = service && domain !== null ? `${service}.${domain}` : ""
  close()
}
