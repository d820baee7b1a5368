// Hosts view: the instances of all services, grouped by host and by agent.

import {drain_host, undrain_host} from "./actions.js"
import {$, compare, fold, instance_path, memoize, plural, service_url, time_text, with_origin} from "./dom.js"
import {draw as draw_page, model} from "./model.js"
import {h, render} from "./render.js"
import {read} from "./resources.js"
import {description_key, matcher} from "./search.js"
import {absence, action_button} from "./status.js"

const ROWS_MAX = 300
const LINKS_MAX = 50 // in a row

let own_drain = null // the latest one, for as long as it lasts: only its response tells when the host may stop

async function drain(host) {
  const result = await drain_host(host)
  if (result) own_drain = {host, at: performance.now(), safe_at: Date.now() + result.safe_s * 1000}
}

// An agent ends each ID with its own hash, and sets a source such as "container web1 on app1". See rollcall-agent(8).
// Returns null for an instance that another client has registered.
function agent_of(i) {
  const source = i.source?.match(/^(?:stopping )?((?:container|file) .+) on (\S+)$/)
  const hash = i.id.match(/-(\w{8})$/)
  return source && hash && {origin: source[1], name: source[2], hash: hash[1]}
}

// Of very many instances, those that are not passing are shown first.
function instance_links(instances, note_of = () => "") {
  const rank = (i) => Number(instances.length > LINKS_MAX && i.state === "passing")
  const shown = [...instances].sort((a, b) => rank(a) - rank(b) || compare(a.service, b.service) || compare(a.id, b.id)).slice(0, LINKS_MAX)
  const links = shown.map((i) => {
    const is_doubted = i.state === "passing" && i.grade !== "up"
    const notes = [note_of(i), is_doubted ? i.grade.replace("_", " ") : i.state !== "passing" && i.state].filter(Boolean).join(", ")
    return h("a", {key: `${i.service}/${i.id}`, href: service_url(i.service), title: `${i.id} ${i.source ?? ""}`.trim(), "data-state": is_doubted ? "warning" : i.state},
      i.service + (notes && ` (${notes})`))
  })
  return [...links, instances.length > LINKS_MAX && h("small", {}, `and ${plural(instances.length - LINKS_MAX, "more instance")}`)]
}

function host_row({key, name, instances, drains, report}) {
  const drained = drains?.length > 0
  const texts = new Set(drains?.map((d) => with_origin("drained", d)))
  return h("li", {key}, h("code", {}, name),
    h("span", {}, report && report.name !== name && h("small", {}, report.name), [...texts].map((text) => h("b", {}, text)), instance_links(instances)),
    drained ? action_button("Undrain", `Undrain ${name}`, () => undrain_host(name)) : action_button("Drain", `Drain ${name}`, () => drain(name)))
}

function report_notes({address, version, resolver, resolver_fault, name_holder, invalid_file, silent_since_us, skipped}) {
  const facts = [address, `version ${version ?? "unknown"}`, `resolver ${resolver}`].join(", ")
  const problems = [silent_since_us && `silent since ${time_text(silent_since_us / 1000)}`, resolver_fault,
    name_holder && `${name_holder} has the same name`,
    invalid_file && (skipped.length > 0 ? "a file or a label is invalid" : "a file is invalid"),
    ...skipped.map(({container, reason}) => `skips ${container}: ${reason}`)].filter(Boolean)
  return [h("small", {}, facts), ...problems.map((text) => h("b", {}, text))]
}

function agent_row({key, name, instances, report}) {
  return h("li", {key}, h("code", {}, name), h("span", {}, report && report_notes(report), instance_links(instances, (i) => agent_of(i).origin)))
}

function group(groups, key, name) {
  if (!groups.has(key)) groups.set(key, {key, name, instances: []})
  return groups.get(key)
}

function listed(groups, row, noun) {
  const rows = [...groups.values()].sort((a, b) => compare(a.name, b.name) || compare(a.key, b.key)).slice(0, ROWS_MAX).map(row)
  return {rows, count: plural(groups.size, noun) + (groups.size > ROWS_MAX ? `, ${ROWS_MAX} shown` : "")}
}

const is_loopback = (address) => /^(127\.|::1$)/.test(address)

// Returns the name under which an agent's host is drained. A loopback address would miss the host's other addresses.
const host_of = (report) => (is_loopback(report.address) ? report.name : report.address)

