// One service: its instances, what their checks say, how long their leases last, and what an operator can do to them.

import {$, ask, duration, h, number, plural, setText} from "./dom.js"
import {get, request} from "./net.js"
import {health} from "./services.js"

const SHOWN_MAX = 300 // rows; more are found by search
const RENEWED_MS = 3000 // leases are renewed without an event: look again

const section = $("service")
let name = null
let service = null
let read_at = 0 // when it was read
let loading = false
let is_stale = false
let rows = new Map()

const title = h("h2", {tabindex: "-1"})
const sum = h("p", {class: "sum"})
const spills = h("div", {class: "spills"}) // regions whose clients are sent to others, too
const search = h("input", {type: "search", placeholder: "Search instances", "aria-label": "Search instances", autocomplete: "off", oninput: () => draw()})
const list = h("ul", {class: "instances"})
const more = h("p", {class: "more"})
section.append(h("a", {class: "back", href: "#/"}, "All services"), h("div", {class: "title"}, title, sum, search), spills, list, more)

// ── acting ──

async function act(instance, options, query) {
  const path = `/v1/instances/${encodeURIComponent(name)}/${encodeURIComponent(instance.id)}${query}`
  try {
    await request(path, options)
  } catch (error) {
    await ask({title: "This did not work", text: error.message, yes: "Close"})
  }
  refresh()
}

const drain = (i) => act(i, {method: "PUT"}, `?drain=${i.draining ? "no" : "yes"}`)

async function deregister(i) {
  const text = `${i.id} (${i.address}:${i.port}) leaves ${name} at once. If it still runs and renews, it comes back.`
  if ((await ask({title: `Deregister ${i.id}?`, text, yes: "Deregister"})) !== null) act(i, {method: "DELETE"}, "")
}

// ── drawing ──

function new_row() {
  const row = {instance: null}
  row.state = h("span", {class: "state"})
  row.id = h("b")
  row.address = h("code")
  row.region = h("span", {class: "region"})
  row.tags = h("span", {class: "tags"})
  row.lease = h("span", {class: "lease"}, h("span"), h("meter", {min: 0, max: 1, "aria-label": "Lease left"}))
  row.drain = h("button", {type: "button", onclick: () => drain(row.instance)})
  row.end = h("button", {type: "button", onclick: () => deregister(row.instance)}, "Deregister")
  row.checks = h("div", {class: "checks"})
  row.element = h("li", {}, row.state, h("span", {class: "who"}, row.id, row.address, row.region), row.tags, row.lease,
                  h("span", {class: "actions"}, row.drain, row.end), row.checks)
  return row
}

function check_line(c) {
  return h("p", {"data-state": c.status}, h("code", {}, c.check.split(" ")[0]), " ", h("span", {class: "word"}, c.status === "none" ? "no result yet" : c.status),
           c.output ? h("span", {class: "output"}, c.output) : null)
}

function draw_lease(row) {
  const i = row.instance
  const left = i.remaining_ms === null ? null : Math.max(0, i.remaining_ms - (performance.now() - read_at))
  const meter = row.lease.lastElementChild
  meter.hidden = left === null
  setText(row.lease.firstElementChild, left !== null ? duration(left) : i.file ? "from a file" : i.owner && i.lease_ms ? `kept by ${i.owner}` : "permanent")
  if (left !== null) meter.value = left / i.lease_ms
  row.lease.classList.toggle("short", left !== null && left < i.lease_ms / 4)
}

// Where the server takes it to be; what it says itself may be a name that the configuration does not have.
function region_of(i) {
  if (i.in_region || !i.region) return i.in_region ?? ""
  return service.regions.length > 0 ? `${i.region} (unknown)` : i.region
}

const SENT_MAX = 4 // regions named in a line

