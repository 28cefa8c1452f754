/** Selects the tokens on which a new key version is created. */

import { isServing, type TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { Failure } from '../../common/errors/failure.ts';
import type { Regions } from './regions.ts';

/**
 * Selects `names`, or else `usual`, or else all tokens. @throws Failure REQUEST_INVALID for an unknown name; CONFLICT
 * for a residency violation; TOKEN_UNREACHABLE if a token is not serving
 */
export function tokensFor(
  key: string,
  { tokens, regions }: { readonly tokens: readonly TokenAdapter[]; readonly regions: Regions },
  names: readonly string[],
  usual: () => readonly string[] = () => [],
): readonly TokenAdapter[] {
  const named = [...new Set(names.length === 0 ? usual() : names)].map((name) => {
    const token = tokens.find((candidate) => candidate.name === name);
    if (token === undefined)
      throw new Failure('REQUEST_INVALID', `there is no token ${JSON.stringify(name.slice(0, 64))}`);
    return token;
  });
  // This is always a copy, because tokens can be added while a key is being created.
  const chosen = regions.homes(key, named.length === 0 ? tokens : named, names.length > 0);
  const away = chosen.find((token) => !isServing(token) || token.info === undefined);
  if (away !== undefined)
    throw new Failure(
      'TOKEN_UNREACHABLE',
      `token ${away.name} is ${away.state}: ${away.advice ?? 'try again when it serves'}`,
    );
  if (chosen.length === 0) throw new Failure('TOKEN_UNREACHABLE', 'no token is configured');
  return chosen;
}
