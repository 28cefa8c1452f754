/** Builds the most common parts of a document. */

import type { CommandLine } from '../../base/command-hint.ts';
import { Advice, joinTexts, type Text } from '../../common/advice.ts';
import type { Block, Form, Inline, Link, Tone } from './document.ts';

export type Fields = readonly (readonly [name: string, value: Inline])[];

export const code = (text: string, href?: string): Link => ({ text, code: true, href });
export const paragraph = (text: Inline): Block => ({ type: 'text', text });
export const notice = (tone: Tone, text: Inline): Block => ({ type: 'notice', tone, text });
export const fields = (fields: Fields): Block => ({ type: 'fields', fields });
export const joined = (parts: readonly Inline[]): Inline => parts.map((part, i) => [i > 0 ? ', ' : '', part]);

export function command(purpose: Inline, line: CommandLine): Block {
  return { type: 'command', purpose, command: line };
}

/** An outsider may have chosen the identifier, and as code it would look like a step to follow. */
export function isShownAsCode({ code: isIdentifier = false, text }: Link): boolean {
  return isIdentifier && !/lastmile\s/i.test(text);
}

export function hiddenFields(pairs: readonly (readonly [string, string])[]): Form['fields'] {
  return pairs.map(([name, value]) => ({ name, value, label: name, input: 'hidden' }));
}

export function plainText(inline: Inline): string {
  return String(textOf(inline));
}

/** Drops the links and fonts, and keeps the commands. */
export function textOf(inline: Inline): Text {
  if (typeof inline === 'string' || inline instanceof Advice) return inline;
  if ('leaf' in inline) return `${inline.log ?? ''}#${inline.leaf}`;
  return 'text' in inline ? inline.text : joinTexts(inline.map(textOf));
}
