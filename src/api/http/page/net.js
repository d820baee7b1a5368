// API requests and the event stream, with the token that the tab keeps until it is closed.

const SILENCE_MS = 6000 // a frozen server or a lost route closes no connection, so only the silence shows it
const STREAM_SILENCE_MS = 28000 // the server sends a keepalive after at most 25 s
const RESPONSE_MB_MAX = 40 // more could crash the tab

export const stored_token = () => sessionStorage.getItem("token")
export const store_token = (token) => (token ? sessionStorage.setItem("token", token) : sessionStorage.removeItem("token"))

// Explanations of the 403 responses that another token can remedy.
export const UNKNOWN_TOKEN = "ACL not found"
export const REFUSALS = new Map([[UNKNOWN_TOKEN, "The server does not know this token."], ["Permission denied", "Permission denied."]])

export const failure = (status, text) => Object.assign(new Error(text), {status})
export const failure_text = (error) => (error?.status ? REFUSALS.get(error.message) ?? error.message : "There is no response from the server.")

// fetch takes a header as a string of bytes.
const authorization = (token) => (token ? {Authorization: `Bearer ${String.fromCharCode(...new TextEncoder().encode(token))}`} : {})

// Passes the parts of the body to `on_text` until that returns true, and resolves to the response. A slow response is
// no failure as long as it makes progress.
async function receive(path, {method = "GET", token = stored_token(), signal = null, silence_ms = SILENCE_MS}, on_text) {
  const stop = new AbortController()
  const abort = () => stop.abort()
  let timer = setTimeout(abort, silence_ms)
  signal?.addEventListener("abort", abort)
  try {
    signal?.throwIfAborted()
    const response = await fetch(path, {method, headers: authorization(token), cache: "no-store", signal: stop.signal})
    if (!response.ok) {
      const is_own = response.headers.get("Content-Type")?.startsWith("text/plain") // a proxy sends a whole page
      throw failure(response.status, (is_own && (await response.text())) || `status ${response.status}`)
    }
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader()
    for (;;) {
      clearTimeout(timer)
      timer = setTimeout(abort, silence_ms)
      const {done, value} = await reader.read()
      signal?.throwIfAborted()
      if (done || on_text(value)) return response
    }
  } finally {
    abort()
    clearTimeout(timer)
    signal?.removeEventListener("abort", abort)
  }
}

export async function request(path, options = {}) {
  let text = ""
  const response = await receive(path, options, (part) => {
    text += part
    if (text.length > RESPONSE_MB_MAX * 1e6) throw failure(413, `The list exceeds ${RESPONSE_MB_MAX} MB.`)
  })
  return {data: JSON.parse(text), size: text.length, revision: Number(response.headers.get("X-Rollcall-Revision"))}
}

// Calls on(type, data) for every event after revision `from`, until the stream ends or
// is reset. Uses fetch because EventSource cannot send an Authorization header.
export function follow(from, signal, on) {
  let rest = ""
  return receive(`/v1/events?from=${from}`, {signal, silence_ms: STREAM_SILENCE_MS}, (part) => {
    const events = (rest + part).split("\n\n")
    rest = events.pop()
    for (const event of events) {
      const fields = Object.fromEntries(event.split("\n").map((line) => line.split(/: (.*)/s)))
      if (fields.event === "reset") return true
      if (fields.data) on(fields.event, JSON.parse(fields.data))
    }
  })
}
