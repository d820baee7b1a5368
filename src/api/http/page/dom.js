// Access to elements, and the formatting of names, numbers and times.

export const $ = (id) => /** @type {HTMLElement} */ (document.getElementById(id))

export const fold = (name) => name.toLowerCase().replaceAll("_", "-")
export const number = (n) => n.toLocaleString("en")
export const plural = (n, word) => `${number(n)} ${word}${n === 1 ? "" : "s"}`
export const percent_text = (ppm) => `${Number((ppm / 10000).toPrecision(3))} %`

// 75000 -> "1 min 15 s"
export function duration(ms) {
  const s = Math.max(0, Math.ceil(ms / 1000))
  if (s < 60) return `${s} s`
  if (s < 3600) return `${Math.floor(s / 60)} min ${s % 60} s`
  if (s < 86400) return `${Math.floor(s / 3600)} h ${Math.floor((s % 3600) / 60)} min`
  return `${Math.floor(s / 86400)} d ${Math.floor((s % 86400) / 3600)} h`
}

// Returns the time of day, or the date if that is not today.
export function time_text(ms) {
  const time = new Date(ms)
  if (time.toDateString() === new Date().toDateString()) return time.toLocaleTimeString("en-GB")
  return time.toLocaleDateString("en-GB", {day: "numeric", month: "short"})
}

// Returns the time of day, after the date if that is not today.
export function date_time_text(ms) {
  const time = new Date(ms).toLocaleTimeString("en-GB")
  const day = time_text(ms)
  return day === time ? time : `${day} ${time}`
}

// Names what a drain or a share selects, as in "tag canary". Returns "" for the drain of a single instance.
export const selection_text = (o) => ["host", "tag", "region"].filter((kind) => kind in o).map((kind) => `${kind} ${o[kind]}`).join()

// Appends the author, the time and the reason of a drain or a share.
export function with_origin(text, {author, time_us, reason}) {
  const origin = [author && `by ${author}`, time_us && time_text(time_us / 1000)].filter(Boolean).join(", ")
  return text + (origin && ` (${origin})`) + (reason ? `: ${reason}` : "")
}

export function drain_text(drain) {
  const scope = drain.region && !drain.service ? " for all services" : ""
  return with_origin(`${selection_text(drain)} drained${scope}`.trim(), drain)
}

export const share_text = (share) => with_origin(`tag ${share.tag} has a share of ${share.share} %`, share)

export const instance_path = (i) => fold(`${i.service}/${i.id}`)
export const service_url = (name) => `#/${encodeURIComponent(name)}`
export const {compare} = new Intl.Collator("en", {numeric: true})

// Returns a function that calls `compute` only if its arguments differ from those of the previous call.
export function memoize(compute) {
  let previous = null
  let result
  return (...args) => {
    if (!previous || args.some((arg, i) => arg !== previous[i])) result = compute(...args)
    previous = args
    return result
  }
}
