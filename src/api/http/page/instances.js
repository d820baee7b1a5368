// Service detail view: instances, health check results and leases.

import {deregister, drain, silence, undrain} from "./actions.js"
import {$, compare, drain_text, duration, fold, memoize, number, plural, with_origin} from "./dom.js"
import {alerts_of, draw as draw_page, draw_soon, health, model} from "./model.js"
import {name_list} from "./query.js"
import {h, render} from "./render.js"
import {read} from "./resources.js"
import {endpoints, instance_key, matcher, meta_pairs} from "./search.js"
import {absence, action_button, alert_row} from "./status.js"

const SHOWN_MAX = 300
const SEARCHED_MIN = 8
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

const TARGETS_MAX = 4 // maximum number of target regions listed per line

// Describes the spillover of a region. Returns null if all its traffic stays local.
function spillover_line({region, served, expected, answered_by: by}) {
  const all = Object.keys(by).sort((a, b) => by[b] - by[a])
  if (expected === 0 || !all.some((r) => r !== region)) return null
  const names = all.slice(0, TARGETS_MAX).map((r) => `${r} ${by[r]} %`)
  if (all.length > TARGETS_MAX) names.push(`${all.length - TARGETS_MAX} more`)
  return h("p", {}, `Region ${region} is at ${Math.round((100 * served) / expected)} % capacity. Traffic is sent to ${names.join(", ")}.`)
}

function effect_line({region, share, tagged, others, overloaded}, tag) {
  const text = tagged + others === 0 ? "no instance is served"
    : `${tag} gets ${share} % on ${plural(tagged, "instance")}, and ${100 - share} % goes to ${plural(others, "other")}`
  const warning = overloaded && ` This overloads ${overloaded === "tagged" ? tag : "the others"}.`
  return h("p", {}, `${region ? `In ${region}` : "Now"}, ${text}.`, warning && h("b", {}, warning))
}

// A drain is listed here even if it covers no instance, because it will take those that register later.
const steering_lines = ({share, drains}) => [...drains.map((d) => h("p", {}, drain_text(d))),
  ...share ? [h("p", {}, with_origin(`tag ${share.tag} has a share of ${share.share} %`, share)), ...share.effects.map((e) => effect_line(e, share.tag))] : []]

const weight = (i) => i.override_weight ?? i.weight ?? 1
const priority = (i) => i.override_priority ?? i.priority ?? 0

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
  // A drain takes the place of "not served", because a further line would move the rows below.
  const exclusion = i.served || i.reason === "on_empty" ? i.reason : !i.drains && "not served"
  return [`weight ${weight(i)}`, priority(i) > 0 && `priority ${priority(i)}`, i.by_share ? "set by the share" : "override_weight" in i && "overridden",
          i.share ? percent : exclusion, i.unresolved].filter(Boolean).join(", ")
}

function row(i, service, explanation, age_ms) {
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
    h("div", {class: "details"}, h("span", {class: "share", title: i.reason_text}, share_text(i)),
      i.drains?.map((d) => h("span", {class: "drain"}, drain_text(d))), h("span", {class: "source"}, i.source),
      h("code", {class: "meta"}, meta_pairs(i).join(" "))),
    h("div", {class: "checks"}, check_lines(i, explanation)))
}

const RANKS = {critical: 0, lost: 0, held: 0, warning: 1, starting: 2, draining: 3, maintenance: 3, passing: 4}
const rank = (i) => (i.reason === "unresolved" || (i.finding && !i.draining) ? 0 : RANKS[i.state])

// Rows are in the order of their IDs, so that no change of state moves them. The state only decides which are omitted.
const select = memoize((service, typed, is_unhealthy_only) => {
  const matches = matcher(typed)
  assign_shares(service.instances)
  const found = service.instances.filter((i) => (!is_unhealthy_only || rank(i) < RANKS.passing) &&
    (!typed || matches(`${instance_key(i)}\n${fold(region_of(i, service))}\n${i.state}`)))
  const by_id = (a, b) => compare(a.id, b.id)
  return {n_found: found.length, shown: found.sort((a, b) => rank(a) - rank(b) || by_id(a, b)).slice(0, SHOWN_MAX).sort(by_id)}
})

// Any other name may be a typing error.
const is_listed = (service) => model.services.has(fold(service.name))

function content(service, explained, age_ms) {
  const {n_found, shown} = select(service, $("find-instance").value.trim(), $("troubled-only").checked)
  const explanations = new Map(explained?.instances.map((i) => [i.id, i.text]))
  // The row of an instance already shows its failed check.
  const alerts = alerts_of(service.name).filter((a) => a.event !== "critical" || a.gone)
  return [h("ul", {id: "alerts", key: "alerts", "aria-label": "Active alerts"}, alerts.map(alert_row)),
    is_listed(service) && name_list(service),
    h("div", {class: "warnings"}, explained?.warnings.map((text) => h("p", {}, text))),
    h("div", {class: "steering"}, steering_lines(service)),
    h("div", {class: "spillover"}, service.regions.map(spillover_line)),
    h("ul", {class: "instances"}, shown.map((i) => row(i, service, explanations.get(i.id), age_ms))),
    h("ul", {class: "expired"}, expired_of(explained).slice(-EXPIRED_MAX).reverse().map((i) => h("li", {}, i.text))),
    n_found === 0 && service.instances.length > 0 && h("p", {class: "more"}, "No matching instance."),
    n_found > SHOWN_MAX && h("p", {class: "more"}, `${number(n_found - SHOWN_MAX)} more instances are not shown. Use the search field to find them.`)]
}

const expired_of = (explained) => explained?.instances.filter((i) => ["expired", "crashed", "removed"].includes(i.state)) ?? []

function summary_text(service, explained) {
  if (service.registered > 0) return `${number(service.served)} of ${plural(service.registered, "instance")} served`
  return is_listed(service) && expired_of(explained).length > 0 ? "down" : explained?.explanation.join(" ")
}

export function reset() {
  $("find-instance").value = ""
  $("troubled-only").checked = false
}

let countdown = 0

export function draw() {
  const name = model.server && model.selected
  const path = `/v1/services/${encodeURIComponent(name)}`
  const {data: service, error, requested_at} = name ? read(path, {follows: name}) : {}
  const explained = name ? read(`/v1/explain/${encodeURIComponent(name)}`, {follows: name}).data : null
  const is_live = model.connection === "live"
  $("service").dataset.state = service && is_listed(service) ? health(service) : "none"
  render($("service-name"), service?.name ?? name)
  render($("summary"), service && summary_text(service, explained))
  $("instance-filters").hidden = !(service?.instances.length >= SEARCHED_MIN || $("find-instance").value || $("troubled-only").checked)
  $("silence").hidden = !service
  $("silence").onclick = () => silence(service.name)
  render($("service-content"), service ? content(service, explained, is_live ? performance.now() - requested_at : 0) : name && absence(name, path, error))
  clearTimeout(countdown)
  if (is_live && !document.hidden && service?.instances.some((i) => i.remaining_ms !== null)) countdown = setTimeout(draw_soon, COUNTDOWN_MS)
}

$("instance-filters").addEventListener("input", () => draw_page())