// Every host has the loopback addresses, so the server must say whose instances are meant. Returns the names to look up:
// those of the hosts that have no other address, and in a cluster the addresses, whose instances name their node.
const unclear_hosts = memoize((instances, reports, is_cluster) => [...new Set([
  ...reports.filter((r) => is_loopback(r.address)).map(host_of),
  ...instances.filter((i) => is_cluster && !i.host_address && is_loopback(i.address)).map((i) => i.address.split(",")[0])])])

// Returns the host of each instance that those look-ups have placed.
function place(reports, names, listings) {
  const places = new Map()
  names.forEach((name, k) => {
    for (const i of listings[k] ?? []) {
      const is_on_node = i.node && (i.bound || !i.client)
      const report = is_on_node && reports.find((r) => r.client === i.node)
      if (!is_loopback(name)) places.set(instance_path(i), name)
      else if (is_on_node) places.set(instance_path(i), report ? host_of(report) : i.node)
    }
  })
  return places
}

const build = memoize((typed, instances, overrides, reports, names, ...listings) => {
  const matches = matcher(typed)
  const places = place(reports, names, listings)
  const by_agent = new Map(reports.map((r) => [r.agent, host_of(r)]))
  const by_address = new Map(reports.map((r) => [r.address, host_of(r)]))
  const host_at = (address) => by_address.get(address) ?? address
  const hosts = new Map()
  const agents = new Map()
  for (const i of instances) {
    const own = agent_of(i)
    const host = i.host_address ? by_agent.get(own?.hash) ?? host_at(i.host_address) : places.get(instance_path(i))
    const description = typed && [fold(i.service), fold(host ?? ""), description_key(i)].join("\n")
    const found = i.address.split(",").filter((a) => !typed || [a, ...i.resolved ?? []].some((text) => matches(`${description}\n${fold(`${text} ${text}:${i.port}`)}`)))
    if (found.length === 0) continue
    for (const name of host ? [host] : found) group(hosts, fold(name), name).instances.push(i)
    if (own) group(agents, own.hash, own.name).instances.push(i)
  }

  const drained = new Set()
  function add_drain(name, drain, is_found) {
    drained.add(fold(name))
    if (is_found || hosts.has(fold(name))) (group(hosts, fold(name), name).drains ??= []).push(drain)
  }
  for (const report of reports) {
    const is_found = matches(fold(`${report.name} ${report.address}`))
    for (const drain of report.drains) add_drain(host_of(report), drain, is_found)
    if (hosts.has(fold(host_of(report)))) hosts.get(fold(host_of(report))).report = report
    if (is_found || agents.has(report.agent)) group(agents, report.agent, report.name).report = report
  }
  const reported = new Set(reports.flatMap((r) => r.drains).map((d) => d.host))
  // A narrow token gets no report of another token's host, whose own drain is stored as TOKEN@ADDRESS.
  const unreported = new Set(instances.map((i) => i.host_address).filter((address) => !by_address.has(address)))
  const drained_host = (key) => (unreported.has(key.split("@").pop()) ? key.split("@").pop() : host_at(key))
  for (const o of overrides) if (o.host && !reported.has(o.host)) add_drain(drained_host(o.host), o, matches(fold(o.host)))
  return {hosts: listed(hosts, host_row, "host"), agents: listed(agents, agent_row, "agent"), drained}
})

export function reset() {
  own_drain = null
}

export function draw() {
  const is_shown = model.view === "hosts" && model.server
  const needed = is_shown ? [read("/v1/instances", {follows: "*"}), read("/v1/overrides"), read("/v1/hosts")] : []
  const [instances, overrides, reports] = needed.map((r) => r.data)
  const names = instances && reports ? unclear_hosts(instances, reports, model.server.nodes.length > 0) : []
  const listings = names.map((name) => read(`/v1/host-instances/${encodeURIComponent(name)}`, {follows: "*"}))
  const missing = needed.find((r) => !r.data) ?? listings.find((r) => !r.data && !r.error)
  const {hosts, agents, drained} = is_shown && !missing
    ? build($("find-host").value.trim(), instances, overrides, reports, names, ...listings.map((r) => r.data)) : {}
  render($("host-count"), hosts?.count, missing && absence("the hosts", "/v1/hosts", missing.error))
  render($("host-list"), hosts?.rows)
  render($("agent-count"), agents?.count)
  render($("agent-list"), agents?.rows)
  $("agents").hidden = !agents?.rows.length

  const is_drained = own_drain && drained?.has(fold(own_drain.host))
  if (!is_drained && needed.every((r) => r.requested_at > own_drain?.at)) own_drain = null
  render($("host-notice"), is_drained && `${own_drain.host} is drained. Cached responses expire by ${time_text(own_drain.safe_at)}.`)
}

$("find-host").addEventListener("input", () => draw_page())
