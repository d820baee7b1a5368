// Service detail view: instances, health check results, leases, and the actions on them.

import {$, show_dialog, duration, h, number, plural, setText} from "./dom.js"
import {act, get} from "./net.js"
import {draw_names} from "./query.js"
import {health} from "./services.js"
import {silence} from "./status.js"

const SHOWN_MAX = 300 // maximum number of rows; the search field finds the others
const EXPIRED_MAX = 20
const LEASE_POLL_MS = 3000 // polling interval, needed because lease renewals produce no event

const section = $("service")
let name = null
let service = null
let fetched_at = 0 // performance.now() when `service` was fetched
let loading = false
let is_stale = false
let rows = new Map()

const title = h("h2", {tabindex: "-1"})
const summary = h("p", {class: "summary"})
const silence_button = h("button", {type: "button", id: "silence", onclick: () => silence(name)}, "Silence alerts")
const names = h("div", {class: "names"})
const spillover = h("div", {class: "spillover"}) // regions that send part of their traffic to other regions
const warnings = h("div", {class: "warnings"})
const search = h("input", {type: "search", placeholder: "Search instances", "aria-label": "Search instances", autocomplete: "off", oninput: () => draw()})
const list = h("ul", {class: "instances"})
const expired = h("ul", {class: "expired"})
const more = h("p", {class: "more"})
section.append(h("a", {class: "back", href: "#/"}, "All services"), h("div", {class: "title"}, title, summary, search, silence_button),
               $("alerts"), names, warnings, spillover, list, expired, more)

// ── actions ──

async function send_action(verb, instance, method, query = "") {
  await act(`${verb} ${instance.id}`, name, method, `/v1/instances/${encodeURIComponent(name)}/${encodeURIComponent(instance.id)}${query}`,
    [...(verb === "undrain" ? ["drain", "--off"] : [verb]), name, instance.id])
  refresh()
}

function drain(i) {
  if (i.draining) send_action("undrain", i, "PUT", "?drain=no")
  else send_action("drain", i, "PUT", "?drain=yes")
}

async function deregister(i) {
  const text = `${i.id} (${i.address}:${i.port}) will be removed from ${name} immediately. If its client is still running, it may register again.`
  if (await show_dialog({title: `Deregister ${i.id}?`, text, yes: "Deregister"})) send_action("deregister", i, "DELETE")
}

// ── rendering ──

function new_row() {
  const row = {instance: null}
  row.state = h("span", {class: "state"})
  row.id = h("b")
  row.address = h("code")
  row.region = h("span", {class: "region"})
  row.tags = h("span", {class: "tags"})
  row.lease = h("span", {class: "lease"}, h("span"), h("meter", {min: 0, max: 1, "aria-label": "Remaining lease time"}))
  row.drain = h("button", {type: "button", onclick: () => drain(row.instance)})
  row.deregister = h("button", {type: "button", onclick: () => deregister(row.instance)}, "Deregister")
  row.share = h("span", {class: "share"})
  row.source = h("span", {class: "source"})
  row.meta = h("code", {class: "meta"})
  row.checks = h("div", {class: "checks"})
  row.element = h("li", {}, row.state, h("span", {class: "identity"}, row.id, row.address, row.region), row.tags, row.lease,
                  h("span", {class: "actions"}, row.drain, row.deregister), h("div", {class: "details"}, row.share, row.source, row.meta), row.checks)
  return row
}

// A check with a tag is not shown as critical, because failing is its normal state on a standby.
function check_summary(c, {tags, state, owner}) {
  if (c.tag && tags.includes(c.tag)) return {state: "passing", word: `tagged ${c.tag}`}
  if (c.tag) return {state: "none", word: `not tagged ${c.tag}`}
  if (c.status === "none" && state !== "starting" && owner) return {state: "none", word: `checked by ${owner}`}
  if (c.failure && c.status !== "critical") return {state: "warning", word: "failing"}
  return {state: c.status, word: c.status === "none" ? "no result yet" : c.status}
}

function check_line(c, i) {
  const {state, word} = check_summary(c, i)
  const is_old = "silent_ms" in i && c.check.startsWith("agent:")
  return h("p", {"data-state": state}, h("code", {}, c.check.split(" ")[0]), " ", h("span", {class: "word"}, is_old ? `${word}, at least ${duration(i.silent_ms)} old` : word),
           c.output ? h("span", {class: "output"}, c.output) : null)
}

