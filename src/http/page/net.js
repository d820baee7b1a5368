// API requests and the event stream. Prompts for a token on HTTP 403 and keeps it until the tab is closed.

import {show_dialog} from "./dom.js"

let pending_prompt = null

const token = () => sessionStorage.getItem("token")

function headers() {
  return token() ? {Authorization: `Bearer ${token()}`} : {}
}

// Concurrent rejected requests share a single prompt.
async function prompt_for_token() {
  pending_prompt ??= show_dialog({title: "Token", yes: "Use token", field: true,
                  text: "Enter an access token that permits this operation. The token is stored until this tab is closed."})
  const entered = await pending_prompt
  pending_prompt = null
  if (entered) sessionStorage.setItem("token", entered)
  else sessionStorage.removeItem("token") // an invalid token would also block anonymous access
  return Boolean(entered)
}

export async function request(path, options = {}) {
  const used = token()
  const response = await fetch(path, {...options, headers: headers()})
  if (response.status === 403 && (token() !== used || (await prompt_for_token()))) return request(path, options)
  if (!response.ok) {
    const error = new Error((await response.text()) || `status ${response.status}`)
    error.status = response.status
    throw error
  }
  return response
}

export const get = async (path) => (await request(path)).json()

const LIST_BYTES_MAX = 16_000_000
const CACHED_BYTES_PER_MS = 250 // a longer list is reused for longer

let listing = null
let listing_until = 0

// Lists the instances of all services. Reads only the start of a very long list.
async function list_instances() {
  let text = ""
  listing_until = Infinity
  try {
    const reader = (await request("/v1/prometheus?portless")).body.pipeThrough(new TextDecoderStream()).getReader()
    for (let part; text.length < LIST_BYTES_MAX && !(part = await reader.read()).done;) text += part.value
    reader.cancel()
  } finally {
    listing_until = performance.now() + text.length / CACHED_BYTES_PER_MS
  }
  const is_partial = text.length >= LIST_BYTES_MAX
  const groups = JSON.parse(is_partial ? `${text.slice(0, text.lastIndexOf(',{"targets"'))}]` : text)
  return {is_partial, instances: groups.map(({targets: [target], labels: l}) => ({
    service: l.service, id: l.__meta_rollcall_id, state: l.__meta_rollcall_state, address: target.replace(/^\[|\]?:\d+$/g, ""),
    key: `${target} ${l.__meta_rollcall_id} ${l.__meta_rollcall_tags ?? ""}`.toLowerCase()}))}
}

// Finds instances by ID, address or tag.
export async function find_instances(search) {
  if (performance.now() >= listing_until) listing = list_instances()
  const {instances, is_partial} = await listing
  return {instances: instances.filter((i) => i.key.includes(search.toLowerCase())), is_partial}
}

// Calls on(type, data) for the `last` events up to revision `from` and for every later event, until the stream ends.
// Uses fetch because EventSource cannot send an Authorization header.
export async function follow(from, last, signal, on) {
  const response = await request(`/v1/events?from=${from}&last=${last}`, {signal})
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader()
  let rest = ""
  for (;;) {
    const {done, value} = await reader.read()
    if (done) return
    const events = (rest + value).split("\n\n")
    rest = events.pop()
    for (const event of events) {
      const fields = Object.fromEntries(event.split("\n").map((line) => line.split(/: (.*)/s)))
      if (fields.data) on(fields.event, JSON.parse(fields.data))
    }
  }
}
