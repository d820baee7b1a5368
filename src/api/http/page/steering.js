// @ts-check
// The overview's list of every drain and share in effect.

import {end_steering} from "./actions.js"
import {$, compare, date_time_text, duration, memoize, number, selection_text, service_url} from "./dom.js"
import {draw as draw_page, model} from "./model.js"
import {h, render} from "./render.js"
import {read} from "./resources.js"
import {absence, action_button} from "./status.js"

const FIRST_ROWS = 50
const PATH = "/v1/overrides"
const KINDS = ["share", "region", "tag", "host", "draining"] // the member that tells each, in the order of the list

let shows_all = false

/** @type {(o: Override) => number} */
const rank = (o) => KINDS.findIndex((kind) => kind in o)

/** @type {(o: Override) => string} */
const target = (o) => (o.id ? `instance ${o.id}` : selection_text(o))

/** @type {(o: Override) => string} */
const subject = (o) => (o.host ? target(o) : `${target(o)} of ${o.service ?? "all services"}`)

// The other overrides are weights, priorities and answer modes.
const select = memoize((/** @type {Override[]} */ overrides) => overrides.filter((o) => rank(o) >= 0)
  .sort((a, b) => rank(a) - rank(b) || compare(a.service ?? "", b.service ?? "") || compare(target(a), target(b))))

/** @type {(o: Override) => string} */
function share_outcome({share, effects}) {
  const real = effects?.[0]?.share ?? 0
  return `has a share of ${share} %${real === share ? "" : `, and gets ${real} %`}`
}

/** @type {(o: Override, now_us: number) => Description} */
function row(o, now_us) {
  const is_share = "share" in o
  const verb = is_share ? "End share" : "Undrain"
  const age = o.time_us && `${duration((now_us - o.time_us) / 1000)} ago`
  return h("li", {key: `${verb} ${subject(o)}`},
    h("p", {}, o.service ? h("a", {href: service_url(o.service)}, o.service) : o.region && h("b", {}, "All services"),
      o.host ? h("a", {href: "#hosts"}, target(o)) : ` ${target(o)}`, ` ${is_share ? share_outcome(o) : "is drained"}`),
    h("p", {class: "origin", title: o.time_us && date_time_text(o.time_us / 1000)},
      [o.author && `by ${o.author}`, age].filter(Boolean).join(", "), o.reason && `: ${o.reason}`),
    action_button(verb, `${verb}${is_share ? " of" : ""} ${subject(o)}`, () => end_steering(o)))
}

function show_all() {
  shows_all = true
  draw_page()
}

/** @type {(server: Server) => Item[]} */
function content(server) {
  const {data, error} = read(PATH, {follows: "*", is_paused: model.view !== "overview"})
  /** @type {Override[]} */
  const all = data ? select(data) : []
  if (all.length <= FIRST_ROWS || model.view !== "overview") shows_all = false
  if (all.length === 0) return [!data && error && absence("the drains and shares", PATH, error)]
  const shown = shows_all ? all : all.slice(0, FIRST_ROWS)
  return [h("h2", {}, "Drains and shares"), h("ul", {}, shown.map((o) => row(o, server.time_us))),
    shown.length < all.length && h("button", {onclick: show_all}, `Show all ${number(all.length)}`)]
}

export const draw = () => render($("steering"), model.server && content(model.server))
