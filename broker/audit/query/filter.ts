/** Which entries a question is about. */

import { type Dimension, isDimension } from './dimensions.ts';

type Values = string | number | readonly (string | number)[];

/**
 * Everything that it names must hold. A dimension holds when the entry has one of the given values: `''` stands for having
 * none, and an empty list holds for no entry. `credential` also finds what rests on evidence of that digest, so that the
 * thief of an X.509-SVID does not vanish from the search by attesting with it.
 */
export type Filter = { readonly [Name in Dimension]?: Values | undefined } & {
  /** RFC 3339; inclusive. */
  readonly since?: string | undefined;
  /** Exclusive. */
  readonly until?: string | undefined;
  readonly allOf?: readonly Filter[] | undefined;
  /** An empty list holds for no entry. */
  readonly anyOf?: readonly Filter[] | undefined;
  readonly not?: Filter | undefined;
};

/** What a tail leaves out: each of its calls is an entry, which would end the next call's wait at once, for ever. */
export const TAIL_LOOKS: Filter = { kind: 'method', operation: 'Audit.Tail', decision: 'allow' };

export interface Condition {
  readonly dimension: Dimension;
  readonly values: string[];
}

/** The filter's own, without those of the filters in it. @throws TypeError for a name that is no dimension */
export function conditionsOf({ since, until, allOf, anyOf, not, ...named }: Filter): Condition[] {
  return Object.entries(named).flatMap(([dimension, values]) => {
    if (!isDimension(dimension)) throw new TypeError(`${dimension} is no dimension of entries`);
    return values === undefined ? [] : [{ dimension, values: [values].flat().map(String) }];
  });
}
