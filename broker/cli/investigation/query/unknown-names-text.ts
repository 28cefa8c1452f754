/** Prints the names in a question that the history does not know. */

import { type UnknownName, unknownNameText } from '../../../evidence/query/unknown-names.ts';
import { paragraph } from '../../shared/layout.ts';

/** Returns a paragraph for each name. */
export function unknownNamesText(unknown: readonly UnknownName[]): string {
  return unknown.map((one) => paragraph('', unknownNameText(one), 2)).join('');
}
