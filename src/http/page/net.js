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
