/** Prints the powers of a person that an answer about one of their SPIFFE IDs leaves out. */

import { type LinkedPerson, notIncluded } from '../../evidence/reports/linked-powers.ts';
import { paragraph } from '../shared/layout.ts';

export function notIncludedText(people: readonly LinkedPerson[]): string {
  return people.map((one) => paragraph('', notIncluded(one), 2)).join('');
}
