// The overview: one row for each service that is not simply healthy, and for each alert that concerns no service.
//
// The reasons come from /v1/explain. The alerts are not enough: a drain or a check's warning raises none, and a large
// outage has more than the server lists.

import {$, h, number, plural, service_link, setText} from "./dom.js"
import {get} from "./net.js"
import {health, is_down} from "./services.js"
import {alert_text, alerts_by_service, alerts_of, has_unlisted_alerts} from "./status.js"

const SERVICES_MAX = 40 // each row costs a request
const REASON_MAX_AGE_MS = 10000 // a check's output changes without an event

const RANKS = {critical: 0, warning: 1, planned: 2, info: 2}

let rows = new Map() // by service or alert; a new row would lose the keyboard focus

// ── reasons ──

// Returns the server's sentence about the instance that matters most: a failure precedes a drain or a start.
function instance_reason({instances}, alerts) {
  const has_alert = (i) => alerts.some((a) => a.id === i.id)
  const notable = instances.filter((i) => has_alert(i) || !["passing", "standby"].includes(i.reason))
  const failed = notable.filter((i) => !["draining", "maintenance", "starting"].includes(i.reason))
  return (failed.find((i) => !i.served) ?? failed[0] ?? notable[0])?.text
}

function draw_reason({service, explained, reason}) {
  const alerts = alerts_of(service.name)
  const shortages = alerts.filter((a) => a.event === "shortage").map(alert_text) // these concern no single instance
  const lines = [...shortages, explained && instance_reason(explained, alerts)].filter(Boolean)
  setText(reason, (lines.length > 0 ? lines : alerts.slice(0, 1).map(alert_text)).join("\n"))
}

const is_outdated = (row) => row.service && performance.now() >= row.explained_until
let is_loading = false

// Sends one request at a time, because a browser opens only six connections to a server.
async function load_reasons() {
  if (is_loading || document.hidden || $("overview").hidden) return
  is_loading = true
  for (const row of [...rows.values()].filter(is_outdated)) {
    row.explained_until = performance.now() + REASON_MAX_AGE_MS
    // The page header already reports errors.
    row.explained = await get(`/v1/explain/${encodeURIComponent(row.service.name)}`).catch(() => null)
    draw_reason(row)
  }
  is_loading = false
}

// ── rows ──

// Uses the words of `rollcall ls`: "down" without instances, and otherwise the number in each state but "passing".
function counts_text(s) {
  if (s.registered === 0) return s.is_unregistered ? "no instances" : "down"
  const states = Object.entries(s.states).filter(([state]) => state !== "passing").map(([state, n]) => `${number(n)} ${state}`)
  if (s.silent > 0) states.push(`${number(s.silent)} silent`)
  return [`${number(s.served)} of ${number(s.registered)} served`, ...states].join(", ")
}

function row_for({key, service}) {
  if (rows.has(key)) return rows.get(key)
  const row = {badge: h("span", {class: "badge"}), counts: h("span", {class: "counts"}), reason: h("p", {class: "reason"}), explained_until: 0}
  row.element = h("li", {}, row.badge, h("p", {}, service ? service_link(service.name) : h("b", {}, "Server"), " ", row.counts), row.reason)
  return row
}

function fill(row, {severity, service, alert, is_silenced}) {
  row.element.dataset.state = severity
  setText(row.badge, severity)
  if (alert) return setText(row.reason, alert_text(alert))
  const counts = counts_text(service) + (is_silenced ? " (alerts silenced)" : "")
  if (counts !== row.counts.textContent) row.explained_until = 0
  row.service = service
  setText(row.counts, counts)
  draw_reason(row)
}

function draw_rows(problems) {
  const list = $("problems")
  const next = new Map(problems.map((p) => [p.key, row_for(p)]))
  for (const [key, row] of rows) if (!next.has(key)) row.element.remove()
  rows = next
  problems.forEach((p, at) => {
    const row = rows.get(p.key)
    fill(row, p)
    if (list.children[at] !== row.element) list.insertBefore(row.element, list.children[at] ?? null)
  })
}

// ── problems ──

function service_problem(key, service, severity) {
  const is_silenced = alerts_of(key).some((a) => a.silenced)
  return {key, service, severity, is_silenced, served_share: service.served / (service.registered || 1)}
}

// Returns the services that are not simply healthy, the worst first.
function service_problems(services) {
  const problems = []
  for (const [key, s] of services) {
    const severity = health(s)
    if (severity !== "passing") problems.push(service_problem(key, s, severity))
  }
  // A service can have an alert without being registered, for example because of min_instances.
  for (const [key, [worst]] of alerts_by_service()) {
    if (key === "" || services.has(key)) continue
    problems.push(service_problem(key, {name: worst.service, registered: 0, served: 0, is_unregistered: true}, worst.severity))
  }
  return problems.sort((a, b) => RANKS[a.severity] - RANKS[b.severity] || a.is_silenced - b.is_silenced ||
                                 a.served_share - b.served_share || (a.key < b.key ? -1 : 1))
}

function headline(n_services, failing, n_server_alerts) {
  const down = failing.filter((p) => p.severity === "critical" && is_down(p.service)).length
  const degraded = failing.length - down
  return [failing.length === 0 && (n_services === 0 ? "No services are registered" : "All services are healthy"),
          down > 0 && `${plural(down, "service")} down`, degraded > 0 && `${plural(degraded, "service")} degraded`,
          n_server_alerts > 0 && plural(n_server_alerts, "server alert")].filter(Boolean).join(", ")
}

// Draws the overview and the window's title. `services` is a Map by folded name.
export function draw(services) {
  const of_services = service_problems(services)
  const of_server = alerts_of("").map((alert) => ({key: `/${alert.id}`, alert, severity: alert.severity}))
  // The stable sort leaves the server's alerts first within a severity, because they often explain the other rows.
  draw_rows([...of_server, ...of_services.slice(0, SERVICES_MAX)].sort((a, b) => RANKS[a.severity] - RANKS[b.severity]))
  load_reasons()

  const failing = of_services.filter((p) => p.severity !== "planned")
  const n_omitted = of_services.length - SERVICES_MAX
  const n_problems = failing.length + of_server.length
  setText($("headline"), headline(services.size, failing, of_server.length))
  setText($("omitted"), n_omitted > 0 ? `And ${plural(n_omitted, "more service")}. The list of services has them all.` : "")
  $("unlisted-alerts").hidden = !has_unlisted_alerts()
  $("first-step").hidden = services.size > 0
  document.title = n_problems > 0 ? `(${n_problems}) rollcall` : "rollcall"
}
