// Makes tokens and the hashes of passwords as `weida client` does. A secret stays in the browser.

import { hex } from "./format.js";

const base32 = "ABCDEFGHIJKLMNOPQRSTUVWXYZ234567";
const tokenLength = 52; // of 5 bits each

/** @param {number} n */
const randomBytes = (n) => crypto.getRandomValues(new Uint8Array(n));

/** @param {Uint8Array} digest */
const sha256Text = (digest) => "sha256:" + hex(digest).join("");

export async function newToken() {
  if (!isSecureContext) throw new Error("The browser makes a token only on a page with https, or on loopback.");
  const secret = "weida_" + Array.from(randomBytes(tokenLength), (byte) => base32[byte % base32.length]).join("");
  const digest = await crypto.subtle.digest("SHA-256", new TextEncoder().encode(secret));
  return { secret, hash: sha256Text(new Uint8Array(digest)) };
}

const passwordKind = "pbkdf2-sha512", iterations = 220_000, passwordBytesMax = 1024;

/** @param {Uint8Array} bytes */
const base64 = (bytes) => btoa(String.fromCharCode(...bytes)).replaceAll("=", "");

/** @type {(kind: string, password: string, salt: Uint8Array<ArrayBuffer>) => Promise<string>} */
async function hashPassword(kind, password, salt) {
  const bytes = new TextEncoder().encode(password), imported = /-rabbitmq-sha(\d+)$/.exec(kind);
  const input = imported ?
    await crypto.subtle.digest("SHA-" + imported[1], new Uint8Array([...salt.slice(0, 4), ...bytes])) : bytes;
  const key = await crypto.subtle.importKey("raw", input, "PBKDF2", false, ["deriveBits"]);
  const bits = await crypto.subtle.deriveBits({ name: "PBKDF2", hash: "SHA-512", salt, iterations }, key, 256);
  return [kind, iterations, base64(salt), base64(new Uint8Array(bits))].join("$");
}

/**
 * passwordFlaw returns why a text cannot be a password, or "".
 * @param {string} password
 */
export function passwordFlaw(password) {
  if (password === "") return "The password is empty.";
  if (/\p{Cc}/u.test(password)) return "The password has a control character.";
  return new TextEncoder().encode(password).length > passwordBytesMax ? "The password is too long." : "";
}

/**
 * passwordHash returns the one of a client's hashes that a password has, or else a new hash.
 * @type {(password: string, stored: {hash: string}[]) => Promise<string>}
 */
export async function passwordHash(password, stored) {
  if (!isSecureContext) throw new Error("The browser hashes a password only on a page with https, or on loopback.");
  for (const { hash } of stored) {
    const [kind, , saltText] = hash.split("$"), salt = Uint8Array.from(atob(saltText), (c) => c.charCodeAt(0));
    if (await hashPassword(kind, password, salt) === hash) return hash;
  }
  return hashPassword(passwordKind, password, randomBytes(16));
}

// No key has this fingerprint.
export const unusedFingerprint = () => sha256Text(randomBytes(32));
