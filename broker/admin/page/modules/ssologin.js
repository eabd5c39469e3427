// The buttons of the login form that lead to the issuers, and what the form says after such a login.

import { byId, el, render } from "./dom.js";
import * as sso from "./sso.js";

let problem = "";
let refused = false;

sso.complete()?.then(() => (byId("logout").hidden = false), (error) => (problem = error.message));

/** endLogin drops the tokens that the node has refused. It returns what the user should know, or "". */
export function endLogin() {
  const subject = sso.subject();
  const text = problem || (subject && `Your login has ended, or the cluster gives your subject ${subject} no access.`);
  problem = "";
  refused = subject !== "";
  sso.forget();
  return text;
}

/** @param {(text: string) => void} showError */
export async function showProviders(showError) {
  const providers = await sso.providers();
  byId("login-providers").hidden = providers.length === 0;
  render(byId("login-providers"), providers.map(({ name }) =>
    el("button.primary", { type: "button", "data-name": name }, "Log in with " + name)));
  byId("login-providers").onclick = async ({ target }) => {
    const { name } = /** @type {HTMLElement} */ (target).dataset;
    if (!name) return;
    const provider = (await sso.providers()).find((candidate) => candidate.name === name); // the node may know more now
    if (provider) sso.begin(provider, refused).catch((error) => showError(error.message));
    else showError(`The node does not answer, or no longer has the issuer ${name}.`);
  };
}
