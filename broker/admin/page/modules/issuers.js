// The view of the issuers for single sign-on, and its dialogs.

import { request } from "./api.js";
import { FieldError, openDialog } from "./dialog.js";
import { byId, el, onAction, onPress } from "./dom.js";
import { text, word, words } from "./fields.js";
import { stringify } from "./json.js";
import { actionButton, badge, pairs } from "./parts.js";
import { ResourceList } from "./resourcelist.js";
import { isAdmin } from "./session.js";
import { labelled, openEditor, SpecForm } from "./specform.js";
import { Target } from "./target.js";

const rulesShown = 20;

/** @param {string} name */
const pathOf = (name) => "v1/issuers/" + encodeURIComponent(name);

/** @param {string} part */
const quoted = (part) => /[\s="]/.test(part) ? JSON.stringify(part) : part;

/** @param {string} part */
const unquoted = (part) => part.startsWith("\"") ? JSON.parse(part) : part;

/** @param {IssuerRule} rule */
const claimsText = ({ claims }) => Object.entries(claims).map((claim) => claim.map(quoted).join("=")).join(" ");

const part = String.raw`"(?:[^"\\]|\\.)*"|[^\s="]+`;
const claimPattern = new RegExp(`(${part})=(${part})`, "g");
const rulePattern = new RegExp(String.raw`^([^\s:]+):((?:\s+(?:${part})=(?:${part}))+)$`);

/** @type {(line: string) => IssuerRule} */
function parseRule(line) {
  const [, client, claims] = rulePattern.exec(line) ?? [];
  if (!client) throw new Error(`“${line}” is not of the form CLIENT: CLAIM=VALUE`);
  const entries = [...claims.matchAll(claimPattern)].map(([, name, value]) => [unquoted(name), unquoted(value)]);
  if (new Set(entries.map(([name]) => name)).size < entries.length) throw new Error(`“${line}” repeats a claim`);
  return { claims: Object.fromEntries(entries), client };
}

/** @type {import("./fields.js").FieldKind} */
const rules = {
  show: (list) => list.map((/** @type {IssuerRule} */ rule) => `${rule.client}: ${claimsText(rule)}`).join("\n"),
  parse: (typed) => typed.split("\n").map((line) => line.trim()).filter(Boolean).map(parseRule),
  multiline: true,
};

/** @type {(line: string) => [string, string]} */
function parseParameter(line) {
  const [, name, value] = /^([^=\s]+)\s*=\s*(.+)$/.exec(line) ?? [];
  if (!name) throw new Error(`“${line}” is not of the form NAME=VALUE`);
  return [name, value];
}

/** @type {import("./fields.js").FieldKind} */
const parameters = {
  show: (all) => Object.entries(all).map((parameter) => parameter.join("=")).join("\n"),
  parse: (typed) =>
    Object.fromEntries(typed.split("\n").map((line) => line.trim()).filter(Boolean).map(parseParameter)),
  multiline: true,
};

/** @type {import("./specform.js").Field[]} */
const fields = [
  { path: "url", label: "URL", kind: word, blank: "https://…", hint: "The claim iss of the tokens.", whole: true },
  { path: "audience", label: "Audience", kind: word, hint: "It must be in the claim aud.", whole: true },
  { path: "login.clientId", label: "OAuth client for people", kind: word, blank: "only programs" },
  { path: "login.scopes", label: "Its scopes", kind: words, blank: "openid" },
  {
    path: "rules", label: "Rules, one per line", kind: rules, blank: "shop: groups=shop", whole: true,
    hint: "A client, a colon, and claims that must all match. The first matching rule counts. Quote a text with spaces.",
  },
  {
    path: "ca", label: "Certificates of the provider's authority", kind: { ...text, multiline: true },
    blank: "the system's", whole: true,
  },
];

/**
 * Only some providers need these.
 * @type {import("./specform.js").Field[]}
 */
const rareFields = [
  { path: "login.parameters", label: "Parameters of a login, one per line", kind: parameters, blank: "NAME=VALUE" },
  { path: "login.clientSecretFile", label: "File with the client's secret", kind: word, blank: "credentials/…" },
  { path: "login.deviceClientId", label: "OAuth client for weida login", kind: word, blank: "the same" },
  { path: "login.deviceClientSecretFile", label: "File with that one's secret", kind: word, blank: "credentials/…" },
  { path: "clientIds", label: "Clients whose tokens need no aud", kind: words, blank: "none", whole: true },
  { path: "keysUrl", label: "URL of the keys", kind: word, blank: "from the provider's description", whole: true },
  { path: "keys", label: "Keys, as a JWKS", kind: { ...text, multiline: true }, blank: "fetched", whole: true },
];

/** @param {SpecForm<IssuerSpec>} form */
const inputsOf = (form) => [
  form.add(fields),
  el("details", form.hasValues(rareFields) ? { open: "" } : {}, el("summary", "For some providers"),
    form.add(rareFields)),
];

/** @param {Issuer} issuer */
function row({ metadata: { name }, spec }) {
  /** @type {(action: string, label: string, classes?: string) => HTMLElement} */
  const button = (action, label, classes) =>
    actionButton(action, label, classes, { "data-name": name, "aria-label": `${label} ${name}` });
  return [
    el("div.line", el("b", name), badge(spec.login ? "people and programs" : "programs", "soft"),
      isAdmin() && el("span.line.end", button("edit", "Edit"), button("delete", "Delete", ".bad"))),
    el("dl.across", pairs([["URL", spec.url], ["Audience", spec.audience]])),
    spec.rules.slice(0, rulesShown).map((rule) => el("small", `${claimsText(rule)} → ${rule.client}`)),
    spec.rules.length > rulesShown && el("small", `… and ${spec.rules.length - rulesShown} more`),
    spec.rules.length === 0 && el("small", "It has no rules, so none of its tokens has access."),
  ];
}

const list = new ResourceList({
  container: byId("issuers-list"), search: byId("issuers-search", HTMLInputElement), plural: "issuers", live: false,
  emptyText: "There are no issuers. An issuer lets people and programs log in through an OpenID Connect provider.", row,
});

/** @param {() => void} action is called when the user asks for another page */
export function onChange(action) {
  list.changed = action;
}

/** @param {() => boolean} current */
export function refresh(current) {
  byId("issuer-create").hidden = !isAdmin();
  return list.refresh(current);
}

function create() {
  const form = new SpecForm(/** @type {IssuerSpec} */ ({ url: "", audience: "", rules: [] }));
  const { input, element } = labelled("metadata.name", { label: "Name", kind: text });
  openDialog({
    title: "New issuer",
    content: [element, inputsOf(form)],
    submit: "Create",
    async action(dialog) {
      const name = input.value.trim();
      if (name === "") throw new FieldError(input.name, "The issuer needs a name.");
      /** @type {Issuer} */
      const { warnings = [] } = await request("POST", "v1/issuers",
        { query: dialog.consent, body: stringify({ metadata: { name }, spec: form.edited() }) });
      return [`Created ${name}.`, warnings.map((warning) => el("small", warning))];
    },
  });
}

/** @param {Issuer} issuer */
function edit(issuer) {
  const form = new SpecForm(issuer.spec);
  openEditor({
    target: new Target(pathOf(issuer.metadata.name), issuer), form, content: inputsOf(form),
    risks: (before, after) => [
      (before.url !== after.url || before.audience !== after.audience) &&
        "The tokens for the former URL or audience end at once, with their connections. Yours may be among them.",
      (before.keysUrl !== after.keysUrl || Boolean(before.keys) !== Boolean(after.keys)) &&
        "The nodes drop the former keys, so the tokens may end, with their connections. Yours may be among them.",
    ],
  });
}

/** @param {Issuer} issuer */
function remove(issuer) {
  const { name } = issuer.metadata;
  openDialog({
    title: `Delete the issuer ${name}?`,
    content: el("p", "Its tokens end at once, with their connections. Yours may be among them."),
    submit: "Delete",
    destroys: true,
    async action() {
      await new Target(pathOf(name), issuer).delete();
      return `Deleted ${name}.`;
    },
  });
}

/** @type {(action: (issuer: Issuer) => void) => (button: HTMLElement) => void} */
const onIssuer = (action) => ({ dataset }) => {
  const issuer = list.items.find(({ metadata }) => metadata.name === dataset.name);
  if (issuer) action(issuer);
};

onAction(byId("issuers-list"), { edit: onIssuer(edit), delete: onIssuer(remove) });
onPress(byId("issuer-create"), create);
