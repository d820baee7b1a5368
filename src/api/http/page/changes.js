// The list of changes, the latest or those of a chosen period: the lines of `rollcall events`, newest first.

import {$, date_time_text, duration, selection_text, service_url, time_text} from "./dom.js"
import {draw as draw_page, model} from "./model.js"
import {h, render} from "./render.js"
import {read} from "./resources.js"
import {absence} from "./status.js"

const LATEST_MAX = 100
const PERIOD_MAX = 500 // rows
const MINUTE_MS = 60000
const INCOMPLETE = "history_incomplete"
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
    h("time", {title: new Date(e.time_us / 1000).toLocaleString("en-GB")}, date_time_text(e.time_us / 1000)),
    subject(e), h("span", {}, text(e), has_cause && e.reason && h("small", {}, ` ${e.reason}`)))
}

// The server would take a time without a zone for one of its own. `extra_ms` lets a period include its last minute.
function entered_time(name, extra_ms) {
  const ms = new Date($(name).value).getTime() + extra_ms
  return ms > 0 && {[name]: new Date(ms).toISOString().replace(/\.\d+/, "")}
}

// Returns the parameters of the chosen period, or null for the latest changes.
function period() {
  const choice = $("period").value
  if (choice === "other") return {...entered_time("since", 0), ...entered_time("until", MINUTE_MS)}
  return choice ? {since: choice} : null
}

function load(chosen) {
  const {selected} = model
  const count = chosen ? PERIOD_MAX + 1 : LATEST_MAX // the extra one tells whether there are more
  const path = `/v1/history?audit&${new URLSearchParams({count, ...chosen, ...selected && {service: selected}})}`
  return {path, ...read(path, {follows: selected ?? "*"})}
}

function period_note({path, data, error}, events) {
  if (!data) return absence("the changes", path, error)
  if (events.length > PERIOD_MAX) return `These are the last ${PERIOD_MAX} changes of the period. Choose an earlier end for the others.`
  const gap = data.find((e) => e.event === INCOMPLETE)
  return [events.length === 0 && "No change is recorded in this period. ", gap && `The history is complete only since ${date_time_text(gap.time_us / 1000)}.`]
}

export function reset() {
  $("periods").reset()
}

export function draw() {
  const chosen = period()
  const history = model.server && load(chosen)
  const events = history?.data?.filter((e) => e.event !== INCOMPLETE) ?? []
  $("period-ends").hidden = $("period").value !== "other"
  render($("changes"), events.slice(-PERIOD_MAX).map(element).reverse())
  render($("period-note"), history && chosen && period_note(history, events))
}

$("periods").addEventListener("input", () => draw_page())
$("periods").addEventListener("submit", (event) => event.preventDefault())
