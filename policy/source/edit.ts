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
  stringify,
  visit,
  type YAMLMap,
  type YAMLSeq,
} from 'yaml';

export type YamlPath = readonly (string | number)[];

class YamlEditError extends Error {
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
  return verified(text, path, (document, expected) => {
    expected.setIn(path, structuredClone(value));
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
    const block = formatYaml(added).replace(/^\[(.*)\]/, '- $1');
    const lines = block.replace(/^(?=.)/gm, ' '.repeat((node.srcToken as { indent: number }).indent));
    const newline = text.includes('\r\n') ? '\r\n' : '\n';
    return splice(text, at, at, `${text[at - 1] === '\n' ? '' : '\n'}${lines}`.replaceAll('\n', newline));
  });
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

/** Removes an item of a top-level list. A block list cannot be empty, so its last item takes the key along. @throws YamlEditError */
export function removeYamlItem(text: string, key: string, index: number): string {
  return verified(text, [key, index], (document, expected) => {
    expected.deleteIn([key, index]);
    const list = document.get(key) as YAMLSeq<Node>;
    const [start, end] = [list.items[index]!.range![0], endOf(list.items[index])];
    if (list.flow && index > 0) return splice(text, endOf(list.items[index - 1]), end);
    if (list.flow) return splice(text, start, list.items[1]?.range?.[0] ?? list.range![1] - 1);
    const rest = splice(text, text.lastIndexOf('\n', text.lastIndexOf('-', start)) + 1, lineEnd(text, end));
    if (list.items.length > 1) return rest;
    expected.delete(key);
    const [at] = (document.contents as YAMLMap<Node>).items.find(({ value }) => value === list)!.key.range!;
    return rest.slice(0, at) + rest.slice(at).replace(/^.*?: *(\r?\n)?/, '');
  });
}

const sorted = (value: unknown): string =>
  stringify(value, { sortMapEntries: true, aliasDuplicateObjects: false });

/** `edit` makes the same change to the text and to `expected`, a copy without aliases. The two must agree. */
function verified(
  text: string,
  path: YamlPath,
  edit: (document: Document, expected: Document) => string,
): string {
  let cause: unknown;
  try {
    const document = parseDocument(text, { keepSourceTokens: true });
    const expected = new Document(document.toJS(), { aliasDuplicateObjects: false });
    const edited = edit(document, expected);
    if (sorted(parse(edited)) === sorted(expected.toJS())) return edited;
  } catch (error) {
    cause = error;
  }
  throw new YamlEditError(
    `cannot edit ${path.join('.')} without changing other values: write it as plain YAML, without anchors`,
    { cause },
  );
}

/** Returns the end of a node's last value. A block collection's own range may include the comments after it. */
function endOf(node: unknown): number {
  if (isPair(node)) return endOf(node.value);
  return isCollection(node) && !node.flow ? endOf(node.items.at(-1)) : (node as Node).range![1];
}

const lineEnd = (text: string, end: number): number => text.indexOf('\n', end - 1) + 1 || text.length;
const splice = (text: string, from: number, to: number, insert = ''): string =>
  text.slice(0, from) + insert + text.slice(to);
