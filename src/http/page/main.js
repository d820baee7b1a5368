// The page follows the registry: it reads all services once, then each change as it happens.

import {$, h, number, plural, setText} from "./dom.js"
import {follow, get, request} from "./net.js"
import {health, choose, redraw, show} from "./services.js"
import * as instances from "./instances.js"
import * as query from "./query.js"

const CHANGES_MAX = 50
const TROUBLES_MAX = 40
const RETRY_MS = 1000
const REFUSED_MS = 60000 // who has no token is not asked again each second

const services = new Map()
let chosen = null

// ── all together ──

function draw_totals() {
  let registered = 0
  let served = 0
  const troubles = []
  for (const s of services.values()) {
    registered += s.registered
    served += s.served
    if (s.served < s.registered || s.states.warning) troubles.push(s)
  }
  setText($("totals"), `${plural(services.size, "service")}, ${number(served)} of ${plural(registered, "instance")} answering`)
  troubles.sort((a, b) => a.served / a.registered - b.served / b.registered)
  $("overview").replaceChildren(
    h("h2", {}, services.size === 0 ? "Nobody is registered yet" : troubles.length === 0 ? "All is well" : `${plural(troubles.length, "service")} in trouble`),
    services.size === 0
      ? h("p", {}, "Register an instance: ", h("code", {}, "rollcall register web 10.0.0.5 8080"))
      : h("ul", {class: "troubles"}, ...troubles.slice(0, TROUBLES_MAX).map((s) =>
          h("li", {"data-state": health(s)}, h("a", {href: `#/${encodeURIComponent(s.name)}`}, s.name),
            h("span", {}, `${number(s.served)} of ${number(s.registered)} answering`)))))
  document.title = troubles.length > 0 ? `(${troubles.length}) rollcall` : "rollcall"
}

// Many changes of one moment are drawn once.
let drawing = false
let has_others = false // services came or went
function draw_soon(others) {
  has_others ||= others
  if (drawing) return
  drawing = true
  setTimeout(() => {
    drawing = false
    if (has_others || $("trouble").checked) show(services)
    else redraw()
    has_others = false
    draw_totals()
  }, 50)
}

// ── changes ──

const clock = (us) => new Date(us / 1000).toLocaleTimeString("en-GB")
let newest = 0 // revision of the newest change that is shown

// Takes the counts that come with an event.
function count(c) {
  const s = services.get(c.service)
  if (c.registered === 0) services.delete(c.service)
  else if (s) Object.assign(s, {registered: c.registered, served: c.served, states: c.states})
  else services.set(c.service, {name: c.service, registered: c.registered, served: c.served, states: c.states})
  draw_soon(!s || c.registered === 0)
}

function on_change(c, is_new) {
  if (c.revision <= newest) return
  newest = c.revision
  count(c)
  $("changes").prepend(h("li", {"data-state": c.new === "none" ? "gone" : c.new},
    h("time", {}, clock(c.time_us)), h("a", {href: `#/${encodeURIComponent(c.service)}`}, c.service), h("code", {}, c.id),
    h("span", {}, c.kind === "state" ? `${c.old} → ${c.new}` : c.new === "none" ? c.kind : `${c.kind}, ${c.new}`)))
  while ($("changes").children.length > CHANGES_MAX) $("changes").lastChild.remove()
  if (is_new && ["critical", "lost"].includes(c.new)) setText($("announce"), `${c.id} of ${c.service} is ${c.new}`)
  if (is_new && c.service === chosen) instances.refresh()
}

function on_guard(c) {
  count(c)
  if (c.service === chosen) instances.refresh()
}

async function load() {
  const reply = await request("/v1/services")
  const found = await reply.json()
  services.clear()
  for (const s of found) services.set(s.name, s)
  show(services)
  draw_totals()
  if (chosen) instances.refresh()
  return Number(reply.headers.get("X-Rollcall-Revision"))
}

function set_link(state, text) {
  $("link").dataset.state = state
  setText($("link"), text)
}

// Until the tab is closed. "reset" says that the history does not reach back far enough: then all is read again.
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
        else if (type === "protection") on_guard(data)
        else if (type === "live") set_link("passing", "live")
      })
    } catch (error) {
      if (!stop.signal.aborted) set_link("critical", error.status ? error.message : "no connection")
      if (error.status === 403) wait_ms = REFUSED_MS
    }
    if (!stop.signal.aborted) await new Promise((resolve) => setTimeout(resolve, wait_ms))
  }
}

function route() {
  chosen = decodeURIComponent(location.hash.slice(2)) || null
  document.body.classList.toggle("has-service", Boolean(chosen))
  $("overview").hidden = Boolean(chosen)
  choose(chosen)
  instances.open(chosen)
  query.offer(chosen)
}

addEventListener("hashchange", route)
route()
run()
