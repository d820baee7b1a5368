// Virtualized service list: only the visible rows exist in the DOM.

import {$, fold, h, number, plural, setText} from "./dom.js"
import {find_instances} from "./net.js"
import {alerts_of} from "./status.js"

const ROW = 34 // pixels, as in style.css
const SEARCH_DELAY_MS = 200

const box = $("services")
const space = box.firstElementChild
let all = [] // names and counts, sorted
let shown = []
let matches = new Set() // services with an instance whose ID, address, tag or source matches the search
let selected = null
const rows = new Map()

const count = (s, ...states) => states.reduce((n, state) => n + (s.states[state] ?? 0), 0)

// Critical instances may be served too.
export const is_down = (s) => s.served === 0 || count(s, "passing", "warning") === 0

// Returns the overall health of a service, which is a key of `labels`. Keep it in step with cli/status_summary.c.
export function health(s) {
  const [worst_alert] = alerts_of(s.name)
  const planned = count(s, "draining", "maintenance", "starting")
  if (is_down(s) || worst_alert?.severity === "critical") return "critical"
  if (worst_alert || s.silent > 0 || Math.min(s.served, count(s, "passing")) + planned < s.registered) return "warning"
  return planned > 0 ? "planned" : "passing"
}

const labels = {critical: "critical: no healthy instance, or a critical alert", warning: "warning: some instances have a problem",
  planned: "some instances are drained or starting", passing: "all instances healthy"}

function fill(row, s, i) {
  const state = health(s)
  row.id = `service-${i}`
  row.dataset.name = s.name
  row.dataset.state = state
  row.setAttribute("aria-posinset", i + 1)
  row.setAttribute("aria-setsize", shown.length)
  row.setAttribute("aria-selected", s.name === selected)
  row.title = labels[state]
  row.style.top = `${i * ROW}px`
  setText(row.children[1], s.name)
  setText(row.children[2], s.registered === 0 ? "down" : `${number(s.served)}/${number(s.registered)}`)
}

function draw() {
  const first = Math.max(0, Math.floor(box.scrollTop / ROW) - 5)
  const last = Math.min(shown.length, Math.ceil((box.scrollTop + box.clientHeight) / ROW) + 5)
  const spare = []
  for (const [i, row] of rows) {
    if (i < first || i >= last) {
      rows.delete(i)
      spare.push(row)
    }
  }
  for (let i = first; i < last; i++) {
    let row = rows.get(i)
    if (!row) {
      row = spare.pop() ?? h("div", {role: "option"}, h("i", {"aria-hidden": "true"}), h("span"), " ", h("b"))
      rows.set(i, row)
      if (!row.parentNode) space.append(row)
    }
    fill(row, shown[i], i)
  }
  for (const row of spare) row.remove()
  const n_below = shown.length - Math.round((box.scrollTop + box.clientHeight) / ROW)
  setText($("below"), n_below > 0 ? `↓ Scroll the list for ${number(n_below)} more` : "")
  const at = shown.findIndex((s) => s.name === selected)
  if (rows.has(at)) box.setAttribute("aria-activedescendant", `service-${at}`)
  else box.removeAttribute("aria-activedescendant")
}

let drawing = false
export function redraw() {
  if (drawing) return
  drawing = true
  requestAnimationFrame(() => {
    drawing = false
    draw()
  })
}

function filter() {
  const text = fold($("find").value.trim())
  const only = $("unhealthy-only").checked
  shown = all.filter((s) => (!text || s.key.includes(text) || matches.has(s.name)) && (!only || ["critical", "warning"].includes(health(s))))
  space.style.height = `${shown.length * ROW}px`
  setText($("found"), shown.length === all.length ? "" : `${plural(shown.length, "service")} of ${number(all.length)}`)
  box.classList.toggle("empty", shown.length === 0)
  redraw()
}

// Rebuilds the list from `services`, a Map by name. Call it when the set of services or a filtered property changes.
export function show(services) {
  all = [...services.values()]
  for (const s of all) s.key ??= fold(s.name)
  all.sort((a, b) => (a.key < b.key ? -1 : a.key > b.key ? 1 : 0))
  filter()
}

export function select(name) {
  selected = name
  redraw()
}

function open(i) {
  const s = shown[Math.min(Math.max(i, 0), shown.length - 1)]
  if (!s) return
  const top = shown.indexOf(s) * ROW
  if (top < box.scrollTop) box.scrollTop = top
  else if (top + ROW > box.scrollTop + box.clientHeight) box.scrollTop = top + ROW - box.clientHeight
  select(s.name) // the next key press may arrive before the hashchange event
  location.hash = `#/${encodeURIComponent(s.name)}`
}

box.addEventListener("scroll", redraw, {passive: true})
new ResizeObserver(redraw).observe(box)
box.addEventListener("click", (event) => {
  const row = event.target.closest("[role=option]")
  if (row) location.hash = `#/${encodeURIComponent(row.dataset.name)}`
})
box.addEventListener("keydown", (event) => {
  const at = shown.findIndex((s) => s.name === selected)
  const page = Math.floor(box.clientHeight / ROW) - 1
  const to = {ArrowDown: at + 1, ArrowUp: at - 1, PageDown: at + page, PageUp: at - page, Home: 0, End: shown.length - 1}[event.key]
  if (to === undefined) return
  event.preventDefault()
  open(to)
})
$("find").addEventListener("input", () => {
  const text = $("find").value
  matches = new Set()
  filter()
  setTimeout(async () => {
    if (!text.trim() || text !== $("find").value) return
    const found = await find_instances(text.trim()).catch(() => null)
    if (!found || text !== $("find").value) return
    matches = new Set(found.instances.map((i) => i.service))
    filter()
    if (found.is_partial) setText($("found"), "The registry is too large to search all addresses and tags.")
  }, SEARCH_DELAY_MS)
})
$("find").addEventListener("keydown", (event) => {
  if (event.key === "Enter") open(0)
  if (event.key === "ArrowDown") box.focus()
})
$("unhealthy-only").addEventListener("change", filter)
document.addEventListener("keydown", (event) => {
  if (event.key === "/" && !event.target.matches("input, select, textarea")) {
    event.preventDefault()
    $("find").focus()
  }
})
