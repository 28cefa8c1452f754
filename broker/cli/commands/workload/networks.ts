/** Decides the `networks` of the rule that `workload add` writes. */

import { namesExactly } from '../../../../policy/decide/place.ts';
import type { LoadedPolicy } from '../../../../policy/load/load.ts';
import { NetworkSet } from '../../../../policy/names/network.ts';
import { matchesPattern } from '../../../../policy/rule/pattern.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { someOf } from '../../../evidence/shared/lists.ts';
import { type Instance, rulePrefix } from './instance.ts';

type Rule = Instance['rules'][number];

/**
 * Returns the term to write, or nothing if the rule stays as it is. Without `--network`, a further rule repeats the
 * networks of the workload's first, or a new key would let the certificate renew from anywhere.
 * @param old the rule, if it exists
 * @throws CliError if the rule has other networks, which may be meant to stay or to go
 */
export function networksToWrite(
  { rules }: Instance,
  name: string,
  old: Rule | undefined,
  given: readonly string[] | undefined,
): Pick<Rule, 'networks'> {
  if (old === undefined) {
    const first = rules.find(({ id, effect }) => id.startsWith(rulePrefix(name)) && effect !== 'deny');
    const networks = given ?? first?.networks;
    return networks === undefined ? {} : { networks };
  }
  if (given === undefined) return {};
  if (old.networks === undefined) return { networks: given };
  const written = new NetworkSet(old.networks);
  const wanted = new NetworkSet(given);
  if (written.covers(wanted) && wanted.covers(written)) return {};
  throw new CliError(EXIT.failed, `the rule ${old.id} exists with other networks: ${someOf(old.networks)}`, {
    advice: 'edit `networks` in the policy, or omit --network to keep them',
  });
}

/** Returns a warning if other allow rules leave the workload free of the networks of `rule`. */
export function untiedWarnings(
  { rules }: LoadedPolicy,
  rule: Pick<Rule, 'networks'>,
  spiffeId: string,
): string[] {
  if (rule.networks === undefined) return [];
  const segments = spiffeId.split('/').slice(2);
  const untied = rules
    .filter(({ effect, dynamic }) => effect === 'allow' && dynamic?.networks === undefined)
    .filter(({ workloads }) => workloads.some((pattern) => matchesPattern(pattern, segments)));
  if (untied.length === 0) return [];
  const renews = untied.some((one) => namesExactly(one, spiffeId) && one.dynamic?.observeUntil === undefined);
  const what = renews ? 'still works, and can renew its certificate,' : 'still works';
  return [`the workload ${what} from any address: add \`networks\` to ${someOf(untied.map(({ id }) => id))}`];
}
