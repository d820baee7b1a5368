// Server state that produces no events and is therefore polled: readiness, cluster nodes, active alerts and
// silences. Also dismisses alerts, and sets and ends silences.

import {$, duration, fold, h, plural, setText, show_dialog} from "./dom.js"
import {act, get} from "./net.js"

const POLL_MS = 3000
const POLL_SOON_MS = 500

let server = null
let alerts = new Map()
let selected = null
let listener = null
const rows = {alerts: new Map(), silences: new Map()} // by subject; a new row would lose the keyboard focus

function covers(pattern, service) {
  const source = fold(pattern).replace(/[^\w*?-]/g, "\\$&").replaceAll("?", ".").replace(/\*+/g, ".*")
  return new RegExp(`^${source}$`).test(fold(service))
}

async function send_silence(what, service, parameters) {
  await act(what, service, "PUT", `/v1/silences/${encodeURIComponent(service)}?${new URLSearchParams(parameters)}`,
    ["silence", parameters.note && `--note=${parameters.note}`, service.startsWith("-") && "--", service, String(parameters.duration)])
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

// Returns the active alerts by folded service name, the critical ones first. The server's own have the name "".
export const alerts_by_service = () => alerts
export const alerts_of = (service) => alerts.get(fold(service)) ?? []
export const has_unlisted_alerts = () => server.unlisted_alerts > 0

export function alert_text({event, id, reason, age_ms}) {
  return `${id ? `${id} ` : ""}${event.replace("_", " ")} for ${duration(age_ms)}${reason ? `: ${reason}` : ""}`
}

const alert_key = ({service, id, gone}) => `${service}/${id}/${gone}`

function alert_row(alert) {
  const {severity, service, id, gone} = alert
  const subject = [service, id].filter(Boolean).join(" ")
  const dismiss = async () => {
    const query = new URLSearchParams(id ? {id} : {})
    await act(`dismiss the alert of ${subject}`, service, "DELETE", `/v1/alerts/${encodeURIComponent(service)}?${query}`,
      ["alerts", "dismiss", service, id])
    poll()
  }
  const row = rows.alerts.get(alert_key(alert)) ?? h("li", {}, h("span", {class: "badge"}), h("p"),
    gone ? h("button", {type: "button", "aria-label": `Dismiss alert of ${subject}`, onclick: dismiss}, "Dismiss") : null)
  row.dataset.state = severity
  setText(row.children[0], severity)
  setText(row.children[1], alert_text(alert))
  return row
}

function draw_rows(list, next) {
  for (const [key, row] of rows[list]) if (!next.has(key)) row.remove()
  for (const row of next.values()) if (!row.parentNode) $(list).append(row)
  rows[list] = next
}

function draw_alerts() {
  // The row of an instance already shows its failed check.
  const shown = selected ? alerts_of(selected).filter((a) => a.event !== "critical" || a.gone) : []
  draw_rows("alerts", new Map(shown.map((a) => [alert_key(a), alert_row(a)])))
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
  alerts = new Map()
  for (const a of server.alerts) alerts.set(fold(a.service ?? ""), [...alerts_of(a.service ?? ""), a])
  draw()
  listener()
  return server
}

// Sets the function that is called after each refresh.
export function on_refresh(callback) {
  listener = callback
}

export function select(name) {
  selected = name
  draw()
}

const poll = () => refresh().catch(() => {}) // The header already reports connection errors.

let is_poll_pending = false

// Call this after a change, which may have begun or ended an alert.
export function poll_soon() {
  if (is_poll_pending) return
  is_poll_pending = true
  setTimeout(() => {
    is_poll_pending = false
    poll()
  }, POLL_SOON_MS)
}

setInterval(() => !document.hidden && $("link").dataset.state === "passing" && poll(), POLL_MS)
