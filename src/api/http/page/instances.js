// Service detail view: instances, health check results and leases.

import {deregister, drain, silence, undrain} from "./actions.js"
import {$, compare, drain_text, duration, fold, memoize, number, percent_text, plural} from "./dom.js"
import {alerts_of, draw as draw_page, draw_soon, health, is_unpublished, model} from "./model.js"
import {name_list} from "./query.js"
import {h, render} from "./render.js"
import {read} from "./resources.js"
import {endpoints, instance_key, matcher, meta_pairs} from "./search.js"
import {absence, action_button, alert_row} from "./status.js"
import {group_heading, group_key, traffic_buttons, traffic_content} from "./traffic.js"

const SHOWN_MAX = 300
const SEARCHED_MIN = 8
const EMPTY_GROUPS_MAX = 20
const EXPIRED_MAX = 20
const COUNTDOWN_MS = 500

// A check with a tag is not shown as critical, because failing is its normal state on a standby.
function check_summary(c, {tags, state, owner}) {
  if (c.tag && tags.includes(c.tag)) return {state: "passing", word: `tagged ${c.tag}`}
  if (c.tag) return {state: "none", word: `not tagged ${c.tag}`}
  if (c.status === "none" && state !== "starting" && owner) return {state: "none", word: `checked by ${owner}`}
  if (c.failure && c.status !== "critical") return {state: "warning", word: "failing"}
  return {state: c.status, word: c.status === "none" ? "no result yet" : c.status}
}

function check_line(c, i, cause) {
  const {state, word} = check_summary(c, i)
  const is_old = "silent_ms" in i && c.check.startsWith("agent:")
  return h("p", {"data-state": state}, h("code", {}, c.external ? "external check" : c.check.split(" ")[0]), " ", h("span", {class: "word"}, is_old ? `${word}, at least ${duration(i.silent_ms)} old` : word),
           !cause?.includes(c.output) && c.output && h("span", {class: "output"}, c.output))
}

// Only the explanation says since when an instance fails, and covers a missed renewal or the results of another node.
// A drain neither adds nor removes that line, which would move the rows below.
function check_lines(i, explanation) {
  const has_failed = i.finding || i.checks.some((c) => c.status !== "passing" && c.status !== "none" && !c.tag) || RANKS[i.state] < RANKS.starting
  const cause = has_failed ? explanation ?? i.finding_text ?? i.cause : null
  const omitted = i.tried?.filter((a) => a.omitted) ?? []
  const without_checks = i.tried ? "only its port is tried" : "nothing checks this instance"
  return [...i.checks.map((c) => check_line(c, i, cause)),
          ...omitted.map((a) => h("p", {class: "cause"}, `${a.address} is not served: ${a.omitted}`)),
          cause ? h("p", {class: "cause"}, cause) : i.checks.length === 0 && h("p", {}, without_checks)]
}

function lease(i, age_ms) {
  if (i.remaining_ms === null) return h("span", {class: "lease"}, i.file ? "from a file" : i.owner && i.lease_ms ? `lease owned by ${i.owner}` : "permanent")
  const left = Math.max(0, i.remaining_ms - age_ms)
  return h("span", {class: "lease", title: "Remaining lease time", "data-short": left < i.lease_ms / 4}, duration(left), h("i", {style: `scale: ${left / i.lease_ms} 1`}))
}

// Returns the region assigned by the server, or else the registered region, marked if it is not configured.
function region_of(i, service) {
  if (i.in_region || !i.region) return i.in_region ?? ""
  return service.regions.length > 0 ? `${i.region} (unknown)` : i.region
}

const weight = (i) => i.override_weight ?? i.weight ?? 1
const priority = (i) => i.override_priority ?? i.priority ?? 0

function share_text(i, ppm) {
  const percent = ppm > 0 && `${percent_text(ppm)} of traffic${i.in_region ? ` in ${i.in_region}` : ""}`
  // A drain takes the place of "not served", because a further line would move the rows below.
  const exclusion = i.reason === "hidden" ? "not in DNS" : i.served ? i.reason === "standby" && i.reason : !i.drains && "not served"
  return [`weight ${weight(i)}`, priority(i) > 0 && `priority ${priority(i)}`, i.by_share ? "set by the share" : "override_weight" in i && "overridden",
          percent || exclusion, i.reason === "on_empty" && i.reason, i.unresolved].filter(Boolean).join(", ")
}

function row(i, service, ppm, explanation, age_ms) {
  const {name} = service
  const is_unresolved = i.reason === "unresolved"
  const [verb, toggle] = i.draining ? ["Undrain", undrain] : ["Drain", drain]
  return h("li", {key: `${name}/${i.id}`, "data-id": i.id, "data-state": is_unresolved ? "critical" : i.state},
    h("span", {class: "state", title: i.reason_text}, is_unresolved ? "unresolved" : i.state),
    h("span", {class: "identity"}, h("b", {}, i.id), h("code", {}, endpoints(i).join(", ")), h("span", {class: "region"}, region_of(i, service))),
    h("span", {class: "tags"}, i.tags.map((tag) => h("span", {}, tag))),
    lease(i, age_ms),
    h("span", {class: "actions"}, action_button(verb, `${verb} ${i.id}`, () => toggle(name, i.id)),
      action_button("Deregister", `Deregister ${i.id}`, () => deregister(name, i.id), Boolean(i.file))),
    h("div", {class: "details"}, h("span", {class: "share", title: i.reason_text}, share_text(i, ppm)),
      i.drains?.map((d) => h("span", {class: "drain"}, drain_text(d))), h("span", {class: "source"}, i.source),
      h("code", {class: "meta"}, meta_pairs(i).join(" "))),
    h("div", {class: "checks"}, check_lines(i, explanation)))
}

