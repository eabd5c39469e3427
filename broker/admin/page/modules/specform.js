// A form for the spec of a resource. It writes only the fields that the user has changed, so all others keep their
// values, even those that this page does not know.

import { FieldError, openDialog } from "./dialog.js";
import { el } from "./dom.js";
import { SpecChanged } from "./target.js";

/**
 * @typedef {object} Field
 * @property {string} path below the spec, such as limits.bytes
 * @property {string} label
 * @property {import("./fields.js").FieldKind} kind
 * @property {string} [blank] what an empty field means
 * @property {string} [hint]
 * @property {string[][]} [options] the value and the text of each choice
 * @property {boolean} [whole] it takes the form's whole width
 * @typedef {HTMLInputElement | HTMLSelectElement | HTMLTextAreaElement} Input
 * @typedef {Record<string, any>} Tree
 */

/**
 * labelled makes an input with its label. The node's refusals name it by name.
 * @param {string} name
 * @param {Omit<Field, "path">} field
 */
export function labelled(name, { label, kind, blank = "", hint, options, whole }) {
  const typed = { name, placeholder: blank, spellcheck: "false", autocapitalize: "off" };
  const input = /** @type {Input} */ (
    options ? el("select", { name }, options.map(([value, text = value]) => el("option", { value }, text))) :
      kind.multiline ? el("textarea", { ...typed, rows: 2 }) : el("input", typed));
  return { input, element: el(whole ? "label.whole" : "label", label, input, hint && el("small", hint)) };
}

/** @type {(spec: Tree, field: Field) => string} */
export function textOf(spec, { path, kind }) {
  /** @type {unknown} */
  const value = path.split(".").reduce((tree, key) => tree?.[key], spec);
  return value ? kind.show(value) : "";
}

/**
 * valueOf refuses a 0, which the node would take for no value. The word none says that this is meant.
 * @type {(kind: import("./fields.js").FieldKind, typed: string) => unknown}
 */
function valueOf({ parse, zero }, typed) {
  if (zero === undefined) return parse(typed);
  if (typed.trim() === "none") return zero;
  const value = parse(typed);
  if (/\d/.test(typed) && !/[1-9]/.test(typed)) throw new Error("0 would set no limit; write none if that is meant");
  return value;
}

/**
 * put sets a value. undefined removes it, with the objects that become empty.
 * @type {(tree: Tree, keys: string[], value: unknown) => void}
 */
function put(tree, [key, ...below], value) {
  if (below.length > 0) put(tree[key] ??= {}, below, value);
  else tree[key] = value;
  if (below.length > 0 ? Object.keys(tree[key]).length === 0 : value === undefined) delete tree[key];
}

/** @template {Tree} Spec */
export class SpecForm {
  #base;
  #expand;
  /** @type {Map<Field, Input>} */
  #inputs = new Map();
  /** @type {Set<Field>} */
  #touched = new Set();

  /**
   * @param {Spec} spec
   * @param {(spec: Spec) => Spec} [expand] rewrites short forms, so that each field has one path
   */
  constructor(spec, expand = (same) => same) {
    this.#expand = expand;
    this.#base = expand(spec);
  }

  /**
   * add returns the elements of some fields.
   * @param {Field[]} fields
   */
  add(fields) {
    return el("div.fields", fields.map((field) => {
      const { input, element } = labelled("spec." + field.path, field);
      this.#inputs.set(field, input);
      input.addEventListener("change", () => this.#touched.add(field));
      show(input, textOf(this.#base, field));
      return element;
    }));
  }

  /** @param {Field[]} fields */
  hasValues(fields) {
    return fields.some((field) => textOf(this.#base, field) !== "");
  }

  /** entered returns the paths of the fields that have a value from the user. */
  entered() {
    return [...this.#inputs].filter(([, input]) => input.value.trim())
      .filter(([field, input]) => this.#touched.has(field) || input.value !== textOf(this.#base, field))
      .map(([{ path }]) => path);
  }

  /**
   * edited returns the spec with the user's changes.
   * @returns {Spec}
   */
  edited() {
    const spec = structuredClone(this.#base);
    for (const [field, input] of this.#inputs) {
      if (input.value === textOf(this.#base, field)) continue;
      try {
        put(spec, field.path.split("."), input.value.trim() ? valueOf(field.kind, input.value) : undefined);
      } catch (error) {
        throw new FieldError(input.name, `${field.label}: ${/** @type {Error} */ (error).message}.`);
      }
    }
    return spec;
  }

  /**
   * rebase takes the values of a newer spec into the fields that the user has not changed. It describes what differs.
   * @param {Spec} spec
   */
  rebase(spec) {
    const older = this.#base, differences = [];
    this.#base = this.#expand(spec);
    for (const [field, input] of this.#inputs) {
      const was = textOf(older, field), now = textOf(this.#base, field);
      if (was === now) continue;
      const kept = input.value !== was && input.value !== now;
      if (!kept) show(input, now);
      const text = field.options?.find(([value]) => value === now)?.[1] ?? now.replaceAll("\n", ", ");
      differences.push(`${field.label}: now ${text || field.blank}${kept ? "; your value would replace that" : ""}`);
    }
    return differences;
  }
}

/**
 * show adds a choice for a value that only a later release knows.
 * @type {(input: Input, text: string) => void}
 */
function show(input, text) {
  if (input instanceof HTMLSelectElement && ![...input.options].some(({ value }) => value === text)) {
    input.append(el("option", { value: text }, text));
  }
  input.value = text;
}

/**
 * openEditor opens a dialog that saves a form. It asks once more if the change has risks, or if somebody else has
 * changed the resource.
 * @template {Tree} Spec
 * @param {object} options
 * @param {import("./target.js").Target<Spec>} options.target
 * @param {SpecForm<Spec>} options.form
 * @param {Child} options.content
 * @param {(before: Spec, after: Spec) => (string | false)[]} [options.risks] those that the node does not judge
 * @param {(spec: Spec) => Spec} [options.finish] adjusts the edited spec
 * @param {(spec: Spec) => Promise<string[]>} [options.remarks] about the saved spec
 */
export function openEditor({ target, form, content, risks = () => [], finish = (same) => same, remarks }) {
  const { kind, metadata: { name } } = target.resource;
  /** @type {(heading: string, items: Child[], advice: string) => HTMLElement} */
  const warning = (heading, items, advice) =>
    el("div.notice.warn", el("b", heading), el("ul", items.map((item) => el("li", item))), advice);
  openDialog({
    title: `Edit ${kind.toLowerCase()} ${name}`,
    content,
    submit: "Save",
    async action(dialog) {
      const spec = finish(form.edited());
      try {
        const harms = await target.harmsOf(spec);
        dialog.require([...harms, ...risks(target.resource.spec, spec).filter((risk) => risk !== false)]);
        const { changed, warnings = [] } = await target.apply(spec, harms.length > 0 ? { yes: 1 } : dialog.consent);
        warnings.push(...await remarks?.(spec) ?? []);
        return [changed ? `Saved ${name}.` : `${name} is unchanged.`, warnings.map((text) => el("small", text))];
      } catch (error) {
        if (!(error instanceof SpecChanged) || !dialog.isOpen) throw error;
        return dialog.ask(warning(error.message, form.rebase(target.resource.spec),
          "The form now has both changes. Press Save again to apply yours."));
      }
    },
  });
}
