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
 * @property {boolean} [hidden]
 */

/** @typedef {Counts & {name: string, withheld?: boolean}} Service */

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
 * @property {string[]} [check_tags]
 * @property {Record<string, string>} meta
 * @property {string[]} [resolved]
 * @property {{name: string, number: number}[]} ports
 * @property {Record<string, string>} region_addresses
 * @property {Override[]} [drains] missing in the list of all instances
 */

/**
 * @typedef {object} Override
 * @property {string} [service]
 * @property {string} [id]
 * @property {string} [host]
 * @property {string} [tag]
 * @property {string} [region]
 * @property {boolean} [draining] marks the drain of a single instance
 * @property {number} [share]
 * @property {ShareEffect[]} [effects] the first is for the clients outside all regions
 * @property {string} [author]
 * @property {number} [time_us]
 * @property {string} [reason]
 */

/** @typedef {{region: string | null, share: number, tagged: number, others: number, overloaded?: string}} ShareEffect */
/** @typedef {{region: string, served: number, expected: number, answered_by: Record<string, number>}} Region */
/** @typedef {{region: string | null, tagged: boolean, registered: number, served: number, share_ppm: number}} TrafficGroup */
/** @typedef {Service & {instances: Instance[], share?: Override, drains: Override[], regions: Region[], groups: TrafficGroup[]}} ServiceDetail */
/** @typedef {{complete: boolean, names: {name: string, up: number, text: string}[]}} Forecast */
/** @typedef {{client: string, host?: string, time_us: number}} Caller */
/** @typedef {{since_us: number, complete: boolean, callers: Caller[]}} Callers */
/** @typedef {{service: string, until_us: number, author: string, note: string}} Silence */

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
 * @property {number} time_us
 * @property {string[]} domains
 * @property {Silence[]} silences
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
 * @property {Set<Note>} notes
 */

/** @typedef {{text: string, is_progress?: boolean}} Note a line on an action, which is shown in every view */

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
 * @property {string} [facts] the part of the text whose change voids a confirmation, if that is not all of it
 * @property {string} [command]
 * @property {string} [error] why the previous attempt has failed
 * @property {string} [yes] the label of the button that confirms; without it, the dialog can only be closed
 * @property {Props[]} [fields] each has a label, the attributes of an input, and optionally `suggestions`
 */

/**
 * @typedef {object} Write
 * @property {string} method
 * @property {string} path
 * @property {(string | false | null | undefined)[]} words the arguments with which rollcall does the same
 */

/**
 * @typedef {object} Action
 * @property {string} what completes "Cannot …"
 * @property {string} service the name or pattern for which it needs the right to write
 * @property {boolean} [is_removal] it takes instances out of DNS
 * @property {(get: Get) => Dialog | null | Promise<Dialog | null>} [ask] what the user must confirm, by the present facts
 * @property {(entered: Entered) => Write} write
 */

/** @typedef {(path: string) => Promise<any>} Get reads from the API with the token that will write */

/**
 * An action on its way.
 * @typedef {object} Attempt
 * @property {Action} action
 * @property {number} n_closings the result of count_closings() at the click
 * @property {Entered} entered
 * @property {Dialog} [confirmed]
 * @property {string} [rejection] the server's objection to a text that was entered
 * @property {string} [new_token] one that the user has entered for this action
 */

/** @typedef {(service: string, id: string) => Promise<unknown>} InstanceAction */
/** @typedef {(subject: string) => Promise<unknown>} NamedAction of a host, service or pattern */
