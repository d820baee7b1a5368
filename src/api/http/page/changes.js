// The list of recent changes: the lines of `rollcall events`, newest first.

import {$, duration, selection_text, service_url, time_text} from "./dom.js"
import {model} from "./model.js"
import {h, render} from "./render.js"
import {read} from "./resources.js"

const ROWS_MAX = 100
const LATE_US = 1e6 // an alert that comes this long after its failure also says when that began
const VALUES = ["weight", "priority", "answer", "rights", "version", "sections"]
const STATE_OF_SEVERITY = {warning: "critical", critical: "critical", info: "passing"}

function state_of(e) {
  if (e.event === "silent") return "warning"
  if (e.event.endsWith("_drained")) return "maintenance"
  return STATE_OF_SEVERITY[e.severity] ?? e.state ?? "none"
}

function what_happened(e) {
  if (e.event === "state") return e.old ? `${e.old} → ${e.state}` : e.state
  if (e.event === "tags") return e.check_tags ? `tagged ${e.check_tags.replaceAll(",", ", ")}` : "untagged"
  const name = e.event.replace("_", " ")
  if (typeof e.duration_ms === "number") return `${name} after ${duration(e.duration_ms - e.duration_ms % 1000)}`
  if (e.time_us - e.since_us >= LATE_US) return `${name} since ${time_text(e.since_us / 1000)}`
  const is_registration = e.event === "registered" || e.event === "replaced"
  return is_registration ? `${name}, ${e.state}` : name
}

function text(e) {
  const share = "share" in e && `${e.share} %`
  const values = VALUES.filter((name) => name in e).map((name) => `${name} ${e[name]}`)
  const is_instance_change = "state" in e
  const reason = e.severity === "audit" && !is_instance_change && e.reason
  const is_routine = is_instance_change && e.token === "anonymous" // every client of an open server has that name
  const author = e.token && !is_routine && `by ${e.token}`
  return [what_happened(e), share, ...values, reason, author].filter(Boolean).join(", ")
}

function subject(e) {
  if (e.service) return [h("a", {href: service_url(e.service)}, e.service), h("code", {}, e.id ?? selection_text(e))]
  if (e.region) return [h("code", {}, "all services"), h("code", {}, selection_text(e))]
  return [h("code", {}, e.host ?? e.name ?? e.id), h("code", {})]
}

function element(e) {
  const has_cause = e.severity !== "audit" || "state" in e // an operator's reason is a part of the text
  return h("li", {key: e.number, "data-state": state_of(e)},
    h("time", {title: new Date(e.time_us / 1000).toLocaleString("en-GB")}, time_text(e.time_us / 1000)),
    subject(e), h("span", {}, text(e), has_cause && e.reason && h("small", {}, ` ${e.reason}`)))
}

function latest_events() {
  const {selected} = model
  const service = selected === null ? "" : `&service=${encodeURIComponent(selected)}`
  return read(`/v1/history?audit&count=${ROWS_MAX}${service}`, {follows: selected ?? "*"}).data ?? []
}

export const draw = () => render($("changes"), model.server && latest_events().map(element).reverse())
