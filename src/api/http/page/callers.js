// @ts-check
// The clients that have looked a service up, as in `rollcall queries --callers`.

import {$, date_time_text, number, plural} from "./dom.js"
import {model} from "./model.js"
import {h, render} from "./render.js"
import {read} from "./resources.js"
import {absence} from "./status.js"

const ROWS_MAX = 50

/** @type {(caller: Caller) => Description} */
const row = ({client, host, time_us}) => h("li", {key: client},
  h("span", {}, host && `${host} `, h("code", {}, client)), h("time", {}, date_time_text(time_us / 1000)))

/** @type {(service: string, list: Callers) => Item[]} */
function listing(service, {callers, since_us, complete}) {
  const count = callers.length > 0 ? `${plural(callers.length, "client")} looked it up` : "No client has looked it up"
  const limit = callers.length > ROWS_MAX && ` These are the latest ${number(ROWS_MAX)}.`
  const is_partial = !complete || Boolean(limit)
  return [h("p", {}, `${count}${complete ? "" : " at this node"} since ${date_time_text(since_us / 1000)}.`, limit,
    is_partial && [` For all${complete ? "" : " nodes"}, run `, h("code", {}, `rollcall queries --callers ${service}`)]),
  h("ul", {}, callers.slice(0, ROWS_MAX).map(row))]
}

/** @type {(service: string) => Item[]} */
function content(service) {
  const path = `/v1/callers/${encodeURIComponent(service)}`
  const {data, error} = read(path)
  if (error?.status === 403) return [] // the view says so already
  return [h("h2", {}, "Callers"), ...data ? listing(service, data) : [absence("the callers", path, error)]]
}

// A retired service still has callers, but a name with a dot is not in DNS. The name may come from a link, and the user
// pastes it into a shell.
export function draw() {
  const service = model.server && model.selected
  render($("callers"), service && /^\w[\w-]*$/.test(service) && content(service))
}
