/** Finds the keys that a rollback would open to raw signing, because the previous build ignores their marks. */

import type { LoadedRule } from '../../../policy/load/load-rule.ts';
import { signDenialTest } from '../../../policy/load/typed-only.ts';
import { FACTS_TYPE } from '../../../policy/operations.ts';
import { parseKeyPattern } from '../../../policy/rule/pattern.ts';
import { PatternIndex } from '../../../policy/rule/pattern-index.ts';
import { TYPED_KEYS } from '../records/namespaces.ts';
import { RecordStore } from '../records/record-store.ts';
import type { StoredData } from './row.ts';

export async function reopenedKeys({ store, catalog, activePolicy }: StoredData): Promise<string[]> {
  const marked = new Set(new RecordStore(store).list(TYPED_KEYS, 'all').map(({ key }) => key));
  const versions = catalog.all().filter(({ name, rawSigning }) => marked.has(name) && !rawSigning);
  if (versions.length === 0) return [];
  const rules = (await activePolicy())?.rules ?? [];
  const byKey = new PatternIndex();
  for (const [i, { keys }] of rules.entries()) for (const pattern of keys) byKey.add(pattern, i);
  return [...new Set(versions.map(({ name }) => name))].flatMap((key) => {
    const naming = [...byKey.find(key.split('/'))].flatMap((i) => rules[i] ?? []);
    const opening = openingRule(key, naming);
    if (opening === undefined) return [];
    return `lets the rule ${opening.id} sign raw bytes with ${key}, which has made typed signatures: take the key out of that rule`;
  });
}

/** @param rules those that name the key */
function openingRule(key: string, rules: readonly LoadedRule[]): LoadedRule | undefined {
  const allows = rules.filter(({ effect }) => effect === 'allow');
  if (allows.some(({ operations }) => operations.some((name) => FACTS_TYPE[name]))) return undefined;
  const isDenied = signDenialTest(rules, parseKeyPattern(key));
  return allows.find(({ operations, workloads }) => operations.includes('sign') && !isDenied(workloads));
}