// The checks do not show a missed renewal, or the results of another node.
function cause_lines(i) {
  if (i.finding) return [h("p", {"data-state": i.state === "critical" ? "critical" : "warning"}, h("span", {class: "output"}, `${i.grade.replace("_", " ")}: ${i.finding_text}`))]
  if (i.checks.length === 0 && !i.cause) return [h("p", {"data-state": "none"}, h("span", {class: "output"}, "nothing checks this instance"))]
  const is_explained = i.checks.some((c) => c.status === "critical" && !c.tag)
  return i.cause && !is_explained ? [h("p", {"data-state": "critical"}, h("span", {class: "output"}, i.cause))] : []
}

function draw_lease(row) {
  const i = row.instance
  const left = i.remaining_ms === null ? null : Math.max(0, i.remaining_ms - (performance.now() - fetched_at))
  const meter = row.lease.lastElementChild
  meter.hidden = left === null
  setText(row.lease.firstElementChild, left !== null ? duration(left) : i.file ? "from a file" : i.owner && i.lease_ms ? `lease owned by ${i.owner}` : "permanent")
  if (left !== null) meter.value = left / i.lease_ms
  row.lease.classList.toggle("short", left !== null && left < i.lease_ms / 4)
}

// Returns the region assigned by the server, or else the registered region, marked if it is not configured.
function region_of(i) {
  if (i.in_region || !i.region) return i.in_region ?? ""
  return service.regions.length > 0 ? `${i.region} (unknown)` : i.region
}

const TARGETS_MAX = 4 // maximum number of target regions listed per line

// Describes the spillover of a region. Returns null if all its traffic stays local.
function spillover_line({region, served, expected, answered_by: by}) {
  const all = Object.keys(by).sort((a, b) => by[b] - by[a])
  if (expected === 0 || !all.some((r) => r !== region)) return null
  const names = all.slice(0, TARGETS_MAX).map((r) => `${r} ${by[r]} %`)
  if (all.length > TARGETS_MAX) names.push(`${all.length - TARGETS_MAX} more`)
  return h("p", {}, `Region ${region} is at ${Math.round((100 * served) / expected)} % capacity. Traffic is sent to ${names.join(", ")}.`)
}

const weight = (i) => i.override_weight ?? i.weight ?? 1
const priority = (i) => i.override_priority ?? i.priority ?? 0
const meta_text = (i) => Object.entries(i.meta ?? {}).map(([key, value]) => `${key}=${value}`).join(" ")

const is_active = (i) => ["passing", "warning", "doubtful", "last_resort"].includes(i.reason)

// Sets `share` on the active instances, which divide the traffic by weight. Regions are separate pools, which the
// instances without a region all belong to.
function assign_shares(instances) {
  const active = instances.filter(is_active)
  for (const region of new Set(active.map((i) => i.in_region))) {
    const pool = active.filter((i) => !region || !i.in_region || i.in_region === region)
    const sum = pool.reduce((n, i) => n + weight(i), 0)
    for (const i of pool) if (i.in_region === region) i.share = weight(i) / sum
  }
}

function share_text(i) {
  const percent = `${Number((100 * i.share).toPrecision(3))} % of traffic${i.in_region ? ` in ${i.in_region}` : ""}`
  const exclusion = i.served || i.reason === "on_empty" ? i.reason : "not served"
  return [`weight ${weight(i)}`, priority(i) > 0 && `priority ${priority(i)}`, "override_weight" in i && "overridden",
          "host_drain" in i && `host drained${i.host_drain ? ` (${i.host_drain})` : ""}`,
          i.share ? percent : exclusion, i.unresolved].filter(Boolean).join(", ")
}

