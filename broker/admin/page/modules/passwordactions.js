// The dialog that sets and revokes a client's password.

import { FieldError, openDialog } from "./dialog.js";
import { el } from "./dom.js";
import { word } from "./fields.js";
import { passwordFlaw, passwordHash } from "./secrets.js";
import { currentUser } from "./session.js";
import { labelled } from "./specform.js";
import { Target } from "./target.js";

/** @type {(label: string, hint: string) => ReturnType<typeof labelled>} */
export function passwordField(label, hint) {
  const field = labelled("spec.passwords", { label, kind: word, hint, whole: true });
  field.input.setAttribute("type", "password");
  field.input.setAttribute("autocomplete", "new-password");
  return field;
}

/**
 * hashOf returns the hash of the password in a field. That is one of stored if the client has the password.
 * @type {(input: {name: string, value: string}, stored?: {hash: string}[]) => Promise<string>}
 */
export function hashOf(input, stored = []) {
  const flaw = passwordFlaw(input.value);
  if (flaw) throw new FieldError(input.name, flaw);
  return passwordHash(input.value, stored);
}

/** @param {Client} client */
const targetOf = (client) => new Target("v1/clients/" + encodeURIComponent(client.metadata.name), client);

/** @param {Client} client */
const ownWarning = (client) => client.metadata.name === currentUser()?.name &&
  el("p.notice.warn", "You are logged in as this client, perhaps with this password.");

/** @param {Client} client */
export function setPassword(client) {
  const owner = client.metadata.name, target = targetOf(client);
  const password = passwordField("New password", "The cluster gets only its hash.");
  password.input.autofocus = true;
  const former = labelled("overlap", {
    label: "The latest password", kind: word, whole: true,
    options: [["end", "stops working, and its connections are closed"], ["keep", "stays valid until it is revoked"]],
  });
  openDialog({
    title: `Password of ${owner}`,
    content: [
      el("input", { autocomplete: "username", value: owner, hidden: "" }), // for a password manager
      password.element, client.spec.passwords && [former.element, ownWarning(client)],
    ],
    submit: "Set password",
    async action() {
      const { spec } = target.resource, { passwords = [] } = spec;
      const hash = await hashOf(password.input, passwords);
      const kept = passwords.filter((p) => p.hash !== hash).slice(0, former.input.value === "keep" ? 1 : 0);
      await target.apply({ ...spec, passwords: [{ hash }, ...kept] });
      return `Set the password of ${owner}.`;
    },
  });
}

/** @type {(client: Client, which: string) => void} */
export function removePassword(client, which) {
  const owner = client.metadata.name, target = targetOf(client);
  const revoked = client.spec.passwords?.[which === "former" ? 1 : 0]?.hash;
  openDialog({
    title: `Revoke the ${which} password of ${owner}?`,
    content: [el("p", "Programs and logins that use this password stop working at once."), ownWarning(client)],
    submit: "Revoke",
    destroys: true,
    async action() {
      const { spec } = target.resource;
      await target.apply({ ...spec, passwords: (spec.passwords ?? []).filter(({ hash }) => hash !== revoked) });
      return `Revoked the ${which} password of ${owner}.`;
    },
  });
}
