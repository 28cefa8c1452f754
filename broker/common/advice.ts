/**
 * Keeps the commands that Lastmile composed apart from the text around them. That text may quote an outsider, so the
 * renderers never search it: they print a command only where an `Advice` has one.
 */

import { HIDDEN } from '../../policy/names/display-text.ts';
import type { CommandLine } from '../base/command-hint.ts';

type Part = string | { readonly command: CommandLine };

/** A string is always plain text, whatever it contains. */
export type Text = string | Advice;

export class Advice {
  readonly parts: readonly Part[];

  constructor(parts: readonly Part[]) {
    this.parts = parts.filter((part) => part !== '');
  }

  /** Has each command in backticks. Nothing turns the result back into commands. */
  toString(): string {
    return this.parts.map((part) => (typeof part === 'string' ? part : `\`${part.command}\``)).join('');
  }

  toJSON(): string {
    return this.toString();
  }
}

/** Builds a sentence from text and the results of `suggest` and `mention`. */
export function advice(literals: TemplateStringsArray, ...values: readonly Text[]): Advice {
  return joinTexts(literals.flatMap((literal, i) => [literal, values[i] ?? '']));
}

export function suggest(command: CommandLine): Advice {
  return new Advice([{ command }]);
}

/** Names a command without its arguments. The compiler accepts only a literal. */
export function mention<Path extends string>(path: string extends Path ? never : Path): Advice {
  return suggest(`lastmile ${path}`);
}

/** Builds `PURPOSE: COMMAND`. In a list, the command gets its own lines. */
export function commandStep(purpose: string, command: CommandLine): Advice {
  return advice`${purpose}: ${suggest(command)}`;
}

export function joinTexts(texts: readonly Text[], separator = ''): Advice {
  return new Advice(texts.flatMap((text, i) => [i === 0 ? '' : separator, ...partsOf(text)]));
}

/** Like `joinTexts`, but the result is a string unless it has a command. */
export function concat(texts: readonly Text[], separator = ''): Text {
  const joined = joinTexts(texts, separator);
  return joined.parts.every((part) => typeof part === 'string') ? String(joined) : joined;
}

export function distinctTexts<One extends Text>(texts: Iterable<One>): One[] {
  const byWording = new Map<string, One>();
  for (const text of texts) byWording.set(String(text), byWording.get(String(text)) ?? text);
  return [...byWording.values()];
}

export function partsOf(text: Text): readonly Part[] {
  return typeof text === 'string' ? [text] : text.parts;
}

/** Returns the two halves of a `commandStep`, or undefined for any other text. */
export function asCommandStep(text: Text): { purpose: Advice; command: CommandLine } | undefined {
  const parts = partsOf(text);
  const last = parts.at(-1);
  if (typeof last !== 'object' || parts.at(-2) !== ': ') return undefined;
  return { purpose: new Advice(parts.slice(0, -2)), command: last.command };
}

/** Only a single-quoted word has invisible characters. The usual `\u{…}` would change its value in a shell. */
export function visibleCommand(line: string): string {
  const bytes = (character: string): string => Buffer.from(character).toString('hex').replace(/../g, '\\x$&');
  return line.replace(HIDDEN, (one) => `'$'${bytes(one)}''`);
}
