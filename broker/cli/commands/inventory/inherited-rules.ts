/** Refuses an adoption that would hand a key to a rule that was written for other keys. Adopted keys are active at once. */

import type { LoadedRule } from '../../../../policy/load/load-rule.ts';
import { matchesPattern, type Pattern } from '../../../../policy/rule/pattern.ts';
import { commandName } from '../../../base/command-hint.ts';
import type { ControlClient } from '../../../client/control-client.ts';
import { CliError, EXIT } from '../../../common/errors/cli-error.ts';
import { loadedPolicy } from '../../../evidence/shared/loaded-policy.ts';
import { readStoredPolicy } from '../../shared/stored-policy.ts';

interface Adoption {
  readonly prefix: string;
  readonly keys: readonly string[];
  readonly catalog: readonly { readonly key: string; readonly provenance: string }[];
}

/** @throws CliError, or LastmileError if the caller may not read the policy */
export async function refuseInheritedRules(client: ControlClient, adoption: Adoption): Promise<void> {
  if (adoption.keys.length === 0) return;
  const stored = await readStoredPolicy(client, '');
  if (stored === undefined) throw new TypeError('the broker must have its active policy');
  const { loaded } = loadedPolicy(stored.content, { file: 'the active policy', isInForce: true });
  const found = inheritedRule(loaded.rules, adoption);
  if (found === undefined) return;
  throw new CliError(
    EXIT.failed,
    `nothing was adopted, because the rule \`${found.rule}\` would let its workloads use ${found.key} at once, through \`${found.pattern}\``,
    {
      advice: `choose another --prefix, narrow the rule, or import each key with ${commandName('keys import --as-is')}`,
    },
  );
}

function inheritedRule(rules: readonly LoadedRule[], { prefix, keys, catalog }: Adoption) {
  // A rotation gives an adopted key versions of another provenance.
  const adopted = new Set(catalog.filter(({ provenance }) => provenance === 'bound').map(({ key }) => key));
  const others = [...new Set(catalog.map(({ key }) => key)).difference(adopted)];
  const matches = (pattern: Pattern, key: string): boolean => matchesPattern(pattern, key.split('/'));
  const isForAdoptedKeys = (pattern: Pattern): boolean =>
    pattern.text.startsWith(`${prefix}/`) && !others.some((key) => matches(pattern, key));
  for (const rule of rules.filter(({ effect }) => effect === 'allow')) {
    for (const pattern of rule.keys) {
      const key = keys.find((one) => matches(pattern, one));
      if (key === undefined || isForAdoptedKeys(pattern)) continue;
      return { rule: rule.id, pattern: pattern.text, key };
    }
  }
  return undefined;
}
