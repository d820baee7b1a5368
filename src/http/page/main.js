// Entry point of the page. Loads all services once, then applies changes from the event stream.

import {$, h, number, plural, setText} from "./dom.js"
import {follow, get, request} from "./net.js"
import {health, select, redraw, show} from "./services.js"
import * as instances from "./instances.js"
import * as query from "./query.js"

const CHANGES_MAX = 50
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
    if (s.served < s.registered || s.states.warning) degraded.push(s)
  }
  setText($("totals"), `${plural(services.size, "service")}, ${number(served)} of ${plural(registered, "instance")} served`)
  degraded.sort((a, b) => a.served / a.registered - b.served / b.registered)
  $("overview").replaceChildren(
    h("h2", {}, services.size === 0 ? "No services are registered" : degraded.length === 0 ? "All services are healthy" : `${plural(degraded.length, "service")} degraded`),
    services.size === 0
      ? h("p", {}, "Register an instance: ", h("code", {}, "rollcall register web 10.0.0.5 8080"))
      : h("ul", {class: "degraded"}, ...degraded.slice(0, DEGRADED_MAX).map((s) =>
          h("li", {"data-state": health(s)}, h("a", {href: `#/${encodeURIComponent(s.name)}`}, s.name),
            h("span", {}, `${number(s.served)} of ${number(s.registered)} served`)))))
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
  }, 50)
}

// ── changes ──

const clock = (us) => new Date(us / 1000).toLocaleTimeString("en-GB")
let newest = 0 // revision of the newest change that is shown

// Updates the instance counts of a service from an event.
function update_counts(c) {
  const s = services.get(c.service)
  if (c.registered === 0) services.delete(c.service)
  else if (s) Object.assign(s, {registered: c.registered, served: c.served, states: c.states})
  else services.set(c.service, {name: c.service, registered: c.registered, served: c.served, states: c.states})
  draw_soon(!s || c.registered === 0)
}

function on_change(c, is_new) {
  if (c.revision <= newest) return
  newest = c.revision
  update_counts(c)
  $("changes").prepend(h("li", {"data-state": c.new === "none" ? "gone" : c.new},
    h("time", {}, clock(c.time_us)), h("a", {href: `#/${encodeURIComponent(c.service)}`}, c.service), h("code", {}, c.id),
    h("span", {}, c.kind === "state" ? `${c.old} → ${c.new}` : c.new === "none" ? c.kind : `${c.kind}, ${c.new}`)))
  while ($("changes").children.length > CHANGES_MAX) $("changes").lastChild.remove()
  if (is_new && ["critical", "lost"].includes(c.new)) setText($("announce"), `${c.id} of ${c.service} is ${c.new}`)
  if (is_new && c.service === selected) instances.refresh()
}

function on_protection(c) {
  update_counts(c)
  if (c.service === selected) instances.refresh()
}

async function load() {
  const response = await request("/v1/services")
  const found = await response.json()
  services.clear()
  for (const s of found) services.set(s.name, s)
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
      const server = await get("/v1/server")
      setText($("node"), `${server.node}${server.not_ready_reason ? `: ${server.not_ready_reason}` : ""}`)
      query.set_domain(server.domains[0] ?? "")
      const revision = await load()
      await follow(revision, CHANGES_MAX, stop.signal, (type, data) => {
        if (type === "reset") stop.abort()
        else if (type === "change") on_change(data, data.revision > revision)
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
  selected = decodeURIComponent(location.hash.slice(2)) || null
  document.body.classList.toggle("has-service", Boolean(selected))
  $("overview").hidden = Boolean(selected)
  select(selected)
  instances.open(selected)
  query.prefill(selected)
}

addEventListener("hashchange", route)
route()
run()
