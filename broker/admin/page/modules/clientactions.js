// The dialogs that add, change and revoke clients and their tokens.

import { request } from "./api.js";
import { limitFields } from "./clientlimits.js";
import { FieldError, openDialog } from "./dialog.js";
import { el, onPress, setText } from "./dom.js";
import { patterns, word } from "./fields.js";
import { stringify } from "./json.js";
import { sentence } from "./parts.js";
import { hashOf, passwordField } from "./passwordactions.js";
import { newToken, unusedFingerprint } from "./secrets.js";
import { currentUser } from "./session.js";
import { labelled, openEditor, SpecForm } from "./specform.js";
import { Target } from "./target.js";

/** @typedef {import("./specform.js").Field} Field */

/** @type {Field} */
const role = {
  path: "role", label: "Role", kind: word, whole: true,
  options: [
    ["client", "client: has the permissions below"], ["viewer", "viewer: sees status, and no messages"],
    ["admin", "admin: may do everything"],
  ],
};

/** @type {Field[]} */
const permissions = [
  { path: "publish", label: "Publish to", kind: patterns, blank: "none" },
  { path: "consume", label: "Consume and peek from", kind: patterns, blank: "none" },
  { path: "admin", label: "Create, edit, purge, delete", kind: patterns, blank: "none" },
];

/** @type {Field[]} */
const exchangePermissions = [
  { path: "exchanges.publish", label: "Publish to exchanges", kind: patterns, blank: "none" },
  { path: "exchanges.consume", label: "Bind to exchanges (consume)", kind: patterns, blank: "none" },
  { path: "exchanges.admin", label: "Create and delete exchanges", kind: patterns, blank: "none" },
];

/** @type {Field} */
const fingerprint = {
  path: "fingerprint", label: "Key fingerprint", kind: word, blank: "sha256:…", whole: true,
  hint: "weida key new prints it. Without one, the client can use only HTTP and AMQP.",
};

/** @param {Client} client */
const targetOf = (client) => new Target("v1/clients/" + encodeURIComponent(client.metadata.name), client);

/** @param {Client} client */
const isOwn = (client) => client.metadata.name === currentUser()?.name;

/**
 * rightsFields returns the fields of the role, the permissions and the limits. The style sheet hides the permissions of
 * other roles than client.
 * @param {SpecForm<ClientSpec>} form
 */
const rightsFields = (form) => [
  form.add([role]),
  el("div.permissions", el("h3", "Queues"), form.add(permissions),
    el("small", "One queue a line. A * at the end matches every name that begins so, as in orders.*")),
  currentUser()?.exchanges && el("div.permissions", el("h3", "Exchanges"), form.add(exchangePermissions),
    el("small", "One exchange a line. Publishing to one reaches every queue that is bound to it.")),
  el("details", form.hasValues(limitFields) ? { open: "" } : {}, el("summary", "Limits on each node"),
    form.add(limitFields)),
];

/**
 * Only the role client takes lists.
 * @type {(spec: ClientSpec) => ClientSpec}
 */
const withoutUnusedLists = (spec) => spec.role === "client" ? spec :
  { ...spec, publish: undefined, consume: undefined, admin: undefined, exchanges: undefined, seesStatus: undefined };

export function createClient() {
  const form = new SpecForm(/** @type {ClientSpec} */ ({ role: "client" }));
  const { input, element } = labelled("metadata.name", { label: "Name", kind: word });
  input.setAttribute("autocomplete", "username");
  const password = passwordField("Password", "Without a password and a key, the client gets a token.");
  openDialog({
    title: "New client",
    content: [element, password.element, rightsFields(form), form.add([fingerprint])],
    submit: "Add",
    async action(dialog) {
      const name = input.value.trim(), spec = withoutUnusedLists(form.edited());
      if (name === "") throw new FieldError(input.name, "A client needs a name.");
      if (password.input.value !== "") spec.passwords = [{ hash: await hashOf(password.input) }];
      const token = spec.fingerprint || spec.passwords ? null : await newToken();
      if (token) {
        spec.fingerprint = unusedFingerprint();
        spec.tokens = [{ name: freeTokenName(spec), hash: token.hash }];
      }
      await request("POST", "v1/clients", { query: dialog.consent, body: stringify({ metadata: { name }, spec }) });
      if (token) showToken(name, token.secret);
      return `Added ${name}.`;
    },
  });
}

