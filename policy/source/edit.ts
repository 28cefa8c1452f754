/** Edits YAML by splicing its text, so that comments and formatting elsewhere stay byte for byte. */

import {
  Document,
  isCollection,
  isMap,
  isPair,
  isScalar,
  type Node,
  parse,
  parseDocument,
  visit,
} from 'yaml';
import { parseYamlSource, type YamlSource } from './source.ts';

export type YamlPath = readonly (string | number)[];

export class YamlEditError extends Error {
  override readonly name = 'YamlEditError';
}

/** Formats a value in block style, with lists of scalars on one line. */
export function formatYaml(value: unknown): string {
  const document = new Document(value);
  visit(document, {
    Seq(_, list) {
      list.flow = list.items.every(isScalar);
    },
  });
  return document.toString({ lineWidth: 0, flowCollectionPadding: false });
}

/** Sets a scalar or adds a value, creating its parents. An index equal to a list's length appends. @throws YamlEditError */
export function setYamlValue(text: string, path: YamlPath, value: unknown): string {
  return verified(text, [path], (document, expected) => {
    setIn(expected, path, value);
    const depth = path.findLastIndex((_, i) => document.hasIn(path.slice(0, i + 1))) + 1;
    const node = document.getIn(path.slice(0, depth), true) as Node;
    const added = path
      .slice(depth)
      .reduceRight<unknown>((inner, key) => (typeof key === 'number' ? [inner] : { [key]: inner }), value);
    if (!isCollection(node)) return splice(text, node.range![0], node.range![1], JSON.stringify(added));
    if (node.flow) {
      const last = node.items.at(-1);
      const at = last ? endOf(last) : node.range![0] + 1;
      return splice(text, at, at, `${last ? ', ' : ''}${JSON.stringify(added).slice(1, -1)}`);
    }
    const at = depth === 0 ? text.length : lineEnd(text, endOf(node));
    return withBlock(text, at, added, (node.srcToken as { indent: number }).indent);
  });
}

/** Inserts a value in block style, with the text's own line endings. */
function withBlock(text: string, at: number, value: unknown, indent: number): string {
  const block = formatYaml(value).replace(/^\[(.*)\]/, '- $1');
  const lines = block.replace(/^(?=.)/gm, ' '.repeat(indent));
  const newline = text.includes('\r\n') ? '\r\n' : '\n';
  return splice(text, at, at, `${text[at - 1] === '\n' ? '' : '\n'}${lines}`.replaceAll('\n', newline));
}

/**
 * Replaces or adds any value, and with `newKey` renames its key. Keeps the comments, but may reformat the text.
 * @throws YamlEditError
 */
export function replaceYamlValue(text: string, path: YamlPath, value: unknown, newKey?: string): string {
  const document: Document = parseDocument(text);
  const [error] = document.errors;
  if (error) throw new YamlEditError(`cannot edit ${path.join('.')}: ${error.message}`);
  document.setIn(path, document.createNode(value));
  const parent = document.getIn(path.slice(0, -1));
  const keys = isMap(parent) ? parent.items.map(({ key }) => key).filter(isScalar) : [];
  const key = keys.find((one) => one.value === path.at(-1));
  if (key !== undefined && newKey !== undefined) key.value = newKey;
  return document.toString({ lineWidth: 0 });
}

/** Removes an item of a top-level list. @throws YamlEditError */
export function removeYamlItem(text: string, key: string, index: number): string {
  return removeYamlValues(text, [[key, index]]);
}

/** Removes a key of a mapping. This undoes the `setYamlValue` that added it. @throws YamlEditError */
export function removeYamlKey(text: string, path: YamlPath): string {
  return removeYamlValues(text, [path]);
}

/**
 * Removes list items and keys, each with the comment that ends its line. All paths refer to `text`, and none may lie
 * within another. A block collection cannot be empty, so the last item of a top-level one takes its key along.
 * @throws YamlEditError
 */
export function removeYamlValues(text: string, paths: readonly YamlPath[]): string {
  if (paths.length === 0) return text;
  return verified(text, paths, (document, expected) => {
    const spans: Span[] = [];
    const gone = [...paths];
    for (const siblings of Map.groupBy(paths, (path) => JSON.stringify(path.slice(0, -1))).values()) {
      const parent = siblings[0]?.slice(0, -1) ?? [];
      const collection = document.getIn(parent) as Collection;
      const removed = new Set(siblings.map((path) => indexIn(collection, path.at(-1))));
      spans.push(...[...removed].map((index) => itemSpan(text, collection, index, removed)));
      if (collection.flow || removed.size < collection.items.length) continue;
      spans.push(keySpan(text, document, parent));
      gone.push(parent);
    }
    for (const path of gone) setIn(expected, path, REMOVED);
    return spans.sort(([a], [b]) => b - a).reduce((rest, [from, to]) => splice(rest, from, to), text);
  });
}

