// The list of recent changes, newest first.
//
// Failures are read from the alert history, which gives their reasons, outlasts a restart of the server, and does not lose
// them to a burst of registrations. All other rows come from the event stream.

import {$, duration, fold, instance_path, selection_text, service_url, time_text} from "./dom.js"
import {model} from "./model.js"
import {h, render} from "./render.js"
import {read} from "./resources.js"

const ALERTS_KEPT = 200
const ROWS_MAX = 50
const PINNED_MAX = 20 // failures that newer changes do not push out of the list
const PINNED_US = 86400e6 // a resolved failure, an expiry or a crash stays among them for a day
const REPLACE_MERGE_US = 2e6 // some clients add checks to a registration with further requests

const is_shown = (c) => model.selected === null || ("service" in c && fold(c.service) === fold(model.selected))
const event_key = (c) => `${instance_path(c)}/${c.time_us}` // the same for a change and the alert that it causes

// Only an override has a kind such as "override_set" or "host_drained", and no state.
const is_override = (c) => !("new" in c)
const is_registration = (c) => c.kind === "registered" || c.kind === "replaced"

// Returns true if `next` is a further step of the registration or deregistration that `first` has begun.
function continues(first, next) {
  if (next.kind === "deregistered" || next.kind === "crashed") return first.kind === "state" && first.new === "draining"
  if (!is_registration(first)) return false
  if (next.kind === "replaced") return next.time_us - first.time_us < REPLACE_MERGE_US
  return next.old === "starting" && next.new !== "none"
}

function merge_steps(steps) {
  const merged = []
  const latest = new Map() // by instance
  for (const step of steps) {
    const first = latest.get(instance_path(step))
    if (first && continues(first, step)) {
      const kind = step.kind === "deregistered" ? "drained, deregistered" : first.kind
      Object.assign(first, step, {kind})
    } else {
      merged.push({...step})
      latest.set(instance_path(step), merged.at(-1))
    }
  }
  return merged
}

function change_text(c) {
  const tags = c.check_tags?.length > 0 && `tagged ${c.check_tags.join(", ")}`
  if (c.kind === "state" && c.old === c.new) return `still ${c.new}`
  if (c.kind === "state") return `${c.old} → ${c.new}`
  if (c.kind === "tags") return tags || "untagged"
  return [c.kind, c.new !== "none" && c.new, tags].filter(Boolean).join(", ")
}

function override_row(c) {
  const values = ["weight", "priority", "answer"].filter((name) => name in c).map((name) => `${name} ${c[name]}`)
  const text = [c.kind.replace("_", " "), ...values, "share" in c && `${c.share} %`, c.reason, c.token && `by ${c.token}`].filter(Boolean).join(", ")
  return {...c, id: c.host ? "" : c.id ?? selection_text(c), state: c.kind.endsWith("_drained") ? "maintenance" : "none", text}
}

const OUTCOMES = {passing: "recovered", restored: "recovered", removed: "removed"} // the events that resolve a failure

// Returns a row for each failure. One that has been resolved also tells how and when.
function failure_rows(alerts) {
  const rows = []
  const open = new Map() // by instance
  for (const a of alerts.filter((a) => a.service && a.id)) {
    const previous = open.get(instance_path(a))
    const outcome = OUTCOMES[a.event]
    open.delete(instance_path(a))
    const is_crash_loop = previous?.event === "crashed" && a.event === "crashed"
    if (is_crash_loop) rows.splice(rows.indexOf(previous), 1) // the new event's reason counts the crashes
    if (previous) Object.assign(previous, {state: "warning", ended: a})
    if (previous && outcome) previous.text += `, ${outcome} after ${duration((a.time_us - previous.time_us) / 1000)}`
    if (outcome) continue
    rows.push({...a, state: "critical", text: a.event, detail: a.reason})
    open.set(instance_path(a), rows.at(-1))
  }
  return rows
}

// Returns the failures that must stay in the list. It prefers open ones to resolved ones, and then the newest.
function pinned_rows(failures) {
  const is_lasting = (f) => !f.ended && !["expired", "crashed"].includes(f.event)
  const is_recent = (f) => (f.ended ?? f).time_us > Date.now() * 1000 - PINNED_US
  const current = failures.filter((f) => is_lasting(f) || is_recent(f)).reverse()
  return [...current.filter((f) => !f.ended), ...current.filter((f) => f.ended)].slice(0, PINNED_MAX)
}

function element(row) {
  return h("li", {key: `${row.service}/${row.id}/${row.time_us}`, "data-state": row.state},
    h("time", {title: new Date(row.time_us / 1000).toLocaleString("en-GB")}, time_text(row.time_us / 1000)),
    row.service ? h("a", {href: service_url(row.service)}, row.service) : h("code", {}, row.host ?? "all services"), h("code", {}, row.id),
    h("span", {}, row.text, row.detail && h("small", {}, ` ${row.detail}`)))
}

const newest_first = (a, b) => b.time_us - a.time_us || b.revision - a.revision

function changed_rows() {
  const {selected, changes} = model
  const path = `/v1/history?count=${ALERTS_KEPT}${selected === null ? "" : `&service=${encodeURIComponent(selected)}`}`
  const failures = failure_rows(read(path, {follows: selected ?? "*"}).data ?? [])
  const pinned = pinned_rows(failures)
  const covered = new Set(failures.flatMap((f) => [f, f.ended]).filter(Boolean).map(event_key))
  const own = changes.filter(is_shown)
  const others = [...failures.filter((f) => !pinned.includes(f)), ...own.filter(is_override).map(override_row)]
  for (const c of merge_steps(own.filter((c) => !is_override(c)))) {
    if (!covered.has(event_key(c))) others.push({...c, state: c.new, text: change_text(c)})
    else if (is_registration(c)) others.push({...c, state: "starting", text: c.kind}) // a failure tells the rest
  }
  return [...pinned, ...others.sort(newest_first)].slice(0, ROWS_MAX).sort(newest_first)
}

export const draw = () => render($("changes"), model.server && changed_rows().map(element))
