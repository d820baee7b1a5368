// Hosts view: the instances of all services, grouped by address.

import {$, h, plural, setText} from "./dom.js"
import {find_instances, get} from "./net.js"

const HOSTS_MAX = 300
const POLL_MS = 2000

let drawn = "" // redrawing an unchanged list would lose the keyboard focus

function host_row([address, instances, drain]) {
  return h("li", {}, h("code", {}, address), h("span", {}, drain && h("b", {}, drain), ...instances.map((i) =>
    h("a", {href: `#/${encodeURIComponent(i.service)}`, title: i.id, "data-state": i.state},
      i.state === "passing" ? i.service : `${i.service} (${i.state})`))))
}

export async function refresh() {
  if ($("hosts").hidden || document.hidden) return
  try {
    const search = $("find-host").value.trim()
    const [{instances, is_partial}, overrides] = await Promise.all([find_instances(search), get("/v1/overrides")])
    const drains = new Map(overrides.filter((o) => o.host).map((o) => [o.host, o.reason ? `drained: ${o.reason}` : "drained"]))
    const hosts = new Map(instances.map((i) => [i.address, []]))
    for (const host of drains.keys()) if (host.includes(search)) hosts.set(host, [])
    for (const i of instances) hosts.get(i.address).push(i)
    const {compare} = new Intl.Collator("en", {numeric: true})
    const shown = [...hosts].sort(([a], [b]) => compare(a, b)).slice(0, HOSTS_MAX).map((row) => [...row, drains.get(row[0])])
    if (JSON.stringify(shown) !== drawn) $("host-list").replaceChildren(...shown.map(host_row))
    drawn = JSON.stringify(shown)
    const more = hosts.size > HOSTS_MAX ? `, ${HOSTS_MAX} shown` : ""
    setText($("host-count"), plural(hosts.size, "host") + more + (is_partial ? " (the registry is too large to load completely)" : ""))
  } catch (error) {
    setText($("host-count"), error.message)
  }
}

$("find-host").addEventListener("input", refresh)
setInterval(() => $("link").dataset.state === "passing" && refresh(), POLL_MS)