type Span = readonly [from: number, to: number];
type Collection = { readonly items: readonly unknown[]; readonly flow?: boolean; readonly range: Span };

function indexIn({ items }: Collection, key: string | number | undefined): number {
  if (typeof key === 'number') return key;
  return items.findIndex((item) => isPair(item) && isScalar(item.key) && String(item.key.value) === key);
}

function itemSpan(text: string, collection: Collection, index: number, removed: ReadonlySet<number>): Span {
  const { items, flow, range } = collection;
  const item = items[index];
  const start = flow || isPair(item) ? startOf(item) : text.lastIndexOf('-', startOf(item) - 1);
  const end = endOf(item);
  const line = lineStart(text, start);
  const beginsLine = text.slice(line, start).trim() === '';
  if (!flow) return beginsLine ? [line, lineEnd(text, end)] : [start, startOf(items[index + 1])];
  const hasOwnLine = beginsLine && /^ *,? *(#.*)?\r?\n$/.test(text.slice(end, lineEnd(text, end)));
  // Without a comment, the file may be JSON, which allows no comma after the last item.
  if (hasOwnLine && text.slice(range[0], range[1]).includes(' #')) return [line, lineEnd(text, end)];
  const isTail = items.every((_, i) => i <= index || removed.has(i));
  if (!isTail) return [start, startOf(items[index + 1])];
  if (index > 0) return [endOf(items[index - 1]), end];
  return [start, items.length === 1 ? range[1] - 1 : end];
}

/** Covers a top-level key and its colon, but no comment that follows them. */
function keySpan(text: string, document: Document, [key]: YamlPath): Span {
  const top = document.contents as unknown as Collection;
  const start = startOf(top.items[indexIn(top, key)]);
  const [written = ''] = /^.*?: *(\r?\n)?/.exec(text.slice(start)) ?? [];
  return [start, start + written.length];
}

type Values = Record<string | number, unknown>;

/** Marks a value that `jsonOf` leaves out, so that the indexes of other paths stay valid until then. */
const REMOVED = Symbol('removed');

/** Creates missing parents. @throws TypeError if a parent is a scalar */
function setIn(parent: Values, [key = '', ...rest]: YamlPath, value: unknown): void {
  if (rest.length === 0) {
    parent[key] = value;
    return;
  }
  if (!Object.hasOwn(parent, key)) parent[key] = typeof rest[0] === 'number' ? [] : Object.create(null);
  setIn(parent[key] as Values, rest, value);
}

/** A mapping drops `REMOVED` like any symbol. */
function jsonOf(value: unknown): string {
  return JSON.stringify(value, (_, part) =>
    Array.isArray(part) ? part.filter((item) => item !== REMOVED) : part,
  );
}

/** The strict parser is much faster for a large policy. Other files, such as those of Kubernetes, may have anchors. */
function read(text: string): { readonly value: Values; readonly source?: YamlSource } {
  const parsed = parseYamlSource(text, { maxBytes: text.length });
  if (parsed.ok) return { value: parsed.source.value as Values, source: parsed.source };
  // An alias must not share an object with its anchor, or the expected value would change in both places.
  return { value: JSON.parse(JSON.stringify(parse(text))) };
}

/**
 * `edit` makes the same change to the text and to `expected`, the text's value. The two must agree. Its document has
 * placeholders for the list items that `paths` do not enter.
 */
function verified(
  text: string,
  paths: readonly YamlPath[],
  edit: (document: Document, expected: Values) => string,
): string {
  let cause: unknown;
  try {
    const before = read(text);
    const outline = before.source?.outline(text, paths) ?? text;
    const edited = edit(parseDocument(outline, { keepSourceTokens: true }), before.value);
    if (JSON.stringify(read(edited).value) === jsonOf(before.value)) return edited;
  } catch (error) {
    cause = error;
  }
  throw new YamlEditError(
    `cannot edit ${paths[0]?.join('.')} without changing other values: write it as plain YAML, without anchors`,
    { cause },
  );
}

function startOf(node: unknown): number {
  return isPair(node) ? startOf(node.key) : (node as { range: Span }).range[0];
}

/** Returns the end of a node's last value. A block collection's own range may include the comments after it. */
function endOf(node: unknown): number {
  if (isPair(node)) return endOf(node.value);
  return isCollection(node) && !node.flow ? endOf(node.items.at(-1)) : (node as Node).range![1];
}

const lineStart = (text: string, at: number): number => text.lastIndexOf('\n', at) + 1;
const lineEnd = (text: string, end: number): number => text.indexOf('\n', end - 1) + 1 || text.length;
const splice = (text: string, from: number, to: number, insert = ''): string =>
  text.slice(0, from) + insert + text.slice(to);
