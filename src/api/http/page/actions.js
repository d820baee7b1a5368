// @ts-check
// What the buttons do. Each action gets its target as arguments at the click, and never looks at the current view.

import {reconnect, refresh} from "./connection.js"
import {show_dialog} from "./dialog.js"
import {drain_text, fold, instance_path} from "./dom.js"
import {model} from "./model.js"
import {REFUSALS, failure, failure_text, request, store_token, stored_token} from "./net.js"
import {endpoints} from "./search.js"

const WRITE_SILENCE_MS = 20000 // a cluster takes some seconds to refuse a write
const MANY_SERVED = 100 // more than a user can drain before the counts arrive
const NAMED_MAX = 8

// ── tokens ──

/** @param {string | null} token */
export function use_token(token) {
  if (token === stored_token()) return
  store_token(token)
  model.failure = ""
  reconnect()
}

/** @type {(text: string, rights: string) => Promise<string | undefined>} */
async function ask_for_token(text, rights) {
  const entered = await show_dialog({title: "Token", text: `${text} To create one, run this on a server:`, yes: "Use token",
    command: `sudo rollcall token create page-${Date.now().toString(36)} ${rights}`, // a name can be used only once
    fields: [{name: "token", type: "password", label: "Access token (stored until this tab is closed)", required: true}]})
  return entered?.token.trim()
}

// Repeats a request with each token that the user enters. A token replaces the stored one only if the server accepts it,
// so a typing error does not lock the user out.
/** @type {(method: string, path: string, token: string | null, need: string, rights: string) => Promise<any>} */
async function send(method, path, token, need, rights) {
  try {
    const {data} = await request(path, {method, token, silence_ms: WRITE_SILENCE_MS})
    use_token(token)
    return data
  } catch (thrown) {
    const error = /** @type {Failure} */ (thrown)
    if (error.status && error.status !== 403) use_token(token)
    if (!REFUSALS.has(error.message)) throw error
    const other = await ask_for_token(`${failure_text(error)} ${need}`, rights)
    return other ? send(method, path, other, need, rights) : null
  }
}

// Asks for a token that may read `path`.
export async function sign_in(path = "/v1/server") {
  const need = "Enter a token that may read this."
  const token = await ask_for_token(need, "'read=*'")
  if (token) await send("GET", path, token, need, "'read=*'").catch((error) => show_dialog({title: "Cannot sign in", text: failure_text(error)}))
}

// ── writing ──

