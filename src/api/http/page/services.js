// Virtualized service list: only the visible rows exist in the DOM.

import {$, fold, memoize, number, plural, service_url} from "./dom.js"
import {seek} from "./instances.js"
import {draw as draw_page, health, is_unpublished, model, service_keys} from "./model.js"
import {failure_text} from "./net.js"
import {h, render} from "./render.js"
import {read} from "./resources.js"
import {instance_key, matcher, named_services} from "./search.js"

// Pixels, as in style.css. A long name wraps, so its row is as tall as wide letters would need.
const ROW = 34
const LINE = 16
const LETTER = 9.5
const BESIDE_NAME = 110

const COMPOSING_KEY_CODE = 229

const box = $("services")
const narrow = matchMedia("(max-width: 860px)") // as in style.css: an open service hides the list
let shown = []
let is_found_by_name = () => true
let marked = null // the name that the arrow keys have reached without opening it
let opens_first_hit = false // Enter has come before the hits
let tops = [0] // of each row, and the end of the last

const labels = {critical: "critical: no healthy instance, or a critical alert", warning: "warning: some instances have a problem",
  unpublished: "not in DNS", planned: "some instances are drained or starting", passing: "all instances healthy"}

function is_selected(s) {
  const name = narrow.matches ? marked : model.selected
  return name !== null && fold(s.name) === fold(name)
}

const count_text = (s) => (s.registered === 0 ? "down" : is_unpublished(s) ? "no DNS" : `${number(s.served)}/${number(s.registered)}`)

function row(i) {
  const s = shown[i]
  const state = health(s)
  return h("div", {key: s.name, role: "option", id: `service-${i}`, "data-name": s.name, "data-state": state, title: labels[state],
    "aria-posinset": i + 1, "aria-setsize": shown.length, "aria-selected": String(is_selected(s)),
    style: `top: ${tops[i]}px; height: ${tops[i + 1] - tops[i]}px`, onclick: () => open(s)},
  h("i", {"aria-hidden": "true"}), h("span", {}, s.name), " ", h("b", {}, count_text(s)))
}

// Returns the number of rows that end above `y`.
function rows_above(y) {
  const at = tops.findIndex((top) => top > y)
  return at < 0 ? shown.length : Math.max(0, at - 1)
}

function draw_rows() {
  const per_line = Math.max(10, ((box.clientWidth || innerWidth) - BESIDE_NAME) / LETTER)
  tops = [0]
  for (const s of shown) tops.push(tops.at(-1) + Math.max(ROW, Math.ceil(s.name.length / per_line) * LINE + 10))
  box.firstElementChild.style.height = `${tops.at(-1)}px`
  const bottom = box.scrollTop + box.clientHeight
  const first = Math.max(0, rows_above(box.scrollTop) - 5)
  const visible = shown.slice(first, rows_above(bottom) + 6)
  render(box.firstElementChild, visible.map((_, i) => row(first + i)))
  const n_below = shown.length - rows_above(bottom + ROW / 2)
  render($("below"), n_below > 0 && `↓ Scroll the list for ${number(n_below)} more`)
  const at = visible.findIndex(is_selected)
  if (at >= 0) box.setAttribute("aria-activedescendant", `service-${first + at}`)
  else box.removeAttribute("aria-activedescendant")
}

const index = memoize((instances) => instances?.map((i) => [fold(i.service), instance_key(i, i.service)]) ?? [])

// Returns the folded names of the services with a matching instance.
const find_by_instance = memoize((instances, typed) => {
  const matches = matcher(typed)
  return new Set(index(instances).filter(([, key]) => matches(key)).map(([service]) => service))
})

const search_caveat = ({data, error}) =>
  !data && (error || model.connection !== "live" ? `Only names were searched. ${failure_text(error)}` : "Searching the instances…")

