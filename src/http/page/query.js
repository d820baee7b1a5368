// What dig would be told, and why.

import {$, h} from "./dom.js"
import {get} from "./net.js"

const box = $("answer")
let domain = null // not known yet
let offered = null

function close() {
  box.hidden = true
  box.replaceChildren()
}

function message(label, sections) {
  const lines = sections.join("\n\n").trimEnd().split("\n")
  return h("pre", {tabindex: "0", "aria-label": label}, ...lines.map((line) => h("span", {class: line.startsWith(";") ? "dim" : ""}, `${line}\n`)))
}

// The records first; what else a message has is there for who wants it.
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
    const state = a.answers > 0 ? "passing" : a.status === "NOERROR" ? "warning" : "critical"
    box.replaceChildren(
      h("p", {class: "verdict", "data-state": state}, h("b", {}, a.answers > 0 || a.status !== "NOERROR" ? a.status : "NODATA"),
        h("button", {type: "button", onclick: close, "aria-label": "Close the answer"}, "Close")),
      h("ul", {}, ...a.explanation.map((w) => h("li", {}, w))),
      ...messages(a.text).filter(Boolean))
  } catch (error) {
    box.replaceChildren(h("p", {class: "verdict", "data-state": "critical"}, error.message))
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
  if (was_unknown && offered) offer(offered)
}

// The name of the service that is looked at; null: none.
export function offer(service) {
  offered = service
  $("name").value = service && domain !== null ? `${service}.${domain}` : ""
  close()
}
