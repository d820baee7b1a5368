// @ts-check
// The page's one model. Views draw from it and keep no data of their own.
// connection.js and resources.js keep it current.

import {fold} from "./dom.js"

const DRAW_PAUSE_MS = 50 // changes that arrive in quick succession are drawn together

/** @type {Model} */
export const model = {connection: "connecting", failure: "", is_streaming: false, confirmed_at: 0, server: null,
  services: new Map(), alerts: new Map(), view: "overview", selected: null, notes: new Set()}

// Draws all views. Call it after the user's input, which the next key press may depend on.
export let draw = () => {}
let is_draw_pending = false
let drawn_at = 0

/** @param {() => void} callback */
export function set_draw(callback) {
  draw = callback
}

export function draw_soon() {
  if (is_draw_pending) return
  is_draw_pending = true
  setTimeout(() => {
    is_draw_pending = false
    draw()
    drawn_at = performance.now()
  }, drawn_at + DRAW_PAUSE_MS - performance.now())
}

/** @type {string[] | null} */
let sorted_keys = null

// Returns the keys of model.services in alphabetical order.
export const service_keys = () => (sorted_keys ??= [...model.services.keys()].sort())

/** @param {Service[]} services */
export function set_services(services) {
  model.services = new Map(services.map((s) => [fold(s.name), s]))
  sorted_keys = null
}

/** @param {Change} change */
export function update_counts({service, registered, served, states, silent, hidden, down}) {
  const n_before = model.services.size
  const {name = service, withheld} = model.services.get(fold(service)) ?? {}
  if (registered === 0 && !down) model.services.delete(fold(service))
  else model.services.set(fold(service), {name, registered, served, states, silent, hidden, withheld})
  if (model.services.size !== n_before) sorted_keys = null
}

/** @param {Server | null} server */
export function set_server(server) {
  model.server = server
  model.alerts = new Map()
  for (const alert of server?.alerts ?? []) model.alerts.set(fold(alert.service ?? ""), [...alerts_of(alert.service ?? ""), alert])
}

/** @type {(service: string) => Alert[]} */
export const alerts_of = (service) => (model.alerts.size > 0 && model.alerts.get(fold(service))) || []

/** @type {(s: Service, ...states: string[]) => number} */
const count = (s, ...states) => states.reduce((n, state) => n + (s.states[state] ?? 0), 0)

/** @type {(s: Service) => boolean} */
export const is_down = (s) => s.served === 0 || count(s, "passing", "warning") === 0 // critical instances may be served too

// Its instances count as served all the same, because the HTTP API has them.
/** @type {(s: Service) => boolean} */
export const is_unpublished = (s) => Boolean(s.hidden || s.withheld)

// Keep it in step with cli/status/status_summary.c.
/** @type {(s: Service) => "critical" | "warning" | "unpublished" | "planned" | "passing"} */
export function health(s) {
  const [worst_alert] = alerts_of(s.name)
  const planned = count(s, "draining", "maintenance", "starting")
  if (is_down(s) || worst_alert?.severity === "critical") return "critical"
  if (worst_alert || s.silent || Math.min(s.served, count(s, "passing")) + planned < s.registered) return "warning"
  if (is_unpublished(s)) return "unpublished"
  return planned > 0 ? "planned" : "passing"
}
