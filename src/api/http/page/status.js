// Server state that produces no events and is therefore polled: readiness, cluster nodes, active alerts and
// silences. Also dismisses alerts, and sets and ends silences.

import {$, duration, fold, h, plural, setText, show_dialog} from "./dom.js"
import {act, get} from "./net.js"

const POLL_MS = 3000

let server = null
let selected = null
const rows = {alerts: new Map(), silences: new Map()} // by subject; a new row would lose the keyboard focus

function covers(pattern, service) {
  const source = fold(pattern).replace(/[^\w*?-]/g, "\\$&").replaceAll("?", ".").replace(/\*+/g, ".*")
  return new RegExp(`^${source}$`).test(fold(service))
}

async function send_silence(what, service, parameters) {
  await act(what, service, "PUT", `/v1/silences/${encodeURIComponent(service)}?${new URLSearchParams(parameters)}`)
  poll()
}

export async function silence(service) {
  const entered = await show_dialog({
    title: `Silence ${service}?`, yes: "Silence",
    text: "No alerts are sent for this service during that time. DNS responses do not change.",
    fields: [{name: "duration", label: "Duration, such as 30m, 2h or 7d", value: "1h", required: true},
             {name: "note", label: "Note (optional)"}]})
  if (entered) send_silence(`silence ${service}`, service, {...entered, duration: entered.duration.trim()})
}

function silence_row({service, remaining_ms, note, saved}) {
  const end = () => send_silence(`end the silence of ${service}`, service, {duration: 0})
  const row = rows.silences.get(service) ??
    h("li", {}, h("span"), h("button", {type: "button", "aria-label": `End silence of ${service}`, onclick: end}, "End silence"))
  setText(row.firstChild, `Alerts for ${service} are silenced for ${duration(remaining_ms)}${saved ? "" : " on this node only (not saved)"}${note ? `: ${note}` : "."}`)
  return row
}

const alert_key = ({service, id, gone}) => `${service}/${id}/${gone}`

function alert_row(alert) {
  const {severity, event, service, id, reason, age_ms, gone} = alert
  const subject = [service, id].filter(Boolean).join(" ")
  const dismiss = async () => {
    const query = new URLSearchParams(id ? {id} : {})
    await act(`dismiss the alert of ${subject}`, service, "DELETE", `/v1/alerts/${encodeURIComponent(service)}?${query}`)
    poll()
  }
  const row = rows.alerts.get(alert_key(alert)) ?? h("li", {}, h("span"),
    gone ? h("button", {type: "button", "aria-label": `Dismiss alert of ${subject}`, onclick: dismiss}, "Dismiss") : null)
  setText(row.firstChild, `${severity}: ${subject} ${event.replace("_", " ")} for ${duration(age_ms)}${reason ? `: ${reason}` : ""}`)
  return row
}

function draw_rows(list, next) {
  for (const [key, row] of rows[list]) if (!next.has(key)) row.remove()
  for (const row of next.values()) if (!row.parentNode) $(list).append(row)
  rows[list] = next
}

function draw_alerts() {
  const alerts = server.alerts.filter((a) => !selected || fold(a.service ?? "") === fold(selected))
  draw_rows("alerts", new Map(alerts.map((a) => [alert_key(a), alert_row(a)])))
  const silences = server.silences.filter((s) => !selected || covers(s.service, selected))
  draw_rows("silences", new Map(silences.map((s) => [s.service, silence_row(s)])))
}

const NODE_STATES = {live: "passing", leaving: "warning"}

function draw() {
  if (!server) return
  setText($("node"), `${server.node}${server.not_ready_reason ? `: ${server.not_ready_reason}` : ""}`)
  const nodes = [...server.nodes].sort((a, b) => a.name.localeCompare(b.name))
  const live = nodes.filter(({state}) => state === "live").length
  $("cluster").hidden = nodes.length === 0 || Boolean(selected)
  $("cluster").replaceChildren(
    h("h2", {}, `Cluster: ${live} of ${plural(nodes.length, "node")} live`),
    h("p", {}, server.not_ready_reason ? `This node is not ready: ${server.not_ready_reason}` : ""),
    h("ul", {}, ...nodes.map(({name, state}) =>
      h("li", {class: "state", "data-state": NODE_STATES[state] ?? "critical"}, `${name} ${state}`))),
    ...nodes.filter(({differs_from}) => differs_from).map(({name, differs_from, differences}) =>
      h("p", {}, `Node ${name} differs from node ${differs_from} in ${differences.join(", ")}.`)))
  draw_alerts()
}

export async function refresh() {
  server = await get("/v1/server")
  draw()
  return server
}

export function select(name) {
  selected = name
  draw()
}

const poll = () => refresh().catch(() => {}) // The header already reports connection errors.

setInterval(() => !document.hidden && $("link").dataset.state === "passing" && poll(), POLL_MS)
