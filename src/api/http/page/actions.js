// @ts-check
// What the buttons do. Each action gets its target as arguments at the click, and never looks at the current view.

import {show_dialog} from "./dialog.js"
import {compare, date_time_text, drain_text, fold, selection_text, share_text} from "./dom.js"
import {failure} from "./net.js"
import {perform} from "./perform.js"
import {endpoints} from "./search.js"

const REASON = {name: "reason", label: "Reason (optional)"}

/** @type {(segments: string[], parameters?: Record<string, string>) => string} */
const api_path = (segments, parameters) => `/v1/${segments.map(encodeURIComponent).join("/")}?${new URLSearchParams(parameters)}`

/** @type {(reason: string) => Record<string, string>} */
const reason_parameter = (reason) => (reason ? {reason} : {})

// ── what a drain leaves ──

// Resolves to the server's sentences on the names that a drain would leave without a healthy instance, and on the others.
/** @type {(get: Get, selection: Record<string, string>) => Promise<{warnings: string[], others: string[]}>} */
async function forecast(get, selection) {
  /** @type {Forecast} */
  const {complete, names} = await get(api_path(["forecast"], selection))
  names.sort((a, b) => compare(a.name, b.name))
  const warnings = names.filter((name) => name.up === 0).map((name) => name.text)
  if (!complete) warnings.push("It may also affect services that your token may not read.")
  return {warnings, others: names.filter((name) => name.up > 0).map((name) => name.text)}
}

// The number of healthy instances is no fact to confirm, or a busy service would bring the question back for ever.
/** @type {(effect: string, outlook: {warnings: string[], others?: string[]}) => {text: string, facts: string}} */
const with_outlook = (effect, {warnings, others = []}) => ({text: [effect, ...warnings, ...others].join("\n"), facts: [effect, ...warnings].join("\n")})

// ── instances ──

// Asks the server, because the view may not show the previous drain yet.
/** @type {(get: Get, service: string, id: string) => Promise<Instance>} */
async function look_up(get, service, id) {
  /** @type {{instances: Instance[]}} */
  const {instances} = await get(api_path(["services", service]))
  const instance = instances.find((i) => fold(i.id) === fold(id))
  if (!instance) throw failure(404, `${service} no longer has it.`)
  return instance
}

/** @type {InstanceAction} */
export const drain = (service, id) => perform({what: `drain ${id}`, service, is_removal: true,
  ask: async (get) => {
    const {warnings} = await forecast(get, {service, id})
    return warnings.length > 0 ? {title: `Drain ${id}?`, yes: "Drain", text: warnings.join("\n")} : null
  },
  write: () => ({method: "PUT", path: api_path(["instances", service, id], {drain: "yes"}), words: ["drain", service, id]})})

/** @type {InstanceAction} */
export const undrain = (service, id) => perform({what: `undrain ${id}`, service,
  ask: async (get) => {
    const others = (await look_up(get, service, id)).drains?.filter((d) => !d.draining) ?? []
    return others.length > 0 ? {title: `End only the drain of ${id} itself?`, yes: "End its own drain",
      text: `${id} will still get no traffic: ${others.map(drain_text).join("; ")}`} : null
  },
  write: () => ({method: "PUT", path: api_path(["instances", service, id], {drain: "no"}), words: ["drain", "--off", service, id]})})

/** @type {InstanceAction} */
export const deregister = (service, id) => perform({what: `deregister ${id}`, service, is_removal: true,
  ask: async (get) => {
    const addresses = endpoints(await look_up(get, service, id)).join(", ")
    const effect = `${id} (${addresses}) will be removed from ${service} immediately. If its client is still running, it may register again.`
    return {title: `Deregister ${id}?`, yes: "Deregister", ...with_outlook(effect, await forecast(get, {service, id}))}
  },
  write: () => ({method: "DELETE", path: api_path(["instances", service, id]), words: ["deregister", service, id]})})

