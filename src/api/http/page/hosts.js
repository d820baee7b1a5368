// Hosts view: the instances of all services, grouped by address and by agent, and the drain of a host.

import {$, duration, fold, h, plural, service_link, setText, show_dialog} from "./dom.js"
import {act, find_instances, get} from "./net.js"

const ROWS_MAX = 300
const POLL_MS = 2000
const REPORTS_MAX_AGE_MS = 10000 // a fleet has thousands

const {compare} = new Intl.Collator("en", {numeric: true})
const drawn = new Map() // by list; redrawing an unchanged list would lose the keyboard focus

// ── actions ──

const host_path = (address) => `/v1/hosts/${encodeURIComponent(address)}`

async function drain(address) {
  const entered = await show_dialog({
    title: `Drain ${address}?`, yes: "Drain", fields: [{name: "reason", label: "Reason (optional)"}],
    text: "All instances with this address, including future ones, are excluded from DNS responses until you undrain the host."})
  if (!entered) return
  const reason = entered.reason ? `&reason=${encodeURIComponent(entered.reason)}` : ""
  const result = await act(`drain ${address}`, "*", "PUT", `${host_path(address)}?drain=yes${reason}`,
    ["drain", "--host", address, entered.reason && `--reason=${entered.reason}`])
  if (result) setText($("host-notice"), `${address} is drained. Cached responses expire within ${duration(result.safe_s * 1000)}.`)
  refresh()
}

async function undrain(address) {
  const result = await act(`undrain ${address}`, "*", "PUT", `${host_path(address)}?drain=no`, ["drain", "--off", "--host", address])
  if (result) setText($("host-notice"), "")
  refresh()
}

// ── rendering ──

// An agent ends each ID with its own hash, and sets a source such as "container web1 on app1". See rollcall-agent(8).
// Returns null for an instance that another client has registered.
function agent_of(i) {
  const source = i.source.match(/^(?:stopping )?((?:container|file) .+) on (\S+)$/)
  const hash = i.id.match(/-(\w{8})$/)
  return source && hash && {origin: source[1], name: source[2], hash: hash[1]}
}

function instance_link(i, note) {
  const notes = [note, i.state !== "passing" && i.state].filter(Boolean).join(", ")
  return service_link(i.service, {title: `${i.id} ${i.source}`.trim(), "data-state": i.state}, notes && ` (${notes})`)
}

function host_row({name, instances, drained}) {
  const [verb, action] = drained ? ["Undrain", undrain] : ["Drain", drain]
  return h("li", {}, h("code", {}, name), h("span", {}, drained && h("b", {}, drained), ...instances.map((i) => instance_link(i))),
    h("button", {type: "button", "aria-label": `${verb} ${name}`, onclick: () => action(name)}, verb))
}

function report_notes({address, version, resolver, resolver_fault, name_holder, invalid_file}) {
  const facts = [address, `version ${version ?? "unknown"}`, `resolver ${resolver}`].join(", ")
  const problems = [resolver_fault, name_holder && `${name_holder} has the same name`, invalid_file && "a file is invalid"].filter(Boolean)
  return [h("small", {}, facts), ...problems.map((text) => h("b", {}, text))]
}

function agent_row({name, instances, report}) {
  return h("li", {}, h("code", {}, name), h("span", {}, ...(report ? report_notes(report) : []), ...instances.map((i) => instance_link(i, agent_of(i).origin))))
}

// Returns the group with this key, which is created if necessary.
function group(groups, key, name) {
  if (!groups.has(key)) groups.set(key, {name, instances: []})
  return groups.get(key)
}

// Shows the first groups in the order of their names, and returns a text that counts them.
function draw_list(list, groups, row, noun) {
  const shown = [...groups.values()].sort((a, b) => compare(a.name, b.name)).slice(0, ROWS_MAX)
  if (JSON.stringify(shown) !== drawn.get(list)) list.replaceChildren(...shown.map(row))
  drawn.set(list, JSON.stringify(shown))
  return plural(groups.size, noun) + (groups.size > ROWS_MAX ? `, ${ROWS_MAX} shown` : "")
}

let reports = {list: [], until: 0}

async function get_reports() {
  if (performance.now() >= reports.until) reports = {list: await get("/v1/hosts"), until: performance.now() + REPORTS_MAX_AGE_MS}
  return reports.list
}

export async function refresh() {
  if ($("hosts").hidden || document.hidden) return
  try {
    const search = $("find-host").value.trim()
    const [{instances, is_partial}, overrides, reported] = await Promise.all([find_instances(search), get("/v1/overrides"), get_reports()])
    const hosts = new Map()
    const agents = new Map()
    for (const i of instances) {
      const agent = agent_of(i)
      group(hosts, fold(i.address), i.address).instances.push(i)
      if (agent) group(agents, agent.hash, agent.name).instances.push(i)
    }
    for (const report of reported) {
      const is_found = agents.has(report.agent) || [report.name, report.address].some((text) => fold(text).includes(fold(search)))
      if (is_found) group(agents, report.agent, report.name).report = report
    }
    for (const {host, reason} of overrides) {
      const is_found = host && (hosts.has(host) || host.includes(fold(search)))
      if (is_found) group(hosts, host, host).drained = reason ? `drained: ${reason}` : "drained"
    }
    const caveat = is_partial ? " (the registry is too large to load completely)" : ""
    setText($("host-count"), draw_list($("host-list"), hosts, host_row, "host") + caveat)
    setText($("agent-count"), draw_list($("agent-list"), agents, agent_row, "agent"))
    $("agents").hidden = agents.size === 0
  } catch (error) {
    setText($("host-count"), error.message)
  }
}

$("find-host").addEventListener("input", refresh)
setInterval(() => $("link").dataset.state === "passing" && refresh(), POLL_MS)
