// Entry point of the page. Follows the URL, and draws all views from the model.

import {reconnect} from "./connection.js"
import {close_dialogs, show_dialog} from "./dialog.js"
import {$} from "./dom.js"
import {draw, model, set_draw} from "./model.js"
import {REFUSALS} from "./net.js"
import {collect, outdate} from "./resources.js"
import {sign_in} from "./tokens.js"
import * as callers from "./callers.js"
import * as changes from "./changes.js"
import * as hosts from "./hosts.js"
import * as instances from "./instances.js"
import * as overview from "./overview.js"
import * as query from "./query.js"
import * as services from "./services.js"
import * as status from "./status.js"
import * as steering from "./steering.js"

const DOUBLE_TAP_MS = 600
const DOUBLE_TAP_PX = 24
const REACTION_MS = 1000

let last_focused = null
document.addEventListener("focusin", (event) => (last_focused = event.target))

// A neighbour's button would be the usual heir of the focus, but a second Enter would then act on that neighbour.
function keep_focus(focused) {
  if (!last_focused || $("dialog").open) return
  const heading = () => [...document.querySelectorAll("#service h2, #hosts h2, #headline")].find((e) => e.offsetParent)
  if (!last_focused.offsetParent) heading()?.focus({preventScroll: true})
  else if (focused === last_focused && focused !== document.activeElement) focused.focus({preventScroll: true}) // its row has moved
}

let had_data = false
let is_first_outcome = true

function reset_views() {
  close_dialogs()
  for (const view of [services, instances, hosts, query, changes]) view.reset()
}

function follow_connection() {
  if (had_data && !model.server) { // dialogs, notes and fields name services too
    reset_views()
    model.notes.clear()
    $("find").value = $("find-host").value = ""
  }
  had_data = Boolean(model.server)
  if (is_first_outcome && model.connection === "refused" && REFUSALS.has(model.failure)) sign_in()
  is_first_outcome &&= ["connecting", "lost"].includes(model.connection)
}

const row_places = () => new Map([...document.querySelectorAll("li .action")].map((button) => button.closest("li"))
  .filter((row) => row.offsetParent).map((row) => [row, row.getBoundingClientRect().top]))

let shifts = [] // when the rows have moved, and from where on

set_draw(() => {
  const focused = document.activeElement
  const before = row_places()
  follow_connection()
  Object.assign(document.body.dataset, {connection: model.connection, view: model.server ? model.view : "none",
    doubt: Boolean(model.server?.not_ready_reason)})
  for (const view of [status, overview, steering, services, instances, callers, hosts, query, changes]) view.draw()
  collect()
  keep_focus(focused)
  const after = row_places()
  const moved = [...before].filter(([row, top]) => !after.has(row) || Math.abs(after.get(row) - top) > DOUBLE_TAP_PX)
    .map(([row, top]) => Math.min(top, after.get(row) ?? top))
  if (moved.length > 0) shifts = [...shifts.slice(-20), {at: performance.now(), top: Math.min(...moved)}]
})

function service_in_url() {
  try {
    return (location.hash.startsWith("#/") && decodeURIComponent(location.hash.slice(2))) || null
  } catch {
    return null
  }
}

// A phone scrolls the window, and a wider screen only the main pane.
const save_view = () => ({window_y: scrollY, main_y: document.querySelector("main").scrollTop, has_changes: $("recent").open})

function restore_view({window_y = 0, main_y = 0, has_changes = false}) {
  $("recent").open = has_changes
  document.querySelector("main").scrollTop = main_y
  scrollTo(0, window_y)
}

let overview_view = {} // as the user left it

function route() {
  if (model.view === "overview") overview_view = save_view()
  model.selected = service_in_url()
  model.view = model.selected ? "service" : location.hash === "#hosts" ? "hosts" : "overview"
  reset_views()
  outdate()
  draw()
  shifts = []
  restore_view(model.view === "overview" ? overview_view : {has_changes: true})
}

// Another button can come under the finger: Undrain or that of a dialog after the first of two taps, and that of another
// row after a registration.
let last_click = null
document.addEventListener("click", (event) => {
  if (event.detail === 0) return // from the keyboard
  const is_repeated = event.detail > 1 || (last_click && event.timeStamp - last_click.timeStamp < DOUBLE_TAP_MS &&
    Math.hypot(event.clientX - last_click.clientX, event.clientY - last_click.clientY) < DOUBLE_TAP_PX)
  last_click = event
  const has_moved = shifts.some(({at, top}) => event.timeStamp - at < REACTION_MS && event.clientY >= top)
  const button = event.target.closest(is_repeated ? ".action, dialog button" : "li .action")
  if (!button || !(is_repeated || has_moved)) return
  event.stopPropagation()
  event.preventDefault()
  const {onclick} = button
  if (!is_repeated) show_dialog({title: `${button.getAttribute("aria-label")}?`, text: "The rows have just moved.", yes: "Continue"}).then((yes) => yes && onclick())
}, {capture: true})
addEventListener("keydown", () => (last_click = null))
addEventListener("input", () => (shifts = [])) // the user has moved them

history.scrollRestoration = "manual" // the browser would scroll before the view has changed
addEventListener("hashchange", route)
addEventListener("pagehide", close_dialogs) // Back can also leave the page, which the browser then keeps
route()
reconnect()