// Nothing while the region's clients stay there.
function spill_line({region, served, expected, answered_by: by}) {
  const all = Object.keys(by).sort((a, b) => by[b] - by[a])
  if (expected === 0 || !all.some((r) => r !== region)) return null
  const names = all.slice(0, SENT_MAX).map((r) => `${r} ${by[r]} %`)
  if (all.length > SENT_MAX) names.push(`${all.length - SENT_MAX} more`)
  return h("p", {}, `In ${region} ${Math.round((100 * served) / expected)} % are well. Its clients are answered by ${names.join(", ")}.`)
}

function fill(row, i) {
  const before = JSON.stringify([row.instance?.tags, row.instance?.checks.map((c) => [c.check, c.status, c.output])])
  const now = JSON.stringify([i.tags, i.checks.map((c) => [c.check, c.status, c.output])])
  row.instance = i
  row.element.dataset.state = i.state
  row.element.dataset.id = i.id
  setText(row.state, i.state)
  setText(row.id, i.id)
  setText(row.address, `${i.address.includes(":") ? `[${i.address}]` : i.address}:${i.port}`)
  setText(row.region, region_of(i))
  setText(row.drain, i.draining ? "Undrain" : "Drain")
  row.drain.setAttribute("aria-label", `${i.draining ? "Undrain" : "Drain"} ${i.id}`)
  row.end.setAttribute("aria-label", `Deregister ${i.id}`)
  row.end.disabled = Boolean(i.file)
  if (before !== now) {
    row.tags.replaceChildren(...i.tags.map((t) => h("span", {}, t)))
    row.checks.replaceChildren(...i.checks.map(check_line))
  }
  draw_lease(row)
}

const order = {critical: 0, lost: 0, held: 0, warning: 1, starting: 2, draining: 3, maintenance: 3, passing: 4}

function draw() {
  if (!service) return
  const text = search.value.trim().toLowerCase()
  const found = service.instances.filter((i) => !text || `${i.id} ${i.address}:${i.port} ${region_of(i)} ${i.state} ${i.tags.join(" ")}`.toLowerCase().includes(text))
  found.sort((a, b) => order[a.state] - order[b.state]) // stable: within a state as they were registered
  const next = new Map()
  found.slice(0, SHOWN_MAX).forEach((i, at) => {
    const row = rows.get(i.id) ?? new_row()
    next.set(i.id, row)
    fill(row, i)
    if (list.children[at] !== row.element) list.insertBefore(row.element, list.children[at] ?? null)
  })
  for (const [id, row] of rows) if (!next.has(id)) row.element.remove()
  rows = next
  section.dataset.state = health(service)
  setText(title, service.name)
  const counts = `${number(service.served)} of ${plural(service.registered, "instance")} answering`
  setText(sum, service.registered === 0 ? "No instance is registered." : counts + (service.protection_ms ? ", guarded: too few are well" : ""))
  spills.replaceChildren(...service.regions.map(spill_line).filter(Boolean))
  search.hidden = service.instances.length < 8
  setText(more, found.length > SHOWN_MAX ? `${number(found.length - SHOWN_MAX)} more: search for them.` : "")
}

// ── reading ──

// Reads again; while it reads already, once more after that.
export async function refresh() {
  is_stale = true
  if (loading) return
  loading = true
  while (is_stale && name) {
    is_stale = false
    const wanted = name
    try {
      const found = await get(`/v1/services/${encodeURIComponent(wanted)}`)
      if (wanted !== name) continue
      service = found
      read_at = performance.now()
      draw()
    } catch {
      // The connection is gone, or the token has lost its right: the head of the page says so.
    }
  }
  loading = false
}

export function open(wanted) {
  name = wanted
  service = null
  section.hidden = !wanted
  search.value = ""
  if (wanted) {
    setText(title, wanted)
    refresh()
  }
}

setInterval(() => {
  if (document.hidden || !service) return
  for (const row of rows.values()) draw_lease(row)
  const is_leased = service.instances.some((i) => i.remaining_ms !== null)
  if (is_leased && performance.now() - read_at > RENEWED_MS * (1 + service.instances.length / 200)) refresh()
}, 500)