const RANKS = {critical: 0, lost: 0, held: 0, warning: 1, starting: 2, draining: 3, maintenance: 3, passing: 4}
const rank = (i) => (i.reason === "unresolved" || (i.finding && !i.draining) ? 0 : RANKS[i.state])

// Rows are in the order of their IDs, so that no change of state moves them. The state only decides which are omitted.
// A group without rows keeps its heading, which is the key to the bar.
const select = memoize((service, typed, is_unhealthy_only) => {
  const matches = matcher(typed)
  const found = service.instances.filter((i) => (!is_unhealthy_only || rank(i) < RANKS.passing) &&
    (!typed || matches(`${instance_key(i, service.name)}\n${fold(region_of(i, service))}\n${i.state}`)))
  const groups = service.groups.map((group) => ({group, rows: []}))
  const rows_by_id = new Map(groups.flatMap(({group, rows}) => Object.keys(group.instances).map((id) => [id, rows])))

  // The groups take turns, or a canary's few instances would be lost behind the many others.
  const by_id = (a, b) => compare(a.id, b.id)
  const counts = new Map()
  const ranked = found.sort(by_id).map((i) => {
    const rows = rows_by_id.get(i.id)
    counts.set(rows, (counts.get(rows) ?? 0) + 1)
    return {i, rows, turn: counts.get(rows)}
  })
  const shown = ranked.sort((a, b) => rank(a.i) - rank(b.i) || a.turn - b.turn).slice(0, SHOWN_MAX)
  for (const {i, rows} of shown.sort((a, b) => a.turn - b.turn)) rows?.push(i)
  return {n_found: found.length, groups: groups.filter(({rows}, k) => rows.length > 0 || k < EMPTY_GROUPS_MAX)}
})

// Any other name may be a typing error.
const is_listed = (service) => model.services.has(fold(service.name))

function content(service, explained, age_ms) {
  const {n_found, groups} = select(service, $("find-instance").value.trim(), $("troubled-only").checked)
  // A name with a dot may be that of another service's tag, whose instances the explanation then lists.
  const explanations = new Map(service.hidden ? [] : explained?.instances.map((i) => [i.id, i.text]))
  // The row of an instance already shows its failed check.
  const alerts = alerts_of(service.name).filter((a) => a.event !== "critical" || a.gone)
  return [h("ul", {id: "alerts", key: "alerts", "aria-label": "Active alerts"}, alerts.map(alert_row)),
    name_list(service.names),
    h("div", {class: "warnings"}, explained?.warnings.map((text) => h("p", {}, text))),
    ...traffic_content(service),
    ...groups.map(({group, rows}) => h("div", {key: group_key(group), class: "group"}, group_heading(service, group),
      h("ul", {class: "instances"}, rows.map((i) => row(i, service, group.instances[i.id], explanations.get(i.id), age_ms))))),
    h("ul", {class: "expired"}, expired_of(explained).slice(-EXPIRED_MAX).reverse().map((i) => h("li", {}, i.text))),
    n_found === 0 && service.instances.length > 0 && h("p", {class: "more"}, "No matching instance."),
    n_found > SHOWN_MAX && h("p", {class: "more"}, `${number(n_found - SHOWN_MAX)} more instances are not shown. Use the search field to find them.`)]
}

const expired_of = (explained) => explained?.instances.filter((i) => ["expired", "crashed", "removed"].includes(i.state)) ?? []

function summary_text(service, explained) {
  if (is_unpublished(service)) return `Not in DNS. ${explained?.explanation[0] ?? ""}`
  if (service.registered > 0) return `${number(service.served)} of ${plural(service.registered, "instance")} served`
  return is_listed(service) && expired_of(explained).length > 0 ? "down" : explained?.explanation.join(" ")
}

let sought = null // for the view that is about to open

// Lets the view of a service that is being opened show only the instances with this text, unless it has only a few.
export function seek({name, registered}, text) {
  sought = {key: fold(name), text: registered >= SEARCHED_MIN ? text : ""}
  if (fold(model.selected ?? "") !== sought.key || !sought.text) return
  $("find-instance").value = sought.text // the view is open already, so no reset follows
  draw_soon()
}

export function reset() {
  $("find-instance").value = sought?.key === fold(model.selected ?? "") ? sought.text : ""
  $("troubled-only").checked = false
  sought = null
}

let countdown = 0

export function draw() {
  const name = model.server && model.selected
  const path = `/v1/services/${encodeURIComponent(name)}?routing`
  const {data: service, error, requested_at} = name ? read(path, {follows: name}) : {}
  const explained = name ? read(`/v1/explain/${encodeURIComponent(name)}`, {follows: name}).data : null
  const is_live = model.connection === "live"
  $("service").dataset.state = service && is_listed(service) ? health(service) : "none"
  render($("service-name"), service?.name ?? name)
  render($("summary"), service && summary_text(service, explained))
  $("instance-filters").hidden = !(service?.instances.length >= SEARCHED_MIN || $("find-instance").value || $("troubled-only").checked)
  render($("steer"), service?.registered > 0 && traffic_buttons(service))
  $("silence").hidden = !service
  $("silence").onclick = () => silence(service.name)
  render($("service-content"), service ? content(service, explained, is_live ? performance.now() - requested_at : 0) : name && absence(name, path, error))
  clearTimeout(countdown)
  if (is_live && !document.hidden && service?.instances.some((i) => i.remaining_ms !== null)) countdown = setTimeout(draw_soon, COUNTDOWN_MS)
}

$("instance-filters").addEventListener("input", () => draw_page())
