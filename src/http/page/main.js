// Entry point of the page. Loads all services once, then applies changes from the event stream.

import {$, fold, h, number, plural, setText} from "./dom.js"
import {follow, request} from "./net.js"
import {health, select, redraw, show} from "./services.js"
import * as hosts from "./hosts.js"
import * as status from "./status.js"
import * as instances from "./instances.js"
import * as query from "./query.js"

const CHANGES_MAX = 50
const HISTORY_MAX = 1000 // changes kept, so that the page of a service can list its own
const DEGRADED_MAX = 40
const RETRY_MS = 1000
const FORBIDDEN_RETRY_MS = 60000 // retry delay after HTTP 403, to avoid prompting for a token every second

const services = new Map()
let selected = null

// ── overview ──

function draw_totals() {
  let registered = 0
  let served = 0
  const degraded = []
  for (const s of services.values()) {
    registered += s.registered
    served += s.served
    if (s.served === 0 || s.served < s.registered || s.states.warning) degraded.push(s)
  }
  setText($("totals"), `${plural(services.size, "service")}, ${number(served)} of ${plural(registered, "instance")} served`)
  degraded.sort((a, b) => a.served / (a.registered || 1) - b.served / (b.registered || 1))
  $("overview").replaceChildren(
    h("h2", {}, services.size === 0 ? "No services are registered" : degraded.length === 0 ? "All services are healthy" : `${plural(degraded.length, "service")} degraded`),
    services.size === 0
      ? h("p", {}, "Register an instance: ", h("code", {}, "rollcall register web 10.0.0.5 8080"))
      : h("ul", {class: "degraded"}, ...degraded.slice(0, DEGRADED_MAX).map((s) =>
          h("li", {"data-state": health(s)}, h("a", {href: `#/${encodeURIComponent(s.name)}`}, s.name),
            h("span", {}, s.registered === 0 ? "down" : `${number(s.served)} of ${number(s.registered)} served`)))))
  document.title = degraded.length > 0 ? `(${degraded.length}) rollcall` : "rollcall"
}

// Changes that arrive in quick succession are rendered together.
let drawing = false
let list_changed = false // services were added or removed
function draw_soon(changed) {
  list_changed ||= changed
  if (drawing) return
  drawing = true
  setTimeout(() => {
    drawing = false
    if (list_changed || $("degraded-only").checked) show(services)
    else redraw()
    list_changed = false
    draw_totals()
    draw_changes()
  }, 50)
}

// ── changes ──

const clock = (us) => new Date(us / 1000).toLocaleTimeString("en-GB")
const is_selected = (c) => selected !== null && "service" in c && fold(c.service) === fold(selected)
const changes = [] // oldest first
let newest = 0 // revision of the newest change that is shown

// Updates the instance counts of a service from an event.
function update_counts(c) {
  const s = services.get(fold(c.service))
  const has_failed = c.kind === "removed" || (c.kind === "expired" && c.old !== "draining")
  if (c.registered === 0 && !c.kind) return // the removal of the last instance has its own event
  if (c.registered === 0 && !has_failed) services.delete(fold(c.service))
  else if (s) Object.assign(s, {name: c.service, registered: c.registered, served: c.served, states: c.states})
  else services.set(fold(c.service), {name: c.service, registered: c.registered, served: c.served, states: c.states})
  draw_soon(!s || c.registered === 0)
}

function change_text(c) {
  if (c.kind === "state") return `${c.old} → ${c.new}`
  if (c.kind === "tags") return c.check_tags.length > 0 ? `tagged ${c.check_tags.join(", ")}` : "untagged"
  return c.new === "none" ? c.kind : `${c.kind}, ${c.new}`
}

// Only an override has a kind such as "override_set" or "host_drained", and no state.
const is_override = (c) => !("new" in c)

function override_row(c) {
  const values = ["weight", "priority", "answer"].filter((name) => name in c).map((name) => `${name} ${c[name]}`)
  const text = [c.kind.replace("_", " "), ...values, c.reason, c.token && `by ${c.token}`].filter(Boolean).join(", ")
  const target = "host" in c ? h("code", {}, c.host) : h("a", {href: `#/${encodeURIComponent(c.service)}`}, c.service)
  return h("li", {"data-state": c.kind === "host_drained" ? "maintenance" : "gone"},
    h("time", {}, clock(c.time_us)), target, h("code", {}, c.id ?? ""), h("span", {}, text))
}

function change_row(c) {
  if (is_override(c)) return override_row(c)
  return h("li", {"data-state": c.new === "none" ? "gone" : c.new},
    h("time", {}, clock(c.time_us)), h("a", {href: `#/${encodeURIComponent(c.service)}`}, c.service), h("code", {}, c.id),
    h("span", {}, change_text(c)))
}

function draw_changes() {
  const shown = changes.filter((c) => !selected || is_selected(c)).slice(-CHANGES_MAX).reverse()
  $("changes").replaceChildren(...shown.map(change_row))
}

function on_change(c, is_new) {
  if (c.revision <= newest) return
  newest = c.revision
  if (is_new && !is_override(c)) update_counts(c)
  if (changes.push(c) > HISTORY_MAX) changes.shift()
  draw_soon(false)
  if (is_new && ["critical", "lost"].includes(c.new)) setText($("announce"), `${c.id} of ${c.service} is ${c.new}`)
  if (is_new && is_selected(c)) instances.refresh()
}

function on_protection(c) {
  update_counts(c)
  if (is_selected(c)) instances.refresh()
}

async function load() {
  const response = await request("/v1/services")
  const found = await response.json()
  services.clear()
  for (const s of found) services.set(fold(s.name), s)
  show(services)
  draw_totals()
  if (selected) instances.refresh()
  return Number(response.headers.get("X-Rollcall-Revision"))
}

function set_connection_status(state, text) {
  $("link").dataset.state = state
  setText($("link"), text)
}

// Streams events and reconnects on errors. A "reset" event means that the requested revision is no longer in the
// server's change history, so all services are reloaded.
async function run() {
  for (;;) {
    const stop = new AbortController()
    let wait_ms = RETRY_MS
    try {
      const server = await status.refresh()
      query.set_domain(server.domains[0] ?? "")
      const revision = await load()
      await follow(revision, HISTORY_MAX, stop.signal, (type, data) => {
        if (type === "reset") stop.abort()
        else if (type === "change" || type === "override") on_change(data, data.revision > revision)
        else if (type === "protection") on_protection(data)
        else if (type === "live") set_connection_status("passing", "live")
      })
    } catch (error) {
      if (!stop.signal.aborted) set_connection_status("critical", error.status ? error.message : "no connection")
      if (error.status === 403) wait_ms = FORBIDDEN_RETRY_MS
    }
    if (!stop.signal.aborted) await new Promise((resolve) => setTimeout(resolve, wait_ms))
  }
}

function route() {
  const is_hosts = location.hash === "#hosts"
  selected = is_hosts ? null : decodeURIComponent(location.hash.slice(2)) || null
  document.body.classList.toggle("has-service", Boolean(selected))
  $("overview").hidden = Boolean(selected) || is_hosts
  $("hosts").hidden = !is_hosts
  hosts.refresh()
  status.select(selected)
  draw_changes()
  select(selected)
  instances.open(selected)
  query.prefill(selected)
}

addEventListener("hashchange", route)
route()
run()
