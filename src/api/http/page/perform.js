// @ts-check
// Carries an action from the click to the write: asks for its confirmation and for a token, and shows its progress.
//
// The facts of a question are fetched again just before the write, and with the token that will write. If they have
// changed, or a wider token reveals more of them, the user must confirm again.

import {refresh} from "./connection.js"
import {count_closings, show_dialog} from "./dialog.js"
import {draw_soon, model} from "./model.js"
import {REFUSALS, failure_text, request, stored_token} from "./net.js"
import {token_dialog, use_token} from "./tokens.js"

const WRITE_SILENCE_MS = 20000 // a cluster takes some seconds to refuse a write
const NOTICE_MS = 8000

/** @type {(word: string) => string} */
const shell_word = (word) => (/^[\w.:@=%-]+$/.test(word) ? word : `'${word.replaceAll("'", "'\\''")}'`)

/** @type {(error: Failure, write: Write | null) => {text: string, command?: string}} */
function describe_failure(error, write) {
  if (!write) return {text: `${failure_text(error)} Nothing was changed.`}
  if (!error.status) return {text: `${failure_text(error)} Check whether the change was made.`}
  if (!error.message.startsWith("Permission denied: ")) return {text: error.message}
  const command = ["sudo", "rollcall", ...write.words].filter(Boolean).map(String).map(shell_word).join(" ") // the server has no tokens
  return {text: `${error.message}. To make this change, run on the server:`, command}
}

// ── progress ──

// Shows `note` until the returned function is called.
/** @type {(note: Note) => () => void} */
function show_note(note) {
  model.notes.add(note)
  draw_soon()
  return () => {
    model.notes.delete(note)
    draw_soon()
  }
}

/** @type {<T>(action: Action, work: T | Promise<T>) => Promise<T>} */
const with_progress = (action, work) => Promise.resolve(work).finally(show_note({text: `Waiting for the server to ${action.what}…`, is_progress: true}))

// ── one attempt ──

// A question must not appear over another view than that of the click, where it would seem to be about that one.
/** @type {(attempt: Attempt, dialog: Dialog, texts?: Entered) => Promise<Entered | null>} */
async function ask_user({action, n_closings}, dialog, texts = {}) {
  if (n_closings === count_closings()) return show_dialog(dialog, texts)
  if (model.server) setTimeout(show_note({text: `Did not ${action.what}: you left the view before confirming it.`}), NOTICE_MS)
  return null
}

/** @type {(question: Dialog) => string} */
const facts_of = (question) => question.facts ?? question.text

/** @type {(attempt: Attempt, question: Dialog) => Promise<boolean>} */
async function confirm(attempt, question) {
  const change = attempt.new_token ? "This token shows other consequences." : "This has changed meanwhile."
  const texts = await ask_user(attempt, {...question, error: attempt.rejection ?? (attempt.confirmed ? change : undefined)}, attempt.entered)
  if (texts) Object.assign(attempt, {entered: texts, confirmed: question, rejection: undefined})
  return Boolean(texts)
}

/** @type {(attempt: Attempt, refusal: Failure) => Promise<boolean>} */
async function replace_token(attempt, refusal) {
  const {what, service} = attempt.action
  const scope = service.replace(/[^\w-].*/s, "*") // it may come from a link, and the user pastes it into a shell
  const need = `${failure_text(refusal)} To ${what}, you need a token with the right write=${service}.`
  attempt.new_token = (await ask_user(attempt, token_dialog(need, `'read=*' 'write=${scope}'`)))?.token.trim()
  return Boolean(attempt.new_token)
}

/** @type {(attempt: Attempt) => string | null} */
const token_of = (attempt) => attempt.new_token ?? stored_token()

/** @type {(attempt: Attempt, write: Write) => Promise<any>} */
async function send(attempt, {method, path}) {
  // After signing out, a late response must not sign the user in again.
  const keep_token = () => attempt.new_token && model.server && use_token(attempt.new_token)
  try {
    const {data} = await with_progress(attempt.action, request(path, {method, token: token_of(attempt), silence_ms: WRITE_SILENCE_MS}))
    keep_token()
    return data
  } catch (thrown) {
    const {status} = /** @type {Failure} */ (thrown)
    if (status && status !== 403) keep_token()
    throw thrown
  } finally {
    refresh()
  }
}

// Resolves to whether the attempt can go on. `write` is null unless that has failed.
/** @type {(attempt: Attempt, error: Failure, write: Write | null) => Promise<boolean>} */
async function recover(attempt, error, write) {
  if (!model.server) return false // the user has signed out, and a dialog would name a service
  if (REFUSALS.has(error.message)) return replace_token(attempt, error)
  const is_text_rejected = write && error.status === 400 && attempt.confirmed?.fields && attempt.n_closings === count_closings()
  if (is_text_rejected) attempt.rejection = error.message
  else await show_dialog({title: `Cannot ${attempt.action.what}`, ...describe_failure(error, write)})
  return Boolean(is_text_rejected)
}

/** @type {(attempt: Attempt) => Promise<any>} */
async function run(attempt) {
  const {action} = attempt
  /** @type {Write | null} */
  let write = null
  try {
    if (model.connection !== "live") throw new Error() // a frozen server would carry it out at some later time
    const question = await with_progress(action, action.ask?.(async (path) => (await request(path, {token: token_of(attempt)})).data))
    if (!model.server) return null // the user has signed out meanwhile
    const is_confirmed = !question || (attempt.confirmed && !attempt.rejection && facts_of(question) === facts_of(attempt.confirmed))
    if (!is_confirmed) return await confirm(attempt, question) ? run(attempt) : null
    write = action.write(attempt.entered)
    return await send(attempt, write)
  } catch (error) {
    return await recover(attempt, /** @type {Failure} */ (error), write) ? run(attempt) : null
  }
}

// ── actions ──

/** @type {Set<string>} */
const under_way = new Set()

/** @type {Promise<unknown>} */
let latest_removal = Promise.resolve()

// Resolves to the result of the write, or to null if it is cancelled or has failed.
/** @type {(action: Action) => Promise<any>} */
export async function perform(action) {
  const key = `${action.service} ${action.what}`
  if (under_way.has(key)) return null // an impatient second click
  under_way.add(key)
  const attempt = {action, n_closings: count_closings(), entered: {}}
  // Removals wait for each other, or two could each count on the other's instances.
  const outcome = action.is_removal ? (latest_removal = latest_removal.then(() => run(attempt))) : run(attempt)
  return outcome.finally(() => under_way.delete(key))
}
