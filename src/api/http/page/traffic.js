// @ts-check
// The traffic of a service: its share and drains, one bar for its groups, and the heading of each group.

import {drain_group, drain_some_tag, end_steering, set_share} from "./actions.js"
import {compare, drain_text, fold, memoize, number, percent_text, plural, selection_text, share_text} from "./dom.js"
import {h} from "./render.js"
import {action_button} from "./status.js"

const TARGETS_MAX = 4 // regions in a line on spillover
const SUGGESTIONS_MAX = 50
const VISIBLE_PPM = 500 // a smaller part of the bar has no pixel
const N_COLORS = 4 // as in style.css

// ── groups ──

// The server makes a single group of a service that has neither a share nor regions.
/** @type {(service: ServiceDetail) => boolean} */
const is_grouped = ({share, groups}) => Boolean(share) || groups.some((group) => group.region !== null)

/** @type {(service: ServiceDetail, group: TrafficGroup) => string} */
function group_title({share, groups}, {region, tagged}) {
  const side = share && (tagged ? share.tag : "others")
  const place = groups[0].region !== null && (region ?? "no region") // those without one come last
  return [side, place].filter(Boolean).join(", ")
}

/** @type {(group: TrafficGroup) => string} */
export const group_key = ({region, tagged}) => `${tagged} ${region ?? ""}`

// The color tells the regions apart, and a pattern marks the tag.
/** @type {(service: ServiceDetail) => (group: TrafficGroup) => Props} */
const styles_of = memoize((/** @type {ServiceDetail} */ {groups}) => {
  const colors = new Map([...new Set(groups.map((group) => group.region))].map((region, k) => [region, String(k % N_COLORS)]))
  return (/** @type {TrafficGroup} */ group) => ({"data-color": colors.get(group.region), "data-tagged": group.tagged})
})

/** @type {(service: ServiceDetail) => Item} */
function bar(service) {
  const parts = service.groups.filter((group) => group.share_ppm >= VISIBLE_PPM)
  /** @type {(group: TrafficGroup) => string} */
  const label = (group) => `${group_title(service, group)}: ${percent_text(group.share_ppm)}`
  return h("div", {class: "bar", role: "img", "aria-label": parts.map(label).join("; ") || "No traffic"},
    parts.map((group) => h("span", {key: group_key(group), title: label(group), style: `flex-grow: ${group.share_ppm}`, ...styles_of(service)(group)},
      h("b", {}, percent_text(group.share_ppm)))))
}

/** @type {(service: ServiceDetail, selection: {tag: string} | {region: string}) => Item} */
function drain_button({name, drains}, selection) {
  const subject = selection_text(selection)
  const present = drains.find((drain) => selection_text(drain) === subject)
  const text = `${present ? "Undrain" : "Drain"} ${subject}`
  return action_button(text, text, () => (present ? end_steering(present) : drain_group({service: name, ...selection})))
}

/** @type {(service: ServiceDetail, group: TrafficGroup) => Item} */
export function group_heading(service, group) {
  const {region, tagged, served, registered, share_ppm} = group
  const tag = tagged && service.share?.tag
  return is_grouped(service) && h("div", {class: "group-title"},
    h("h3", {}, h("i", styles_of(service)(group)), group_title(service, group)),
    h("p", {}, h("b", {}, percent_text(share_ppm)), ` on ${number(served)} of ${plural(registered, "instance")}`),
    h("span", {class: "actions"}, tag && drain_button(service, {tag}), region && drain_button(service, {region})))
}

// ── shares, drains and spillover ──

// Returns the tags that can be steered. One from a check moves between the instances.
/** @type {(service: ServiceDetail) => string[]} */
const registered_tags = memoize((/** @type {ServiceDetail} */ {instances}) =>
  [...new Set(instances.flatMap((i) => i.tags.filter((tag) => !i.check_tags?.includes(tag))))].sort(compare).slice(0, SUGGESTIONS_MAX))

/** @type {(effect: ShareEffect, tag?: string) => Description} */
function effect_line({region, share, tagged, others, overloaded}, tag) {
  const text = tagged + others === 0 ? "no instance is served"
    : `${tag} gets ${share} % on ${plural(tagged, "instance")}, and ${100 - share} % goes to ${plural(others, "other")}`
  const warning = overloaded && ` This overloads ${overloaded === "tagged" ? tag : "the others"}.`
  return h("p", {}, `${region ? `In ${region}` : "Now"}, ${text}.`, warning && h("b", {}, warning))
}

/** @type {(service: ServiceDetail, share: Override) => Description} */
const share_row = ({name}, share) => h("li", {key: "share"},
  h("div", {}, h("p", {}, share_text(share)), share.effects?.map((effect) => effect_line(effect, share.tag))),
  h("span", {class: "actions"}, action_button("Change share", `Change share of ${name}`, () => set_share(name, [], share)),
    action_button("End share", `End share of ${name}`, () => end_steering(share))))

// A drain is listed here even if it covers no instance, because it will take those that register later.
/** @type {(drain: Override) => Description} */
const drain_row = (drain) => h("li", {key: selection_text(drain)}, h("p", {}, drain_text(drain)),
  action_button("Undrain", `Undrain ${selection_text(drain)}`, () => end_steering(drain)))

// Returns null if all the traffic of the region stays there.
/** @type {(routing: Region) => Item} */
function spillover_line({region, served, expected, answered_by: by}) {
  const all = Object.keys(by).sort((a, b) => by[b] - by[a])
  if (expected === 0 || !all.some((r) => r !== region)) return null
  const names = all.slice(0, TARGETS_MAX).map((r) => `${r} ${by[r]} %`)
  if (all.length > TARGETS_MAX) names.push(`${all.length - TARGETS_MAX} more`)
  return h("p", {}, `Region ${region} is at ${Math.round((100 * served) / expected)} % capacity. Traffic is sent to ${names.join(", ")}.`)
}

/** @type {(service: ServiceDetail) => Item[]} */
export function traffic_content(service) {
  const {share, regions, groups} = service
  const drains = [...service.drains].sort((a, b) => compare(selection_text(a), selection_text(b)))
  const is_routed_by_region = regions.some(({region}) => groups.some((group) => group.region === fold(region)))
  return [is_grouped(service) && groups.length > 0 && bar(service),
    is_routed_by_region && h("p", {class: "caption"}, "These are the shares for clients outside all regions. The others prefer their own region."),
    h("ul", {class: "steering"}, drains.map(drain_row), share && share_row(service, share)),
    h("div", {class: "spillover"}, regions.map(spillover_line))]
}

/** @type {(service: ServiceDetail) => Item[]} */
export function traffic_buttons(service) {
  const {name, share} = service
  const tags = registered_tags(service)
  return [!share && action_button("Set a share", `Set a share of ${name}`, () => set_share(name, tags)),
    tags.length > 0 && action_button("Drain a tag", `Drain a tag of ${name}`, () => drain_some_tag(name, tags))]
}