/** @param {Client} client */
export function editClient(client) {
  const form = new SpecForm(client.spec), target = targetOf(client);
  openEditor({
    target, form, content: rightsFields(form),
    // A spec keeps the secrets and the limits that it leaves out.
    finish: (spec) => ({
      ...withoutUnusedLists(spec), fingerprint: "", tokens: undefined, passwords: undefined,
      limits: spec.limits ?? (target.resource.spec.limits && {}),
    }),
    risks: (_, after) => [
      isOwn(client) && after.role !== "admin" && "You are logged in as this client, and could not undo the change.",
    ],
  });
}

/** @param {Client} client */
export async function revokeClient(client) {
  const { name } = client.metadata, target = targetOf(client);
  const passing = await target.losses();
  const stop = async () => {
    await target.delete({ takeOver: 0 });
    return `Revoked ${name}. What only it had set up has stopped.`;
  };
  openDialog({
    title: `Revoke ${name}?`,
    content: [
      el("p", "This deletes the client. Its key, its tokens and its password stop working, and its connections end."),
      passing.length > 0 && el("div.notice.warn", el("b", "Only this client has set up the following."),
        el("ul", passing.map((text) => el("li", sentence(text))))),
      isOwn(client) && el("p.notice.warn", "You are logged in as this client."),
    ],
    submit: "Revoke",
    destroys: true,
    other: passing.length > 0 ? ["Revoke and stop them", stop] : undefined,
    async action() {
      await target.delete();
      return `Revoked ${name}.`;
    },
  });
}

/** @param {ClientSpec} spec */
function freeTokenName({ tokens = [] }) {
  let n = 1;
  while (tokens.some(({ name }) => name === "t" + n)) n++;
  return "t" + n;
}

/**
 * tokenEnd returns the end of a token whose days are in a field, or undefined if the field is empty.
 * @param {{name: string, value: string}} input
 */
function tokenEnd({ name, value }) {
  if (value.trim() === "") return undefined;
  if (!/^[1-9]\d{0,4}$/.test(value.trim())) throw new FieldError(name, "Write a whole number of days, or nothing.");
  return new Date(Date.now() + Number(value) * 86_400_000).toISOString().replace(/\.\d+/, "");
}

/** @param {Client} client */
export function addToken(client) {
  const owner = client.metadata.name, target = targetOf(client);
  const { input, element } = labelled("spec.tokens", {
    label: "Name of the token", kind: word, hint: "The audit log shows this name.",
  });
  const lifetime = labelled("days", { label: "Expires after days", kind: word, blank: "never" });
  input.value = freeTokenName(client.spec);
  openDialog({
    title: `New token for ${owner}`,
    content: [element, lifetime.element],
    submit: "Make token",
    async action() {
      const name = input.value.trim(), { spec } = target.resource, { tokens = [] } = spec;
      if (tokens.some((t) => t.name === name)) throw new FieldError(input.name, "Another token has this name.");
      const expires = tokenEnd(lifetime.input), { secret, hash } = await newToken();
      await target.apply({ ...spec, tokens: [...tokens, { name, hash, expires }] });
      showToken(owner, secret);
      return `Added the token ${name} to ${owner}.`;
    },
  });
}

/** @type {(owner: string, secret: string) => void} */
function showToken(owner, secret) {
  const text = el("code.secret", { id: "new-token" }, secret), copy = el("button", { type: "button" }, "Copy");
  onPress(copy, () => {
    getSelection()?.selectAllChildren(text);
    navigator.clipboard.writeText(secret).then(() => setText(copy, "Copied"), () => setText(copy, "Press Ctrl+C"));
  });
  openDialog({
    title: `The token of ${owner}`,
    content: [
      el("p", "Copy it now. The cluster keeps only its hash, so it cannot be shown again."), text, el("p", copy),
    ],
  });
}

/** @type {(client: Client, name: string) => void} */
export function removeToken(client, name) {
  const owner = client.metadata.name, target = targetOf(client);
  openDialog({
    title: `Revoke the token ${name} of ${owner}?`,
    content: [
      el("p", "Programs and logins that use this token stop working at once."),
      isOwn(client) && el("p.notice.warn", "You are logged in as this client, perhaps with this token."),
    ],
    submit: "Revoke",
    destroys: true,
    async action() {
      const { spec } = target.resource;
      await target.apply({ ...spec, tokens: (spec.tokens ?? []).filter((token) => token.name !== name) });
      return `Revoked the token ${name} of ${owner}.`;
    },
  });
}
