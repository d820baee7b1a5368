// @ts-check
// The types of the page. They are global, because this file is no module, and the server does not serve it.
// tests/tree/analyse checks them.
//
// /v1/openapi.json describes the objects of the API. Only the members that the typed files use are listed here.

// ── the API ──

/**
 * @typedef {object} Counts
 * @property {number} registered
 * @property {number} served
 * @property {Record<string, number>} states
 * @property {number} [silent]
 */

/** @typedef {Counts & {name: string}} Service */

/**
 * An event of the type "change", or "override", which lacks the counts and may lack the service.
 * @typedef {Counts & {revision: number, service: string, down?: boolean}} Change
 */

/**
 * @typedef {object} Instance
 * @property {string} id
 * @property {string} address a host name, or one or two addresses with a comma between them
 * @property {number} port
 * @property {string} state
 * @property {boolean} [served] missing in the list of all instances
 * @property {string | null} source
 * @property {string[]} tags
 * @property {Record<string, string>} meta
 * @property {string[]} [resolved]
 * @property {{name: string, number: number}[]} ports
 * @property {Record<string, string>} region_addresses
 * @property {{draining?: boolean}[]} [drains] `draining` marks its own; missing in the list of all instances
 */

/**
 * @typedef {object} Alert
 * @property {string} severity
 * @property {string} event
 * @property {string | null} service
 * @property {string | null} id
 * @property {string} reason
 * @property {number} age_ms
 * @property {boolean} gone
 */

/**
 * @typedef {object} Server
 * @property {boolean} tokens
 * @property {string[]} domains
 * @property {Alert[]} alerts
 * @property {number} unlisted_alerts
 */

/** @typedef {Error & {status?: number}} Failure has no status if the server has not responded */

// ── the model ──

/**
 * @typedef {object} Model
 * @property {"connecting" | "live" | "lost" | "refused"} connection
 * @property {string} failure the server's words, if any, while the connection is lost or refused
 * @property {boolean} is_streaming false while only polls bring changes
 * @property {number} confirmed_at the time at which the data was last known to be current
 * @property {Server | null} server null while there is no data
 * @property {Map<string, Service>} services by folded name
 * @property {Map<string, Alert[]>} alerts by folded service name, the critical ones first; the server's own have ""
 * @property {"overview" | "service" | "hosts"} view
 * @property {string | null} selected the service of the view, as the URL spells it
 */

/**
 * Says when a response must be requested again. The times are those of performance.now().
 * @typedef {object} Schedule
 * @property {number} fresh_until 0 once a change has outdated the response
 * @property {number} resting_until the earliest time for the next request
 */

/**
 * @typedef {object} ReadOptions
 * @property {string} [follows] the service whose changes outdate the response, or "*" for all
 * @property {number} [max_age_ms]
 * @property {boolean} [is_paused] keeps the response for a hidden view, without updating it
 */

/**
 * @typedef {object} Loaded
 * @property {any} data null until it has arrived, and when it can no longer be loaded
 * @property {Failure | null} error of the latest request
 * @property {number} requested_at when `data` was requested
 * @property {boolean} is_read a view has used it in the latest drawing
 * @property {AbortController | null} loading
 */

/** @typedef {Schedule & ReadOptions & Loaded} Resource */

// ── views and actions ──

/** @typedef {Record<string, any>} Props attributes, and `key`, `onclick` and `style` */
/** @typedef {{tag: string, props: Props, children: Content[]}} Description */
/** @typedef {Description | string | false | null | undefined} Item */
/** @typedef {Item | Item[]} Content */

/** @typedef {Record<string, string>} Entered the texts of a dialog's fields, by name */

/**
 * @typedef {object} Dialog
 * @property {string} title
 * @property {string} text
 * @property {string} [command]
 * @property {string} [error] why the previous attempt has failed
 * @property {string} [yes] the label of the button that confirms; without it, the dialog can only be closed
 * @property {Props[]} [fields] each has a label and the attributes of an input
 */

/**
 * @typedef {object} Write
 * @property {string} method
 * @property {string} path
 * @property {(string | false | null)[]} words the arguments with which rollcall does the same
 */

/**
 * @typedef {object} Action
 * @property {string} what completes "Cannot …"
 * @property {string} service the name or pattern for which it needs the right to write
 * @property {() => Dialog | null | Promise<Dialog | null>} [ask] what the user must confirm, by the present facts
 * @property {(entered: Entered) => Write} write
 */

/** @typedef {(service: string, id: string) => Promise<unknown>} InstanceAction */
/** @typedef {(subject: string) => Promise<unknown>} NamedAction of a host, service or pattern */
