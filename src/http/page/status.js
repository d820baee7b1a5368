// Server state that produces no events and is therefore polled: readiness, cluster nodes and silences.

import {$, duration, fold, h, plural, setText} from "./dom.js"
import {get} from "./net.js"

const POLL_MS = 3000

let server = null
let selected = null

function covers(pattern, service) {
  const source = fold(pattern).replace(/[^\w*?-]/g, "\\$&").replaceAll("?", ".").replace(/\*+/g, ".*")
  return new RegExp(`^${source}$`).test(fold(service))
}

function silence_line({service, remaining_ms, note}) {
  const left = duration(remaining_ms)
  return h("li", {}, `Alerts for ${service} are silenced for ${left}${note ? `: ${note}` : "."}`)
}

const NODE_STATES = {live: "passing", leaving: "warning"}

function draw() {
  if (!server) return
  setText($("node"), `${server.node}${server.not_ready_reason ? `: ${server.not_ready_reason}` : ""}`)
  const nodes = [...server.nodes].sort((a, b) => a.name.localeCompare(b.name))
  const live = nodes.filter(({state}) => state === "live").length
  $("cluster").hidden = nodes.length === 0 || Boolean(selected)
  $("cluster").replaceChildren(
    h("h2", {}, `Cluster: ${live} of ${plural(nodes.length, "node")} live`),
    h("p", {}, server.not_ready_reason ? `This node is not ready: ${server.not_ready_reason}` : ""),
    h("ul", {}, ...nodes.map(({name, state}) =>
      h("li", {class: "state", "data-state": NODE_STATES[state] ?? "critical"}, `${name} ${state}`))),
    ...nodes.filter(({differs_from}) => differs_from).map(({name, differs_from, differences}) =>
      h("p", {}, `Node ${name} differs from node ${differs_from} in ${differences.join(", ")}.`)))
  $("silences").replaceChildren(...server.silences.filter((s) => !selected || covers(s.service, selected)).map(silence_line))
}

export async function refresh() {
  server = await get("/v1/server")
  draw()
  return server
}

export function select(name) {
  selected = name
  draw()
}

// The header already reports connection errors.
setInterval(() => !document.hidden && $("link").dataset.state === "passing" && refresh().catch(() => {}), POLL_MS)