// Returns the folded names that the search finds, the best first: an exact name, then the other names, and last the
// services with a matching instance.
function hits(typed, instances) {
  const exact = [fold(typed).replace(/\s+/g, "-"), ...named_services(typed, model.server.domains)]
  const matches = matcher(typed)
  const by_instance = find_by_instance(instances, typed)
  const tests = [(key) => exact.includes(key), (key) => key.startsWith(exact[0]), matches, (key) => by_instance.has(key)]
  const ranks = tests.map(() => [])
  for (const key of service_keys()) ranks[tests.findIndex((test) => test(key))]?.push(key)
  is_found_by_name = (s) => exact.includes(fold(s.name)) || matches(fold(s.name))
  return ranks.flat()
}

export function draw() {
  const typed = model.server ? $("find").value.trim() : ""
  const is_unhealthy_only = $("unhealthy-only").checked
  const listing = typed ? read("/v1/instances", {follows: "*"}) : null
  const all = service_keys()
  shown = (typed ? hits(typed, listing.data) : all).map((key) => model.services.get(key))
  if (is_unhealthy_only) shown = shown.filter((s) => ["critical", "warning"].includes(health(s)))
  const caveat = listing && search_caveat(listing)
  render($("found"), caveat || (shown.length < all.length && `${plural(shown.length, "service")} of ${number(all.length)}`))
  box.classList.toggle("empty", shown.length === 0 && Boolean(model.server) && !caveat)
  document.body.classList.toggle("is-searching", Boolean(typed) || is_unhealthy_only)
  draw_rows()

  const may_find_more = model.connection === "connecting" || (model.connection === "live" && listing && !listing.data && !listing.error)
  if (opens_first_hit && shown.length > 0) open(shown[0])
  opens_first_hit &&= shown.length === 0 && Boolean(may_find_more)
}

export function reset() {
  opens_first_hit = false
}

// The search goes along if it has found an instance, which a long list would bury.
function open(s) {
  const typed = $("find").value.trim()
  seek(s, typed && !is_found_by_name(s) ? typed : "")
  location.hash = service_url(s.name)
}

function move_to(wanted) {
  const i = Math.min(Math.max(wanted, 0), shown.length - 1)
  if (i < 0) return
  box.scrollTop = Math.min(tops[i], Math.max(box.scrollTop, tops[i + 1] - box.clientHeight))
  marked = shown[i].name
  if (narrow.matches) draw_rows()
  else open(shown[i])
}

function restart_search() {
  marked = null
  opens_first_hit = false
  box.scrollTop = 0
  draw_page()
}

box.addEventListener("scroll", draw_rows, {passive: true})
new ResizeObserver(() => requestAnimationFrame(draw_rows)).observe(box)
box.addEventListener("keydown", (event) => {
  const is_open = (s) => fold(service_url(s.name)) === fold(location.hash) // the key may precede the hashchange event
  const at = shown.findIndex(narrow.matches ? is_selected : is_open)
  if (event.key === "Enter" && shown.length > 0) open(shown[Math.max(at, 0)])
  const page = Math.floor(box.clientHeight / ROW) - 1
  const to = {ArrowDown: at + 1, ArrowUp: at - 1, PageDown: at + page, PageUp: at - page, Home: 0, End: shown.length - 1}[event.key]
  if (to === undefined) return
  event.preventDefault()
  move_to(to)
})
$("find").addEventListener("input", restart_search)
$("find").addEventListener("keydown", (event) => {
  // These keys also choose the characters of an input method. Safari ends the composition first, and gives only the code.
  if (event.isComposing || event.keyCode === COMPOSING_KEY_CODE) return
  if (event.key === "ArrowDown") box.focus()
  if (event.key !== "Enter") return
  opens_first_hit = true
  box.scrollTop = 0
  draw_page()
})
$("unhealthy-only").addEventListener("change", restart_search)
document.addEventListener("keydown", (event) => {
  if (event.key === "/" && !event.target.matches("input, select, textarea")) {
    event.preventDefault()
    $("find").focus()
  }
})
