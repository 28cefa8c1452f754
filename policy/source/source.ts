/**
 * Parses policy and configuration files: a single YAML 1.2 document with the core schema.
 *
 * The input is untrusted. Size and depth are bounded during parsing. Anchors, aliases, tags and directives are
 * rejected, which prevents billion laughs attacks and custom types. Mapping keys must be unique strings.
 */

import {
  Composer,
  CST,
  type Document,
  isMap,
  isNode,
  isScalar,
  isSeq,
  Lexer,
  LineCounter,
  type Node,
  Parser,
} from 'yaml';
import { decodeText, InputFileError } from '../../broker/base/decode.ts';
import { type Finding, valueFindingId } from './finding.ts';
import { ItemCounter, type ItemLimits, type LexemeType } from './item-counter.ts';
import { KnownItems } from './known-items.ts';
import { mayHaveNearMiss, specialIndent, tabIndent, valueNearMiss, withCause } from './near-misses.ts';
import { itemsIn, type Place, type Placed, withPlaceholders } from './place.ts';
import { quoteSource, type SourceIssue } from './source-issue.ts';

interface YamlSourceOptions {
  readonly file?: string | undefined;
  /** Defaults to 1 MiB. */
  readonly maxBytes?: number | undefined;
  /** By default, only the size limits the items. */
  readonly maxItems?: ItemLimits | undefined;
}

export type YamlPath = readonly (string | number)[];

type Refusal = { readonly ok: false; readonly issues: readonly SourceIssue[] };
type ParsedYaml = { readonly ok: true; readonly source: YamlSource } | Refusal;
type ParsedDocument = (Placed & { readonly ok: true }) | Refusal;

const DEFAULT_MAX_BYTES = 1024 * 1024;
/** A shorter text takes a few milliseconds to parse. */
const MIN_REUSED_LENGTH = 4096;
const MAX_YAML_DEPTH = 32;
const MAX_ISSUES = 20;
const NOT_YAML = 'not YAML: ';

// Control characters (except tab, LF and CR) and bidirectional controls, which can make text display misleadingly.
// biome-ignore lint/suspicious/noControlCharactersInRegex: refusing them is the point
const FORBIDDEN = /[\u0000-\u0008\u000b\u000c\u000e-\u001f\u007f-\u009f\u202a-\u202e\u2066-\u2069\ufeff]/;

const TOO_DEEP = `nested deeper than ${MAX_YAML_DEPTH} levels`;
const NO_ANCHORS =
  'anchors (`&`) and aliases (`*`) are not allowed; put text that starts with them in quotes';
const FORBIDDEN_SYNTAX: ReadonlyMap<LexemeType, string> = new Map([
  ['anchor', NO_ANCHORS],
  ['alias', NO_ANCHORS],
  ['tag', 'tags (`!`) are not allowed; put text that starts with `!` in quotes'],
  ['directive-line', 'directives (`%`) are not allowed'],
]);

export class YamlSource {
  readonly file: string | undefined;
  /** Contains only objects without a prototype, arrays, strings, finite numbers, booleans and null. */
  readonly value: unknown;
  readonly #root: Place;
  readonly #text: string;
  readonly #lines: LineCounter;

  constructor(file: string | undefined, text: string, { value, place }: Placed) {
    this.file = file;
    this.value = value;
    this.#root = place;
    this.#text = text;
    this.#lines = linesOf(text);
  }