function fill(row, i) {
  const digest = (x) => JSON.stringify([x.tags, x.state, x.owner, x.cause, x.finding, x.silent_ms, x.checks.map((c) => [c.check, c.status, c.failure, c.output])])
  const has_changed = !row.instance || digest(row.instance) !== digest(i)
  row.instance = i
  const is_unresolved = i.reason === "unresolved"
  row.element.dataset.state = is_unresolved ? "critical" : i.state
  row.element.dataset.id = i.id
  setText(row.state, is_unresolved ? "unresolved" : i.state)
  row.state.title = row.share.title = i.reason_text ?? ""
  setText(row.id, i.id)
  setText(row.address, i.address.split(",").map((a) => `${a.includes(":") ? `[${a}]` : a}:${i.port}`).join(", "))
  setText(row.share, share_text(i))
  setText(row.source, i.source ?? "")
  setText(row.meta, meta_text(i))
  setText(row.region, region_of(i))
  setText(row.drain, i.draining ? "Undrain" : "Drain")
  row.drain.setAttribute("aria-label", `${i.draining ? "Undrain" : "Drain"} ${i.id}`)
  row.deregister.setAttribute("aria-label", `Deregister ${i.id}`)
  row.deregister.disabled = Boolean(i.file)
  if (has_changed) {
    row.tags.replaceChildren(...i.tags.map((t) => h("span", {}, t)))
    row.checks.replaceChildren(...i.checks.map((c) => check_line(c, i)), ...cause_lines(i))
  }
  draw_lease(row)
}

const order = {critical: 0, lost: 0, held: 0, warning: 1, starting: 2, draining: 3, maintenance: 3, passing: 4}

// A service without instances is down if the server still knows of one. Otherwise the name may be a typing error.
const absence_text = () => (service.expired.length > 0 ? "down" : service.explanation.join(" "))

function draw() {
  if (!service) return
  const text = search.value.trim().toLowerCase()
  const found = service.instances.filter((i) => !text || `${i.id} ${i.address}:${i.port} ${region_of(i)} ${i.state} ${i.tags.join(" ")} ${i.source ?? ""} ${meta_text(i)}`.toLowerCase().includes(text))
  found.sort((a, b) => order[a.state] - order[b.state]) // the stable sort keeps registration order within a state
  const next = new Map()
  found.slice(0, SHOWN_MAX).forEach((i, at) => {
    const row = rows.get(i.id) ?? new_row()
    next.set(i.id, row)
    fill(row, i)
    if (list.children[at] !== row.element) list.insertBefore(row.element, list.children[at] ?? null)
  })
  for (const [id, row] of rows) if (!next.has(id)) row.element.remove()
  rows = next
  section.classList.remove("loading")
  section.dataset.state = health(service)
  setText(title, service.name)
  const counts = `${number(service.served)} of ${plural(service.registered, "instance")} served`
  setText(summary, service.registered === 0 ? absence_text() : counts)
  draw_names(names, service)
  warnings.replaceChildren(...service.warnings.map((text) => h("p", {}, text)))
  spillover.replaceChildren(...service.regions.map(spillover_line).filter(Boolean))
  expired.replaceChildren(...service.expired.slice(-EXPIRED_MAX).reverse().map((i) => h("li", {}, i.text)))
  search.hidden = service.instances.length < 8
  setText(more, found.length > SHOWN_MAX ? `${number(found.length - SHOWN_MAX)} more instances are not shown. Use the search field to find them.` : "")
}

// ── loading ──

// Reloads the service. Calls made during a request are coalesced into one further request.
export async function refresh() {
  is_stale = true
  if (loading) return
  loading = true
  while (is_stale && name) {
    is_stale = false
    const requested = name
    try {
      const found = await get(`/v1/services/${encodeURIComponent(requested)}`)
      const explained = await get(`/v1/explain/${encodeURIComponent(requested)}`)
      if (requested !== name) continue
      service = {...found, explanation: explained.explanation, warnings: explained.warnings,
                 expired: explained.instances.filter((i) => ["expired", "crashed", "removed"].includes(i.state))}
      assign_shares(service.instances)
      fetched_at = performance.now()
      draw()
    } catch {
      // Connection and authorization errors are already shown in the page header.
    }
  }
  loading = false
}

export function open(requested) {
  name = requested
  service = null
  section.hidden = !requested
  search.value = ""
  if (requested) {
    setText(title, requested)
    section.classList.add("loading") // hides what remains of the previous service
    refresh()
  }
}

setInterval(() => {
  if (document.hidden || !service) return
  for (const row of rows.values()) draw_lease(row)
  const is_leased = service.instances.some((i) => i.remaining_ms !== null)
  if ((is_leased || service.expired.length > 0) && performance.now() - fetched_at > LEASE_POLL_MS * (1 + service.instances.length / 200)) refresh()
}, 500)
