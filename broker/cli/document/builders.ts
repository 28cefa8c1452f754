/** Builds the most common parts of a document. */

import { HIDDEN } from '../../../policy/names/display-text.ts';
import type { Block, Form, Inline, Link, Tone } from './document.ts';

export type Fields = readonly (readonly [name: string, value: Inline])[];

export const code = (text: string, href?: string): Link => ({ text, code: true, href });
export const paragraph = (text: Inline): Block => ({ type: 'text', text });
export const notice = (tone: Tone, text: Inline): Block => ({ type: 'notice', tone, text });
export const fields = (fields: Fields): Block => ({ type: 'fields', fields });
export const joined = (parts: readonly Inline[]): Inline => parts.map((part, i) => [i > 0 ? ', ' : '', part]);

/** Only a single-quoted word has invisible characters. The renderers' `\u{…}` would change its value in a shell. */
export function command(purpose: Inline, line: string): Block {
  const bytes = (character: string): string => Buffer.from(character).toString('hex').replace(/../g, '\\x$&');
  return { type: 'command', purpose, command: line.replace(HIDDEN, (one) => `'$'${bytes(one)}''`) };
}

export function hiddenFields(pairs: readonly (readonly [string, string])[]): Form['fields'] {
  return pairs.map(([name, value]) => ({ name, value, label: name, input: 'hidden' }));
}

export function plainText(inline: Inline): string {
  if (typeof inline === 'string') return inline;
  if ('leaf' in inline) return `${inline.log ?? ''}#${inline.leaf}`;
  return 'text' in inline ? inline.text : inline.map(plainText).join('');
}
