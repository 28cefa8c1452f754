/** Lists what is wrong with a token, for `tokens list` and the console. */

import type { TokenStatus__Output } from '../../proto/gen/lastmile/v1/TokenStatus.ts';

/** @param max the most keys, and the most failing operations, to list: one device fault can affect thousands */
export function tokenProblems(
  { name, advice, unusableKeys, marks }: TokenStatus__Output,
  max: number,
): { readonly problems: string[]; readonly omitted: number } {
  const listed = [
    ...unusableKeys.slice(0, max).map((key) => `cannot use ${key}`),
    ...marks.slice(0, max).map((mark) => `fails to ${mark}`),
  ];
  const problems = [advice, ...listed].filter((text) => text !== '').map((text) => `${name}: ${text}`);
  return { problems, omitted: unusableKeys.length + marks.length - listed.length };
}
