// @ts-check
// Keeps the model current, and decides whether the connection is live, lost or refused.
//
// Only the poll of /v1/server decides that. The event stream brings changes sooner, but the page stays right without it:
// a hidden page has none, because a browser opens only six connections to a server, and a proxy may hold it back.

import {fold} from "./dom.js"
import {draw_soon, model, set_server, set_services, update_counts} from "./model.js"
import {UNKNOWN_TOKEN, follow, request, store_token} from "./net.js"
import {due_at, load_scheduled, outdate, restart_loading} from "./resources.js"

const POLL_MS = {connecting: 0, live: 2000, lost: 1000, refused: 60000}
const POLL_SOON_MS = 400

let requests = new AbortController() // of the poll and the stream
let has_stream = false
let is_complete = false // false if the model may have missed changes or has data of other rights
let polled_revision = 0
let known_revision = 0 // the model has the changes up to it
const listing = {fresh_until: 0, resting_until: 0, revision: 0}

// The latest change of each service, for a list that was already on its way.
/** @type {Map<string, Change>} */
const newer_than_listing = new Map()

/** @type {(type: string, change: Change) => void} */
function apply(type, change) {
  known_revision = Math.max(known_revision, change.revision)
  if (type === "override" || change.registered === 0) listing.fresh_until = 0 // the event does not tell what remains
  if (type === "change" && change.revision > listing.revision) {
    newer_than_listing.set(fold(change.service), change)
    update_counts(change)
  }
  outdate(type === "change" ? change.service : undefined)
  poll_in(POLL_SOON_MS) // the change may have begun or ended an alert
}

/** @param {AbortSignal} signal */
async function stream(signal) {
  has_stream = true
  await follow(listing.revision, signal, (/** @type {string} */ type, /** @type {Change} */ change) => {
    if (type === "live") model.is_streaming = true
    if (type === "change" || type === "override") apply(type, change)
    draw_soon()
  }).catch(() => {}) // the next poll finds the cause
  if (signal.aborted) return
  has_stream = false
  if (model.is_streaming) return reconnect(POLL_SOON_MS) // the server also ends a stream whose rights have changed
  listing.fresh_until = 0
  draw_soon()
}

/** @param {AbortSignal} signal */
async function load_services(signal) {
  const {data, revision} = await load_scheduled("/v1/services", listing, signal)
  set_services(data)
  listing.revision = revision
  known_revision = Math.max(known_revision, revision)
  for (const [key, change] of newer_than_listing) {
    if (change.revision > revision) update_counts(change)
    else newer_than_listing.delete(key)
  }
}

// A service without instances is listed for as long as it has an alert, whose end is no event.
/** @type {(server: Server | null) => string} */
const losses = (server) => String([server?.unlisted_alerts, server?.alerts.filter((a) => a.gone).map((a) => a.service)])

/** @param {AbortSignal} signal */
async function update(signal) {
  const confirmed_at = Date.now()
  const {data: server, revision} = await request("/v1/server", {signal})
  const has_missed_changes = (model.is_streaming ? polled_revision : revision) > known_revision
  polled_revision = revision
  if (has_missed_changes) outdate()
  if (has_missed_changes || losses(server) !== losses(model.server)) listing.fresh_until = 0
  if (!is_complete || performance.now() >= due_at(listing)) await load_services(signal)
  is_complete = true
  set_server(server)
  Object.assign(model, {connection: "live", failure: "", confirmed_at})
  if (!has_stream && !document.hidden) stream(signal)
}

/** @param {Failure} error */
function fail(error) {
  abandon()
  if (error.message === UNKNOWN_TOKEN) { // others may be allowed to read without a token
    store_token(null)
    model.failure = UNKNOWN_TOKEN
    poll_in(0)
  } else if (error.status === 403) {
    if (model.failure !== UNKNOWN_TOKEN) model.failure = error.message
    model.connection = "refused"
  } else {
    Object.assign(model, {connection: "lost", failure: error.status ? error.message : ""})
  }
  if (error.status !== 403) return
  set_server(null)
  set_services([])
}

let timer = 0
let poll_at = Infinity
let is_polling = false

async function poll() {
  const {signal} = requests
  is_polling = true
  poll_at = Infinity
  await update(signal).catch((error) => signal.aborted || fail(error))
  is_polling = false
  poll_in(POLL_MS[model.connection])
  draw_soon()
}

// Makes sure that a poll begins within `ms`, or when the current one has ended.
/** @param {number} ms */
function poll_in(ms) {
  poll_at = Math.min(poll_at, performance.now() + ms)
  clearTimeout(timer)
  if (!is_polling) timer = setTimeout(poll, poll_at - performance.now())
}

// Ends all reading, so that no response from before can arrive later.
function abandon() {
  requests.abort()
  requests = new AbortController()
  restart_loading()
  newer_than_listing.clear()
  known_revision = 0
  has_stream = is_complete = model.is_streaming = false
}

// Loads everything anew. The old data stays until then.
export function reconnect(delay_ms = 0) {
  abandon()
  poll_in(delay_ms)
}

// Drops the data, and loads what may still be read.
export function forget() {
  set_server(null)
  set_services([])
  Object.assign(model, {connection: "connecting", failure: ""})
  reconnect()
}

// Call it after a write, because not every write is an event.
export function refresh() {
  outdate()
  listing.fresh_until = 0
  poll_in(0)
}

document.addEventListener("visibilitychange", () => reconnect())