  /** Points at the value, or at its key with `at: 'key'`. A missing path falls back to its nearest ancestor. */
  issue(
    path: YamlPath,
    message: string,
    hints: { at?: 'key' | 'value'; expected?: string | undefined; nearest?: string | undefined } = {},
  ): SourceIssue {
    const offset = this.#offset(path, hints.at ?? 'value');
    const { line, col } = this.#lines.linePos(offset);
    return {
      file: this.file,
      line: Math.max(line, 1),
      column: Math.max(col, 1),
      path: formatPath(path),
      message: withCause(message, this.#text, offset),
      ...(hints.expected === undefined ? {} : { expected: hints.expected }),
      ...(hints.nearest === undefined ? {} : { nearest: hints.nearest }),
    };
  }

  /** Points `offset` code units into the string, or at its start if it spans lines or has escapes. */
  issueWithin(path: YamlPath, offset: number, message: string): SourceIssue {
    const value = this.valueAt(path);
    let start = this.#offset(path, 'value');
    if (typeof value === 'string') {
      if (/["']/.test(this.#text.charAt(start)) && !this.#text.startsWith(value, start)) start += 1;
      if (!value.includes('\n') && this.#text.startsWith(value, start))
        start += Math.min(offset, value.length);
      else start = this.#offset(path, 'value');
    }
    const { line, col } = this.#lines.linePos(start);
    return {
      file: this.file,
      line: Math.max(line, 1),
      column: Math.max(col, 1),
      path: formatPath(path),
      message: withCause(message, this.#text, start),
    };
  }

  /** Finds values that parse but are probably unintended. `applies` returns false where any value is plausible. */
  nearMisses(applies: (path: YamlPath, value: unknown) => boolean): Finding[] {
    const found: Finding[] = [];
    const visit = ({ at = 0, parts }: Place, value: unknown, path: YamlPath): void => {
      for (const [i, part] of (parts ?? []).entries()) {
        const step = part.name ?? i;
        visit(part, (value as Readonly<Record<string | number, unknown>>)[step], [...path, step]);
      }
      const why = valueNearMiss(value, this.#text.slice(at, at + 16));
      if (why === undefined || !applies(path, value)) return;
      const issue = { ...this.issue(path, ''), message: `${quoteSource(formatPath(path))} ${why}` };
      found.push({ id: valueFindingId('near-miss', this, path), issue });
    };
    if (mayHaveNearMiss(this.#text)) visit(this.#root, this.value, []);
    return found;
  }

  valueAt(path: YamlPath): unknown {
    let value: unknown = this.value;
    for (const step of path) {
      if (typeof value !== 'object' || value === null || !Object.hasOwn(value, step)) return undefined;
      value = (value as Readonly<Record<string | number, unknown>>)[step];
    }
    return value;
  }

  /**
   * Puts a placeholder for each top-level list item that no path enters. Offsets and indexes stay.
   * @param written the parsed text with its own line endings and byte order mark
   */
  outline(written: string, paths: readonly YamlPath[]): string {
    const { lineStarts } = linesOf(written);
    if (lineStarts.length !== this.#lines.lineStarts.length) return written;
    const inWritten = (offset: number): number => lineStarts[this.#lines.linePos(offset).line - 1] ?? 0;
    const others = itemsIn(this.#text, this.#root)
      .filter(({ list, index }) => !paths.some((path) => path[0] === list && path[1] === index))
      .map(({ start, end }) => ({ start: inWritten(start), end: inWritten(end) }));
    return withPlaceholders(written, others.toArray());
  }

  #offset(path: YamlPath, at: 'key' | 'value'): number {
    let place = this.#root;
    let offset = place.at ?? 0;
    for (const [depth, step] of path.entries()) {
      const { parts = [] } = place;
      const next = typeof step === 'number' ? parts[step] : parts.find(({ name }) => name === step);
      if (next === undefined || (typeof step === 'number' && next.name !== undefined)) return offset;
      // Report a missing field at its parent's key.
      const isAtName = at === 'key' || depth < path.length - 1;
      offset = (isAtName ? next.nameAt : undefined) ?? next.at ?? next.nameAt ?? offset;
      place = next;
    }
    return offset;
  }
}

function linesOf(text: string): LineCounter {
  const lines = new LineCounter();
  lines.addNewLine(0);
  for (let end = text.indexOf('\n'); end >= 0; end = text.indexOf('\n', end + 1)) lines.addNewLine(end + 1);
  return lines;
}

export function formatPath(path: YamlPath): string {
  return path
    .map((step, i) => (typeof step === 'number' ? `[${step}]` : `${i === 0 ? '' : '.'}${step}`))
    .join('');
}

/** Parses a YAML file. Never throws for bad input. */
export function parseYamlSource(input: Uint8Array | string, options: YamlSourceOptions = {}): ParsedYaml {
  const { file } = options;
  const maxBytes = options.maxBytes ?? DEFAULT_MAX_BYTES;
  const refuse = refusing(file);

  if (input.length > maxBytes) return refuse(1, 1, `the file is larger than ${maxBytes} bytes`);
  let text: string;
  try {
    text = decodeText(typeof input === 'string' ? new TextEncoder().encode(input) : input, 'the file');
  } catch (error) {
    if (!(error instanceof InputFileError)) throw error;
    return refuse(1, 1, error.message);
  }

  const forbidden = FORBIDDEN.exec(text);
  if (forbidden !== null) {
    const before = text.slice(0, forbidden.index).split('\n');
    const code = forbidden[0].charCodeAt(0).toString(16).toUpperCase().padStart(4, '0');
    return refuse(
      before.length,
      (before.at(-1)?.length ?? 0) + 1,
      `the invisible character U+${code} is not allowed here`,
    );
  }

  const parsed = parseWithKnownItems(text, options);
  if (parsed.ok) return { ok: true, source: new YamlSource(file, text, parsed) };
  const errorLines = parsed.issues
    .filter(({ message }) => message.startsWith(NOT_YAML))
    .map(({ line }) => line);
  const tab = tabIndent(text, errorLines);
  // The parser's own errors follow from the tab, and most do not mention it.
  if (tab) return refuse(tab.line, tab.column, `${NOT_YAML}the line is indented with a tab: use spaces`);
  const indent = specialIndent(text);
  if (indent === undefined) return parsed;
  const { line, col } = linesOf(text).linePos(indent.offset);
  return {
    ok: false,
    issues: [{ file, line, column: col, path: '', message: indent.message }, ...parsed.issues],
  };
}

function refusing(file: string | undefined): (line: number, column: number, message: string) => Refusal {
  return (line, column, message) => ({ ok: false, issues: [{ file, line, column, path: '', message }] });
}

/** Drops the source text that some of the parser's messages end with, because it may be a secret. */
function notYaml(message: string): string {
  return `${NOT_YAML}${message.replace(/(?<=\w): .*|(?<=escape sequence) .*/s, '')}`;
}

/** Gives the same result as `parseDocument`. The limits on items need a count of them all. */
function parseWithKnownItems(text: string, options: YamlSourceOptions): ParsedDocument {
  if (text.length < MIN_REUSED_LENGTH || options.maxItems) return parseDocument(text, options);
  const known = KnownItems.shared();
  const parse = (written: string): ParsedDocument => {
    const parsed = parseDocument(written, options);
    if (parsed.ok) known.remember(written, parsed);
    return parsed;
  };
  const reused = known.reuse(text, (rest) => {
    const parsed = parse(rest);
    return parsed.ok ? parsed : undefined;
  });
  return reused ? { ok: true, ...reused } : parse(text);
}

/** Parses text with the `yaml` package. The caller must have checked its size and rejected forbidden characters. */
function parseDocument(text: string, { file, maxItems }: YamlSourceOptions): ParsedDocument {
  const refuse = refusing(file);
  const lines = new LineCounter();
  const at = (offset: number, message: string): Refusal => {
    const { line, col } = lines.linePos(offset);
    return refuse(Math.max(line, 1), Math.max(col, 1), withCause(message, text, offset));
  };

  const tokens = withoutEnvironment(() => tokenise(text, lines, maxItems));
  if (!Array.isArray(tokens)) return at(tokens.offset, tokens.problem);
  const documents = composeDocuments(tokens, text.length);
  const findings = documents.flatMap((document) => [...document.errors, ...document.warnings]);
  if (findings.length > 0) {
    return {
      ok: false,
      issues: findings.slice(0, MAX_ISSUES).map((finding) => {
        const { line, col } = lines.linePos(finding.pos[0]);
        return {
          file,
          line: Math.max(line, 1),
          column: Math.max(col, 1),
          path: '',
          message: withCause(notYaml(finding.message), text, finding.pos[0]),
        };
      }),
    };
  }
  const [document, second] = documents;
  if (second !== undefined) return at(second.range[0], 'only one document is allowed in a file');
  const root = (document?.contents as Node | null | undefined) ?? null;
  if (root === null || (isScalar(root) && root.value === null)) return refuse(1, 1, 'the file is empty');

  const issues: SourceIssue[] = [];
  const value = toPlain(root, [], (offset, path, message) => {
    if (issues.length >= MAX_ISSUES) return;
    const { line, col } = lines.linePos(offset);
    issues.push({
      file,
      line: Math.max(line, 1),
      column: Math.max(col, 1),
      path: formatPath(path),
      message: withCause(message, text, offset),
    });
  });
  return issues.length > 0 ? { ok: false, issues } : { ok: true, value, place: placeOf(root) };
}

/** The parser reads the variable `LOG_TOKENS` for every token, which takes a sixth of its time. */
function withoutEnvironment<T>(work: () => T): T {
  const { env } = process;
  process.env = {};
  try {
    return work();
  } finally {
    process.env = env;
  }
}

/** Feeds the parser one lexeme at a time, to bound the depth before any recursion and to locate forbidden syntax. */
function tokenise(
  text: string,
  lines: LineCounter,
  maxItems: ItemLimits | undefined,
): CST.Token[] | { readonly offset: number; readonly problem: string } {
  const parser = new Parser(lines.addNewLine);
  lines.addNewLine(0);
  const tokens: CST.Token[] = [];
  const counter = maxItems && new ItemCounter(maxItems);
  let previous: LexemeType = null;
  for (const lexeme of new Lexer().lex(text)) {
    // The lexer announces a plain scalar, whose text could look like any other lexeme.
    const type: LexemeType = previous === 'scalar' ? 'text' : CST.tokenType(lexeme);
    previous = type;
    const { offset } = parser;
    const problem = FORBIDDEN_SYNTAX.get(type) ?? counter?.add(type, parser.stack.at(-1));
    if (problem !== undefined) return { offset, problem };
    for (const token of parser.next(lexeme)) {
      // Stop at the first error, because text that is not YAML can have one per character.
      if (token.type === 'error') return { offset: token.offset, problem: notYaml(token.message) };
      tokens.push(token);
    }
    if (parser.stack.length > 2 * MAX_YAML_DEPTH) return { offset, problem: TOO_DEEP };
  }
  return [...tokens, ...parser.end()];
}

/** Returns the first two documents, with their first errors. */
function composeDocuments(tokens: readonly CST.Token[], length: number): Document.Parsed[] {
  const composer = new Composer({
    version: '1.2',
    schema: 'core',
    prettyErrors: false,
    // The library's check is quadratic. `toPlain` finds duplicate keys in linear time.
    uniqueKeys: false,
    stringKeys: false,
    logLevel: 'silent',
  });
  // Text can have an error at every character, and the library has no option to stop collecting them.
  const internals = composer as unknown as { onError(...finding: unknown[]): void };
  const collect = internals.onError;
  let count = 0;
  internals.onError = (...finding) => {
    if (count++ < MAX_ISSUES) collect(...finding);
  };
  const [first, second] = composer.compose(tokens, true, length);
  return [first, second].filter((document) => document !== undefined);
}

// The document must be validated, so that its depth is bounded and its keys are strings.
function placeOf(node: unknown, key?: unknown): Place {
  let parts: Place[] | undefined;
  if (isMap(node)) parts = node.items.map((pair) => placeOf(pair.value, pair.key));
  else if (isSeq(node)) parts = node.items.map((item) => placeOf(item));
  return {
    at: isNode(node) ? node.range?.[0] : undefined,
    name: isScalar(key) ? String(key.value) : undefined,
    nameAt: isScalar(key) ? key.range?.[0] : undefined,
    parts,
  };
}

// Recursion is bounded by MAX_YAML_DEPTH.
function toPlain(
  node: unknown,
  path: YamlPath,
  report: (offset: number, path: YamlPath, message: string) => void,
): unknown {
  if (isMap(node)) {
    const object: Record<string, unknown> = Object.create(null);
    for (const { key, value } of node.items) {
      const offset = (isScalar(key) ? key.range?.[0] : undefined) ?? node.range?.[0] ?? 0;
      if (!isScalar(key) || typeof key.value !== 'string') {
        report(offset, path, 'a name must be text; put it in quotes');
        continue;
      }
      const at = [...path, key.value];
      if (FORBIDDEN.test(key.value)) report(offset, path, 'a name has an invisible character');
      else if (Object.hasOwn(object, key.value))
        report(offset, at, `${quoteSource(key.value)} is given twice`);
      else object[key.value] = toPlain(value, at, report);
    }
    return object;
  }
  if (isSeq(node)) return node.items.map((item, i) => toPlain(item, [...path, i], report));
  if (!isScalar(node)) return null;
  const { value } = node;
  const offset = node.range?.[0] ?? 0;
  if (
    typeof value === 'number' &&
    (!Number.isFinite(value) || (Number.isInteger(value) && !Number.isSafeInteger(value)))
  ) {
    report(offset, path, 'the number is out of range; if it is text, put it in quotes');
  }
  if (typeof value === 'string' && FORBIDDEN.test(value))
    report(offset, path, 'the text has an invisible character');
  return value;
}
