// The overview: one row for each service that is not simply healthy, and for each alert that concerns no service.
//
// The reasons come from /v1/explain. The alerts are not enough: a drain or a check's warning raises none, and a large
// outage has more than the server lists.

import {$, number, plural, service_url, time_text} from "./dom.js"
import {alerts_of, health, is_down, is_unpublished, model} from "./model.js"
import {REFUSALS} from "./net.js"
import {h, render} from "./render.js"
import {read} from "./resources.js"
import {alert_text, sign_in_button} from "./status.js"

const SERVICES_MAX = 40 // each row costs a request
const REASON_MS = 250 // the rows take turns at this pace
const REASON_MAX_AGE_MS = 2000
const ANNOUNCED_MAX = 3

const RANKS = {critical: 0, warning: 1, unpublished: 2, planned: 3, info: 3}

// Returns the server's sentence about the instance that matters most: a failure precedes a drain or a start.
function instance_reason({instances}, alerts) {
  const has_alert = (i) => alerts.some((a) => a.id === i.id)
  const notable = instances.filter((i) => has_alert(i) || !["passing", "standby"].includes(i.reason))
  const failed = notable.filter((i) => !["draining", "maintenance", "starting"].includes(i.reason))
  return (failed.find((i) => !i.served) ?? failed[0] ?? notable[0])?.text
}

function reason_text(service, n_rows) {
  const {data: explained} = read(`/v1/explain/${encodeURIComponent(service.name)}`,
    {follows: service.name, max_age_ms: Math.max(REASON_MAX_AGE_MS, n_rows * REASON_MS), is_paused: model.view !== "overview"})
  const alerts = alerts_of(service.name)
  const shortages = alerts.filter((a) => a.event === "shortage").map(alert_text) // these concern no single instance
  const reason = explained && (is_unpublished(service) ? explained.explanation[0] : instance_reason(explained, alerts))
  const lines = [...shortages, reason].filter(Boolean)
  return (lines.length > 0 ? lines : alerts.slice(0, 1).map(alert_text)).join("\n")
}

// Uses the words of `rollcall ls`: "down" without instances, and otherwise the number in each state but "passing".
function counts_text(s) {
  if (s.registered === 0) return s.is_unregistered ? "no instances" : "down"
  const states = Object.entries(s.states).filter(([state]) => state !== "passing").map(([state, n]) => `${number(n)} ${state}`)
  if (s.silent > 0) states.push(`${number(s.silent)} silent`)
  const served = is_unpublished(s) ? `${plural(s.registered, "instance")}, not in DNS` : `${number(s.served)} of ${number(s.registered)} served`
  return [served, ...states].join(", ")
}

function row({key, severity, service, alert, is_silenced}, _, all) {
  const counts = service && counts_text(service) + (is_silenced ? " (alerts silenced)" : "")
  return h("li", {key, "data-state": severity}, h("span", {class: "badge"}, severity === "unpublished" ? "no DNS" : severity),
    h("p", {}, service ? h("a", {href: service_url(service.name)}, service.name) : h("b", {}, "Server"), " ", h("span", {class: "counts"}, counts)),
    h("p", {class: "reason"}, service ? reason_text(service, all.length) : alert_text(alert)))
}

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
  for (const [key, [worst]] of model.alerts) {
    if (key === "" || services.has(key)) continue
    problems.push(service_problem(key, {name: worst.service, registered: 0, served: 0, is_unregistered: true}, worst.severity))
  }
  return problems.sort((a, b) => RANKS[a.severity] - RANKS[b.severity] || a.is_silenced - b.is_silenced ||
                                 a.served_share - b.served_share || (a.key < b.key ? -1 : 1))
}

// Only some tokens get the server's alert about its own trouble, so this does not count on it.
const doubt = (server) => server?.not_ready_reason && (server.stale ? "The data is stale" : "The server is not ready")

function headline({server, services}, problems, failing, n_server_alerts) {
  const down = failing.filter((p) => p.severity === "critical" && is_down(p.service)).length
  const degraded = failing.length - down
  const unpublished = problems.filter((p) => p.severity === "unpublished").length
  const is_all_well = failing.length === 0 && unpublished === 0
  return [doubt(server) || (is_all_well && (services.size === 0 ? "No services are registered" : "All services are healthy")),
          down > 0 && `${plural(down, "service")} down`, degraded > 0 && `${plural(degraded, "service")} degraded`,
          unpublished > 0 && `${plural(unpublished, "service")} not in DNS`,
          n_server_alerts > 0 && plural(n_server_alerts, "server alert")].filter(Boolean).join(", ")
}

function doubt_detail({stale, not_ready_reason: reason}) {
  return stale ? "This server is not in contact with etcd. It shows what it last knew, which may no longer be true." : reason && `The reason: ${reason}.`
}

// Returns what takes the place of the verdict while the page cannot know it, or null.
function outage() {
  const {connection, failure, server, confirmed_at} = model
  if (connection === "refused" && !REFUSALS.has(failure)) return {text: "The server refuses this page", detail: failure}
  if (connection === "refused") return {text: "Sign in to see the services", detail: [REFUSALS.get(failure), " ", sign_in_button()]}
  if (connection !== "lost") return server ? null : {text: "Loading…"}
  const age = server && `The data in grey is from ${time_text(confirmed_at)}, and may no longer be true.`
  return {text: "The server does not respond", detail: [failure && `The last request failed: ${failure}.`, age].filter(Boolean).join(" ")}
}

export function draw() {
  const {services, server} = model
  const of_services = service_problems(services)
  const of_server = alerts_of("").map((alert) => ({key: `/${alert.id}`, alert, severity: alert.severity}))
  // The stable sort leaves the server's alerts first within a severity, because they often explain the other rows.
  render($("problems"), [...of_server, ...of_services.slice(0, SERVICES_MAX)].sort((a, b) => RANKS[a.severity] - RANKS[b.severity]).map(row))

  const n_omitted = of_services.length - SERVICES_MAX
  render($("omitted"), n_omitted > 0 && `And ${plural(n_omitted, "more service")}. The list of services has them all.`)
  $("unlisted-alerts").hidden = !server?.unlisted_alerts
  $("first-step").hidden = model.connection !== "live" || !server || services.size > 0

  const failing = of_services.filter((p) => RANKS[p.severity] <= RANKS.warning)
  const n_problems = failing.length + of_server.length
  const unknown = outage()
  const text = unknown?.text ?? headline(model, of_services, failing, of_server.length)
  const worst = unknown ? [] : failing.slice(0, ANNOUNCED_MAX).map((p) => p.service.name)
  render($("headline"), text)
  render($("outage"), unknown ? unknown.detail : doubt_detail(server))
  render($("announce"), text + (worst.length > 0 ? `: ${worst.join(", ")}` : ""))
  const caveat = unknown ? unknown.detail !== undefined && text : doubt(server)
  document.title = caveat ? `${caveat} – rollcall` : n_problems > 0 ? `(${n_problems}) rollcall` : "rollcall"
}
