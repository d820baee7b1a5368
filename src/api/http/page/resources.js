// @ts-check
// The part of the model that only some views need, such as a service's instances. A view names each response that it
// draws, and this file keeps those current: after an event, and by polling, because leases, the output of checks and
// settings change without one.

import {fold} from "./dom.js"
import {draw_soon, model} from "./model.js"
import {request} from "./net.js"

const LOADING_MAX = 3 // a browser opens six connections, and the stream, the poll and an action need one each
const MAX_AGE_MS = 2000
const REST_MS = 250
const IDLE_BYTES_PER_MS = 50 // a longer response is requested less often
const BUSY_BYTES_PER_MS = 2000

/** @type {Map<string, Resource>} */
const resources = new Map()
let timer = 0

/** @type {(schedule: Schedule) => number} */
export const due_at = ({fresh_until, resting_until}) => Math.max(fresh_until, resting_until)

// Requests `path`, and sets the time for the next request.
/** @type {(path: string, schedule: Schedule & ReadOptions, signal: AbortSignal) => ReturnType<typeof request>} */
export async function load_scheduled(path, schedule, signal) {
  const began = performance.now()
  const fresh_until = schedule.fresh_until = began + (schedule.max_age_ms ?? MAX_AGE_MS)
  const response = await request(path, {signal})
  const is_outdated = schedule.fresh_until === 0 // by a change during the request
  if (!is_outdated) schedule.fresh_until = Math.max(fresh_until, began + response.size / IDLE_BYTES_PER_MS)
  schedule.resting_until = began + Math.max(REST_MS, 2 * (performance.now() - began), response.size / BUSY_BYTES_PER_MS)
  return response
}

/** @type {(path: string, resource: Resource) => Promise<void>} */
async function load(path, resource) {
  const {signal} = resource.loading = new AbortController()
  const requested_at = performance.now()
  try {
    const {data} = await load_scheduled(path, resource, signal)
    Object.assign(resource, {data, requested_at, error: null})
  } catch (thrown) {
    const error = /** @type {Failure} */ (thrown)
    if (signal.aborted) return
    // A single missing response may mean that the connection is lost, and then the old data stays.
    if (resource.error || (error.status && error.status < 500)) resource.data = null
    Object.assign(resource, {error, resting_until: performance.now() + (error.status === 413 ? 60000 : MAX_AGE_MS), fresh_until: 0})
  } finally {
    resource.loading = null
    draw_soon()
    load_due()
  }
}

function load_due() {
  clearTimeout(timer)
  if (model.connection !== "live" || document.hidden) return
  const waiting = [...resources].filter(([, r]) => !r.loading && !r.is_paused).sort(([, a], [, b]) => due_at(a) - due_at(b))
  const n_loading = [...resources.values()].filter((r) => r.loading).length
  for (const [path, resource] of waiting.slice(0, LOADING_MAX - n_loading)) {
    const wait_ms = due_at(resource) - performance.now()
    if (wait_ms > 0) {
      timer = setTimeout(load_due, wait_ms)
      return
    }
    load(path, resource)
  }
}

// Returns what the model has of `path`. Call it in each drawing that needs the response.
/** @type {(path: string, options?: ReadOptions) => Resource} */
export function read(path, options = {}) {
  const resource = resources.get(path) ??
    {data: null, error: null, requested_at: 0, is_read: false, loading: null, fresh_until: 0, resting_until: 0}
  resources.set(path, resource)
  if (!resource.is_read || resource.is_paused) Object.assign(resource, {is_read: true, is_paused: false, max_age_ms: MAX_AGE_MS}, options)
  return resource
}

// Call it after each drawing. Forgets the responses that no view has read, and loads the new ones.
export function collect() {
  for (const [path, resource] of resources) {
    if (!resource.is_read) {
      resource.loading?.abort()
      resources.delete(path)
    }
    resource.is_read = false
  }
  load_due()
}

// Outdates the responses that follow `service`, or else all of them.
/** @param {string} [service] */
export function outdate(service) {
  for (const resource of resources.values()) {
    const {follows} = resource
    if (!service || follows === "*" || (follows && fold(follows) === fold(service))) resource.fresh_until = 0
  }
}

// Abandons the requests, and makes every response due at once. A paused one goes, because the rights may have changed.
export function restart_loading() {
  for (const resource of resources.values()) {
    resource.loading?.abort()
    Object.assign(resource, {fresh_until: 0, resting_until: 0}, resource.is_paused && {data: null})
  }
}