/** @type {(word: string) => string} */
const shell_word = (word) => (/^[\w.:@=-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`)

/** @type {(error: Failure, write: Write) => {text: string, command?: string}} */
function describe_failure(error, {words}) {
  if (!error.status) return {text: `${failure_text(error)} Check whether the change was made.`}
  if (!error.message.startsWith("Permission denied: ")) return {text: error.message}
  const command = ["sudo", "rollcall", ...words].filter(Boolean).map(String).map(shell_word).join(" ") // the server has no tokens
  return {text: `${error.message}. To make this change, run on the server:`, command}
}

// Resolves to the result of the write, or to null if it is cancelled or has failed. The dialog returns, with its texts, if
// the server rejects one of them, or if the facts that it states have changed while it was open.
/** @type {(action: Action, entered?: Entered, confirmed?: string, rejection?: string) => Promise<any>} */
async function act(action, entered = {}, confirmed = undefined, rejection = undefined) {
  const {what, service} = action
  const title = `Cannot ${what}`
  /** @type {Dialog | null | undefined} */
  let dialog
  try {
    if (model.connection !== "live") throw new Error() // a frozen server would carry it out at some later time
    dialog = await action.ask?.()
  } catch (error) {
    return show_dialog({title, text: `${failure_text(error)} Nothing was changed.`})
  }
  if (dialog && (rejection || dialog.text !== confirmed)) {
    const texts = await show_dialog({...dialog, error: rejection ?? (confirmed && "This has changed meanwhile.")}, entered)
    return texts && act(action, texts, dialog.text)
  }
  const write = action.write(entered)
  const scope = service.replace(/[^\w-].*/s, "*") // it may come from a link, and the user pastes it into a shell
  return send(write.method, write.path, stored_token(), `To ${what}, you need a token with the right write=${service}.`, `'read=*' 'write=${scope}'`)
    .finally(refresh)
    .catch((error) => (error.status === 400 && dialog?.fields ? act(action, entered, confirmed, error.message)
      : show_dialog({title, ...describe_failure(error, write)})))
}

/** @type {(segments: string[], parameters?: Record<string, string>) => string} */
const api_path = (segments, parameters) => `/v1/${segments.map(encodeURIComponent).join("/")}?${new URLSearchParams(parameters)}`

// ── instances ──

// Asks the server, because the view may not show the previous drain yet.
/** @type {(service: string, id: string) => Promise<{instance: Instance, is_last: boolean}>} */
async function look_up(service, id) {
  /** @type {Instance[]} */
  const all = (await request(api_path(["services", service]))).data.instances
  const instance = all.find((i) => i.id === id)
  if (!instance) throw failure(404, `${service} no longer has it.`)
  return {instance, is_last: all.every((i) => i.served === (i === instance))}
}

/** @type {Promise<unknown>} */
let drains = Promise.resolve()

// Drains wait for each other, or two could each count on the other's instance.
/** @type {InstanceAction} */
export const drain = (service, id) => (drains = drains.then(() => act({what: `drain ${id}`, service,
  ask: async () => ((model.services.get(fold(service))?.served ?? 0) < MANY_SERVED && (await look_up(service, id)).is_last
    ? {title: `Drain ${id}?`, yes: "Drain", text: `${id} is the last served instance of ${service}. Clients will find no other.`} : null),
  write: () => ({method: "PUT", path: api_path(["instances", service, id], {drain: "yes"}), words: ["drain", service, id]})})))

/** @type {InstanceAction} */
export const undrain = (service, id) => act({what: `undrain ${id}`, service,
  ask: async () => {
    const others = (await look_up(service, id)).instance.drains?.filter((d) => !d.draining) ?? []
    return others.length > 0 ? {title: `End only the drain of ${id} itself?`, yes: "End its own drain",
      text: `${id} will still get no traffic: ${others.map(drain_text).join("; ")}`} : null
  },
  write: () => ({method: "PUT", path: api_path(["instances", service, id], {drain: "no"}), words: ["drain", "--off", service, id]})})

/** @type {InstanceAction} */
export const deregister = (service, id) => act({what: `deregister ${id}`, service,
  ask: () => look_up(service, id).then(({instance, is_last}) => ({title: `Deregister ${id}?`, yes: "Deregister",
    text: `${id} (${endpoints(instance).join(", ")}) will be removed from ${service} immediately. ` +
      `${is_last ? "It is the last served instance. " : ""}If its client is still running, it may register again.`})),
  write: () => ({method: "DELETE", path: api_path(["instances", service, id]), words: ["deregister", service, id]})})

// ── hosts ──

// Names the services that have healthy instances only on this host.
/** @type {(host: string) => Promise<string>} */
async function services_only_on(host) {
  /** @type {{data: (Instance & {service: string})[]}[]} */
  const [all, on_host] = await Promise.all([request("/v1/instances"), request(api_path(["host-instances", host]))])
  const taken = new Set(on_host.data.map(instance_path))
  const healthy = all.data.filter((i) => ["passing", "warning"].includes(i.state))
  const only = new Set(healthy.map((i) => i.service))
  for (const i of healthy) if (!taken.has(instance_path(i))) only.delete(i.service)
  return only.size > NAMED_MAX ? `${only.size} services` : [...only].sort().join(", ")
}

/** @type {NamedAction} */
export const drain_host = (host) => act({what: `drain ${host}`, service: "*",
  ask: () => services_only_on(host).then((emptied) => ({title: `Drain ${host}?`, yes: "Drain", fields: [{name: "reason", label: "Reason (optional)"}],
    text: "All instances of this host, including future ones, are excluded from DNS responses until you undrain the host." +
      (emptied && ` No healthy instance will remain of ${emptied}.`)})),
  write: ({reason}) => ({method: "PUT", path: api_path(["hosts", host], {drain: "yes", ...(reason && {reason})}),
    words: ["drain", "--host", host, reason && `--reason=${reason}`]})})

/** @type {NamedAction} */
export const undrain_host = (host) => act({what: `undrain ${host}`, service: "*",
  write: () => ({method: "PUT", path: api_path(["hosts", host], {drain: "no"}), words: ["drain", "--off", "--host", host]})})

// ── alerts ──

/** @type {(service: string, duration: string, note: string) => Write} */
const silence_write = (service, duration, note) => ({method: "PUT", path: api_path(["silences", service], {duration, note}),
  words: ["silence", note && `--note=${note}`, service.startsWith("-") && "--", service, duration]})

/** @type {NamedAction} */
export const silence = (service) => act({what: `silence ${service}`, service,
  ask: () => ({title: `Silence ${service}?`, yes: "Silence", text: "No alerts are sent for this service during that time. DNS responses do not change.",
    fields: [{name: "duration", label: "Duration, such as 30m, 2h or 7d", value: "1h", required: true}, {name: "note", label: "Note (optional)"}]}),
  write: ({duration, note}) => silence_write(service, duration.trim(), note)})

// Says which services a silence covers, or returns "" if it names a single one.
/** @type {(pattern: string) => string} */
export const silence_scope = (pattern) => (/^\*+$/.test(pattern) ? "all services" : /[*?]/.test(pattern) ? "all matching services" : "")

/** @type {NamedAction} */
export const end_silence = (pattern) => act({what: `end the silence of ${pattern}`, service: pattern,
  ask: () => (silence_scope(pattern) ? {title: `End the silence of ${pattern}?`, yes: "End silence",
    text: `It ends for ${silence_scope(pattern)}, and their alerts are sent again.`} : null),
  write: () => silence_write(pattern, "0", "")})

/** @type {(alert: Alert & {service: string}) => Promise<unknown>} */
export const dismiss = ({service, id}) => act({what: `dismiss the alert of ${service} ${id ?? ""}`.trim(), service,
  write: () => ({method: "DELETE", path: api_path(["alerts", service], id ? {id} : {}), words: ["alerts", "dismiss", service, id]})})
