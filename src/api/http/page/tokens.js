// @ts-check
// Signing in and out.

import {forget, reconnect} from "./connection.js"
import {show_dialog} from "./dialog.js"
import {draw, model} from "./model.js"
import {REFUSALS, failure_text, request, store_token, stored_token} from "./net.js"

// Call it only for a token that the server has accepted, so that a typing error does not lock the user out.
/** @param {string} token */
export function use_token(token) {
  if (token === stored_token()) return
  store_token(token)
  model.failure = ""
  reconnect()
}

// The data goes at once, because the server may never say what remains readable.
export function sign_out() {
  store_token(null)
  forget()
  draw()
}

/** @type {(text: string, rights: string) => Dialog} */
export const token_dialog = (text, rights) => ({title: "Token", text: `${text} To create one, run this on a server:`, yes: "Use token",
  command: `sudo rollcall token create page-${Date.now().toString(36)} ${rights}`, // a name can be used only once
  fields: [{name: "token", type: "password", label: "Access token (stored until this tab is closed)", required: true}]})

// Asks for a token until the user enters one that may read `path`.
export async function sign_in(path = "/v1/server", refusal = "") {
  const entered = await show_dialog(token_dialog(`${refusal} Enter a token that may read this.`.trim(), "'read=*'"))
  const token = entered?.token.trim()
  if (!token) return
  try {
    await request(path, {token})
    use_token(token)
  } catch (thrown) {
    const error = /** @type {Failure} */ (thrown)
    if (error.status && error.status !== 403) use_token(token)
    if (REFUSALS.has(error.message)) await sign_in(path, failure_text(error))
    else await show_dialog({title: "Cannot sign in", text: failure_text(error)})
  }
}
