// The login at an identity provider, by authorization code with PKCE. Its tokens live in the tab's sessionStorage.

import { currentToken, setToken, withStorage } from "./token.js";

const attemptKey = "weida-sso-attempt";
const sessionKey = "weida-sso";
const timeoutMs = 15_000;
const retryMs = 5000;

/**
 * @typedef {object} Attempt
 * @property {LoginProvider} provider
 * @property {string} state
 * @property {string} verifier
 * @property {string} hash the view that the user wanted
 * @typedef {object} Session
 * @property {LoginProvider} provider
 * @property {string} bearer
 * @property {string} [id]
 * @property {string} [refresh]
 * @property {number} renewAt by Date.now
 * @property {number} end
 */

/** ProviderRefusal is an OAuth error. Asking again does not help. */
class ProviderRefusal extends Error {}

/** @param {string} key */
const stored = (key) => withStorage((storage) => JSON.parse(storage.getItem(key) ?? "null"));

/** @type {(key: string, value: Attempt | Session | null) => void} */
const store = (key, value) =>
  withStorage((storage) => value ? storage.setItem(key, JSON.stringify(value)) : storage.removeItem(key));

/** @type {Session | null} */
let session = stored(sessionKey);
/** @type {Promise<void> | null} the redemption of a code or a renewal */
let pending = null;

const ownAddress = () => location.origin + location.pathname;

/** @param {Uint8Array} bytes */
const base64url = (bytes) =>
  btoa(String.fromCharCode(...bytes)).replaceAll("+", "-").replaceAll("/", "_").replaceAll("=", "");

const randomText = () => base64url(crypto.getRandomValues(new Uint8Array(32)));

/** @type {(address: string, parameters: Record<string, string>) => void} */
function go(address, parameters) {
  const url = new URL(address);
  for (const [name, value] of Object.entries(parameters)) url.searchParams.set(name, value);
  location.assign(url);
}

/**
 * claimsOf verifies nothing, because the node does. The result is empty for a text that is no JWT.
 * @param {string} token
 * @returns {{aud?: string | string[], exp?: number, iat?: number, sub?: string}}
 */
function claimsOf(token) {
  try {
    return JSON.parse(atob(token.split(".")[1].replaceAll("-", "+").replaceAll("_", "/"))) ?? {};
  } catch {
    return {};
  }
}

/**
 * providers returns the issuers that allow a login. Only the https port has any.
 * @returns {Promise<LoginProvider[]>}
 */
export async function providers() {
  if (location.protocol !== "https:") return [];
  try {
    return (await (await fetch("login.json", { signal: AbortSignal.timeout(timeoutMs) })).json()).items ?? [];
  } catch {
    return [];
  }
}

/**
 * begin leaves the page for the provider's.
 * @param {LoginProvider} provider
 * @param {boolean} askAgain lets the user choose another account
 */
export async function begin(provider, askAgain) {
  const { name, clientId, scopes, endpoints } = provider;
  if (!endpoints.authorization) throw new Error(`The node has not reached ${name} yet. Its log says why.`);
  const [state, verifier] = [randomText(), randomText()];
  store(attemptKey, { provider, state, verifier, hash: location.hash });
  if (!stored(attemptKey)) throw new Error("This login needs the browser's session storage, which is blocked.");
  const challenge = await crypto.subtle.digest("SHA-256", new TextEncoder().encode(verifier));
  go(endpoints.authorization, {
    response_type: "code", client_id: clientId, redirect_uri: ownAddress(), scope: scopes.join(" "), state,
    code_challenge: base64url(new Uint8Array(challenge)), code_challenge_method: "S256",
    ...askAgain && { prompt: "login" },
  });
}

/** complete redeems the provider's answer in the address, and removes it there. It returns null if there is none. */
export function complete() {
  const answer = new URLSearchParams(location.search);
  if (!answer.has("state")) return null;
  /** @type {Attempt | null} */
  const attempt = stored(attemptKey);
  store(attemptKey, null);
  history.replaceState(null, "", location.pathname + (attempt?.hash || "#/"));
  return track(redeem(attempt, answer));
}

