// Where the nodes are, and how the client and the nodes prove who they are.
/** @import { Source } from "./tokenfunction.js" */
import { X509Certificate } from "node:crypto";
import { readFileSync } from "node:fs";
import { basename, dirname, resolve } from "node:path";
import { unescape } from "node:querystring";
import { WeidaError } from "./errors.js";
import { isToken } from "./token.js";

/**
 * @typedef {object} Config
 * @property {string[]} urls
 * @property {boolean} followsMembers
 * @property {string} [token]
 * @property {string} [tokenFile]
 * @property {Source} [tokenFunction]
 * @property {Buffer} [ca]
 * @property {{ uri: string, token?: string }} [proxy] Its URL, and the value of Proxy-Authorization.
 */

/**
 * Reads a context folder, or takes URLs. token and caFile replace those of a folder.
 * @param {string | readonly string[]} target
 * @param {import("./weida.js").ClientOptions} options
 * @returns {Config}
 */
export function loadConfig(target, { token, getToken, caFile, proxy }) {
  const config = loadTarget(target, getToken ?? token, caFile);
  return { ...config, proxy: proxy === undefined ? undefined : checkedProxy(proxy) };
}

/**
 * @param {string | readonly string[]} target
 * @param {string | Source} [token]
 * @param {string} [caFile]
 * @returns {Config}
 */
function loadTarget(target, token, caFile) {
  if (typeof target !== "string") return checked(target, token, caFile, false);
  if (target.includes("://")) return checked(target.split(","), token, caFile, false);
  if (["context.yaml", "https.json"].includes(basename(target))) target = dirname(target);
  let file, tokenFile;
  try {
    file = JSON.parse(readFileSync(resolve(target, "https.json"), "utf8"));
    if (file.tokenFile) token ??= readFileSync((tokenFile = resolve(target, file.tokenFile)), "latin1");
    if (file.caFile) caFile ??= resolve(target, file.caFile);
  } catch (error) {
    throw new WeidaError(
      `${target} is neither a URL nor a context folder with a valid https.json: ${error}. ` +
        "Pass https://HOST:PORT, or the folder from `weida client add`; with `weida dev`, pass the URL it prints",
    );
  }
  return { ...checked(file.urls, token, caFile, true), tokenFile };
}

/**
 * @param {readonly string[]} urls
 * @param {string | Source | undefined} token
 * @param {string | undefined} caFile
 * @param {boolean} followsMembers
 * @returns {Config}
 */
function checked(urls, token, caFile, followsMembers) {
  if (!Array.isArray(urls) || urls.length === 0) throw new WeidaError("the client needs the URL of at least one node");
  if (typeof token === "function") return { ...checked(urls, undefined, caFile, followsMembers), tokenFunction: token };
  token = token?.trim();
  if (token !== undefined && !isToken(token)) {
    throw new WeidaError("the token is empty, or has a character that is not visible ASCII");
  }
  const ca = caFile === undefined ? undefined : readCertificates(caFile);
  return { urls: urls.map((url) => checkedUrl(String(url).trim())), token, ca, followsMembers };
}

/** @param {string} path */
function readCertificates(path) {
  try {
    const pem = readFileSync(path);
    new X509Certificate(pem); // TLS would ignore a file without certificates
    return pem;
  } catch (error) {
    throw new WeidaError(`the certificates in ${path} cannot be read: ${error}`);
  }
}

/** @param {string} url */
function checkedUrl(url) {
  if (/[@?#]/.test(url)) {
    throw new WeidaError("a node's URL has no user, password or query; pass a token as the option token");
  }
  if (!/^https?:\/\//.test(url) || !URL.canParse(url)) {
    throw new WeidaError(`${JSON.stringify(url)} is not a URL such as https://HOST:PORT`);
  }
  return url.replace(/\/+$/, "");
}

/**
 * The error does not quote the URL, which may have a password.
 * @param {string} text
 */
function checkedProxy(text) {
  const url = URL.canParse(text) ? new URL(text) : undefined;
  if (url?.protocol !== "http:" || url.pathname !== "/" || url.search) {
    throw new WeidaError("the proxy is not a URL such as http://HOST:PORT or http://USER:PASSWORD@HOST:PORT");
  }
  const login = Buffer.from(unescape(`${url.username}:${url.password}`)).toString("base64");
  return { uri: url.origin, token: url.username || url.password ? `Basic ${login}` : undefined };
}
