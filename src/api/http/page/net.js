// API requests and the event stream. Prompts for a token on HTTP 403 and keeps it until the tab is closed.

import {show_dialog} from "./dom.js"

let pending_prompt = null

const token = () => sessionStorage.getItem("token")

// Explanations of the 403 responses that another token can remedy.
const UNKNOWN_TOKEN = "ACL not found"
const REFUSALS = new Map([[UNKNOWN_TOKEN, "The server does not know this token."], ["Permission denied", "Permission denied."]])

// Concurrent rejected requests share a single prompt. Resolves to undefined if it is cancelled.
async function prompt_for_token(text, rights) {
  const command = `sudo rollcall token create page-${Date.now().toString(36)} ${rights}` // a name can be used only once
  pending_prompt ??= show_dialog({title: "Token", text: `${text} To create one, run this on a server:`, command, yes: "Use token",
    fields: [{name: "token", type: "password", label: "Access token (stored until this tab is closed)", required: true}]})
  const entered = await pending_prompt
  pending_prompt = null
  return entered?.token
}

// Sends a request with the options of fetch. `need` tells the user which token it requires. A token that is entered
// replaces the stored one only if the server accepts it, so a typing error does not lock the user out.
export async function request(path, {need = "Enter a token that may read this.", rights = "'read=*'", ...options} = {}) {
  let stored = token()
  let used = stored
  for (;;) {
    const response = await fetch(path, {...options, headers: used ? {Authorization: `Bearer ${used}`} : {}})
    if (response.status !== 403 && used !== stored) sessionStorage.setItem("token", used)
    if (response.ok) return response
    const message = (await response.text()) || `status ${response.status}`
    const error = Object.assign(new Error(message), {status: response.status})
    if (!REFUSALS.has(message)) throw error
    if (message === UNKNOWN_TOKEN && used === token()) sessionStorage.removeItem("token") // it would block anonymous access
    const has_other_token = token() !== null && token() !== stored // another request has prompted meanwhile
    stored = token()
    used = has_other_token ? stored : await prompt_for_token(`${REFUSALS.get(message)} ${need}`, rights)
    if (!used) throw error
  }
}

const shell_word = (word) => /^[\w.:@=-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`

// Sends a write that needs the right to `service`, and resolves to its result. After a failure, shows a dialog with the
// title "Cannot `what`" and resolves to null. `words` are the arguments with which rollcall does the same.
export async function act(what, service, method, path, words) {
  const need = `To ${what}, you need a token with the right write=${service}.`
  const scope = service.replace(/[^\w-].*/s, "*") // it may come from a link, and the user pastes it into a shell
  try {
    return await (await request(path, {method, need, rights: `'read=*' 'write=${scope}'`})).json()
  } catch (error) {
    let text = error.status ? error.message : "There is no response from the server. Check whether the change was made."
    if (REFUSALS.has(text)) text = `${REFUSALS.get(text)} ${need}`
    const needs_root = text.startsWith("Permission denied: ") // from a server without tokens
    if (needs_root) text += ". To make this change, run on the server:"
    const command = needs_root ? `sudo rollcall ${words.filter(Boolean).map(shell_word).join(" ")}` : ""
    await show_dialog({title: `Cannot ${what}`, text, command})
    return null
  }
}

export const get = async (path) => (await request(path)).json()

const LIST_BYTES_MAX = 40_000_000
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
    source: l.__meta_rollcall_source ?? "",
    key: [target, l.__meta_rollcall_id, l.__meta_rollcall_tags, l.__meta_rollcall_source].join(" ").toLowerCase()}))}
}

// Finds instances by ID, address, tag or source.
export async function find_instances(search) {
  if (performance.now() >= listing_until) listing = list_instances()
  const {instances, is_partial} = await listing
  return {instances: instances.filter((i) => i.key.includes(search.toLowerCase())), is_partial}
}

// Calls on(type, data) for the `last` events up to revision `from` and for every later event, until the stream ends.
// The server's keepalive is an event of the type "keepalive".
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
      else on("keepalive")
    }
  }
}
