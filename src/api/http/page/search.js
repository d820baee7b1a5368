// @ts-check
// What the search fields find.

import {fold} from "./dom.js"

/** @type {(i: Instance) => string[]} */
export const endpoints = (i) => i.address.split(",").map((a) => `${a.includes(":") ? `[${a}]` : a}:${i.port}`)

/** @type {(i: Instance) => string[]} */
export const meta_pairs = (i) => Object.entries(i.meta).map(([key, value]) => `${key}=${value}`)

// Returns the folded text by which an instance is found, apart from its main addresses.
/** @type {(i: Instance) => string} */
export const description_key = (i) => fold([i.id, i.source, ...i.tags, ...meta_pairs(i),
  ...Object.values(i.region_addresses), ...i.ports.map((p) => `${p.name}:${p.number}`)].join("\n"))

/** @type {(i: Instance, service: string) => string} */
export const instance_key = (i, service) => fold([service, ...endpoints(i), ...i.resolved ?? [], description_key(i)].join("\n"))

// Returns a pattern that does not match inside a longer address, or null if `text` is not a whole one.
/** @type {(text: string) => RegExp | null} */
function address_pattern(text) {
  if (/^\d+(\.\d+){3}(:\d+)?$/.test(text)) return new RegExp(`(^|[^\\d.])${text.replaceAll(".", "\\.")}(?!\\d)`)
  if (!/^[\da-f:]*[\da-f]$/.test(text)) return null // fd00:: is meant as a prefix
  try {
    const canonical = new URL(`http://[${text}]`).hostname.slice(1, -1)
    return new RegExp(`(^|[^\\da-f:])${canonical}(?![\\da-f:])`)
  } catch {
    return null
  }
}

// The resulting function takes a folded text, which must have each of the words.
/** @type {(typed: string) => (key: string) => boolean} */
export function matcher(typed) {
  /** @type {string[]} */
  const texts = fold(typed).trim().split(/\s+/)
  const words = texts.map((text) => ({text, pattern: address_pattern(text)}))
  return (key) => words.every(({text, pattern}) => (pattern ? pattern.test(key) : key.includes(text)))
}

// Returns the folded labels of a DNS name or URL that precede a domain, which the user may still be typing.
/** @type {(typed: string, domains: string[]) => string[]} */
export function named_services(typed, domains) {
  const name = fold(typed.trim()).replace(/^\w+:\/\/|[:/].*/g, "").replace(/^-([^.]+)\.-(tcp|udp)\./, "$&$1.") // _web._tcp
  return [...name.matchAll(/([^.]+)\.(?=(.*))/g)].filter((m) => domains.some((d) => `${fold(d)}.`.startsWith(m[2]))).map((m) => m[1])
}
