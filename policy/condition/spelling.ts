/** Recognises two spellings of one expression. */

import { parse } from '@marcbachmann/cel-js';
import { textOf } from './implication.ts';

/** Returns the same text whatever the spaces, comments, quotes and redundant brackets. The expression must be valid. */
export function normalSpelling(expression: string): string {
  return textOf(parse(expression).ast);
}
