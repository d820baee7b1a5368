// Entry point of the page. Loads all services once, then applies changes from the event stream.

import {$, fold, number, plural, setText} from "./dom.js"
import {follow, request} from "./net.js"
import {select, redraw, show} from "./services.js"
import * as changes from "./changes.js"
import * as hosts from "./hosts.js"
import * as overview from "./overview.js"
import * as status from "./status.js"
import * as instances from "./instances.js"
import * as query from "./query.js"

const RETRY_MS = 1000
const HIDDEN_POLL_MS = 10000
const STALE_MS = 28000 // the server sends a keepalive after at most 25 s
const FORBIDDEN_RETRY_MS = 60000 // retry delay after HTTP 403, to avoid prompting for a token every second

const services = new Map()
let is_loaded = false
let selected = null

// ── rendering ──

function draw_summary() {
  if (!is_loaded) return
  let registered = 0
  let served = 0
  for (const s of services.values()) {
    registered += s.registered
    served += s.served
  }
  setText($("totals"), `${plural(services.size, "service")}, ${number(served)} of ${plural(registered, "instance")} served`)
  overview.draw(services)
}

// Changes that arrive in quick succession are rendered together.
let drawing = false
let list_changed = false // services were added or removed
let has_new_changes = false
function draw_soon(changed) {
  list_changed ||= changed
  if (drawing) return
  drawing = true
  setTimeout(() => {
    drawing = false
    if (list_changed || $("unhealthy-only").checked) show(services)
    else redraw()
    list_changed = false
    draw_summary()
    if (has_new_changes) changes.draw()
    has_new_changes = false
  }, 50)
}

// ── changes ──

const is_selected = (c) => selected !== null && "service" in c && fold(c.service) === fold(selected)
let newest = 0 // revision of the newest change that is shown

// Updates the instance counts of a service from an event.
function update_counts(c) {
  const s = services.get(fold(c.service))
  if (c.registered === 0 && !c.kind) return // the removal of the last instance has its own event
  const counts = {name: c.service, registered: c.registered, served: c.served, states: c.states, silent: c.silent}
  if (c.registered === 0 && !c.down) services.delete(fold(c.service))
  else if (s) Object.assign(s, counts)
  else services.set(fold(c.service), counts)
  draw_soon(!s || c.registered === 0)
}

function on_change(c, is_new) {
  if (c.revision <= newest) return
  newest = c.revision
  if (is_new && !changes.is_override(c)) update_counts(c)
  changes.add(c, is_new)
  has_new_changes = true
  draw_soon(false)
  if (is_new) status.poll_soon()
  if (is_new && ["critical", "lost"].includes(c.new)) setText($("announce"), `${c.id} of ${c.service} is ${c.new}`)
  if (is_new && is_selected(c)) instances.refresh()
}

// Shows the services and their failures without waiting for the event stream. Returns the revision to follow from.
async function load() {
  const [response, server] = await Promise.all([request("/v1/services"), status.refresh(), changes.load_alerts()])
  query.set_domain(server.domains[0] ?? "")
  const found = await response.json()
  services.clear()
  for (const s of found) services.set(fold(s.name), s)
  is_loaded = true
  show(services)
  draw_summary()
  if (selected) instances.refresh()
  return Number(response.headers.get("X-Rollcall-Revision"))
}

function set_connection_status(state, text) {
  $("link").dataset.state = state
  setText($("link"), text)
}

// Resolves after `ms`, or at once when `signal` aborts.
function pause(ms, signal) {
  return new Promise((resolve) => {
    if (signal.aborted) resolve()
    signal.addEventListener("abort", resolve)
    setTimeout(resolve, ms)
  })
}

// A browser opens only six connections to a server, so a hidden page polls instead of keeping one for the stream.
let stop = null
document.addEventListener("visibilitychange", () => stop?.abort())

// A frozen server or a lost route closes no connection, so only the silence shows it.
let stale_timer = null
function expect_more() {
  clearTimeout(stale_timer)
  stale_timer = setTimeout(() => {
    if ($("link").dataset.state === "passing") set_connection_status("critical", "stale: no response")
    stop.abort()
  }, STALE_MS)
}

function on_event(type, data, loaded_revision) {
  expect_more()
  if (type === "reset") stop.abort()
  else if (type === "change" || type === "override") on_change(data, data.revision > loaded_revision)
  else if (type === "live") set_connection_status("passing", "live")
}

// Streams events and reconnects on errors. A "reset" event means that the requested revision is no longer in the
// server's change history, so all services are reloaded.
async function run() {
  for (;;) {
    stop = new AbortController()
    let wait_ms = RETRY_MS
    try {
      const revision = await load()
      expect_more()
      if (document.hidden) wait_ms = HIDDEN_POLL_MS
      else await follow(revision, changes.CHANGES_KEPT, stop.signal, (type, data) => on_event(type, data, revision))
    } catch (error) {
      if (!stop.signal.aborted) set_connection_status("critical", error.status ? error.message : "no connection")
      if (error.status === 403) wait_ms = FORBIDDEN_RETRY_MS
    }
    await pause(wait_ms, stop.signal)
  }
}

// Returns the service that the URL names, or null.
function service_in_url() {
  try {
    return decodeURIComponent(location.hash.slice(2)) || null
  } catch {
    return null
  }
}

// A phone scrolls the window, and a wider screen only the main pane.
const save_view = () => ({window_y: scrollY, main_y: document.querySelector("main").scrollTop, has_changes: $("recent").open})

function restore_view({window_y = 0, main_y = 0, has_changes = false}) {
  $("recent").open = has_changes
  document.querySelector("main").scrollTop = main_y
  scrollTo(0, window_y)
}

let overview_view = {} // as the user left it

function route() {
  if (!$("overview").hidden) overview_view = save_view()
  const is_hosts = location.hash === "#hosts"
  selected = is_hosts ? null : service_in_url()
  document.body.classList.toggle("has-service", Boolean(selected))
  $("overview").hidden = Boolean(selected) || is_hosts
  $("hosts").hidden = !is_hosts
  hosts.refresh()
  status.select(selected)
  changes.select(selected)
  select(selected)
  instances.open(selected)
  query.prefill(selected)
  draw_summary()
  restore_view($("overview").hidden ? {has_changes: true} : overview_view)
}

// An action can move the rows, so the second click of a double click could reach the button of another one.
document.addEventListener("click", (event) => {
  if (event.detail > 1 && event.target.closest("li button")) event.stopPropagation()
}, {capture: true})

history.scrollRestoration = "manual" // the browser would scroll before the view has changed
status.on_refresh(() => draw_soon(false))
addEventListener("hashchange", route)
route()
run()
