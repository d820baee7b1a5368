// DNS query form. Shows the response in dig format, with the server's explanation, and follows it until it is closed.
// Also lists the DNS names of a service.

import {$, fold} from "./dom.js"
import {draw as draw_page, model} from "./model.js"
import {h, render} from "./render.js"
import {read} from "./resources.js"
import {absence} from "./status.js"

const EXCLUDED_MAX = 8
const NAMES_MAX = 12

let question = null // its path, and the text of the response that is shown
let needs_name = false // the field gets the service's name once the domain is known

// URLs need the hyphen. A label keeps its leading underscore.
const dns_spelling = (name) => fold(name).replace(/(^|\.)-/g, "$1_")
const full_name = (name) => `${dns_spelling(name)}.${model.server.domains[0]}`

function close() {
  question = null
  draw_page()
}

function run() {
  const name = $("name").value.trim()
  if (!name) return
  close() // forgets the previous response, so that the same question shows the rotation
  question = {path: `/v1/query?${new URLSearchParams({name, type: $("type").value})}`, text: ""}
  draw_page()
}

function message(label, sections) {
  const lines = sections.join("\n\n").trimEnd().split("\n")
  return h("pre", {tabindex: "0", "aria-label": label}, lines.map((line) => h("span", {class: line.startsWith(";") ? "dim" : ""}, `${line}\n`)))
}

// Shows the records first, followed by the header and question in a collapsed section.
function messages(text) {
  const sections = text.split("\n\n")
  const is_head = (s) => !/^;; (ANSWER|AUTHORITY|ADDITIONAL)/.test(s)
  const records = sections.filter((s) => !is_head(s))
  return [records.length > 0 && message("Records", records),
          h("details", {}, h("summary", {}, "Header and question"), message("Header and question", sections.filter(is_head)))]
}

const rcode_line = (state, ...content) =>
  h("p", {class: "rcode", "data-state": state}, content, h("button", {onclick: close, "aria-label": "Close the response"}, "Close"))

const unordered = (text) => String(text.split("\n").sort())

function response() {
  const {data: a, error} = read(question.path, {follows: "*"})
  if (!a) return rcode_line("none", absence("the response", question.path, error))
  if (unordered(a.text) !== unordered(question.text)) question.text = a.text // mere rotation would move the lines under the reader
  const excluded = a.instances.filter((i) => !i.served).slice(0, EXCLUDED_MAX)
  const state = a.answers > 0 ? "passing" : a.status === "NOERROR" ? "warning" : "critical"
  return [rcode_line(state, h("b", {role: "status"}, a.answers > 0 || a.status !== "NOERROR" ? a.status : "NODATA"),),
          h("ul", {}, [...a.explanation, ...a.warnings, ...excluded.map((i) => i.text)].map((w) => h("li", {}, w))),
          ...messages(question.text)]
}

export function reset() {
  question = null
  needs_name = model.selected !== null
  $("name").value = ""
}

export function draw() {
  const has_domain = model.server?.domains.length > 0
  if (!model.server) question = null
  $("name").placeholder = has_domain ? full_name("web") : ""
  if (has_domain && needs_name) $("name").value ||= full_name(model.selected)
  needs_name &&= !has_domain
  render($("answer"), question && response())
}

$("query").addEventListener("submit", (event) => {
  event.preventDefault()
  run()
})
$("query").addEventListener("keydown", (event) => event.key === "Escape" && close())

const NAME_TITLES = {service: "The healthy instances", all: "Every healthy address, including standby instances",
  peers: "Every registered instance, healthy or not", virtual: "A fixed address, for hosts that run rollcall-virtual",
  port: "A named port of the healthy instances", tag: "The healthy instances with this tag"}

function name_item({name, kind, type, address}) {
  function onclick() {
    $("name").value = name
    $("type").value = type
    run()
    $("query").scrollIntoView({block: "nearest"})
  }
  return h("li", {key: `${name} ${address}`, title: NAME_TITLES[kind]}, h("code", {}, name), address && h("small", {}, address),
    h("button", {"aria-label": `dig ${name}`, onclick}, "dig"))
}

export const name_list = (names) => names.length > 0 && h("ul", {class: "names"}, h("li", {}, "DNS names"), names.slice(0, NAMES_MAX).map(name_item))