/** @type {(attempt: Attempt | null, answer: URLSearchParams) => Promise<void>} */
async function redeem(attempt, answer) {
  if (attempt?.state !== answer.get("state") || (answer.get("iss") ?? attempt.provider.url) !== attempt.provider.url) {
    throw new Error("This tab has not begun that login. Log in again.");
  }
  const { provider, verifier } = attempt, code = answer.get("code");
  if (!code) throw refusal(provider, Object.fromEntries(answer));
  const grant = { grant_type: "authorization_code", code, code_verifier: verifier, redirect_uri: ownAddress() };
  keep(await ask(provider, grant));
}

/** @type {(provider: LoginProvider, answer: Record<string, string>) => Error} */
const refusal = ({ name }, answer) =>
  new ProviderRefusal(`${name} has refused the login: ${answer.error_description ?? answer.error}`);

/**
 * ask gets new tokens. The node gets the access token if that is a JWT for its audience, and otherwise the ID token.
 * @param {LoginProvider} provider
 * @param {Record<string, string>} grant
 * @returns {Promise<Session>}
 */
async function ask(provider, grant) {
  const { name, audience, clientId, endpoints } = provider;
  const body = new URLSearchParams({ ...grant, client_id: clientId });
  /** @type {Record<string, string>} */
  const answer = await fetch(endpoints.token ?? "", { method: "POST", body, signal: AbortSignal.timeout(timeoutMs) })
    .then((response) => response.status < 500 ? response.json() : Promise.reject(new Error(response.statusText)))
    .catch((cause) => {
      throw new Error(`${name} does not answer, or does not allow the web origin ${location.origin}.`, { cause });
    });
  if (answer.error) throw refusal(provider, answer);
  const bearer = [answer.access_token, answer.id_token]
    .find((token) => [claimsOf(token).aud].flat().includes(audience));
  if (!bearer) throw new ProviderRefusal(`${name} has issued no token for the audience ${audience}.`);
  const now = Date.now(), { exp = 0, iat = now / 1000 } = claimsOf(bearer), lastsMs = (exp - iat) * 1000;
  return {
    provider, bearer, id: answer.id_token, refresh: answer.refresh_token, renewAt: now + lastsMs / 2, end: now + lastsMs,
  };
}

/** @param {Session} next */
function keep(next) {
  session = next;
  store(sessionKey, next);
  setToken(next.bearer);
}

/** @param {Promise<void>} work */
function track(work) {
  pending = work.catch(() => {}).finally(() => (pending = null));
  return work;
}

/** @param {Session} old */
async function renew(old) {
  try {
    const next = await ask(old.provider, { grant_type: "refresh_token", refresh_token: old.refresh ?? "" });
    if (isCurrent(old)) keep({ ...next, id: next.id ?? old.id, refresh: next.refresh ?? old.refresh });
  } catch (error) {
    old.renewAt = error instanceof ProviderRefusal ? Infinity : Math.min(Date.now() + retryMs, old.end);
  }
}

/** @param {Session} candidate */
const isCurrent = (candidate) => candidate.bearer === currentToken();

/** freshToken returns the token for a request. It waits for the provider only if the present token is about to end. */
export async function freshToken() {
  if (session?.refresh && isCurrent(session) && !pending && Date.now() >= session.renewAt) track(renew(session));
  if (pending && (!session || Date.now() + retryMs >= session.end)) await pending;
  return currentToken();
}

/** subject returns who the provider says the user is, or "". */
export const subject = () => claimsOf(session?.bearer ?? "").sub ?? "";

/** forget drops the provider's tokens. It returns a function that also logs out there, if that is possible. */
export function forget() {
  const ended = session;
  session = null;
  store(sessionKey, null);
  if (!ended) return null;
  const { provider: { clientId, endpoints: { logout, revocation } }, id, refresh } = ended;
  if (logout) {
    const hint = id ? { id_token_hint: id } : null;
    return () => go(logout, { client_id: clientId, post_logout_redirect_uri: ownAddress(), ...hint });
  }
  return () => {
    const body = new URLSearchParams({ client_id: clientId, token: refresh ?? "" });
    if (revocation && refresh) fetch(revocation, { method: "POST", body, keepalive: true }).catch(() => {});
    location.reload();
  };
}