// ── hosts ──

/** @type {NamedAction} */
export const drain_host = (host) => perform({what: `drain ${host}`, service: "*", is_removal: true,
  ask: async (get) => {
    const effect = "All instances of this host, including future ones, are excluded from DNS responses until you undrain the host."
    const {warnings} = await forecast(get, {host})
    return {title: `Drain ${host}?`, yes: "Drain", fields: [REASON], ...with_outlook(effect, {warnings})}
  },
  write: ({reason}) => ({method: "PUT", path: api_path(["hosts", host], {drain: "yes", ...reason_parameter(reason)}),
    words: ["drain", "--host", host, reason && `--reason=${reason}`]})})

/** @type {NamedAction} */
export const undrain_host = (host) => perform({what: `undrain ${host}`, service: "*",
  write: () => ({method: "PUT", path: api_path(["hosts", host], {drain: "no"}), words: ["drain", "--off", "--host", host]})})

// ── tags and regions ──

/** @type {(group: Override, parameters: Record<string, string>) => string} */
const group_path = ({service, tag, region = ""}, parameters) =>
  (tag && service ? api_path(["tags", service, tag], parameters) : api_path(["regions", region], {...parameters, ...service && {service}}))

/** @type {(group: Override) => (string | undefined)[]} */
const group_words = ({service, tag, region}) => [service, tag ? `--tag=${tag}` : `--region=${region}`]

/** @type {(group: Override) => string} */
const group_name = (group) => `${selection_text(group)} of ${group.service ?? "all services"}`

/** @type {(group: {service: string, tag: string} | {service: string, region: string}) => Promise<unknown>} */
export const drain_group = (group) => perform({what: `drain ${group_name(group)}`, service: group.service, is_removal: true,
  ask: async (get) => {
    const outlook = await forecast(get, group)
    if (outlook.warnings.length + outlook.others.length === 0) outlook.others.push("None of them is served now.")
    const effect = "Its instances, including future ones, are excluded from DNS responses until you end the drain."
    return {title: `Drain ${group_name(group)}?`, yes: "Drain", fields: [REASON], ...with_outlook(effect, outlook)}
  },
  write: ({reason}) => ({method: "PUT", path: group_path(group, {drain: "yes", ...reason_parameter(reason)}),
    words: ["drain", ...group_words(group), reason && `--reason=${reason}`]})})

/** @type {(service: string, tags: string[]) => Promise<unknown>} */
export async function drain_some_tag(service, tags) {
  const entered = await show_dialog({title: `Drain a tag of ${service}`, text: "The next step says what the service will have left.", yes: "Continue",
    fields: [{name: "tag", label: "Tag", suggestions: tags, required: true, pattern: ".*\\S.*"}]})
  return entered && drain_group({service, tag: entered.tag.trim()})
}

// It always asks, because this can bring back a version that was rolled back.
/** @type {(drain: Override) => Promise<unknown>} */
const undrain_group = (drain) => perform({what: `undrain ${group_name(drain)}`, service: drain.service ?? "*",
  ask: () => ({title: `Undrain ${group_name(drain)}?`, yes: "Undrain",
    text: `${drain_text(drain)}\nIts instances get traffic again, unless another drain covers them.`}),
  write: () => ({method: "PUT", path: group_path(drain, {drain: "no"}), words: ["drain", "--off", ...group_words(drain)]})})

// ── shares ──

