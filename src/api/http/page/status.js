// The header, the nodes of a cluster, the notes on actions, and the rows of alerts and silences.

import {dismiss, end_silence, silence_scope} from "./actions.js"
import {$, compare, duration, fold, number, plural} from "./dom.js"
import {is_unpublished, model} from "./model.js"
import {REFUSALS, failure_text, stored_token} from "./net.js"
import {h, render} from "./render.js"
import {sign_in, sign_out} from "./tokens.js"

export const action_button = (text, label, onclick, disabled = false) =>
  h("button", {class: "action", "aria-label": label, onclick, disabled}, text)

export const sign_in_button = (path) => h("button", {class: "strong", onclick: () => sign_in(path)}, "Sign in")

// Takes the place of a response that the model lacks.
export function absence(subject, path, error) {
  if (!error && model.connection === "live") return h("span", {class: "dim"}, "Loading…")
  return h("span", {class: "failure", role: "status"}, `Cannot load ${subject}. ${failure_text(error)} `, REFUSALS.has(error?.message) && sign_in_button(path))
}

export function alert_text({event, id, reason, age_ms}) {
  return `${id ? `${id} ` : ""}${event.replace("_", " ")} for ${duration(age_ms)}${reason ? `: ${reason}` : ""}`
}

export function alert_row(alert) {
  const {severity, service, id, gone} = alert
  const subject = [service, id].filter(Boolean).join(" ")
  return h("li", {key: subject, "data-state": severity}, h("span", {class: "badge"}, severity), h("p", {}, alert_text(alert)),
    gone && action_button("Dismiss", `Dismiss alert of ${subject}`, () => dismiss(alert)))
}

function covers(pattern, service) {
  const source = fold(pattern).replace(/[^\w*?-]/g, "\\$&").replaceAll("?", ".").replace(/\*+/g, ".*")
  return new RegExp(`^${source}$`).test(fold(service))
}

function silence_row({service, remaining_ms, note, saved}) {
  const scope = silence_scope(service)
  const text = scope ? `End silence for ${scope}` : "End silence"
  return h("li", {key: service},
    h("span", {}, `Alerts for ${service} are silenced for ${duration(remaining_ms)}${saved ? "" : " on this node only (not saved)"}${note ? `: ${note}` : "."}`),
    action_button(text, scope ? `${text}: ${service}` : `${text} of ${service}`, () => end_silence(service)))
}

const NODE_STATES = {live: "passing", leaving: "warning"}

function cluster_content({nodes: unsorted, not_ready_reason}) {
  const nodes = [...unsorted].sort((a, b) => compare(a.name, b.name))
  const live = nodes.filter(({state}) => state === "live").length
  return nodes.length > 0 && [
    h("h2", {}, `Cluster: ${live} of ${plural(nodes.length, "node")} live`),
    not_ready_reason && h("p", {}, `This node is not ready: ${not_ready_reason}`),
    h("ul", {}, nodes.map(({name, state}) => h("li", {class: "state", "data-state": NODE_STATES[state] ?? "critical"}, `${name} ${state}`))),
    ...nodes.filter(({differs_from}) => differs_from).map(({name, differs_from, differences}) =>
      h("p", {}, `Node ${name} differs from node ${differs_from} in ${differences.join(", ")}.`))]
}

const LINK_TEXTS = {connecting: "connecting", live: "live", lost: "no response", refused: "not signed in"}

function totals_text() {
  let registered = 0
  let served = 0
  for (const s of model.services.values()) {
    registered += s.registered
    served += is_unpublished(s) ? 0 : s.served
  }
  return `${plural(model.services.size, "service")}, ${number(served)} of ${plural(registered, "instance")} served`
}

export function draw() {
  const {server, selected, connection} = model
  render($("node"), server && [server.node, server.not_ready_reason].filter(Boolean).join(": "))
  render($("totals"), server && totals_text())
  render($("link"), connection === "refused" && !REFUSALS.has(model.failure) ? "refused" : LINK_TEXTS[connection])
  render($("account"), server?.tokens && (stored_token() ? h("button", {onclick: sign_out}, "Sign out") : sign_in_button()))
  render($("silences"), server?.silences.filter((s) => !selected || covers(s.service, selected)).sort((a, b) => compare(a.service, b.service)).map(silence_row))
  render($("notes"), [...model.notes].map(({text, is_progress}) => h("p", {key: text, class: is_progress && "progress"}, text)))
  render($("cluster"), server && !selected && cluster_content(server))
}
