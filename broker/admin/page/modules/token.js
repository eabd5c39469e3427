// The token of the login. It lives in the tab's sessionStorage, so it outlasts a reload and no other site can send it.

const storageKey = "weida-token";

let token = withStorage((storage) => storage.getItem(storageKey)) ?? "";

/** @type {(hadToken: boolean) => void} */
let rejected = () => {};

/**
 * withStorage returns null if the browser denies storage. The login then lasts until the next reload.
 * @template T
 * @param {(storage: Storage) => T} use
 */
export function withStorage(use) {
  try {
    return use(sessionStorage);
  } catch {
    return null;
  }
}

export const currentToken = () => token;

/**
 * passwordLogin returns what stands in for the token in a login with a password. No token has a space.
 * @type {(name: string, password: string) => string}
 */
export const passwordLogin = (name, password) =>
  "Basic " + btoa(String.fromCharCode(...new TextEncoder().encode(`${name}:${password}`)));

/** @param {string} login is a token, or the result of passwordLogin */
export const authorization = (login) => login.includes(" ") ? login : "Bearer " + login;

/** @param {string} value is "" to forget the token */
export function setToken(value) {
  token = value;
  withStorage((storage) => value ? storage.setItem(storageKey, value) : storage.removeItem(storageKey));
}

/** @param {typeof rejected} action is called when the node asks for a login */
export function onTokenRejected(action) {
  rejected = action;
}

/**
 * rejectToken handles the status 401. It ignores the late answer to a request of an earlier login.
 * @param {string} sent
 */
export function rejectToken(sent) {
  if (sent !== token) return;
  setToken("");
  rejected(sent !== "");
}

/**
 * fitsHeader reports whether a text can be sent as a token.
 * @param {string} text
 */
export const fitsHeader = (text) => /^[!-~]{1,16384}$/.test(text);

/** takeTokenFromAddress removes #token=SECRET from the address and its history entry. It returns SECRET, or "". */
export function takeTokenFromAddress() {
  if (!location.hash.startsWith("#token=")) return "";
  const secret = new URLSearchParams(location.hash.slice(1)).get("token") ?? "";
  history.replaceState(null, "", "#/");
  return fitsHeader(secret) ? secret : "";
}