// A service has one share, so the tag of a present one is fixed.
/** @type {(service: string, tags: string[], present?: Override) => Promise<unknown>} */
export const set_share = (service, tags, present) => perform({what: `set the share of ${service}`, service,
  ask: async (get) => {
    /** @type {Override[]} */
    const overrides = await get("/v1/overrides")
    const replaced = overrides.find((o) => o.service === fold(service) && "share" in o)
    const effect = "The instances with the tag get this share of the traffic, however many they are. If one side has no working instance, the other gets everything."
    return {title: `Set the share of ${service}?`, yes: "Set share", text: replaced ? `${effect}\nNow, ${share_text(replaced)}` : effect,
      fields: [...present ? [] : [{name: "tag", label: "Tag, which need not have instances yet", suggestions: tags, required: true, pattern: ".*\\S.*"}],
        {name: "share", label: "Share in percent, from 0 to 100", value: present?.share ?? 10, inputmode: "numeric", required: true}, REASON]}
  },
  write: ({tag = present?.tag ?? "", share, reason}) => {
    const group = {service, tag: tag.trim()}
    const percent = share.replace(/\s*%\s*$/, "").trim()
    return {method: "PUT", path: group_path(group, {share: percent, ...reason_parameter(reason)}),
      words: ["set", ...group_words(group), `--share=${percent}%`, reason && `--reason=${reason}`]}
  }})

/** @type {(share: Override) => Promise<unknown>} */
const end_share = (share) => perform({what: `end the share of ${share.service}`, service: share.service ?? "*",
  ask: () => ({title: `End the share of ${share.service}?`, yes: "End share",
    text: `The instances with the tag ${share.tag} then get traffic by their own weights, like all others. No drain ends.`}),
  write: () => ({method: "PUT", path: group_path(share, {reset: "yes"}), words: ["set", ...group_words(share), "--reset"]})})

// Ends a drain of any kind, or a share.
/** @type {(override: Override) => Promise<unknown>} */
export function end_steering(override) {
  const {host, service, id} = override
  if (host) return undrain_host(host)
  if (service && id) return undrain(service, id)
  return "share" in override ? end_share(override) : undrain_group(override)
}

// ── alerts ──

/** @type {(service: string, duration: string, note: string) => Write} */
const silence_write = (service, duration, note) => ({method: "PUT", path: api_path(["silences", service], {duration, note}),
  words: ["silence", note && `--note=${note}`, service.startsWith("-") && "--", service, duration]})

/** @type {(silence: Silence) => string} */
const replacement_text = ({author, until_us, note}) =>
  `This replaces the silence${author && ` by ${author}`} that lasts until ${date_time_text(until_us / 1000)}${note ? `: ${note}` : "."}`

/** @type {NamedAction} */
export const silence = (service) => perform({what: `silence ${service}`, service,
  ask: async (get) => {
    /** @type {Server} */
    const {silences} = await get("/v1/server")
    const warnings = silences.filter((s) => s.service === fold(service)).map(replacement_text)
    return {title: `Silence ${service}?`, yes: "Silence",
      ...with_outlook("No alerts are sent for this service during that time. DNS responses do not change.", {warnings}),
      fields: [{name: "duration", label: "Duration, such as 30m, 2h or 7d", value: "1h", required: true}, {name: "note", label: "Note (optional)"}]}
  },
  write: ({duration, note}) => silence_write(service, duration.trim(), note)})

// Says which services a silence covers, or returns "" if it names a single one.
/** @type {(pattern: string) => string} */
export const silence_scope = (pattern) => (/^\*+$/.test(pattern) ? "all services" : /[*?]/.test(pattern) ? "all matching services" : "")

/** @type {NamedAction} */
export const end_silence = (pattern) => perform({what: `end the silence of ${pattern}`, service: pattern,
  ask: () => (silence_scope(pattern) ? {title: `End the silence of ${pattern}?`, yes: "End silence",
    text: `It ends for ${silence_scope(pattern)}, and their alerts are sent again.`} : null),
  write: () => silence_write(pattern, "0", "")})

/** @type {(alert: Alert & {service: string}) => Promise<unknown>} */
export const dismiss = ({service, id}) => perform({what: `dismiss the alert of ${service} ${id ?? ""}`.trim(), service,
  write: () => ({method: "DELETE", path: api_path(["alerts", service], id ? {id} : {}), words: ["alerts", "dismiss", service, id]})})
