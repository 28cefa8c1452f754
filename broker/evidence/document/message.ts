/** Turns a message that was worded for a terminal into a page's text, with code in place of its backticks. */

import type { CommandLine } from '../../base/command-hint.ts';
import { Advice, suggest, type Text } from '../../common/advice.ts';
import { code } from './builders.ts';
import type { Inline } from './document.ts';

/**
 * Takes a message of Lastmile's, never a person's text such as a reason. The message may quote an outsider, so no part
 * of it becomes a command.
 * @param quoted texts of the user's that it may contain. Their own backticks stay.
 */
export function messageText(text: Text, quoted: readonly string[] = []): Inline {
  if (!(text instanceof Advice)) return withSpans(text, quoted, code);
  return text.parts.map((part) =>
    typeof part === 'string' ? withSpans(part, quoted, code) : suggest(part.command),
  );
}

/** Like `messageText`, for an error's advice, whose commands Lastmile composed. */
export function hintText(text: string, quoted: readonly string[] = []): Inline {
  return withSpans(text, quoted, (span) => (isCommandLine(span) ? suggest(span) : code(span)));
}

function isCommandLine(text: string): text is CommandLine {
  return text.startsWith('lastmile ') && !text.includes('`');
}

function withSpans(text: string, quoted: readonly string[], span: (text: string) => Inline): Inline {
  const ticks = markupTicks(text, quoted);
  const parts: Inline[] = [];
  let end = 0;
  for (const [open, close] of pairsOf(ticks)) {
    parts.push(text.slice(end, open), span(text.slice(open + 1, close)));
    end = close + 1;
  }
  return [...parts, text.slice(end)];
}

/** Returns the positions of the backticks that belong to no quoted text. */
function markupTicks(text: string, quoted: readonly string[]): number[] {
  let masked = text;
  for (const one of quoted.filter((value) => value.includes('`')).toSorted((a, b) => b.length - a.length)) {
    const blank = ' '.repeat(one.length);
    const isEnclosed = masked.includes(`\`${one}\``);
    masked = isEnclosed ? masked.replaceAll(`\`${one}\``, `\`${blank}\``) : masked.replaceAll(one, blank);
  }
  return [...masked.matchAll(/`/g)].map(({ index }) => index);
}

function pairsOf(positions: readonly number[]): [open: number, close: number][] {
  return positions.flatMap((open, i): [number, number][] => {
    const close = positions[i + 1];
    return i % 2 === 0 && close !== undefined ? [[open, close]] : [];
  });
}
