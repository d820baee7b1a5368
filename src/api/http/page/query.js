// DNS query form. Shows the response in dig format, with the server's explanation. Also lists the DNS
// names of a service.

import {$, fold, h} from "./dom.js"
import {get} from "./net.js"

const EXCLUDED_MAX = 8
const NAMES_MAX = 12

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

// Returns the DNS names of a service without the domain, each with a record type and a description. See rollcalld(8).
function names_of({name, instances, virtual = {}}) {
  if (name.includes(".")) return [] // such a service is not served in DNS
  const ports = new Set(instances.flatMap((i) => i.ports.map((p) => `_${p.name}._${p.protocol}`)))
  const fold_tag = (tag) => fold(tag).replace(/(^|\.)-/g, "$1_") // A label keeps its leading underscore.
  const tags = new Set(instances.flatMap((i) => i.tags.map(fold_tag)).filter((tag) => /^[\w-]+(\.[\w-]+)*$/.test(tag)))
  const taken = new Set(["all", "peers", ...instances.map((i) => fold(i.id))]) // these take precedence over a tag
  const is_ipv6 = instances.length > 0 && instances.every((i) => /^[^,]*:[^,]*$/.test(i.address))
  const type = is_ipv6 ? "AAAA" : "A"
  return [[name, type, "The healthy instances"],
          [`all.${name}`, type, "Every healthy address, including standby instances"],
          [`peers.${name}`, type, "Every registered instance, healthy or not"],
          ...Object.entries(virtual).map(([at, full]) => [full, at.startsWith("[") ? "AAAA" : "A", "A fixed address, for hosts that run rollcall-virtual", `${full} ${at}`]),
          ...[...ports].sort().map((port) => [`${port}.${name}`, "SRV", "A named port of the healthy instances"]),
          ...[...tags].sort().map((tag) => [`${taken.has(tag) ? "all." : ""}${tag}.${name}`, type, `The healthy instances with the tag ${tag}`])]
}

function name_button([name, type, title, text = name]) {
  function onclick() {
    $("name").value = `${name}.${domain}`
    $("type").value = type
    run()
  }
  return h("button", {type: "button", title, onclick}, text)
}

// Fills `list` with a button for each DNS name of the service, which queries that name.
export function draw_names(list, service) {
  const names = names_of(service).slice(0, NAMES_MAX)
  list.hidden = names.length === 0
  if (list.dataset.names === String(names)) return // redrawing would lose the keyboard focus
  list.dataset.names = String(names)
  list.replaceChildren("DNS names", ...names.map(name_button))
}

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
