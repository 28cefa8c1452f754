/** Compares what an upgrade's new broker can use with what the old one can. */

import type { TokenAdapter } from '../../../hsm-adapters/adapter.ts';
import { isLoggedIn, type TokenKeys } from '../../keys/token-keys.ts';
import type { TokenReport } from './messages.ts';

/** Runs in the new broker, after its self-tests. */
export function reportToken(token: TokenAdapter, keys: TokenKeys): TokenReport {
  return { name: token.name, problem: problemOf(token, keys), unusable: [...keys.report(token).unusable] };
}

function problemOf(token: TokenAdapter, keys: TokenKeys): string {
  if (!isLoggedIn(token)) return token.advice ?? `it is ${token.state}`;
  if (keys.untested(token).length > 0) return 'its worker restarted during the self-tests';
  return '';
}

/** Lists the tokens and keys that work here but not in the new broker. Those that fail in both do not count. */
export async function findRegressions(
  reports: readonly TokenReport[],
  keys: TokenKeys,
): Promise<readonly string[]> {
  const found = keys.tokens.filter(isLoggedIn).map(async (token) => {
    const report = reports.find(({ name }) => name === token.name);
    if (report === undefined) return [`token ${token.name}: it is not in lastmile.yaml`];
    if (report.problem !== '') return [`token ${token.name}: ${report.problem}`];
    const failed = new Map(report.unusable);
    const undecided = keys.untested(token).filter(({ id }) => failed.has(id));
    await Promise.all(undecided.map((version) => keys.test(version, [token])));
    return keys
      .report(token)
      .proven.filter((key) => failed.has(key))
      .map((key) => `${key} on token ${token.name}: ${failed.get(key)}`);
  });
  return (await Promise.all(found)).flat();
}
